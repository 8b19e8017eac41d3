import { KEY_BYTES_MAX } from '../../client/arguments.ts';
import { parseMetaFlags } from '../../client/items.ts';
import { base64Key } from '../../memcached/encoding.ts';
import { UsageError } from '../terminal/output.ts';

/**
 * Helpers for the `list` and `follow` commands. Keys are latin1 strings (one character per byte), which sort in byte
 * order, and are sent in base64, because they may contain any bytes.
 */

/** Whether a reply means that the node does not know the command, or one of its flags. */
export function isUnsupported(line: string): boolean {
  return line === 'ERROR' || line.startsWith('CLIENT_ERROR invalid flag');
}

/** An item line of a reply. Fields that were not requested are NaN. */
export interface ListingEntry {
  readonly key: string;
  readonly cas: string;
  readonly flags: number;
  readonly valueBytes: number;
  /** Unix time in milliseconds; `Infinity` if the item never expires. */
  readonly expiresAtMs: number;
}

/** Parses a line of a listing that was requested with the flag `b`. */
export function parseListingLine(line: string): ListingEntry {
  const words = parseMetaFlags(line);
  const time = words.get('e') ?? words.get('t');
  const expiresAtMs = words.has('e') ? Number(time) : Date.now() + Number(time) * 1000;
  return {
    key: Buffer.from(words.get('k') ?? '', 'base64').toString('latin1'),
    cas: words.get('c') ?? '',
    flags: Number(words.get('f')),
    valueBytes: Number(words.get('s')),
    expiresAtMs: time === '-1' ? Number.POSITIVE_INFINITY : expiresAtMs,
  };
}

/** Encodes the prefix argument of `list` and `follow`. */
export function prefixArgument(prefix: string): string {
  return prefix === '' ? '*' : base64Key(prefix);
}

/** Converts a prefix from the command line to its bytes. @throws UsageError if no key could start with it */
export function parsePrefix(text = ''): string {
  const prefix = Buffer.from(text).toString('latin1');
  if (prefix.length <= KEY_BYTES_MAX) return prefix;
  throw new UsageError(`the prefix has ${prefix.length} bytes, but keys have at most ${KEY_BYTES_MAX}`);
}

/** Decodes a percent-encoded key from a listing into a latin1 string (one character per byte). */
export function decodeKey(listed: string): string {
  return listed.replace(/%([0-9A-Fa-f]{2})/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
}
