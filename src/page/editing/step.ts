import { lockValueOf } from '../../base/lock-id.ts';
import type { Bytes } from '../store/bytes.ts';
import type { Outcome } from '../store/commit.ts';
import type { Item } from '../store/reads.ts';
import { isResultOf, operationsOf, resultOf } from './changes.ts';
import {
  afterSave,
  afterUndo,
  EMPTY_FORM,
  followStored,
  isEdited,
  LIMITS,
  parseForm,
  withBase,
  withFormatting,
  withoutRevertedFields,
} from './form.ts';
import { plan, reviseUndo } from './plan.ts';
import {
  type Change,
  type Event,
  type Form,
  type FormEvent,
  type Intent,
  NEW_ITEM,
  type Notice,
  type Question,
  type Save,
  type State,
  type Step,
} from './state.ts';
import { conflictOf, fieldsIn, isLock } from './versions.ts';

/**
 * The editing state machine. It does no I/O and reads no clock: the page passes in events, sends the requests that come
 * out, and shows `view(state)`. One write runs at a time, and all take the same path:
 *
 *   intent ─▶ read the item ─▶ plan ─▶ commit, if the item is still that version ─▶ notice, undo
 *                  ▲            └─▶ question or obstacle         │
 *                  └──────────── another client was faster ◀─────┘
 *
 * It makes four promises, which test/page/editing/promises.test.ts checks against the real store:
 *
 * 1. What the page says is true, and typed text stays until it is saved or discarded.
 * 2. A field that the user did not touch keeps its stored value.
 * 3. Another client's write is overwritten only after a warning, and then however busy the item is.
 * 4. Undo restores what the write replaced, or the page names the command that does.
 *
 * The store can make a write conditional only on the CAS value. So a `touch` between the read and the commit goes
 * unnoticed, and so does any write between the read and a blind commit.
 */

/** Even a forced write tries a condition first, because only then is it known which version Undo must restore. */
const CONDITIONAL_ATTEMPTS_MAX = 4;

export function step(state: State, event: Event, nowMs: number): Step {
  const { openKey, write, question, undo } = state;
  switch (event.kind) {
    case 'open':
      return { state: open(state, event.key) };
    case 'new':
      return { state: startNew(state) };
    case 'focus':
    case 'format':
    case 'edit':
    case 'discard':
    case 'save':
    case 'delete':
      return openKey === null ? { state } : stepForm(state, openKey, event);
    case 'break':
      return ask(state, event);
    case 'confirm':
      return question ? confirm(state, question, event.flags) : { state };
    case 'cancel':
      return { state: { ...state, question: null } };
    case 'undo':
      return undo ? begin(state, undo) : { state };
    case 'dismiss':
      return { state: { ...state, notice: null } };
    case 'polled':
      if (event.revision !== state.revision) return { state };
      return { state: onPolled(observe(state, event.key, event.item, nowMs), event.key, nowMs) };
    case 'read':
      return onRead(state, event.item, nowMs);
    case 'resending':
      return { state: write?.phase === 'committing' ? { ...state, write: { ...write, delay: event.why } } : state };
    case 'outcome':
      return onOutcome(state, event.outcome, nowMs);
  }
}

// Forms

export const formOf = (state: State, key: Bytes): Form => state.forms.get(key) ?? EMPTY_FORM;

const formKeyOf = (intent: Intent) => (intent.kind === 'save' ? intent.formKey : intent.key);

export const isWriting = ({ write }: State, key: Bytes): boolean => write !== null && formKeyOf(write.intent) === key;

function update(state: State, key: Bytes, changes: Partial<Form>): State {
  const changed = { ...formOf(state, key), ...changes };
  // During a save, typing the old text again is an edit, because the base is about to change.
  const form = followStored(isWriting(state, key) ? changed : withoutRevertedFields(changed));
  return { ...state, forms: new Map(state.forms).set(key, form) };
}

/**
 * A notice ends when the user moves on, except that an unknown outcome has to be dismissed. A late failure stays while
 * the user works on other items, or the next keystroke would remove it before it has been read.
 */
function moveOn(state: State): State {
  const { notice, openKey } = state;
  const isFailure = notice?.kind === 'stopped' || notice?.kind === 'refused';
  const stays = notice?.kind === 'unknown' || (isFailure && notice.isLate && notice.key !== openKey);
  return stays ? state : { ...state, notice: null };
}

function open(state: State, openKey: Bytes | null): State {
  const { forms } = state.openKey === null ? state : update(state, state.openKey, { isFocused: false });
  const needed = [...forms].filter(([key, form]) => key === openKey || isEdited(form) || isWriting(state, key));
  return { ...(state.notice?.key === openKey ? state : moveOn(state)), openKey, forms: new Map(needed) };
}

