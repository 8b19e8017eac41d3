import { specOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';

/** The prefix of a key ends before the first of these, as in memcached. */
export const PREFIX_DELIMITER = ':';

/** A key of the binary protocol may contain what separates the fields and lines of the dump. */
const SEPARATOR = /[ \r\n]/;

/**
 * Prefixes that are counted. The dump is written in one piece, and a longer one is of no use: keys with so many
 * prefixes have nothing in common.
 */
const PREFIXES_MAX = 10_000;
/** The length of all of them. A dump of so many of the longest ones would take 50 ms, and other clients would wait. */
const PREFIX_CHARACTERS_MAX = 256 * 1024;

interface PrefixCount {
  gets: number;
  hits: number;
  sets: number;
  deletes: number;
}

/** Counts the requests of this node's clients by the prefix of their keys, while `stats detail` is on. */
export class PrefixCounts {
  isCounting = false;
  readonly #counts = new Map<string, PrefixCount>();
  #characters = 0;

  countGet(key: string, isHit: boolean): void {
    const count = this.#countOf(key);
    if (count === null) return;
    count.gets++;
    if (isHit) count.hits++;
  }

  /** Counts a write that stores or deletes, whatever it comes to. `input` has its key. */
  countWrite(request: Request, input: Buffer): void {
    const { keys, prefixCounter } = specOf(request.command);
    if (keys !== 'one' || prefixCounter === null) return;
    const count = this.#countOf(request.key(input));
    if (count !== null) count[prefixCounter]++;
  }

  clear(): void {
    this.#counts.clear();
    this.#characters = 0;
  }

  entries(): Iterable<[prefix: string, count: Readonly<PrefixCount>]> {
    return this.#counts;
  }

  /** Null for a key without a prefix, or with one that is not counted. */
  #countOf(key: string): PrefixCount | null {
    const end = key.indexOf(PREFIX_DELIMITER);
    if (end === -1) return null;
    const prefix = key.slice(0, end);
    const known = this.#counts.get(prefix);
    if (known !== undefined) return known;
    const isFull = this.#counts.size >= PREFIXES_MAX || this.#characters + prefix.length > PREFIX_CHARACTERS_MAX;
    if (isFull || SEPARATOR.test(prefix)) return null;
    const count = { gets: 0, hits: 0, sets: 0, deletes: 0 };
    this.#counts.set(prefix, count);
    this.#characters += prefix.length;
    return count;
  }
}
