/** What one user may do, in a form that is checked without allocating. */

/** A user's entry in the permissions file. */
export interface UserPermissions {
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly flush: boolean;
  readonly admin: 'none' | 'monitor' | 'full';
  readonly connectionsMax?: number | undefined;
}

/** A prefix's entry in the permissions file. */
export interface QuotaLimit {
  readonly bytesMax: number;
  readonly enforce: boolean;
}

/** The content of the permissions file. */
export interface Permissions {
  readonly enforce: boolean;
  readonly users: ReadonlyMap<string, UserPermissions>;
  readonly quotas: ReadonlyMap<string, QuotaLimit>;
}

/** The entry of a user whom the permissions file does not list. */
export const NO_PERMISSIONS: UserPermissions = { read: [], write: [], flush: false, admin: 'none' };

export class Grants {
  /** Includes the prefixes of `write`, because writes such as `incr`, `add` and `cas` reveal data anyway. */
  readonly read: PrefixSet;
  readonly write: PrefixSet;
  readonly flush: boolean;
  readonly monitor: boolean;
  readonly admin: boolean;
  /** If false, a request that exceeds these grants is logged and counted, but runs. */
  readonly isEnforced: boolean;

  constructor({ read, write, flush, admin }: UserPermissions, isEnforced: boolean) {
    this.read = new PrefixSet([...read, ...write]);
    this.write = new PrefixSet(write);
    this.flush = flush;
    this.monitor = admin !== 'none';
    this.admin = admin === 'full';
    this.isEnforced = isEnforced;
  }
}

export class PrefixSet {
  /** In UTF-8 and sorted. None starts with another, so at most one matches a key, and a binary search finds it. */
  readonly prefixes: readonly Buffer[];
  /** The number of bytes that all prefixes start with, such as an application's name. They are compared only once. */
  readonly #commonPrefixBytes: number;

  constructor(prefixes: readonly string[]) {
    const kept: Buffer[] = [];
    for (const prefix of prefixes.map((text) => Buffer.from(text)).sort(Buffer.compare)) {
      const previous = kept.at(-1);
      if (previous === undefined || compareWithPrefix(prefix, 0, prefix.length, previous, 0, previous.length) !== 0)
        kept.push(prefix);
    }
    this.prefixes = kept;
    const mismatch = kept[0]?.findIndex((byte, i) => byte !== kept.at(-1)?.[i]) ?? 0;
    this.#commonPrefixBytes = Math.max(0, mismatch);
  }

  /** Whether the bytes from `start` to `end` begin with one of the prefixes. */
  covers(bytes: Buffer, start: number, end: number): boolean {
    const { prefixes } = this;
    const shared = this.#commonPrefixBytes;
    if (shared > 0 && compareWithPrefix(bytes, start, end, prefixes[0] as Buffer, 0, shared) !== 0) return false;
    let low = 0;
    let high = prefixes.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const prefix = prefixes[middle] as Buffer;
      const order = compareWithPrefix(bytes, start, end, prefix, shared, prefix.length);
      if (order === 0) return true;
      if (order < 0) high = middle;
      else low = middle + 1;
    }
    return false;
  }
}

/**
 * Compares the bytes `from` to `to` of a key and a prefix. Returns 0 if they are equal, and a negative number if the
 * key sorts first.
 */
function compareWithPrefix(
  bytes: Buffer,
  start: number,
  end: number,
  prefix: Buffer,
  from: number,
  to: number,
): number {
  for (let i = from; i < to; i++) {
    if (start + i === end) return -1;
    const difference = (bytes[start + i] as number) - (prefix[i] as number);
    if (difference !== 0) return difference;
  }
  return 0;
}
