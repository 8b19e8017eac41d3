// WAL replay at startup: rebuilds the in-memory Raft log and the hard state, and applies the entries known to be
// committed.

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

/** The state on top of which the WAL is replayed: the newest snapshot, or an empty state at index 0. */
export interface RecoveryBase extends SnapshotLastEntry {
  readonly stateMachine: StateMachine;
}

/** The result of replaying the WAL. */
export interface RecoveredState {
  readonly log: RaftLog;
  readonly hardState: HardState;
  /** Cluster configurations in index order, starting with that of the base snapshot. */
  readonly configurations: readonly IndexedConfiguration[];
  readonly stateMachine: StateMachine;
  /** Total size of the entries applied on top of the base snapshot. */
  readonly bytesAfterBase: number;
  /** The position to which the WAL must be reset before any other write, or null if no reset is needed. */
  readonly logReset: LogBase | null;
}

/**
 * Replays the WAL at startup. `LogRebuilder` rebuilds the log from the entries, while this class tracks the latest term
 * and vote and applies the entries that the WAL shows to be committed. The node learns of later commits from the
 * leader.
 *
 * Entries are applied during replay because the log may be larger than the cache, so applying them afterward would mean
 * reading the WAL twice.
 */
export class LogRecovery implements RecoverySink {
  readonly #base: RecoveryBase;
  readonly #rebuilder: LogRebuilder;
  readonly #hasLostEntries: () => boolean;
  /** The most recent hard state replayed so far. */
  #hardState: HardState = { term: 0, vote: NO_NODE, commitIndex: 0 };
  /**
   * The highest commit index in any replayed hard state. It can exceed the last entry if the log was reset or repaired.
   */
  #committedUpTo = 0;
  #bytesAfterBase = 0;

  /**
   * @param hasLostEntries whether corrupt files were moved aside, in which case the log may end before its recorded
   * commit index
   */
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

