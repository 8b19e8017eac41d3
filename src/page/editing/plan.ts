import type { Item } from '../store/reads.ts';
import { isTouch } from './changes.ts';
import type { Delete, Fields, Intent, Obstacle, Question, Save, Undo } from './state.ts';
import { conflictOf, differIn, fieldsIn, isLock, mayHaveExpired, remainingTtl } from './versions.ts';

/** Decides what an intent means for the version that is stored now. Every attempt of a write is planned afresh. */

type Plan =
  /** `mayBeBlind` says that the change is acceptable even if the item has been written again by then. */
  | { readonly kind: 'change'; readonly fields: Fields | null; readonly mayBeBlind: boolean }
  | { readonly kind: 'ask'; readonly question: Question }
  | { readonly kind: 'stop'; readonly obstacle: Obstacle };

const change = (fields: Fields | null, mayBeBlind = false): Plan => ({ kind: 'change', fields, mayBeBlind });
const ask = (question: Question): Plan => ({ kind: 'ask', question });
const stop = (obstacle: Obstacle): Plan => ({ kind: 'stop', obstacle });

/** @param isBusy other clients' writes have defeated every attempt so far, and this one is the last */
export function plan(intent: Intent, stored: Item | null, isBusy: boolean, nowMs: number): Plan {
  switch (intent.kind) {
    case 'save':
      return planSave(intent, stored, isBusy);
    case 'delete':
      return planDelete(intent, stored, isBusy);
    case 'break':
      return stored?.cas === intent.token ? change(null) : stop('released');
    case 'undo':
      return planUndo(intent, stored, isBusy, nowMs);
  }
}

function planSave(save: Save, stored: Item | null, isBusy: boolean): Plan {
  const { base, fields, accepted } = save;
  const edited = fieldsIn(fields);
  const isNew = save.draft.key !== undefined;
  if (stored && isNew) return stop('exists');
  // Writing a lock would change its token, and so break it.
  if (stored && isLock(stored)) return stop('locked');
  // Agreeing to recreate an item, or to replace its TTL, is not agreeing to overwrite another client's value.
  const isForced = accepted === 'value' || accepted === 'created';
  const conflict = conflictOf(edited, base, stored);
  if (conflict && conflict !== accepted && !isForced) return stop(stored ? 'changed' : 'missing');
  // Without an edit, there is something to store only for a typed key, or for a missing item that is still on screen.
  const isCreation = !stored && (base !== null || isNew);
  if (edited.length === 0 && !isCreation) return stop('unedited');
  // The old TTL may have been down to its last second, and none at all would make a session permanent.
  if (!stored && base && base.ttl !== null && fields.ttl === undefined) return stop('needsTtl');

  const { value = '', flags = 0 } = stored ?? base ?? {};
  const writesValue = fields.value !== undefined;
  // Flags mean something else to every client library. Only 0 is plain bytes to all of them.
  if (writesValue && flags !== 0 && fields.flags === undefined) return ask({ kind: 'encoded', save, flags });

  // New flags alone are never written blindly, because they would take an outdated value with them.
  const mayBeBlind = isTouch(stored, fields) || (isForced && writesValue);
  if (isBusy && !mayBeBlind) return stop(writesValue ? 'changed' : 'busy');
  return change(stored ? fields : { value, flags, ...fields }, mayBeBlind);
}

function planDelete(intent: Delete, stored: Item | null, isBusy: boolean): Plan {
  if (stored === null) return stop('missing');
  if (isLock(stored)) return stop('locked');
  // Not tied to a version, because a busy item would have changed again by the time the deletion arrives.
  if (intent.isForced) return change(null, true);
  const hasChanged = isBusy || conflictOf(['value', 'flags'], intent.base, stored) !== null;
  return hasChanged ? ask({ ...intent, isForced: true }) : change(null);
}

function planUndo(undo: Undo, stored: Item | null, isBusy: boolean, nowMs: number): Plan {
  const { before, fields } = undo.change;
  const isTtlOnly = stored !== null && !isLock(stored) && isTouch(before, fields);
  // A new value does not keep the user from taking back a TTL, but a new TTL does.
  const hasNewTtl = fields?.ttl !== undefined && stored && undo.result && differIn('ttl', undo.result, stored);
  if (hasNewTtl || (!isTtlOnly && (isBusy || isSuperseded(undo, stored, nowMs)))) return stop('superseded');
  if (before === null) return change(null);

  const { value, flags } = before;
  if (fields && fields.ttl === undefined) return stored ? change({ value, flags }) : stop('expired');
  const ttl = remainingTtl(before, nowMs);
  if (ttl === 0) return stop('expired');
  return isTtlOnly ? change({ ttl }, true) : change({ value, flags, ttl });
}

/** Updates an undo with what a read has shown. */
export function reviseUndo(undo: Undo, stored: Item | null, nowMs: number): Undo {
  const next = planUndo(undo, stored, false, nowMs);
  const obstacle = next.kind === 'stop' ? next.obstacle : null;
  return { ...undo, isSuperseded: isSuperseded(undo, stored, nowMs), obstacle };
}

/** Whether another client has written or deleted the item since the change. Expiring on time is nobody's write. */
function isSuperseded(undo: Undo, stored: Item | null, nowMs: number): boolean {
  const { result } = undo;
  if (undo.isSuperseded) return true;
  return result && !stored ? !mayHaveExpired(result, nowMs) : stored?.cas !== result?.cas;
}
