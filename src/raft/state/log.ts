import { RaftkvError } from '../../base/errors.ts';
import { digestBefore, digestOf, NO_DIGEST } from './entry.ts';
import { Queue } from './queue.ts';
import type { Entry } from './types.ts';

/** Consecutive entries with the same term, from `fromIndex` to the start of the next run. */
interface TermRun {
  readonly fromIndex: number;
  readonly term: number;
}

export interface LogStart {
  /** The index and term of the last compacted entry, after which the log starts; both 0 if nothing is compacted. */
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
  /** The digest of the last compacted entry, if known. */
  readonly snapshotDigest?: number;
  /** The cache size above which the oldest persisted entries are evicted from memory. */
  readonly cacheBytesMax: number;
}

/** The memory overhead of the objects that hold one cached entry. */
const ENTRY_OVERHEAD_BYTES = 160;

/**
 * How much the cache keeps of entries that no follower currently needs. After a leader change, a follower may lack the
 * last few milliseconds of writes, which this covers even at full load. Keeping more would let entries outlive V8's
 * young generation and cause more full garbage collections.
 */
const REPLICATED_CACHE_BYTES_MAX = 1024 * 1024;

/** Returns how much memory an entry takes, in bytes. */
export function entryMemoryBytes(bytes: Buffer): number {
  return bytes.length + ENTRY_OVERHEAD_BYTES;
}

/**
 * One node's in-memory view of the log: the term of every entry, and a cache of the most recent entries.
 *
 *     snapshotIndex ≤ appliedIndex ≤ commitIndex ≤ lastIndex
 *     snapshotIndex ≤ persistedIndex ≤ lastIndex
 *     snapshotIndex < firstCachedIndex ≤ persistedIndex + 1      evicted entries are on disk
 *
 * `commitIndex` can exceed `persistedIndex`, because followers can commit an entry before this node has persisted it
 * (§10.2.1). The entry is then applied from memory, so entries are evicted only after they are persisted.
 *
 * Terms are run-length encoded. Even millions of entries need only a few runs, so terms are never evicted.
 */
export class RaftLog {
  /** The index of the last entry that was compacted or replaced by a snapshot. The log starts after it. */
  snapshotIndex: number;
  /** The term of the entry at `snapshotIndex`, kept for the AppendEntries consistency check. */
  snapshotTerm: number;
  readonly cacheBytesMax: number;
  /** The paper's "last log index", which a candidate sends as lastLogIndex. */
  lastIndex: number;
  /** The paper's commitIndex. Never decreases (§3.6.2), and can exceed `persistedIndex`. */
  commitIndex: number;
  /** The paper's lastApplied. The caller applies entries and reports its progress with the `applied` input. */
  appliedIndex: number;
  /** The last index that is durable on this node. Advanced by `markPersistedTo`; decreases only on truncation. */
  persistedIndex: number;
  /** The memory used by entries after `persistedIndex`, which cannot be evicted yet. */
  unpersistedBytes = 0;

  readonly #termRuns: TermRun[] = [];
  #cache = new Queue<Entry>();
  #firstCachedIndex: number;
  #cacheBytes = 0;
  /** The last entry's digest, used when that entry is not in the cache. */
  #lastDigest: number;

  constructor(start: LogStart) {
    this.snapshotIndex = start.snapshotIndex;
    this.snapshotTerm = start.snapshotTerm;
    this.#lastDigest = start.snapshotDigest ?? NO_DIGEST;
    this.cacheBytesMax = start.cacheBytesMax;
    this.lastIndex = start.snapshotIndex;
    this.commitIndex = start.snapshotIndex;
    this.appliedIndex = start.snapshotIndex;
    this.persistedIndex = start.snapshotIndex;
    this.#firstCachedIndex = start.snapshotIndex + 1;
  }

  get lastTerm(): number {
    return this.#termRuns.at(-1)?.term ?? this.snapshotTerm;
  }

  /** The first index whose entry is still in memory. */
  get firstCachedIndex(): number {
    return this.#firstCachedIndex;
  }

  /** The term of the entry at `index`; -1 if the index is past the end of the log or before `snapshotIndex`. */
  termAt(index: number): number {
    if (index > this.lastIndex || index < this.snapshotIndex) return -1;
    if (index === this.snapshotIndex) return this.snapshotTerm;
    for (let i = this.#termRuns.length - 1; i >= 0; i--) {
      const run = this.#termRuns[i] as TermRun;
      if (run.fromIndex <= index) return run.term;
    }
    return -1;
  }

  /**
   * The digest of the entry at `index` (see `digestOf`), read from the next entry's header or, for the last entry,
   * computed. Returns `NO_DIGEST` if both the entry and its successor have been evicted.
   */
  digestAt(index: number): number {
    const next = this.cachedEntryAt(index + 1);
    if (next !== undefined) return digestBefore(next);
    const entry = this.cachedEntryAt(index);
    if (entry !== undefined) return digestOf(entry);
    return index === this.lastIndex ? this.#lastDigest : NO_DIGEST;
  }

  append(entry: Entry): void {
    if (entry.index !== this.lastIndex + 1) {
      throw new RaftkvError('INVARIANT_BROKEN', `entry ${entry.index} appended after entry ${this.lastIndex}`);
    }
    if (this.lastTerm !== entry.term || this.#termRuns.length === 0) {
      this.#termRuns.push({ fromIndex: entry.index, term: entry.term });
    }
    this.lastIndex = entry.index;
    this.#cache.push(entry);
    const cost = entryMemoryBytes(entry.bytes);
    this.#cacheBytes += cost;
    this.unpersistedBytes += cost;
  }

