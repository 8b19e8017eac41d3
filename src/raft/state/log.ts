import { RaftkvError } from '../../base/errors.ts';
import { digestBefore, digestOf, NO_DIGEST } from './entry.ts';
import { Queue } from './queue.ts';
import type { Entry } from './types.ts';

/** A run of neighbouring entries of one term, from `fromIndex` to where the next run begins. */
interface TermRun {
  readonly fromIndex: number;
  readonly term: number;
}

export interface LogStart {
  /** Where the log begins: the last entry that a snapshot replaced, or 0 and 0. */
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
  /** Its digest, if it is known. */
  readonly snapshotDigest?: number;
  /** Beyond this, the oldest entries leave memory once they are on disk, from where they can be read back. */
  readonly cacheBytesMax: number;
}

/** What one cached entry costs beyond its bytes: the objects that hold it. */
const ENTRY_OVERHEAD_BYTES = 160;

/**
 * Entries that are not known to be needed stay in memory up to this size. After a change of leader, a follower may lack
 * what was written in the last few ms; this is more than 50 ms of full load. If more stays, it outlives the young
 * generation of V8's heap, and with 32 MiB there were twice as many full garbage collections.
 */
const UNNEEDED_BYTES_MAX = 1024 * 1024;

/** Returns how much memory an entry takes, in bytes. */
export function entryCost(bytes: Buffer): number {
  return bytes.length + ENTRY_OVERHEAD_BYTES;
}

/**
 * The log as one node holds it: the term of every entry, and the newest entries themselves.
 *
 *     snapshotIndex ≤ appliedIndex ≤ commitIndex ≤ lastIndex
 *     snapshotIndex ≤ persistedIndex ≤ lastIndex
 *     snapshotIndex < cacheFrom ≤ persistedIndex + 1      what has left memory is on disk
 *
 * `commitIndex` may exceed `persistedIndex`: the followers can commit an entry that this node's slower disk does not
 * hold yet (§10.2.1). It is applied from memory then, which is why entries leave memory only once they are on disk.
 *
 * Terms are kept as runs: a log of millions of entries has a handful, so they never leave memory.
 */
export class RaftLog {
  /** Where the log begins: the last entry that is no longer in it, compacted away or replaced by a snapshot. */
  snapshotIndex: number;
  /** Its term, still known, so that what follows it can be matched. */
  snapshotTerm: number;
  readonly cacheBytesMax: number;
  lastIndex: number;
  /** The paper's commitIndex: known to be committed. Never goes back (§3.6.2); may be above `persistedIndex`. */
  commitIndex: number;
  /** The paper's lastApplied. The caller applies entries, and reports how far with the input `applied`. */
  appliedIndex: number;
  /** On this node's own disk. Raised by `persistedTo`; goes back only with a truncation. */
  persistedIndex: number;
  /** The memory of all entries behind `persistedIndex`, in bytes. They can't leave memory yet. */
  unpersistedBytes = 0;

