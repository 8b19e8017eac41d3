import { isUtf8 } from 'node:buffer';
import { didYouMean, previewValue } from '../../base/errors.ts';
import { printable } from '../../base/printable.ts';
import { KEY_BYTES_MAX } from '../../kv/operations/batch.ts';
import { parseTime } from '../../replay/times.ts';

/**
 * The export format, one JSON object per item (docs/guides/export-and-import.md, "File format"). It is a released
 * format: every later version must import these lines, and should write the same bytes, because users diff them.
 */

export interface PortableItem {
  /** A latin1 string (one character per byte). */
  readonly key: string;
  readonly value: Buffer;
  readonly flags: number;
  /** Unix time in milliseconds; `Infinity` if the item never expires. */
  readonly expiresAtMs: number;
}

/** A line that is not a valid item. The message says why. */
export class InvalidLineError extends Error {}

/** A key with these bytes must be sent in base64, which only meta commands support. */
export const NOT_IN_TEXT_KEY = /[\0-\x20\x7f]/;

const FIELDS = ['key', 'keyBase64', 'value', 'valueBase64', 'flags', 'expiresAt', 'ttl'];
/** HTTP listings include the CAS value, which cannot be carried over, and the size, which an edit outdates. */
const IGNORED_FIELDS = ['cas', 'size'];
export const FLAGS_MAX = 2 ** 32 - 1;
/** The last second with a four-digit year. Later expiration times are written as this one. */
const EXPIRY_SECONDS_MAX = Date.UTC(9999, 11, 31, 23, 59, 59) / 1000;
/** As in HTTP listings, data with control characters other than tab and line breaks counts as binary. */
const CONTROL_CHARACTER = /[^\P{Cc}\t\n\r]/u;
const LONE_SURROGATE = /\p{Cs}/u;
const DATE_TIME_AND_ZONE = /^\d{4}-\d\d-\d\d[T ][\d:.,]+ ?(Z|UTC|[+-][\d:]+)$/i;

/** Rounds up to whole seconds, which is all that a write can specify, so that an item never expires early. */
export function expirySeconds(expiresAtMs: number): number {
  return Number.isFinite(expiresAtMs) ? Math.min(Math.ceil(expiresAtMs / 1000), EXPIRY_SECONDS_MAX) : expiresAtMs;
}

/** Returns the item's line, without a line break. It contains nothing that a terminal would interpret. */
export function formatItem({ key, value, flags, expiresAtMs }: PortableItem): string {
  const fields = [formatBytes('key', Buffer.from(key, 'latin1')), formatBytes('value', value)];
  if (flags !== 0) fields.push(`"flags":${flags}`);
  if (Number.isFinite(expiresAtMs))
    fields.push(`"expiresAt":"${new Date(expirySeconds(expiresAtMs) * 1000).toISOString().replace('.000', '')}"`);
  return `{${fields.join(',')}}`;
}

function formatBytes(name: string, bytes: Buffer): string {
  const text = isUtf8(bytes) ? bytes.toString() : null;
  if (text === null || CONTROL_CHARACTER.test(text)) return `"${name}Base64":"${bytes.toString('base64')}"`;
  return `"${name}":${printable(JSON.stringify(text))}`;
}

/** An optional field that is null counts as absent, because data tools write missing columns that way. */
export type Fields = Readonly<Record<string, unknown>>;

/**
 * @param base64Fields the fields that another store's dump has in base64 under their plain names
 * @throws InvalidLineError
 */
export function parseItem(fields: Fields, base64Fields: readonly ('key' | 'value')[] = []): PortableItem {
  const key = parseBytes(fields, 'key', base64Fields.includes('key'));
  if (key.length === 0 || key.length > KEY_BYTES_MAX)
    throw new InvalidLineError(`the key has ${key.length} bytes, but must have 1 to ${KEY_BYTES_MAX}`);
  return {
    key: key.toString('latin1'),
    value: parseBytes(fields, 'value', base64Fields.includes('value')),
    flags: parseFlags(fields['flags'] ?? 0),
    expiresAtMs: parseExpiry(fields['expiresAt'] ?? null),
  };
}

