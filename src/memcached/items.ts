import type { Output, ReplyItem } from '../requests/output.ts';
import { EMPTY_REPLY, ITEM_OVERHEAD_BYTES } from '../requests/request.ts';
import { END, META_END, OK } from './replies.ts';

const VALUE_LINE_PREFIX = Buffer.from('VALUE ', 'latin1');
const LINE_END = Buffer.from('\r\n', 'latin1');

/** Writes `VALUE <key> <flags> <bytes>[ <cas unique>]\r\n<data>\r\n`. The strings have one character per byte. */
export function writeValue(output: Output, key: string, item: ReplyItem, withCas: boolean): void {
  output.bytes(VALUE_LINE_PREFIX);
  output.latin1(key);
  output.writeSpaceAndNumber(item.flags);
  output.writeSpaceAndNumber(item.valueLength);
  if (withCas) output.writeSpaceAndNumber(item.cas);
  output.bytes(LINE_END);
  output.value(key, item);
  output.bytes(LINE_END);
}

/** One statistic: its name, and its value as memcached prints it. */
export type Stat = readonly [name: string, value: string | number];

/** Writes a `STAT name value` line for each statistic, and `END`. */
export function writeStats(output: Output, stats: readonly Stat[]): void {
  for (const [name, value] of stats) output.latin1(`STAT ${name} ${value}\r\n`);
  output.bytes(END);
}

/** The characters of a key that a listing encodes: all but the unreserved characters of URIs (RFC 3986, 2.3). */
const PERCENT_ENCODED_CHARACTERS = /[^A-Za-z0-9\-._~]/g;
/** Everything but the visible characters of ASCII. */
const UNPRINTABLE_PATTERN = /[^!-~]/;

/** The format of a dump of all items: its first line, the line for each item, and its last line. */
export interface DumpFormat {
  readonly begin: Buffer;
  readonly end: Buffer;
  writeItem(output: Output, key: string, item: ReplyItem): void;
}

/** `lru_crawler metadump` */
export const KEY_DUMP_FORMAT: DumpFormat = { begin: OK, end: END, writeItem: writeKeyLine };
/** `lru_crawler mgdump` */
export const META_GET_DUMP_FORMAT: DumpFormat = { begin: OK, end: META_END, writeItem: writeMetaGetLine };
/** `stats cachedump` */
export const SIZE_DUMP_FORMAT: DumpFormat = { begin: EMPTY_REPLY, end: END, writeItem: writeSizeLine };

/** As in memcached, the line ends in a space and a bare `\n`. */
function writeKeyLine(output: Output, key: string, item: ReplyItem): void {
  const name = encodeKey(key);
  const { expiresAtMs, accessedAtSeconds, cas, flags } = item;
  const times = `exp=${expirySeconds(expiresAtMs, -1)} la=${Math.abs(accessedAtSeconds)}`;
  const rest = `fetch=${formatWasFetched(item)} cls=1 size=${itemSizeBytes(key, item)} flags=${flags}`;
  output.latin1(`key=${name} ${times} cas=${cas} ${rest} \n`);
}

/** A key that a text line cannot contain is encoded, so that the line is a valid request. */
function writeMetaGetLine(output: Output, key: string): void {
  output.latin1(`mg ${UNPRINTABLE_PATTERN.test(key) ? `${encodedKey(key)} b` : key}\r\n`);
}

/** As in memcached, keys that a text line cannot contain are left out. */
function writeSizeLine(output: Output, key: string, { valueLength, expiresAtMs }: ReplyItem): void {
  if (UNPRINTABLE_PATTERN.test(key)) return;
  output.latin1(`ITEM ${key} [${valueLength} b; ${expirySeconds(expiresAtMs, 0)} s]\r\n`);
}

/** @param never what the listing shows for an item that does not expire */
function expirySeconds(expiresAtMs: number, never: number): number {
  return expiresAtMs === Number.POSITIVE_INFINITY ? never : Math.floor(expiresAtMs / 1000);
}

/** Returns a key of latin1 characters as memcached shows it in listings: all but the unreserved ones as %XX. */
export function encodeKey(key: string): string {
  return key.replace(
    PERCENT_ENCODED_CHARACTERS,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );
}

/** Writes the reply to `me`: the same facts about one item as in a listing, with times relative to now. */
export function writeDebugLine(
  output: Output,
  key: string,
  shownKey: string,
  item: ReplyItem,
  nowMs: number,
  waiters: number,
): void {
  const { expiresAtMs, accessedAtSeconds, cas } = item;
  const left = expiresAtMs === Number.POSITIVE_INFINITY ? -1 : ttlSecondsLeft(expiresAtMs, nowMs);
  const idle = secondsSinceAccess(accessedAtSeconds, nowMs);
  output.latin1(
    `ME ${shownKey} exp=${left} la=${idle} cas=${cas} fetch=${formatWasFetched(item)} cls=1 size=${itemSizeBytes(key, item)}`,
  );
  output.latin1(waiters > 0 ? ` waiters=${waiters}\r\n` : '\r\n');
}

/** Returns whole seconds, rounded up. */
export function ttlSecondsLeft(expiresAtMs: number, nowMs: number): number {
  return Math.max(0, Math.ceil((expiresAtMs - nowMs) / 1000));
}

function secondsSinceAccess(accessedAtSeconds: number, nowMs: number): number {
  return Math.max(0, Math.floor(nowMs / 1000) - Math.abs(accessedAtSeconds));
}

