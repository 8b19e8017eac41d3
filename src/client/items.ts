/** Encodes writes for the text protocol, and decodes the items in responses. */
import type { Clock } from '../base/clock.ts';
import type { Item, SetOptions, UpdateOptions } from './api.ts';

/** The protocol interprets a larger exptime as a Unix time. */
const RELATIVE_EXPTIME_SECONDS_MAX = 30 * 24 * 3600;
const CR = 0x0d;
const LF = 0x0a;

/** Returns the exptime for a TTL. */
export function ttlToExptime(ttlSeconds: number, clock: Clock): number {
  return ttlSeconds <= RELATIVE_EXPTIME_SECONDS_MAX ? ttlSeconds : Math.floor(clock.wallMs() / 1000) + ttlSeconds;
}

export type ItemFlags = Pick<Item, 'flags' | 'unique'>;

/** A value to store, with its metadata. */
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
  /** Whether an `add` fails rather than overtake a waiter. */
  readonly yields?: boolean | undefined;
}

export function buildWrite(value: Uint8Array, { flags = 0, ttlSeconds = 0, keepTtl }: SetOptions): Write {
  return { value, flags, ttlSeconds, keepTtl: keepTtl ? 'required' : 'no' };
}

/**
 * Returns a write that replaces the value of `item`, and keeps its flags and TTL unless the options set them.
 *
 * The flags cannot change without a new cas unique, so those that were read are current. The expiration time can
 * (`touch`), and is read only in whole seconds, so it is just the fallback for clusters that cannot keep it.
 */
export function buildReplacementWrite(item: Item | null, value: Uint8Array, options: UpdateOptions): Write {
  const { flags = item?.flags ?? 0, ttlSeconds } = options;
  if (item === null || ttlSeconds !== undefined) return { value, flags, ttlSeconds: ttlSeconds ?? 0, keepTtl: 'no' };
  // An item in its last second may report 0, which as an exptime means no expiry.
  const secondsLeft = item.ttlSeconds === null ? 0 : Math.max(1, item.ttlSeconds);
  return { value, flags, ttlSeconds: secondsLeft, keepTtl: 'preferred' };
}

/**
 * Returns the command line and the value of a write. The line has at most one option after its fields: memcached
 * ignores one, but with two it would parse the value as commands. It would do the same after the exptime `keep`, so a
 * write whose `keepTtl` is `required` must be sent in a transaction, which never reaches memcached.
 * @param unique the existing item must have this cas unique; null if there must be no item; undefined for no condition
 */
export function storeCommand(
  key: string,
  { value, flags, ttlSeconds, keepTtl, yields }: Write,
  unique: string | null | undefined,
  clock: Clock,
): [string, Uint8Array] {
  const exptime = keepTtl === 'required' && unique !== null ? 'keep' : ttlToExptime(ttlSeconds, clock);
  const fields = `${key} ${flags} ${exptime} ${value.length}`;
  if (unique === null) return [`add ${fields}${yields ? ' wait=0' : ''}`, value];
  if (unique === undefined) return [`set ${fields} ${keepTtl === 'preferred' ? 'keepttl' : 'keepold'}`, value];
  return [`cas ${fields} ${unique}${keepTtl === 'preferred' ? ' keepttl' : ''}`, value];
}

/** Concatenates the lines and values of a request, terminating each with CRLF. */
export function joinWithCrlf(parts: readonly (string | Uint8Array)[]): Buffer {
  let length = 0;
  for (const part of parts) length += Buffer.byteLength(part) + 2;
  const bytes = Buffer.allocUnsafe(length);
  let offset = 0;
  for (const part of parts) {
    if (typeof part === 'string') {
      offset += bytes.write(part, offset);
    } else {
      bytes.set(part, offset);
      offset += part.length;
    }
    bytes[offset++] = CR;
    bytes[offset++] = LF;
  }
  return bytes;
}

/** Parses the flags of a meta response such as `VA 5 kYQ== c1093 b f0 t-1`, keyed by their first letter. */
export function parseMetaFlags(line: string): ReadonlyMap<string, string> {
  const [, ...words] = line.split(' ');
  return new Map(words.map((word) => [word.charAt(0), word.slice(1)]));
}

/** Uses the meta flags `f` (client flags), `t` (remaining TTL, or -1 for none) and `c` (cas unique). */
export function itemFromMetaFlags(words: ReadonlyMap<string, string>, value: Buffer): Item {
  const ttlSeconds = Number(words.get('t'));
  return {
    value,
    unique: words.get('c') ?? '',
    flags: Number(words.get('f')),
    ttlSeconds: ttlSeconds < 0 ? null : ttlSeconds,
  };
}