  /** Advances the commit index as far as the snapshot and hard states justify, and applies the entries up to it. */
  #applyCommitted(): void {
    const { log, reachesSnapshot } = this.#rebuilder;
    const base = this.#base;
    if (reachesSnapshot) log.commitIndex = Math.max(log.commitIndex, base.index);
    log.commitIndex = Math.max(log.commitIndex, Math.min(this.#committedUpTo, log.lastIndex));
    // The snapshot already includes the entries up to its index.
    log.appliedIndex = Math.max(log.appliedIndex, Math.min(base.index, log.commitIndex));
    while (log.appliedIndex < log.commitIndex) {
      const entry = log.cachedEntryAt(log.appliedIndex + 1);
      // Entries already evicted from the cache are read from the WAL again once the node is running.
      if (entry === undefined) break;
      applyEntry(base.stateMachine, entry);
      log.appliedIndex = entry.index;
      this.#bytesAfterBase += entry.bytes.length;
    }
    // No follower is connected yet, so nothing needs to stay cached. A lagging follower is served from the WAL.
    log.evictReplicated(log.appliedIndex);
  }

  /**
   * Call after the whole WAL has been replayed. @throws RaftkvError WAL_DAMAGED if entries recorded as committed are
   * missing
   */
  finish(): RecoveredState {
    this.#rebuilder.finish();
    this.#checkNoCommittedEntriesLost();
    const logReset = this.#rebuilder.reachesSnapshot ? null : this.#resetToBase();
    this.#applyCommitted();
    const { log, configurations } = this.#rebuilder;
    // If corruption destroyed the hard state, the term of the last entry or snapshot is a lower bound for the current
    // term.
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

  #checkNoCommittedEntriesLost(): void {
    const lastIndex = Math.max(this.#rebuilder.log.lastIndex, this.#base.index);
    if (this.#committedUpTo <= lastIndex || this.#hasLostEntries()) return;
    throw new RaftkvError(
      'WAL_DAMAGED',
      `the log ends at entry ${lastIndex}, but entries up to ${this.#committedUpTo} were committed`,
      'Nothing was changed. If a majority of the other nodes is healthy, move the data directory away and start the node: it will resync from them. ' +
        'Otherwise `raftkv recover` creates a cluster from the remaining data.',
    );
  }

  /**
   * Completes an interrupted snapshot installation: the previous process stored the snapshot but crashed before
   * resetting its log.
   */
  #resetToBase(): LogBase {
    const { index, term } = this.#base;
    this.#rebuilder.reset(index, term);
    this.#hardState = { ...this.#hardState, commitIndex: Math.min(this.#hardState.commitIndex, index) };
    return { index, term };
  }
}

/** Slabs per log cache capacity. `EntryArena` reuses a slab once its entries have been applied and evicted. */
const ARENA_SLABS_PER_LOG_CACHE = 32;

/** Describes the last entry included in the newest snapshot. The index is 0 if there is no snapshot. */
interface SnapshotLastEntry {
  readonly index: number;
  readonly term: number;
  /** The log digest at `index`. */
  readonly logDigest: number;
  readonly configuration: Configuration;
}

/**
 * Rebuilds the in-memory log from WAL records in write order. The WAL is append-only: an entry whose index has already
 * appeared replaces the earlier entry and everything after it.
 *
 * The WAL may start before the snapshot, because a tail is retained for slow followers. The first entry in the WAL then
 * serves only as the log's base, supplying an index and a term. It could not be sent to a follower anyway, since an
 * append needs the term of the preceding entry, which is gone.
 */
class LogRebuilder {
  /** The rebuilt log. Before the first record, it is empty and starts after the snapshot. */
  log: RaftLog;
  /** Cluster configurations in index order, starting with that of the snapshot. */
  readonly configurations: IndexedConfiguration[];
  readonly #snapshot: SnapshotLastEntry;
  readonly #cacheBytesMax: number;
  readonly #arena: EntryArena;
  #hasRecords = false;

  constructor(snapshot: SnapshotLastEntry, cacheBytesMax: number) {
    const { index, term, logDigest, configuration } = snapshot;
    this.#snapshot = snapshot;
    this.#cacheBytesMax = cacheBytesMax;
    this.#arena = new EntryArena(Math.ceil(cacheBytesMax / ARENA_SLABS_PER_LOG_CACHE));
    this.configurations = [{ index, configuration }];
    this.log = new RaftLog({ snapshotIndex: index, snapshotTerm: term, snapshotDigest: logDigest, cacheBytesMax });
  }

  /** Whether the log contains the snapshot's last entry or starts immediately after it. */
  get reachesSnapshot(): boolean {
    return this.log.termAt(this.#snapshot.index) === this.#snapshot.term;
  }

  /**
   * Handles a reset record: a snapshot ending at this index replaced the whole log. Either that snapshot is the newest,
   * or later entries in the WAL lead up to the newest.
   */
  reset(index: number, term: number): void {
    this.#startAfter(index, term, index === this.#snapshot.index ? this.#snapshot.logDigest : NO_DIGEST);
  }

  add(index: number, bytes: Buffer): void {
    const entry = readEntry(this.#arena.copy(bytes, index, this.log.firstCachedIndex), 0);
    if (!this.#isLogStart(index)) this.#append(entry);
    else if (index > 1) this.#startAfter(index, entry.term, digestOf(entry));
    else {
      // Entry 1 has no predecessor, so it is kept as a regular entry instead of becoming the log's base.
      this.#startAfter(0, 0, NO_DIGEST);
      this.#append(entry);
    }
  }

  /** Call after the last WAL record. */
  finish(): void {
    this.#arena.release();
  }

  /**
   * Whether the log starts at this entry of the retained tail, because it is the first entry in the WAL or overwrites
   * the current start. For example, the snapshot ends at 20 and the oldest remaining segment holds entries 7 and 8 of
   * term 2, followed by entry 5 of term 3 from a later leader. The log then starts at 5.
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
    this.log.markPersistedTo(index);
    if (kind === 'configuration' && index > this.#snapshot.index)
      this.configurations.push({ index, configuration: decodeConfiguration(bytes, ENTRY_HEADER_BYTES) });
  }

  #dropConfigurationsFrom(index: number): void {
    const { configurations } = this;
    while (configurations.length > 1 && (configurations.at(-1)?.index ?? 0) >= index) configurations.pop();
  }
}