  readonly #runs: TermRun[] = [];
  #cache = new Queue<Entry>();
  #cacheFrom: number;
  #cacheBytes = 0;
  /** The digest of the last entry, if that is not in memory. */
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
    this.#cacheFrom = start.snapshotIndex + 1;
  }

  get lastTerm(): number {
    return this.#runs.at(-1)?.term ?? this.snapshotTerm;
  }

  /** The first index whose entry is still in memory. */
  get firstCachedIndex(): number {
    return this.#cacheFrom;
  }

  /** The term of the entry at `index`; -1 if this log has none, or no longer knows it. */
  termAt(index: number): number {
    if (index > this.lastIndex || index < this.snapshotIndex) return -1;
    if (index === this.snapshotIndex) return this.snapshotTerm;
    for (let i = this.#runs.length - 1; i >= 0; i--) {
      const run = this.#runs[i] as TermRun;
      if (run.fromIndex <= index) return run.term;
    }
    return -1;
  }

  /**
   * The digest of the entry at `index` (see `digestOf`); `NO_DIGEST` if it has left memory with the entry behind it.
   * That of the last entry is computed; the others stand in the entries behind them.
   */
  digestAt(index: number): number {
    const next = this.cached(index + 1);
    if (next !== undefined) return digestBefore(next);
    const entry = this.cached(index);
    if (entry !== undefined) return digestOf(entry);
    return index === this.lastIndex ? this.#lastDigest : NO_DIGEST;
  }

  append(entry: Entry): void {
    if (entry.index !== this.lastIndex + 1) {
      throw new RaftkvError('INVARIANT_BROKEN', `entry ${entry.index} appended after entry ${this.lastIndex}`);
    }
    if (this.lastTerm !== entry.term || this.#runs.length === 0) {
      this.#runs.push({ fromIndex: entry.index, term: entry.term });
    }
    this.lastIndex = entry.index;
    this.#cache.push(entry);
    const cost = entryCost(entry.bytes);
    this.#cacheBytes += cost;
    this.unpersistedBytes += cost;
  }

  /**
   * Removes the entry at `index` and all behind it: a follower does that when it meets a conflict with its leader.
   * Entries of a deposed leader that no majority held disappear this way.
   * @throws RaftkvError INVARIANT_BROKEN for a committed entry.
   */
  truncateFrom(index: number): void {
    if (index <= this.commitIndex) {
      throw new RaftkvError('INVARIANT_BROKEN', `truncation at ${index} of a log committed up to ${this.commitIndex}`);
    }
    this.#lastDigest = this.digestAt(index - 1);
    while ((this.#runs.at(-1)?.fromIndex ?? 0) >= index) this.#runs.pop();
    while (this.lastIndex >= index && this.#cacheFrom <= this.lastIndex) {
      const cost = entryCost((this.#cache.pop() as Entry).bytes);
      this.#cacheBytes -= cost;
      if (this.lastIndex > this.persistedIndex) this.unpersistedBytes -= cost;
      this.lastIndex--;
    }
    this.lastIndex = Math.min(this.lastIndex, index - 1);
    this.#cacheFrom = Math.min(this.#cacheFrom, index);
    this.persistedIndex = Math.min(this.persistedIndex, this.lastIndex);
  }

  /**
   * Lets the log begin after `index`: what is at or below it is in a snapshot. Does nothing if it begins there or later
   * already; never beyond what is applied and on disk.
   */
  compactTo(index: number): void {
    if (index <= this.snapshotIndex) return;
    if (index > this.appliedIndex || index > this.persistedIndex) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `compaction to ${index} of a log applied up to ${this.appliedIndex} and on disk up to ${this.persistedIndex}`,
      );
    }
    const term = this.termAt(index);
    let gone = 0;
    while (gone < this.#runs.length && (this.#runs[gone + 1]?.fromIndex ?? this.lastIndex + 1) <= index + 1) gone++;
    this.#runs.splice(0, gone);
    this.snapshotIndex = index;
    this.snapshotTerm = term;
    while (this.#cacheFrom <= index) this.#evictOldest();
  }

  /** Drops everything: the log is empty and begins after the entry that a snapshot stands for. */
  restore(index: number, term: number, digest: number): void {
    if (index <= this.commitIndex) {
      throw new RaftkvError('INVARIANT_BROKEN', `restore to ${index} of a log committed up to ${this.commitIndex}`);
    }
    this.#runs.length = 0;
    this.#cache = new Queue();
    this.#cacheFrom = index + 1;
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
  cached(index: number): Entry | undefined {
    return this.#cache.at(index - this.#cacheFrom);
  }

  /** Cached entries from `from` on: at least one if there is any, then as many as fit into `bytesMax`. */
  slice(from: number, bytesMax: number): Entry[] {
    const entries: Entry[] = [];
    let bytes = 0;
    for (let index = from; index <= this.lastIndex; index++) {
      const entry = this.cached(index);
      if (entry === undefined) break;
      bytes += entry.bytes.length;
      if (entries.length > 0 && bytes > bytesMax) break;
      entries.push(entry);
    }
    return entries;
  }

  /**
   * The disk holds the log up to `index`. The oldest entries that it holds leave memory while that is over its limit.
   */
  persistedTo(index: number): void {
    while (this.persistedIndex < index) {
      this.persistedIndex++;
      this.unpersistedBytes -= entryCost((this.cached(this.persistedIndex) as Entry).bytes);
    }
    while (this.#cacheBytes > this.cacheBytesMax && this.#cacheFrom <= this.persistedIndex) this.#evictOldest();
  }

  /**
   * All followers that can be reached hold the log up to `index`. What
   * is also on this disk and applied is not needed in memory.
   */
  heldByFollowersTo(index: number): void {
    const unneeded = Math.min(index, this.persistedIndex, this.appliedIndex);
    while (this.#cacheBytes > UNNEEDED_BYTES_MAX && this.#cacheFrom <= unneeded) this.#evictOldest();
  }

  #evictOldest(): void {
    const oldest = this.#cache.shift() as Entry;
    if (oldest.index === this.lastIndex) this.#lastDigest = digestOf(oldest);
    this.#cacheBytes -= entryCost(oldest.bytes);
    this.#cacheFrom++;
  }

  /**
   * Whether a log that ends with these is at least as complete as this one (§3.6.1). The later term wins, however short
   * the log: 5@3 beats 9@2, since the leader of term 3 had everything that was committed before, and overwrote 6 to 9.
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /**
   * The largest index not above `index` whose term is not above `term`: where this log and one that has `term` at
   * `index` may still agree. The paper decrements nextIndex by one; this skips a whole term at a time (§3.5). May be
   * below `snapshotIndex`, where terms are no longer known: then this log cannot tell where they agree.
   *
   * A log of terms 1 1 1 4 4 and one that has term 3 at index 5 can't
   * agree at 5 or 4, where this one has term 4. They may agree at 3.
   */
  lastPossibleMatch(index: number, term: number): number {
    let candidate = Math.min(index, this.lastIndex);
    for (let i = this.#runs.length - 1; i >= 0; i--) {
      const run = this.#runs[i] as TermRun;
      if (run.fromIndex > candidate) continue;
      if (run.term <= term) return candidate;
      candidate = run.fromIndex - 1;
    }
    // Only the entry at which the log begins is left. If its term is too high, the logs can agree below it at best.
    const isTooHigh = candidate === this.snapshotIndex && candidate > 0 && this.snapshotTerm > term;
    return isTooHigh ? candidate - 1 : candidate;
  }
}
