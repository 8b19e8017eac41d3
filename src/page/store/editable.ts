import { type Bytes, decodeUtf8, encodeUtf8, escapeValue, unescapeValue } from './bytes.ts';
import { canFormatJson, formatJson, hasRegularSpacing, respaceJson } from './json.ts';

/** A value as the text of an editor, with what it takes to convert that text back to the same bytes. */
export interface Editable {
  readonly text: string;
  /** An editor turns every line ending into LF, so CRLF is restored on saving, and mixed endings are escaped. */
  readonly notation: 'lf' | 'crlf' | 'escaped';
  /** The value starts with a byte order mark, which is not part of the text. */
  readonly hasBom?: true;
  /** The text is this one-line JSON, indented. Saving restores its spacing. */
  readonly formattedFrom?: Bytes;
}

/** Whether to format one-line JSON. `ifRegular` leaves spacing that someone has chosen by hand in view. */
export type FormatsJson = boolean | 'ifRegular';

const BOM = encodeUtf8('\ufeff');

/**
 * Control characters suggest binary data, whose bytes the user must be able to read and type. A stray byte order mark
 * or a direction override is rarely intended, so it is spelled out too. The editor marks other invisible characters.
 */
const NEEDS_ESCAPES = /(?![\t\n])[\p{Cc}\ufeff\u202d\u202e]/u;

export function toEditable(value: Bytes, formatsJson: FormatsJson = false): Editable {
  const hasBom = value.startsWith(BOM);
  const content = hasBom ? value.slice(BOM.length) : value;
  const isFormatted = formatsJson && canFormatJson(content) && (formatsJson === true || hasRegularSpacing(content));
  const formatted = isFormatted && formatJson(content);
  return { ...textOf(formatted || content), ...(hasBom && { hasBom }), ...(formatted && { formattedFrom: content }) };
}

function textOf(bytes: Bytes): Editable {
  const text = decodeUtf8(bytes);
  if (text !== null) {
    if (!NEEDS_ESCAPES.test(text)) return { text, notation: 'lf' };
    const lines = text.replaceAll('\r\n', '\n');
    if (!/(?<!\r)\n/.test(text) && !NEEDS_ESCAPES.test(lines)) return { text: lines, notation: 'crlf' };
  }
  return { text: escapeValue(bytes), notation: 'escaped' };
}

export function fromEditable(editable: Editable): Bytes {
  const { hasBom, formattedFrom } = editable;
  const bytes = bytesOf(editable);
  return (hasBom ? BOM : '') + ((formattedFrom && respaceJson(bytes, formattedFrom)) ?? bytes);
}

/** Returns the bytes that the text itself stands for. */
export function bytesOf({ text, notation }: Editable): Bytes {
  switch (notation) {
    case 'lf':
      return encodeUtf8(text);
    case 'crlf':
      return encodeUtf8(text.replaceAll('\n', '\r\n'));
    case 'escaped':
      return unescapeValue(text);
  }
}

/** Whether the two look the same, and any edit to them would be saved the same way. */
export function isSameEditable(one: Editable, other: Editable): boolean {
  return (['text', 'notation', 'hasBom', 'formattedFrom'] as const).every((field) => one[field] === other[field]);
}
