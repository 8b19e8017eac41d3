import { RaftkvError } from '../../base/errors.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { IndexedConfiguration } from '../../raft/state/configuration-tracker.ts';
import { digestOf, ENTRY_HEADER_BYTES, NO_DIGEST, readEntry } from '../../raft/state/entry.ts';
import { RaftLog } from '../../raft/state/log.ts';
import { type Configuration, type Entry, type HardState, NO_NODE } from '../../raft/state/types.ts';
import type { LogBase, RecoverySink } from '../../storage/wal/types.ts';
import { applyEntry } from '../applying/apply-entry.ts';
import { EntryArena } from './entry-arena.ts';
import { decodeHardState } from './hard-state.ts';

/** The start of a node before it reads its log: its newest snapshot, or an empty state at index 0. */
export interface RecoveryBase extends SnapshotEnd {
  readonly stateMachine: StateMachine;
}

/** What a node has when it has read its log. */
export interface Recovered {
  readonly log: RaftLog;
  readonly hardState: HardState;
  /** Ascending; the first is the base's. */
  readonly configurations: readonly IndexedConfiguration[];
  readonly stateMachine: StateMachine;
  /** Bytes of the entries after the base that are applied already. */
  readonly bytesAfterBase: number;
  /** Where the log file must be reset to begin, before anything else is written to it; null if it need not. */
  readonly logReset: LogBase | null;
}

/**
 * Reads the log file of a starting node. `LogRebuilder` makes the log of its entries; this class keeps the newest term
 * and vote, and applies the entries that the file proves to be committed. The leader tells the rest.
 *
 * Entries are applied while the file is read, because the log may be larger than its memory: to apply them afterwards
 * would read the file twice.
 */
export class LogRecovery implements RecoverySink {
  readonly #base: RecoveryBase;
  readonly #rebuilder: LogRebuilder;
  readonly #hasLostEntries: () => boolean;
  /** The newest one that was read so far. */
  #hardState: HardState = { term: 0, vote: NO_NODE, commitIndex: 0 };
  /** The highest commit index of a hard state. It may be ahead of the entries, if the log was reset or repaired. */
  #committedUpTo = 0;
  #bytesAfterBase = 0;

  /** `hasLostEntries`: damage has been moved aside, so the log may end before what it says is committed. */
  constructor(base: RecoveryBase, cacheBytesMax: number, hasLostEntries: () => boolean) {
    this.#base = base;
    this.#rebuilder = new LogRebuilder(base, cacheBytesMax);
    this.#hasLostEntries = hasLostEntries;
  }

  get snapshotBase(): LogBase {
    return this.#base;
  }

  onLogReset(index: number, term: number): void {
    this.#rebuilder.reset(index, term);
  }