/** @throws InvalidLineError */
export function parseFields(line: string): Fields {
  if (line.startsWith('['))
    throw new InvalidLineError(
      "expected an object, not an array; for a Consul dump, pass --format consul; only if the values are not in base64, convert the file with jq -c '.[]'",
    );
  if (line.startsWith('{"items":'))
    throw new InvalidLineError("expected an item, not an HTTP listing; convert each page with jq -c '.items[]'");
  if (line === '{') throw new InvalidLineError('an item must be on a single line; convert the file with jq -c .');
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch (error) {
    const position = /at position (\d+)/.exec(String(error))?.[1];
    const isCutOff = line.startsWith('{') && !/\},?$/.test(line);
    const where = position === undefined ? '' : ` at column ${Number(position) + 1}`;
    throw new InvalidLineError(
      `${isCutOff ? 'the JSON object is incomplete' : `invalid JSON${where}`}: ${previewValue(line)}`,
    );
  }
  if (typeof parsed !== 'object' || parsed === null)
    throw new InvalidLineError(`expected an object with "key" and "value", not ${previewValue(parsed)}`);
  const unknown = Object.keys(parsed).find((name) => !FIELDS.includes(name) && !IGNORED_FIELDS.includes(name));
  if (unknown === undefined) return parsed as Fields;
  const hint = didYouMean(unknown, FIELDS) || `; the fields are ${FIELDS.join(', ')}`;
  throw new InvalidLineError(`unknown field ${previewValue(unknown)}${hint}`);
}

function parseBytes(fields: Fields, name: 'key' | 'value', isBase64: boolean): Buffer {
  const text = fields[name] ?? null;
  const encoded = fields[`${name}Base64`] ?? null;
  if (text === null && encoded === null) throw new InvalidLineError(`"${name}" is missing`);
  if (text !== null && encoded !== null) throw new InvalidLineError(`give "${name}" or "${name}Base64", not both`);
  if (text === null) return parseBase64(encoded, `${name}Base64`);
  if (isBase64) return parseBase64(text, name);
  if (typeof text !== 'string')
    throw new InvalidLineError(`"${name}" must be a string in quotes, not ${previewValue(text)}`);
  if (LONE_SURROGATE.test(text))
    throw new InvalidLineError(`"${name}" is not valid Unicode, because it has half of a surrogate pair`);
  return Buffer.from(text);
}

/** `Buffer.from` skips invalid characters, so the result is checked by encoding it again. */
function parseBase64(encoded: unknown, field: string): Buffer {
  if (typeof encoded === 'string') {
    const bytes = Buffer.from(encoded, 'base64');
    if (bytes.toString('base64') === encoded) return bytes;
  }
  throw new InvalidLineError(`"${field}" must be standard base64 with padding, not ${previewValue(encoded)}`);
}

function parseFlags(flags: unknown): number {
  if (typeof flags === 'number' && Number.isInteger(flags) && flags >= 0 && flags <= FLAGS_MAX) return flags;
  throw new InvalidLineError(`"flags" must be an integer from 0 to ${FLAGS_MAX}, not ${previewValue(flags)}`);
}

/**
 * Returns the expiration time for the `ttl` of a listed item; null if there is none, or `expiresAt` replaces it.
 * @throws InvalidLineError
 */
export function parseTtl({ ttl = null, expiresAt = null }: Fields, nowMs: number): number | null {
  if (ttl === null || expiresAt !== null) return null;
  if (typeof ttl === 'number' && Number.isInteger(ttl) && ttl > 0) return nowMs + ttl * 1000;
  throw new InvalidLineError(
    `"ttl" must be a positive integer number of seconds, or null if the item never expires, not ${previewValue(ttl)}`,
  );
}

/** Requires a time zone, so that a file means the same on every machine. */
function parseExpiry(expiresAt: unknown): number {
  if (expiresAt === null) return Number.POSITIVE_INFINITY;
  const timeMs = typeof expiresAt === 'string' && DATE_TIME_AND_ZONE.test(expiresAt) ? parseTime(expiresAt, 0) : null;
  if (timeMs !== null) return timeMs;
  throw new InvalidLineError(
    `"expiresAt" must be an ISO 8601 time with a time zone, such as "2030-01-31T12:00:00Z", not ${previewValue(expiresAt)}`,
  );
}
