import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { IndexedConfiguration } from '../../raft/state/configuration-tracker.ts';
import { digestOf, ENTRY_HEADER_BYTES, NO_DIGEST, readEntry } from '../../raft/state/entry.ts';
import { RaftLog } from '../../raft/state/log.ts';
import type { Configuration, Entry } from '../../raft/state/types.ts';
import { EntryMemory } from './entry-memory.ts';

/** `EntryMemory` divides the log's memory into this many pieces, and uses each again once its entries are applied. */
const MEMORY_PIECES = 32;

/** The last entry that the newest snapshot contains; index 0 if there is no snapshot. */
export interface SnapshotEnd {
  readonly index: number;
  readonly term: number;
  /** The digest of the entry at `index`. */
  readonly logDigest: number;
  readonly configuration: Configuration;
}

/**
 * Builds the log in memory from the records of the log file, in the order in which they were written. The file is never
 * changed in place: an entry with an index that was there before replaces that entry and all after it.
 *
 * The file may begin before the snapshot, because that tail is kept for slow followers. The log then uses the first
 * entry of the file as it would use a snapshot, for its index and term only. That entry could not be sent to a follower
 * anyway: an append names the term of the entry before, which is gone.
 */
export class LogRebuilder {
  /** Until the first record, it is empty and begins after the snapshot. */
  log: RaftLog;
  /** Ascending; the first is the snapshot's. */
  readonly configurations: IndexedConfiguration[];
  readonly #snapshot: SnapshotEnd;
  readonly #cacheBytesMax: number;
  readonly #memory: EntryMemory;
  #hasRecords = false;

  constructor(snapshot: SnapshotEnd, cacheBytesMax: number) {
    const { index, term, logDigest, configuration } = snapshot;
    this.#snapshot = snapshot;
    this.#cacheBytesMax = cacheBytesMax;
    this.#memory = new EntryMemory(Math.ceil(cacheBytesMax / MEMORY_PIECES));
    this.configurations = [{ index, configuration }];
    this.log = new RaftLog({ snapshotIndex: index, snapshotTerm: term, snapshotDigest: logDigest, cacheBytesMax });
  }

  /** Whether the log has the entry that the snapshot ends with, or begins right after it. */
  get reachesSnapshot(): boolean {
    return this.log.termAt(this.#snapshot.index) === this.#snapshot.term;
  }

  /** A snapshot up to this entry has replaced the whole log. It is the newest, or later entries lead to the newest. */
  reset(index: number, term: number): void {
    this.#beginAfter(index, term, index === this.#snapshot.index ? this.#snapshot.logDigest : NO_DIGEST);
  }

  add(index: number, bytes: Buffer): void {
    const entry = readEntry(this.#memory.copy(bytes, index, this.log.firstCachedIndex), 0);
    if (!this.#isFirst(index)) this.#append(entry);
    else if (index > 1) this.#beginAfter(index, entry.term, digestOf(entry));
    else {
      // No entry comes before entry 1, so it can be kept.
      this.#beginAfter(0, 0, NO_DIGEST);
      this.#append(entry);
    }
  }

  /** To be called after the last record. */
  finish(): void {
    this.#memory.release();
  }

  /**
   * Whether the log begins at this entry of the tail: it is the first of the file, or it replaces the one at which the
   * log began. For example, the snapshot ends at 20, and the oldest segment that is left holds 7 and 8 of term 2, then
   * 5 of term 3, with which a later leader replaced them. So the log begins at 5.
   */
  #isFirst(index: number): boolean {
    return index <= this.#snapshot.index && (!this.#hasRecords || index <= this.log.snapshotIndex);
  }

  #beginAfter(snapshotIndex: number, snapshotTerm: number, snapshotDigest: number): void {
    this.#hasRecords = true;
    this.log = new RaftLog({ snapshotIndex, snapshotTerm, snapshotDigest, cacheBytesMax: this.#cacheBytesMax });
    this.#forgetConfigurationsFrom(snapshotIndex + 1);
  }

  #append(entry: Entry): void {
    const { index, kind, bytes } = entry;
    if (index <= this.log.lastIndex) {
      this.log.truncateFrom(index);
      this.#forgetConfigurationsFrom(index);
    }
    this.#hasRecords = true;
    this.log.append(entry);
    this.log.persistedTo(index);
    if (kind === 'configuration' && index > this.#snapshot.index)
      this.configurations.push({ index, configuration: decodeConfiguration(bytes, ENTRY_HEADER_BYTES) });
  }

  #forgetConfigurationsFrom(index: number): void {
    const { configurations } = this;
    while (configurations.length > 1 && (configurations.at(-1)?.index ?? 0) >= index) configurations.pop();
  }
}