  onEntry(index: number, bytes: Buffer): void {
    this.#rebuilder.add(index, bytes);
    if (index === this.#base.index) this.#applyCommitted();
  }

  onHardState(bytes: Buffer): void {
    this.#hardState = decodeHardState(bytes);
    this.#committedUpTo = Math.max(this.#committedUpTo, this.#hardState.commitIndex);
    this.#applyCommitted();
  }

  /** Raises the commit index as far as the snapshot and the hard states prove, and applies the entries up to there. */
  #applyCommitted(): void {
    const { log, reachesSnapshot } = this.#rebuilder;
    const base = this.#base;
    if (reachesSnapshot) log.commitIndex = Math.max(log.commitIndex, base.index);
    log.commitIndex = Math.max(log.commitIndex, Math.min(this.#committedUpTo, log.lastIndex));
    // The state of the snapshot contains the entries up to the base.
    log.appliedIndex = Math.max(log.appliedIndex, Math.min(base.index, log.commitIndex));
    while (log.appliedIndex < log.commitIndex) {
      const entry = log.cached(log.appliedIndex + 1);
      // Entries that have left memory again are read back once the node runs.
      if (entry === undefined) break;
      applyEntry(base.stateMachine, entry);
      log.appliedIndex = entry.index;
      this.#bytesAfterBase += entry.bytes.length;
    }
    // No follower is linked yet. One that lags gets these entries from the log file.
    log.heldByFollowersTo(log.appliedIndex);
  }

  /**
   * To be called when the file has been read.
   * @throws RaftkvError WAL_DAMAGED if entries are missing that it says were committed.
   */
  finish(): Recovered {
    this.#rebuilder.finish();
    this.#checkComplete();
    const logReset = this.#rebuilder.reachesSnapshot ? null : this.#resetToBase();
    this.#applyCommitted();
    const { log, configurations } = this.#rebuilder;
    // If a damaged log has lost the term, the snapshot still knows a term that was reached.
    const { lastTerm } = log;
    if (this.#hardState.term < lastTerm) this.#hardState = { ...this.#hardState, term: lastTerm, vote: NO_NODE };
    const { stateMachine } = this.#base;
    return {
      log,
      configurations,
      stateMachine,
      logReset,
      hardState: this.#hardState,
      bytesAfterBase: this.#bytesAfterBase,
    };
  }

  #checkComplete(): void {
    const lastIndex = Math.max(this.#rebuilder.log.lastIndex, this.#base.index);
    if (this.#committedUpTo <= lastIndex || this.#hasLostEntries()) return;
    throw new RaftkvError(
      'WAL_DAMAGED',
      `the log ends at entry ${lastIndex}, but entries up to ${this.#committedUpTo} were committed`,
      'Nothing was changed. If a majority of the other nodes is well, move the data directory away and start the node: they fill it. ' +
        'Otherwise `raftkv recover` makes a cluster from what is there.',
    );
  }

  /** The last process has stored a snapshot from the leader, and died before it reset its log. That is done now. */
  #resetToBase(): LogBase {
    const { index, term } = this.#base;
    this.#rebuilder.reset(index, term);
    this.#hardState = { ...this.#hardState, commitIndex: Math.min(this.#hardState.commitIndex, index) };
    return { index, term };
  }
}

/** `EntryMemory` divides the log's memory into this many pieces, and uses each again once its entries are applied. */
const ARENA_SLABS = 32;

/** The last entry that the newest snapshot contains; index 0 if there is no snapshot. */
interface SnapshotEnd {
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
class LogRebuilder {
  /** Until the first record, it is empty and begins after the snapshot. */
  log: RaftLog;
  /** Ascending; the first is the snapshot's. */
  readonly configurations: IndexedConfiguration[];
  readonly #snapshot: SnapshotEnd;
  readonly #cacheBytesMax: number;
  readonly #arena: EntryArena;
  #hasRecords = false;

  constructor(snapshot: SnapshotEnd, cacheBytesMax: number) {
    const { index, term, logDigest, configuration } = snapshot;
    this.#snapshot = snapshot;
    this.#cacheBytesMax = cacheBytesMax;
    this.#arena = new EntryArena(Math.ceil(cacheBytesMax / ARENA_SLABS));
    this.configurations = [{ index, configuration }];
    this.log = new RaftLog({ snapshotIndex: index, snapshotTerm: term, snapshotDigest: logDigest, cacheBytesMax });
  }

  /** Whether the log has the entry that the snapshot ends with, or begins right after it. */
  get reachesSnapshot(): boolean {
    return this.log.termAt(this.#snapshot.index) === this.#snapshot.term;
  }

  /** A snapshot up to this entry has replaced the whole log. It is the newest, or later entries lead to the newest. */
  reset(index: number, term: number): void {
    this.#startAfter(index, term, index === this.#snapshot.index ? this.#snapshot.logDigest : NO_DIGEST);
  }

  add(index: number, bytes: Buffer): void {
    const entry = readEntry(this.#arena.copy(bytes, index, this.log.firstCachedIndex), 0);
    if (!this.#isLogStart(index)) this.#append(entry);
    else if (index > 1) this.#startAfter(index, entry.term, digestOf(entry));
    else {
      // No entry comes before entry 1, so it can be kept.
      this.#startAfter(0, 0, NO_DIGEST);
      this.#append(entry);
    }
  }

  /** To be called after the last record. */
  finish(): void {
    this.#arena.release();
  }

  /**
   * Whether the log begins at this entry of the tail: it is the first of the file, or it replaces the one at which the
   * log began. For example, the snapshot ends at 20, and the oldest segment that is left holds 7 and 8 of term 2, then
   * 5 of term 3, with which a later leader replaced them. So the log begins at 5.
   */
  #isLogStart(index: number): boolean {
    return index <= this.#snapshot.index && (!this.#hasRecords || index <= this.log.snapshotIndex);
  }

  #startAfter(snapshotIndex: number, snapshotTerm: number, snapshotDigest: number): void {
    this.#hasRecords = true;
    this.log = new RaftLog({ snapshotIndex, snapshotTerm, snapshotDigest, cacheBytesMax: this.#cacheBytesMax });
    this.#dropConfigurationsFrom(snapshotIndex + 1);
  }

  #append(entry: Entry): void {
    const { index, kind, bytes } = entry;
    if (index <= this.log.lastIndex) {
      this.log.truncateFrom(index);
      this.#dropConfigurationsFrom(index);
    }
    this.#hasRecords = true;
    this.log.append(entry);
    this.log.persistedTo(index);
    if (kind === 'configuration' && index > this.#snapshot.index)
      this.configurations.push({ index, configuration: decodeConfiguration(bytes, ENTRY_HEADER_BYTES) });
  }

  #dropConfigurationsFrom(index: number): void {
    const { configurations } = this;
    while (configurations.length > 1 && (configurations.at(-1)?.index ?? 0) >= index) configurations.pop();
  }
}
