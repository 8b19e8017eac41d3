import type { Clock } from '../base/clock.ts';
import { RaftkvError, shown } from '../base/errors.ts';
import type { Item, SetOptions } from './api.ts';

/** memcached takes a larger number for a Unix time. */
const RELATIVE_SECONDS_MAX = 30 * 24 * 3600;
const LINE_BREAK = Buffer.from('\r\n');

/** The exptime that means so many seconds from now: above 30 days, servers take it for a Unix time. */
export function exptimeOf(ttlSeconds: number, clock: Clock): number {
  return ttlSeconds <= RELATIVE_SECONDS_MAX ? ttlSeconds : Math.floor(clock.wallMs() / 1000) + ttlSeconds;
}

/** A value to store, and how. */
export interface Write {
  readonly value: Uint8Array;
  readonly flags: number;
  /** 0 for no TTL. */
  readonly ttlSeconds: number;
  /**
   * Whether an existing item keeps its expiration time. A cluster that cannot do that yet rejects the write if this is
   * `required`, and uses `ttlSeconds` if it is `preferred`.
   */
  readonly keepTtl: 'no' | 'preferred' | 'required';
}

export function writeOf(value: Uint8Array, { flags = 0, ttlSeconds = 0, keepTtl }: SetOptions): Write {
  return { value, flags, ttlSeconds, keepTtl: keepTtl ? 'required' : 'no' };
}

/**
 * Returns the command line and the value of a write. The line has at most one option after its fields: memcached
 * ignores one, but with two it would parse the value as commands. It would do the same after the exptime `keep`, so a
 * write whose `keepTtl` is `required` must be sent in a transaction, which never reaches memcached.
 * @param unique the existing item must have this cas unique; null if there must be no item; undefined for no condition
 */
export function storeCommand(
  key: string,
  { value, flags, ttlSeconds, keepTtl }: Write,
  unique: string | null | undefined,
  clock: Clock,
): [string, Uint8Array] {
  const exptime = keepTtl === 'required' && unique !== null ? 'keep' : exptimeOf(ttlSeconds, clock);
  const fields = `${key} ${flags} ${exptime} ${value.length}`;
  if (unique === null) return [`add ${fields}`, value];
  if (unique === undefined) return [`set ${fields} ${keepTtl === 'preferred' ? 'keepttl' : 'keepold'}`, value];
  return [`cas ${fields} ${unique}${keepTtl === 'preferred' ? ' keepttl' : ''}`, value];
}

/** Returns the lines and values of a request, each with the line break behind it. */
export function linesOf(parts: readonly (string | Uint8Array)[]): Buffer {
  return Buffer.concat(
    parts.flatMap((part) => (typeof part === 'string' ? Buffer.from(`${part}\r\n`) : [part, LINE_BREAK])),
  );
}

/** Reads the words of a line such as `VA 5 kYQ== c1093 b f0 t-1`. The first letter of each says what it is. */
export function wordsOf(line: string): ReadonlyMap<string, string> {
  const [, ...words] = line.split(' ');
  return new Map(words.map((word) => [word.charAt(0), word.slice(1)]));
}

/** `words` are `f` client flags, `t` seconds left, or -1 for an item that never expires, and `c` cas unique. */
export function itemOf(words: ReadonlyMap<string, string>, value: Buffer): Item {
  const ttlSeconds = Number(words.get('t'));
  return {
    value,
    unique: words.get('c') ?? '',
    flags: Number(words.get('f')),
    ttlSeconds: ttlSeconds < 0 ? null : ttlSeconds,
  };
}

/** Reads a value that is stored as JSON; null for no value. @throws RaftkvError REQUEST_REFUSED */
export function parseJson(key: string, value: Buffer | undefined) {
  const text = value?.toString() ?? 'null';
  try {
    return JSON.parse(text);
  } catch {
    throw new RaftkvError('REQUEST_REFUSED', `the value of ${key} is no JSON: ${shown(text)}`);
  }
}
