import { type Bytes, decodeUtf8, encodeUtf8, escapeBytes, hasHiddenCharacters, unescapeBytes } from './bytes.ts';
import { compactJson, formatJson } from './formatting.ts';

/** A value as the text of an editor, with what it takes to convert that text back to the same bytes. */
export interface Editable {
  readonly text: string;
  /**
   * An editor turns every line ending into LF, so CRLF is restored on saving, and mixed endings are escaped.
   * `formatted` is compact JSON that has been indented for editing.
   */
  readonly notation: 'lf' | 'crlf' | 'escaped' | 'formatted';
  /** The value starts with a byte order mark, which is not part of the text. */
  readonly hasBom?: true;
}

const BOM = '\ufeff';

export function toEditable(value: Bytes, formatsJson = false): Editable {
  const decoded = decodeUtf8(value);
  if (decoded !== null) {
    const bom = decoded.startsWith(BOM) && ({ hasBom: true } as const);
    const text = bom ? decoded.slice(BOM.length) : decoded;
    if (!hasHiddenCharacters(text)) {
      const formatted = formatsJson && compactJson(text) === text && formatJson(text);
      return formatted ? { text: formatted, notation: 'formatted', ...bom } : { text, notation: 'lf', ...bom };
    }
    const lines = text.replaceAll('\r\n', '\n');
    if (!/(?<!\r)\n/.test(text) && !hasHiddenCharacters(lines)) return { text: lines, notation: 'crlf', ...bom };
  }
  return { text: escapeBytes(value), notation: 'escaped' };
}

export function fromEditable({ text, notation, hasBom }: Editable): Bytes {
  const bom = hasBom ? BOM : '';
  switch (notation) {
    case 'lf':
      return encodeUtf8(bom + text);
    case 'crlf':
      return encodeUtf8(bom + text.replaceAll('\n', '\r\n'));
    case 'formatted':
      return encodeUtf8(bom + (compactJson(text) ?? text));
    case 'escaped':
      return unescapeBytes(text);
  }
}