  /**
   * Removes the entry at `index` and all later entries. A follower does this when they conflict with the leader's log,
   * which is how a deposed leader's uncommitted entries disappear.
   * @throws RaftkvError INVARIANT_BROKEN if the entry is committed.
   */
  truncateFrom(index: number): void {
    if (index <= this.commitIndex) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `cannot truncate at ${index}: the log is committed up to ${this.commitIndex}`,
      );
    }
    this.#lastDigest = this.digestAt(index - 1);
    while ((this.#termRuns.at(-1)?.fromIndex ?? 0) >= index) this.#termRuns.pop();
    while (this.lastIndex >= index && this.#firstCachedIndex <= this.lastIndex) {
      const cost = entryMemoryBytes((this.#cache.pop() as Entry).bytes);
      this.#cacheBytes -= cost;
      if (this.lastIndex > this.persistedIndex) this.unpersistedBytes -= cost;
      this.lastIndex--;
    }
    this.lastIndex = Math.min(this.lastIndex, index - 1);
    this.#firstCachedIndex = Math.min(this.#firstCachedIndex, index);
    this.persistedIndex = Math.min(this.persistedIndex, this.lastIndex);
  }

  /**
   * Discards the entries up to `index`, which a snapshot covers. They must be applied and persisted. Does nothing if
   * they are already compacted.
   */
  compactTo(index: number): void {
    if (index <= this.snapshotIndex) return;
    if (index > this.appliedIndex || index > this.persistedIndex) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `cannot compact to ${index}: the log is applied up to ${this.appliedIndex} and on disk up to ${this.persistedIndex}`,
      );
    }
    const term = this.termAt(index);
    let gone = 0;
    while (gone < this.#termRuns.length && (this.#termRuns[gone + 1]?.fromIndex ?? this.lastIndex + 1) <= index + 1)
      gone++;
    this.#termRuns.splice(0, gone);
    this.snapshotIndex = index;
    this.snapshotTerm = term;
    while (this.#firstCachedIndex <= index) this.#evictOldest();
  }

  /** Discards the whole log, and restarts it after the last entry of a snapshot. */
  restore(index: number, term: number, digest: number): void {
    if (index <= this.commitIndex) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `cannot restore to ${index}: the log is committed up to ${this.commitIndex}`,
      );
    }
    this.#termRuns.length = 0;
    this.#cache = new Queue();
    this.#firstCachedIndex = index + 1;
    this.#cacheBytes = 0;
    this.unpersistedBytes = 0;
    this.snapshotIndex = index;
    this.snapshotTerm = term;
    this.#lastDigest = digest;
    this.lastIndex = index;
    this.commitIndex = index;
    this.appliedIndex = index;
    this.persistedIndex = index;
  }

  /** The entry at `index`, if it is in memory. */
  cachedEntryAt(index: number): Entry | undefined {
    return this.#cache.at(index - this.#firstCachedIndex);
  }

  /** Returns cached entries starting at index `from`, up to `bytesMax` in total, but at least one if any is cached. */
  slice(from: number, bytesMax: number): Entry[] {
    const entries: Entry[] = [];
    let bytes = 0;
    for (let index = from; index <= this.lastIndex; index++) {
      const entry = this.cachedEntryAt(index);
      if (entry === undefined) break;
      bytes += entry.bytes.length;
      if (entries.length > 0 && bytes > bytesMax) break;
      entries.push(entry);
    }
    return entries;
  }

  /**
   * Marks the log as persisted up to `index`, and evicts the oldest persisted entries while the cache is over its
   * limit.
   */
  markPersistedTo(index: number): void {
    while (this.persistedIndex < index) {
      this.persistedIndex++;
      this.unpersistedBytes -= entryMemoryBytes((this.cachedEntryAt(this.persistedIndex) as Entry).bytes);
    }
    while (this.#cacheBytes > this.cacheBytesMax && this.#firstCachedIndex <= this.persistedIndex) this.#evictOldest();
  }

  /** Shrinks the cache by evicting persisted and applied entries up to `index`, which all connected followers have. */
  evictReplicated(index: number): void {
    const unneeded = Math.min(index, this.persistedIndex, this.appliedIndex);
    while (this.#cacheBytes > REPLICATED_CACHE_BYTES_MAX && this.#firstCachedIndex <= unneeded) this.#evictOldest();
  }

  #evictOldest(): void {
    const oldest = this.#cache.shift() as Entry;
    if (oldest.index === this.lastIndex) this.#lastDigest = digestOf(oldest);
    this.#cacheBytes -= entryMemoryBytes(oldest.bytes);
    this.#firstCachedIndex++;
  }

  /**
   * Whether a log with the given last index and term is at least as up to date as this one (§3.6.1). The later term
   * wins regardless of length: 5@3 beats 9@2, because the leader of term 3 had every committed entry and did not keep 6
   * to 9.
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /**
   * The highest index at or below `index` whose term is at most `term`: the last position at which this log can match a
   * log that has `term` at `index`. The paper decrements nextIndex by one; this skips a whole term at a time (§3.5). A
   * result below `snapshotIndex` means that any match is in the compacted part of the log.
   *
   * For example, if this log has terms 1 1 1 4 4 and the other has term 3 at index 5, they cannot match at 5 or 4, but
   * may match at 3.
   */
  lastPossibleMatch(index: number, term: number): number {
    let candidate = Math.min(index, this.lastIndex);
    for (let i = this.#termRuns.length - 1; i >= 0; i--) {
      const run = this.#termRuns[i] as TermRun;
      if (run.fromIndex > candidate) continue;
      if (run.term <= term) return candidate;
      candidate = run.fromIndex - 1;
    }
    // Only the last compacted entry is left. If its term is too high, any match must be before it.
    const isTooHigh = candidate === this.snapshotIndex && candidate > 0 && this.snapshotTerm > term;
    return isTooHigh ? candidate - 1 : candidate;
  }
}