/** Returns the pending write if it has come from the form for a new item. */
function pendingCreation({ write }: State): Save | null {
  return write?.intent.kind === 'save' && write.intent.formKey === NEW_ITEM ? write.intent : null;
}

/** False if the draft of a pending creation has nowhere to go, because its item has an unsaved edit of its own. */
export function canStartNew(state: State): boolean {
  const save = pendingCreation(state);
  return save === null || !isEdited(formOf(state, save.key));
}

/** Frees the form for a new item. A pending creation may still fail, so its draft moves to the form of its own key. */
function startNew(state: State): State {
  const save = pendingCreation(state);
  if (!state.write || !save || !canStartNew(state)) return state;
  const form = formOf(state, NEW_ITEM);
  const moved = { ...state, write: { ...state.write, intent: { ...save, formKey: save.key } } };
  const unconfirmed =
    form.unconfirmed?.save.key === save.key
      ? { ...form.unconfirmed, save: { ...form.unconfirmed.save, formKey: save.key } }
      : null;
  return update(update(moved, NEW_ITEM, EMPTY_FORM), save.key, {
    ...form,
    stored: formOf(state, save.key).stored,
    draft: { ...form.draft, key: undefined },
    isFocused: false,
    unconfirmed,
  });
}

function observe(state: State, key: Bytes, stored: Item | null, nowMs: number): State {
  const { undo } = state;
  const next = update(state, key, { stored });
  return undo?.key === key ? { ...next, undo: reviseUndo(undo, stored, nowMs) } : next;
}

function onPolled(state: State, key: Bytes, nowMs: number): State {
  if (state.write || state.question) return state;
  const save = findUnconfirmed(state, key, key, nowMs) ?? findUnconfirmed(state, NEW_ITEM, key, nowMs);
  if (save === null) return state;
  // A notice about another item may not have been read yet.
  const notice: Notice = state.notice && state.notice.key !== key ? state.notice : { kind: 'found', key, intent: save };
  return { ...acceptUnconfirmed(state, save), notice };
}

/** Returns the form's save whose outcome was unknown, if the latest version of `key` has its fields. */
function findUnconfirmed(state: State, formKey: Bytes, key: Bytes, nowMs: number): Save | null {
  const { unconfirmed, draft } = formOf(state, formKey);
  const item = formOf(state, key);
  if (!item.stored || unconfirmed?.save.key !== key) return null;
  // The form for a new item may have been reused for another key, and must not replace an edit of the item itself.
  if (formKey === NEW_ITEM && (draft.key !== unconfirmed.save.draft.key || isEdited(item))) return null;
  return isResultOf(unconfirmed.change, item.stored, unconfirmed.sentAtMs, nowMs) ? unconfirmed.save : null;
}

/** Offers no Undo, because another client may have written the same fields over a version that the page never saw. */
function acceptUnconfirmed(state: State, save: Save): State {
  const { stored } = formOf(state, save.key);
  if (!stored) return state;
  const form = { ...afterSave(formOf(state, save.formKey), save, stored), stored, unconfirmed: null };
  return update(save.formKey === NEW_ITEM ? update(state, NEW_ITEM, EMPTY_FORM) : state, save.key, form);
}

function stepForm(state: State, key: Bytes, event: FormEvent): Step {
  const form = formOf(state, key);
  switch (event.kind) {
    case 'focus':
      return { state: update(state, key, { isFocused: event.isFocused }) };
    case 'format':
      return { state: update(state, key, withFormatting(form, event.formatsJson)) };
    case 'edit':
      return { state: update(moveOn(state), key, { draft: { ...form.draft, ...event.draft } }) };
    case 'discard':
      return ask(state, { kind: 'discard', key });
    case 'save': {
      const save = parseForm(key, form, event.accepted ?? null);
      if (typeof save === 'string') return { state: { ...state, notice: { kind: 'stopped', key, obstacle: save } } };
      const valueBytes = save.fields.value?.length ?? 0;
      const valueBytesMax = (event.itemBytesMax ?? Infinity) - LIMITS.itemOverheadBytes - save.key.length;
      if (valueBytes <= valueBytesMax) return begin(state, save);
      return { state: { ...state, notice: { kind: 'tooLarge', key, valueBytes, valueBytesMax } } };
    }
    case 'delete': {
      const { stored, base } = form;
      if (!stored) return { state };
      if (isLock(stored))
        return ask(state, { kind: 'break', key, label: lockValueOf(stored.value), token: stored.cas });
      return ask(state, { kind: 'delete', key, base: base ?? stored, isForced: false });
    }
  }
}

// Writes

const ask = (state: State, question: Question): Step => ({ state: state.write ? state : { ...state, question } });

