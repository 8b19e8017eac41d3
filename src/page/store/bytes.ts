/** Converts keys and values to text and back without losing a byte. */

/** One character per byte, so that keys can be compared and sliced even if they are not UTF-8. */
export type Bytes = string;

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

/** A run takes in ASCII too, because each call of a browser's `TextEncoder` is slow. */
export function encodeUtf8(text: string): Bytes {
  return text.replace(/\P{ASCII}.{0,1023}/gsu, (run) => String.fromCharCode(...encoder.encode(run)));
}

/** Returns null unless the bytes are valid UTF-8. */
export function decodeUtf8(bytes: Bytes): string | null {
  try {
    return decoder.decode(new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at)));
  } catch {
    return null;
  }
}

export const hexOf = (byte: Bytes): string => byte.charCodeAt(0).toString(16).padStart(2, '0');
const byteOf = (hex: string): Bytes => String.fromCharCode(Number.parseInt(hex, 16));

export const percentEncode = (bytes: Bytes): string => bytes.replace(/[^\w.:/-]/g, (byte) => `%${hexOf(byte)}`);
export const percentDecode = (text: string): Bytes => text.replace(/%([\da-f]{2})/gi, (_, hex) => byteOf(hex));

/**
 * Characters that are invisible or reorder the text around them. Tabs and line feeds are exempt, and so are joiners
 * after a non-ASCII character, which emoji and several scripts need.
 */
export const HIDDEN = /(?![\t\n]|(?<=\P{ASCII})\p{Join_Control})[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

const escapeAll = (bytes: Bytes): string => bytes.replace(/./gs, (byte) => `\\x${hexOf(byte)}`);

/** Avoids `encodeUtf8`, because a text can have millions of hidden characters. */
export const escapeHidden = (text: string): string =>
  text.replace(HIDDEN, (hidden) => encodeURIComponent(hidden).toLowerCase().replaceAll('%', '\\x'));

function escapeUnprintable(bytes: Bytes): string {
  const text = decodeUtf8(bytes);
  return text === null ? bytes.replace(/[^\n -~]+/g, escapeAll) : escapeHidden(text);
}

/**
 * Writes hidden characters and binary data as `\xNN`. A backslash is escaped only where it would start such an escape,
 * so that JSON or a Windows path means the same with and without escapes.
 */
export const escapeValue = (value: Bytes): string =>
  escapeUnprintable(value.replace(/\\(?=x[\da-fA-F]{2})/g, escapeAll));

export const unescapeValue = (text: string): Bytes =>
  encodeUtf8(text).replace(/\\x([\da-fA-F]{2})/g, (_, hex: string) => byteOf(hex));

/** The inverse of `keyText`. A backslash that starts no escape stands for itself. */
export function unescapeBytes(text: string): Bytes {
  return encodeUtf8(text).replace(/\\\\|\\x([\da-fA-F]{2})/g, (_, hex?: string) => (hex ? byteOf(hex) : '\\'));
}

/** Formats a key or label on one line, with `\\` for a backslash. It escapes whitespace that could go unnoticed. */
export function keyText(key: Bytes): string {
  return escapeUnprintable(key.replaceAll('\\', '\\\\')).replace(/^ | $|[^\S ]/g, (space) =>
    escapeAll(encodeUtf8(space)),
  );
}
