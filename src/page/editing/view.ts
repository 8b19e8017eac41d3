import { countText } from '../../base/format.ts';
import { type Bytes, keyText } from '../store/bytes.ts';
import { isEdited, LIMITS } from './form.ts';
import { NEW_ITEM, type Notice, type Obstacle, type State, type Undo } from './state.ts';
import { canStartNew, formOf, isWriting } from './step.ts';
import { conflictOf, fieldsIn, isLock } from './versions.ts';

/** Derives everything that the page says and offers from the state, so that no two parts can contradict each other. */

export type View = ReturnType<typeof view>;
export type FormView = ReturnType<typeof formView>;

/** Words, and commands that are set in another font. A key is never searched for markup, since it can hold any text. */
type Text = readonly (string | { readonly code: string })[];

const text = (words: TemplateStringsArray, ...values: (string | Text)[]): Text =>
  words.flatMap((each, at) => [each, values[at] ?? []].flat());

const code = (command: string): Text => [{ code: command }];

interface Status {
  readonly tone: 'pending' | 'done' | 'failed';
  readonly text: Text;
}

export function view(state: State) {
  const { openKey, forms, write, question, undo } = state;
  const form = openKey === null ? null : formView(state, openKey);
  return {
    form,
    question,
    status: statusOf(state),
    unsavedKeys: [...forms].filter(([, each]) => isEdited(each)).map(([key]) => key),
    isBusy: write !== null,
    canStartNew: canStartNew(state),
    canStopWaiting: write?.phase === 'committing' && write.delay !== undefined,
    undo: undo?.obstacle === null && !write ? { key: undo.key, label: undoLabel(undo, state) } : null,
  };
}

function undoLabel({ key, change: { before, fields } }: Undo, { notice, openKey }: State): string {
  const isCreation = before === null;
  if (notice?.kind === 'applied' && openKey === key) return isCreation ? 'Undo and delete' : 'Undo';
  // Otherwise, a plain "Undo" would seem to refer to the open item, or to the typing.
  return `Undo ${isCreation ? 'and delete' : fields ? 'saving' : 'deleting'} ${keyText(key)}`;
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

function statusOf(state: State): Status | null {
  const { write, notice } = state;
  if (write) {
    const name = keyText(write.intent.key);
    if (write.phase === 'reading' || write.delay === undefined)
      return { tone: 'pending', text: text`Writing ${name}…` };
    return {
      tone: 'pending',
      text: text`The write to ${name} is not confirmed yet. The page keeps resending it, and it applies at most once. ${write.delay}`,
    };
  }
  if (notice === null) return null;
  const name = keyText(notice.key);
  const hasDraft = isEdited(formOf(state, notice.key));
  switch (notice.kind) {
    case 'applied':
      return { tone: 'done', text: successText(state, notice, hasDraft) };
    case 'found':
      return {
        tone: 'done',
        text: hasDraft
          ? earlierEditText(state, notice.key)
          : text`${name} now has the edit that you saved. To revert it, ${UNDO_COMMAND}.`,
      };
    case 'stopped':
      return { tone: 'failed', text: text`Nothing was changed. ${OBSTACLE_TEXTS[notice.obstacle](name)}` };
    case 'tooLarge':
      return {
        tone: 'failed',
        text: text`Nothing was changed. The value has ${countText(notice.valueBytes)} bytes, and with this key the limit is ${countText(notice.valueBytesMax)}. Shorten it, or raise ${code('limits.itemBytesMax')} on every node.`,
      };
    case 'refused':
      return { tone: 'failed', text: text`The write to ${name} was refused. ${notice.why}` };
    case 'unknown':
      return {
        tone: 'failed',
        text: text`The outcome is unknown: the write to ${name} may have been applied, or may still be. Check with ${CHANGES}. ${notice.why}`,
      };
  }
}

const CHANGES = code('raftkv changes');
const UNDO_COMMAND = text`find the change's ID with ${CHANGES}, and run ${code('raftkv undo --change ID')}`;
const FORCED_UNDO_COMMAND = text`${UNDO_COMMAND} with ${code('--force')}`;
const VERBS = { save: 'Saved', delete: 'Deleted', break: 'Broke the lock', undo: 'Undid the change to' };

const earlierEditText = ({ openKey }: State, key: Bytes) =>
  text`Your earlier edit to ${keyText(key)} is stored, but ${openKey === key ? 'the one on screen' : 'your later one'} is not.`;

function successText(state: State, { key, intent, change }: Notice & { kind: 'applied' }, hasDraft: boolean): Text {
  const { stored } = formOf(state, key);
  const { before, fields, isBlind } = change;
  // If the item expired just before a blind write, there was no TTL left to keep.
  const hasLostTtl = isBlind && fields && fields.ttl === undefined && before?.ttl && stored?.ttl === null;
  const replacedUnseen =
    intent.kind === 'save' && fields?.value !== undefined && before && before.value !== intent.seenValue;
  const sentences = [
    intent.kind === 'save' && hasDraft ? earlierEditText(state, key) : `${VERBS[intent.kind]} ${keyText(key)}.`,
    replacedUnseen && 'It replaced a newer value than the one you saw.',
    fields && stored === null
      ? 'It has since expired or been deleted.'
      : state.undo?.isSuperseded && 'Another client has written it since.',
    hasLostTtl && 'It no longer expires, so set a TTL if it needs one.',
    isBlind && text`The item was too busy to keep its previous version here. To revert it, ${UNDO_COMMAND}.`,
    state.undo?.obstacle === 'superseded' && text`To erase the later write too, ${FORCED_UNDO_COMMAND}.`,
    state.undo?.obstacle === 'expired' && OBSTACLE_TEXTS.expired(keyText(key)),
  ];
  return sentences.flatMap((sentence, at) => (sentence ? text`${at === 0 ? '' : ' '}${sentence}` : []));
}

const OBSTACLE_TEXTS: Record<Obstacle, (name: string) => string | Text> = {
  unedited: () => 'There is no edit to save.',
  needsKey: () => 'Type a name for the item in the Key field.',
  badKey: () => `Type a key of 1 to ${LIMITS.keyBytes} bytes.`,
  badTtl: () => `The TTL must be a whole number of seconds, from 1 to ${LIMITS.ttlSeconds}.`,
  badFlags: () => `The flags must be a whole number from 0 to ${LIMITS.flags}.`,
  needsTtl: (name) => `Choose an expiration before you recreate ${name}.`,
  unreadable: (name) => `${name} cannot be read at the moment. Try again.`,
  needsFlags: (name) => `A client library has encoded ${name}. Open it and save again, to choose its flags.`,
  rewritten: (name) => `Another client has just written ${name}. Open it, and delete it again if you still want to.`,
  changed: (name) => `${name} has changed in the meantime. Overwrite it, or discard your edit.`,
  missing: (name) => `${name} no longer exists.`,
  exists: (name) => `${name} already exists.`,
  locked: (name) => `${name} is now a lock, which can only be broken.`,
  released: (name) => `That holder no longer has ${name}.`,
  busy: (name) => `${name} changes too often to keep its value. Try again, or replace the value too.`,
  superseded: (name) =>
    text`${name} has been written since your change. To revert it and erase that write, ${FORCED_UNDO_COMMAND}.`,
  expired: (name) =>
    text`The previous version of ${name} would have expired by now. To see what remains to revert, ${UNDO_COMMAND}.`,
};
