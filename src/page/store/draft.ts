import { type Bytes, decodeUtf8, encodeUtf8, escapeBytes, hasHiddenCharacters, unescapeBytes } from './bytes.ts';
import type { Change } from './changes.ts';
import { formatJson } from './formatting.ts';
import type { Item } from './reads.ts';

/** The contents of the item form. */
export interface Draft {
  /** The version that the user started from, on which saving is conditional. Null for a new item. */
  readonly base: Item | null;
  /** The key of a new item, as typed. */
  readonly newKey: string;
  readonly text: string;
  /** A textarea turns every line ending into LF, so CRLF is restored on saving, and mixed endings are escaped. */
  readonly notation: 'lf' | 'crlf' | 'escaped';
  readonly expiry: 'keep' | 'never' | 'seconds';
  readonly seconds: string;
  readonly flags: number;
}

type EditableValue = Pick<Draft, 'text' | 'notation'>;

export function toEditable(value: Bytes): EditableValue {
  const text = decodeUtf8(value);
  if (text !== null) {
    if (!hasHiddenCharacters(text)) return { text, notation: 'lf' };
    const lines = text.replaceAll('\r\n', '\n');
    if (!/(?<!\r)\n/.test(text) && !hasHiddenCharacters(lines)) return { text: lines, notation: 'crlf' };
  }
  return { text: escapeBytes(value), notation: 'escaped' };
}

export function fromEditable({ text, notation }: EditableValue): Bytes {
  switch (notation) {
    case 'lf':
      return encodeUtf8(text);
    case 'crlf':
      return encodeUtf8(text.replaceAll('\n', '\r\n'));
    case 'escaped':
      return unescapeBytes(text);
  }
}

export function startDraft(base: Item | null, newKey = ''): Draft {
  const expiry = base === null ? 'never' : 'keep';
  return { base, newKey, ...toEditable(base?.value ?? ''), expiry, seconds: '3600', flags: base?.flags ?? 0 };
}

/** Compares the text, because deleting half of an escaped backslash leaves the bytes as they are. */
export function isUnchanged(draft: Draft): boolean {
  return draft.expiry === 'keep' && draft.base !== null && draft.text === toEditable(draft.base.value).text;
}

export function hasBrokenJson(draft: Draft): boolean {
  return formatJson(draft.base?.value ?? '') !== null && formatJson(fromEditable(draft)) === null;
}

/** Returns the change that replaces `before` with the draft. */
export function changeOf(key: Bytes, draft: Draft, before: Item | null): Change {
  // A recreated item has no TTL to keep. It gets the one that the user saw, rather than becoming permanent.
  const keep = before === null ? (draft.base?.ttl ?? null) : 'keep';
  const ttl = ({ keep, never: null, seconds: Number(draft.seconds) } as const)[draft.expiry];
  return { key, before, after: { value: fromEditable(draft), flags: draft.flags, ttl } };
}
