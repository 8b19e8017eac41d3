import { type Bytes, keyText } from '../store/bytes.ts';
import { isEdited, LIMITS } from './form.ts';
import { NEW_ITEM, type Notice, type Obstacle, type State } from './state.ts';
import { formOf, isWriting } from './step.ts';
import { conflictOf, fieldsIn, isLock } from './versions.ts';

/** Derives everything that the page says and offers from the state, so that no two parts can contradict each other. */

export type View = ReturnType<typeof view>;
export type FormView = ReturnType<typeof formView>;

interface Status {
  readonly tone: 'pending' | 'done' | 'failed';
  readonly text: string;
}

export function view(state: State) {
  const { openKey, forms, write, question, notice, undo } = state;
  const form = openKey === null ? null : formView(state, openKey);
  const hasDraft = form?.isEdited ?? false;
  return {
    form,
    question,
    status: statusOf(state, hasDraft),
    unsavedKeys: [...forms].filter(([, each]) => isEdited(each)).map(([key]) => key),
    isBusy: write !== null,
    canStopWaiting: write?.phase === 'committing' && write.delay !== undefined,
    canUndo: undo?.obstacle === null && !write,
    // Without the notice of its write, a plain "Undo" would seem to refer to the open item, or to the typing.
    undoLabel:
      undo && notice?.kind !== 'applied'
        ? `Undo ${undo.change.fields ? 'saving' : 'deleting'} ${keyText(undo.key)}`
        : 'Undo',
  };
}

function formView(state: State, key: Bytes) {
  const form = formOf(state, key);
  const { stored, base, draft } = form;
  const lock = stored && isLock(stored) ? stored : null;
  const { notice } = state;
  const wasRefused = notice?.key === key && notice.kind === 'stopped' && notice.obstacle === 'changed';
  // While a write is pending, the newer version may be the user's own.
  const mayConflict = stored !== undefined && !lock && !isWriting(state, key);
  const conflict = conflictOf(fieldsIn(draft), base, stored ?? null) ?? (wasRefused ? 'value' : null);
  return {
    ...form,
    key,
    lock,
    value: draft.value ?? form.baseText,
    flags: draft.flags ?? `${base?.flags ?? 0}`,
    conflict: mayConflict ? conflict : null,
    isEdited: isEdited(form),
    /** Only the focus keeps a newer value off the screen. */
    isPaused: mayConflict && !draft.value && !!stored && stored.value !== base?.value,
    /** The form for a new item closes when its save succeeds, which would lose anything typed meanwhile. */
    isFrozen: key === NEW_ITEM && isWriting(state, key),
  };
}

function statusOf(state: State, hasDraft: boolean): Status | null {
  const { write, notice } = state;
  if (write) {
    const name = keyText(write.intent.key);
    if (write.phase === 'reading' || write.delay === undefined) return { tone: 'pending', text: `Writing ${name}…` };
    const text = `The write to ${name} is not confirmed yet. The page keeps resending it, and it applies at most once. ${write.delay}`;
    return { tone: 'pending', text };
  }
  if (notice === null) return null;
  const name = keyText(notice.key);
  switch (notice.kind) {
    case 'applied':
      return { tone: 'done', text: successText(state, notice, hasDraft) };
    case 'found':
      return { tone: 'done', text: `${name} now has the edit that you saved. To revert it, ${UNDO_COMMAND}.` };
    case 'stopped':
      return { tone: 'failed', text: `Nothing was changed. ${OBSTACLE_TEXTS[notice.obstacle](name)}` };
    case 'refused':
      return { tone: 'failed', text: `The write to ${name} was refused. ${notice.why}` };
    case 'unknown': {
      const text = `The outcome is unknown: the write to ${name} may have been applied, or may still be. Check with \`raftkv changes\`. ${notice.why}`;
      return { tone: 'failed', text };
    }
  }
}

const UNDO_COMMAND = "find the change's ID with `raftkv changes`, and run `raftkv undo --change ID`";
const VERBS = { save: 'Saved', delete: 'Deleted', break: 'Broke the lock', undo: 'Undid the change to' };

function successText(state: State, { key, intent, change }: Notice & { kind: 'applied' }, hasDraft: boolean): string {
  const { stored } = formOf(state, key);
  const { before, fields, isBlind } = change;
  // If the item expired just before a blind write, there was no TTL left to keep.
  const hasLostTtl = isBlind && fields && fields.ttl === undefined && before?.ttl && stored?.ttl === null;
  const replacedUnseen =
    intent.kind === 'save' && fields?.value !== undefined && before && before.value !== intent.seenValue;
  const sentences = [
    intent.kind === 'save' && hasDraft
      ? `Your earlier edit to ${keyText(key)} is stored, but the one on screen is not.`
      : `${VERBS[intent.kind]} ${keyText(key)}.`,
    replacedUnseen && 'It replaced a newer value than the one you saw.',
    fields && stored === null
      ? 'It has since expired or been deleted.'
      : state.undo?.isSuperseded && 'Another client has written it since.',
    hasLostTtl && 'It no longer expires, so set a TTL if it needs one.',
    isBlind && `The item was too busy to keep its previous version here. To revert it, ${UNDO_COMMAND}.`,
    state.undo?.obstacle === 'superseded' && `To erase the later write too, ${UNDO_COMMAND} with \`--force\`.`,
    state.undo?.obstacle === 'expired' && OBSTACLE_TEXTS.expired(keyText(key)),
  ];
  return sentences.filter(Boolean).join(' ');
}

const OBSTACLE_TEXTS: Record<Obstacle, (name: string) => string> = {
  unedited: () => 'There is no edit to save.',
  badKey: () => `Type a key of 1 to ${LIMITS.keyBytes} bytes.`,
  badTtl: () => `The TTL must be a whole number of seconds, from 1 to ${LIMITS.ttlSeconds}.`,
  badFlags: () => `The flags must be a whole number from 0 to ${LIMITS.flags}.`,
  needsTtl: (name) => `Choose an expiration before you recreate ${name}.`,
  unreadable: (name) => `${name} cannot be read at the moment. Try again.`,
  changed: (name) => `${name} has changed in the meantime. Overwrite it, or discard your edit.`,
  missing: (name) => `${name} no longer exists.`,
  exists: (name) => `${name} already exists.`,
  locked: (name) => `${name} is now a lock, which can only be broken.`,
  released: (name) => `That holder no longer has ${name}.`,
  busy: (name) => `${name} changes too often to keep its value. Try again, or replace the value too.`,
  superseded: (name) =>
    `${name} has been written since your change. To revert it and erase that write, ${UNDO_COMMAND} with \`--force\`.`,
  expired: (name) =>
    `The previous version of ${name} would have expired by now. To see what remains to revert, ${UNDO_COMMAND}.`,
};
