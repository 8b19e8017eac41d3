import { unescapeBytes } from '../store/bytes.ts';
import { fromEditable, isSameEditable, toEditable } from '../store/editable.ts';
import { type Item, KEY_BYTES_MAX } from '../store/reads.ts';
import { type Draft, type Form, NEW_ITEM, type Obstacle, type Save, type Undo } from './state.ts';
import { fieldsIn, isLock, withFields } from './versions.ts';

/** How the form of one item reacts to typing, and to new versions of that item. */

/** The limits of the HTTP API, whose own modules need Node.js. */
export const LIMITS = { keyBytes: KEY_BYTES_MAX, ttlSeconds: 1e10, flags: 0xffff_ffff, itemOverheadBytes: 59 };

export const EMPTY_FORM: Form = {
  stored: undefined,
  base: null,
  baseText: toEditable(''),
  draft: {},
  isFocused: false,
  formatsJson: 'ifRegular',
  unconfirmed: null,
};

export const isEdited = ({ draft }: Form): boolean => Object.values(draft).some((typed) => typed !== undefined);

export function withBase(form: Form, base: Item | null): Form {
  if (base?.value === form.base?.value) return { ...form, base };
  return { ...form, base, baseText: toEditable(base?.value ?? '', form.formatsJson) };
}

/**
 * Updates the fields that the user is not working on. Focus counts as work, or a refresh between "select all" and the
 * first keystroke would drop the selection. An item that disappears stays on screen, so that it can be recreated.
 */
export function followStored(form: Form): Form {
  const { stored, base, draft, isFocused } = form;
  if (!stored || isLock(stored)) return form;
  const held = fieldsIn(isFocused ? { ...draft, value: true } : draft);
  if (base === null) return held.length > 0 ? form : withBase(form, stored);
  return withBase(form, withFields(stored, held, base));
}

/** A field that has been typed back to what it was counts as untouched. */
export function withoutRevertedFields(form: Form): Form {
  const { base, baseText, draft } = form;
  const value = draft.value && isSameEditable(draft.value, baseText) ? undefined : draft.value;
  const flags = draft.flags === `${base?.flags ?? 0}` ? undefined : draft.flags;
  return { ...form, draft: { ...draft, value, flags } };
}

export function withFormatting(form: Form, formatsJson: boolean): Form {
  const { base, draft } = form;
  const value = draft.value && toEditable(fromEditable(draft.value), formatsJson);
  return { ...form, formatsJson, baseText: toEditable(base?.value ?? '', formatsJson), draft: { ...draft, value } };
}

/**
 * Moves the saved fields from the draft to the base. Whatever was typed during the save remains a draft. The text keeps
 * its notation, even if the new bytes suggest another, because further typing and the editor's history rely on it.
 */
export function afterSave(form: Form, save: Save, result: Item): Form {
  const draft: Draft = Object.fromEntries(
    fieldsIn(form.draft)
      .filter((field) => form.draft[field] !== save.draft[field])
      .map((field) => [field, form.draft[field]]),
  );
  const next = withBase({ ...form, draft }, withFields(form.base ?? result, fieldsIn(save.fields), result));
  // "Formatted" may have been switched during the save, which is no edit.
  const shown = form.draft.value;
  const isShownSaved = shown !== undefined && shown !== save.draft.value && fromEditable(shown) === save.fields.value;
  return { ...next, baseText: isShownSaved ? shown : (save.draft.value ?? next.baseText) };
}

/**
 * Bases a later edit on what Undo has restored, since the user's own write is no conflict. If that is the version of
 * another client, saving would overwrite it once more, so the warning is due.
 */
export function afterUndo(form: Form, { change: { fields }, wasForced }: Undo, result: Item | null): Form {
  if (wasForced) return form;
  if (result === null) return withBase(form, null);
  if (fields === null) return withBase(form, form.base ?? result);
  return withBase(form, form.base && withFields(form.base, fieldsIn(fields), result));
}

export function parseForm(formKey: string, { base, draft, stored }: Form, accepted: Save['accepted']): Save | Obstacle {
  const { value, ttl, flags } = draft;
  if (formKey === NEW_ITEM && draft.key === undefined) return 'needsKey';
  const key = formKey === NEW_ITEM ? unescapeBytes(draft.key ?? '') : formKey;
  if (key === '' || key.length > LIMITS.keyBytes) return 'badKey';
  if (typeof ttl === 'string' && !isIntegerIn(ttl, 1, LIMITS.ttlSeconds)) return 'badTtl';
  if (flags !== undefined && !isIntegerIn(flags, 0, LIMITS.flags)) return 'badFlags';
  const fields = {
    ...(value !== undefined && { value: fromEditable(value) }),
    ...(ttl !== undefined && { ttl: ttl === null ? null : Number(ttl) }),
    ...(flags !== undefined && { flags: Number(flags) }),
  };
  return { kind: 'save', key, formKey, base, draft, fields, accepted, seenValue: stored?.value };
}

const isIntegerIn = (text: string, min: number, max: number) =>
  /^\s*\d+\s*$/.test(text) && +text >= min && +text <= max;
