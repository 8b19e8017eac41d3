import { commandSpecOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';

/** A key's prefix ends at the first delimiter, as in memcached. */
export const PREFIX_DELIMITER = ':';

/** Keys of the binary protocol may contain characters that would break the dump's lines. */
const WHITESPACE_PATTERN = /[ \r\n]/;

/** The dump is written without interruption, and a longer one would be of no use. */
const PREFIXES_MAX = 10_000;
/** The total length of all prefixes. A dump of 10,000 of the longest would block other clients for 50 ms. */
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
  readonly #countsByPrefix = new Map<string, PrefixCount>();
  #totalPrefixCharacters = 0;

  countGet(key: string, isHit: boolean): void {
    const count = this.#countersForKey(key);
    if (count === null) return;
    count.gets++;
    if (isHit) count.hits++;
  }

  /** Counts a store or a delete, whatever its result. */
  countWrite(request: Request, input: Buffer): void {
    const { keys, prefixCounter } = commandSpecOf(request.command);
    if (keys !== 'one' || prefixCounter === null) return;
    const count = this.#countersForKey(request.key(input));
    if (count !== null) count[prefixCounter]++;
  }

  clear(): void {
    this.#countsByPrefix.clear();
    this.#totalPrefixCharacters = 0;
  }

  entries(): Iterable<[prefix: string, count: Readonly<PrefixCount>]> {
    return this.#countsByPrefix;
  }

  /** Null for a key without a prefix, or with one that is not counted. */
  #countersForKey(key: string): PrefixCount | null {
    const end = key.indexOf(PREFIX_DELIMITER);
    if (end === -1) return null;
    const prefix = key.slice(0, end);
    const known = this.#countsByPrefix.get(prefix);
    if (known !== undefined) return known;
    const isFull =
      this.#countsByPrefix.size >= PREFIXES_MAX || this.#totalPrefixCharacters + prefix.length > PREFIX_CHARACTERS_MAX;
    if (isFull || WHITESPACE_PATTERN.test(prefix)) return null;
    const count = { gets: 0, hits: 0, sets: 0, deletes: 0 };
    this.#countsByPrefix.set(prefix, count);
    this.#totalPrefixCharacters += prefix.length;
    return count;
  }
}