function confirm(state: State, question: Question, flags: number | undefined): Step {
  switch (question.kind) {
    case 'delete':
    case 'break':
      return begin(state, question);
    case 'encoded':
      return begin(state, { ...question.save, fields: { ...question.save.fields, flags: flags ?? question.flags } });
    case 'discard':
      return { state: update(moveOn({ ...state, question: null }), question.key, { draft: {} }) };
  }
}

function begin(state: State, intent: Intent): Step {
  return state.write ? { state } : read({ ...state, question: null, notice: null }, intent, 1);
}

function read(state: State, intent: Intent, attempt: number): Step {
  return {
    state: { ...state, write: { phase: 'reading', intent, attempt } },
    request: { kind: 'read', key: intent.key, known: formOf(state, intent.key).stored },
  };
}

function onRead(previous: State, item: Item | null | undefined, nowMs: number): Step {
  if (previous.write?.phase !== 'reading') return { state: previous };
  const { intent, attempt } = previous.write;
  const { key } = intent;
  const state = item === undefined ? previous : observe(previous, key, item, nowMs);
  // The user's own earlier attempt is no conflict with another client.
  const earlier = item && intent.kind === 'save' ? findUnconfirmed(state, intent.formKey, key, nowMs) : null;
  if (earlier) return finish(acceptUnconfirmed(state, earlier), intent, { kind: 'found', key, intent: earlier });
  const before = formOf(state, key).stored ?? null;
  const isBusy = attempt > CONDITIONAL_ATTEMPTS_MAX;
  const next = plan(intent, before, isBusy, nowMs);
  // If the read has failed, the last known version still serves for a conditional commit, which outlasts an outage.
  if (item === undefined && (attempt > 1 || next.kind !== 'change'))
    return finish(state, intent, { kind: 'stopped', key, obstacle: 'unreadable' });
  switch (next.kind) {
    case 'stop':
      return finish(state, intent, { kind: 'stopped', key, obstacle: next.obstacle });
    case 'ask':
      if (state.openKey === formKeyOf(intent)) return finish({ ...state, question: next.question }, intent, null);
      // A dialog would take the keyboard from the item that the user has opened since.
      return finish(state, intent, {
        kind: 'stopped',
        key,
        obstacle: intent.kind === 'save' ? 'needsFlags' : 'rewritten',
      });
    case 'change': {
      const change = { key, before, fields: next.fields, isBlind: isBusy && next.mayBeBlind };
      return {
        state: { ...state, write: { phase: 'committing', intent, attempt, change, sentAtMs: nowMs } },
        request: { kind: 'commit', operations: operationsOf(change) },
      };
    }
  }
}

function onOutcome(state: State, outcome: Outcome, nowMs: number): Step {
  if (state.write?.phase !== 'committing') return { state };
  const { intent, attempt, change, sentAtMs } = state.write;
  const { key } = intent;
  switch (outcome.kind) {
    case 'conflict':
      return read(state, intent, attempt + 1);
    case 'refused':
      return finish(state, intent, { ...outcome, key });
    case 'unknown': {
      const next =
        intent.kind === 'save'
          ? update(state, intent.formKey, { unconfirmed: { save: intent, change, sentAtMs } })
          : state;
      return finish({ ...next, undo: null }, intent, { ...outcome, key });
    }
    case 'applied': {
      const result = resultOf(change, outcome.cas, sentAtMs, nowMs);
      const next = { ...showResult(state, intent, result), undo: undoOf(intent, change, result) };
      return finish(next, intent, { kind: 'applied', key, intent, change });
    }
  }
}

function showResult(state: State, intent: Intent, stored: Item | null): State {
  const { key } = intent;
  const form = { ...formOf(state, key), stored, unconfirmed: null };
  if (formKeyOf(intent) === NEW_ITEM) return update(update(state, NEW_ITEM, EMPTY_FORM), key, form);
  if (intent.kind === 'save' && stored) return update(state, key, afterSave(form, intent, stored));
  if (!isEdited(form)) return update(state, key, withBase(form, stored));
  return update(state, key, intent.kind === 'undo' ? afterUndo(form, intent, stored) : form);
}

/** A restored lock would have a token that its holder does not know, and a blind write replaced an unknown version. */
function undoOf(intent: Intent, change: Change, result: Item | null): State['undo'] {
  if (intent.kind === 'break' || intent.kind === 'undo' || change.isBlind) return null;
  const { key, before, fields } = change;
  const wasForced =
    before !== null && conflictOf(fields ? fieldsIn(fields) : ['value', 'flags'], intent.base, before) !== null;
  return { kind: 'undo', key, change, result, wasForced, isSuperseded: false, obstacle: null };
}

function finish(state: State, intent: Intent, ending: Notice | null): Step {
  const notice = ending && { ...ending, isLate: state.openKey !== null && state.openKey !== formKeyOf(intent) };
  return { state: update({ ...state, write: null, revision: state.revision + 1, notice }, formKeyOf(intent), {}) };
}