function formatWasFetched({ accessedAtSeconds }: ReplyItem): string {
  return accessedAtSeconds > 0 ? 'yes' : 'no';
}

function itemSizeBytes(key: string, { valueLength }: ReplyItem): number {
  return key.length + valueLength + ITEM_OVERHEAD_BYTES;
}

/** What the reply to a meta command reports in addition to the item. */
export interface MetaResult {
  /** When the item would have expired, before the command changed that. */
  readonly expiredAtMs: number;
  /** When the item would have expired after the first of the flags T and N, if the command has both. */
  readonly expiredBetweenMs: number;
  readonly isStale: boolean;
  /** True if this command won the token. */
  readonly won: boolean;
  /** True if an earlier command won the token. */
  readonly isWon: boolean;
  /** True if flag C of `mg` matches the item's CAS value, so that the reply omits the value. */
  readonly isKnown: boolean;
}

/** @param flags the flags as they were in the request */
function hasFlag(flags: string, letter: string): boolean {
  for (let at = 0; at < flags.length; at = flagEndOffset(flags, at) + 1) if (flags[at] === letter) return true;
  return false;
}

/**
 * Writes `HD` or `VA <size>`, what the flags ask for, in their order, the tokens W, X and Z, and the value if it was
 * requested.
 */
export function writeMetaHit(
  output: Output,
  flags: string,
  key: string,
  item: ReplyItem,
  result: MetaResult,
  nowMs: number,
): void {
  const withValue = !result.isKnown && hasFlag(flags, 'v');
  output.latin1(withValue ? 'VA' : 'HD');
  if (withValue) output.writeSpaceAndNumber(item.valueLength);
  let setters = 0;
  const both = hasFlag(flags, 'T') && hasFlag(flags, 'N');
  for (let at = 0; at < flags.length; at = flagEndOffset(flags, at) + 1) {
    const letter = flags[at] ?? '';
    if (letter === 'T' || letter === 'N') setters++;
    if (letter === 't') writeTimeToLive(output, expiryAfter(setters, both, item, result), nowMs);
    else if (letter === 'h') output.writeFlagAndNumber('h', item.accessedAtSeconds > 0 ? 1 : 0);
    else if (letter === 'l') output.writeFlagAndNumber('l', secondsSinceAccess(item.accessedAtSeconds, nowMs));
    else if (letter === 'f') output.writeFlagAndNumber('f', item.flags);
    else if (letter === 's') output.writeFlagAndNumber('s', item.valueLength);
    else if (letter === 'c') output.writeFlagAndNumber('c', item.cas);
    else writeEchoedFlag(output, letter, flags, at, key);
  }
  if (result.isWon) output.latin1(' Z');
  if (result.isStale) output.latin1(' X');
  if (result.won) output.latin1(' W');
  output.bytes(LINE_END);
  if (!withValue) return;
  output.value(key, item);
  output.bytes(LINE_END);
}

/**
 * Writes a status line with the flags that need no item: key and opaque token. For `ms`, it also includes the CAS value
 * and the size if they were requested.
 */
export function writeMetaStatus(
  output: Output,
  status: string,
  flags: string,
  key: string,
  cas: number | bigint | null = null,
  valueBytes = 0,
): void {
  output.latin1(status);
  for (let at = 0; at < flags.length; at = flagEndOffset(flags, at) + 1) {
    const letter = flags[at] ?? '';
    if (letter === 'c' && cas !== null) output.writeFlagAndNumber('c', cas);
    else if (letter === 's' && cas !== null) output.writeFlagAndNumber('s', valueBytes);
    else writeEchoedFlag(output, letter, flags, at, key);
  }
  output.bytes(LINE_END);
}

/** Returns the key in base64, as the client wrote it if the request has flag b. */
export function encodedKey(key: string): string {
  return Buffer.from(key, 'latin1').toString('base64');
}

function writeEchoedFlag(output: Output, letter: string, flags: string, at: number, key: string): void {
  if (letter === 'O') {
    output.latin1(' ');
    output.latin1(flags.slice(at, flagEndOffset(flags, at)));
  } else if (letter === 'k') {
    const encoded = hasFlag(flags, 'b');
    output.latin1(' k');
    output.latin1(encoded ? encodedKey(key) : key);
    if (encoded) output.latin1(' b');
  }
}

/**
 * When the item would have expired after the flags before a flag t.
 * @param setters the number of flags T and N before it
 * @param both whether the request has both
 */
function expiryAfter(setters: number, both: boolean, { expiresAtMs }: ReplyItem, result: MetaResult): number {
  if (setters === 0) return result.expiredAtMs;
  return both && setters === 1 ? result.expiredBetweenMs : expiresAtMs;
}

/** Writes the flag t: whole seconds, or -1 for an item that does not expire. */
export function writeTimeToLive(output: Output, expiresAtMs: number, nowMs: number): void {
  if (expiresAtMs === Number.POSITIVE_INFINITY) output.latin1(' t-1');
  else output.writeFlagAndNumber('t', ttlSecondsLeft(expiresAtMs, nowMs));
}

/** Returns where the flag that begins at `at` ends. Several spaces may follow it. */
function flagEndOffset(flags: string, at: number): number {
  const space = flags.indexOf(' ', at);
  return space === -1 ? flags.length : space;
}
