import { type Bytes, decodeUtf8, escapeValue } from '../store/bytes.ts';
import { bytesOf, type Editable, fromEditable } from '../store/editable.ts';

/** Reads a dropped file as bytes. CodeMirror would decode it as UTF-8, and change its line endings. */

/** The highest `limits.itemBytesMax`. A much larger file would freeze the page, and could never be saved. */
const FILE_BYTES_MAX = 8 * 1024 * 1024;
/** Stays below the browser's limit on the number of arguments. */
const CHUNK_BYTES = 8192;

export async function readDropped([file, ...others]: readonly File[]): Promise<{ bytes: Bytes } | { why: string }> {
  if (others.length > 0) return { why: 'Drop one file at a time.' };
  if (file && file.size > FILE_BYTES_MAX) return { why: 'It is too large for an item.' };
  const buffer = await file?.arrayBuffer().catch(() => undefined);
  if (!buffer) return { why: 'It cannot be read.' };
  let bytes = '';
  for (let at = 0; at < buffer.byteLength; at += CHUNK_BYTES)
    bytes += String.fromCharCode(...new Uint8Array(buffer.slice(at, at + CHUNK_BYTES)));
  return { bytes };
}

/** Returns the text that stands for `bytes` at a position in `value`, or null if saving would change any of them. */
export function textToInsert(value: Editable, at: number, bytes: Bytes): string | null {
  const text = value.notation === 'escaped' ? escapeValue(bytes) : decodeUtf8(bytes)?.replace(/\r\n?/g, '\n');
  if (text === undefined || bytesOf({ ...value, text }) !== bytes) return null;
  // Saving also respaces formatted JSON, and adds the value's byte order mark.
  const saved = fromEditable({ ...value, text: value.text.slice(0, at) + text + value.text.slice(at) });
  return (value.text === '' ? saved === bytes : saved.includes(bytes)) ? text : null;
}
