import { RaftkvError } from '../../base/errors.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { IndexedConfiguration } from '../../raft/state/configuration-tracker.ts';
import { digestOf, ENTRY_HEADER_BYTES, NO_DIGEST, readEntry } from '../../raft/state/entry.ts';
import { RaftLog } from '../../raft/state/log.ts';
import { type Configuration, type Entry, type HardState, NO_NODE } from '../../raft/state/types.ts';
import type { LogBase, RecoverySink } from '../../storage/wal/types.ts';
import { applyEntry } from '../applying/apply-entry.ts';
import { EntryMemory } from './entry-memory.ts';
import { decodeHardState } from './hard-state.ts';

/** `EntryMemory` divides the log's memory into so many pieces, and uses each again once its entries are applied. */
const MEMORY_PIECES = 32;

/** The start of a node before it reads its log: its newest snapshot, or an empty state at index 0. */
export interface RecoveryBase {
  readonly index: number;
  readonly term: number;
  /** The digest of the entry at `index`. */
  readonly logDigest: number;
  readonly configuration: Configuration;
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
 * Rebuilds a node from its newest snapshot and its log file, record by record, in one pass: the log itself, the newest
 * term and vote, the configurations, and the state machine as far as the file tells what was committed. The leader
 * tells the rest.
 *
 * The file may begin before the snapshot: that tail is kept for slow followers. The log then uses the first entry of
 * the file as it would use a snapshot, for its index and term only. That entry could not be sent to a follower anyway:
 * an append names the term of the entry before, which is gone.
 */
export class LogRecovery implements RecoverySink {
  #log: RaftLog;
  /** The newest hard state that was read so far. */
  #hardState: HardState = { term: 0, vote: NO_NODE, commitIndex: 0 };
  readonly #configurations: IndexedConfiguration[];
  #bytesAfterBase = 0;
  readonly #base: RecoveryBase;
  readonly #lostSome: () => boolean;
  readonly #cacheBytesMax: number;
  readonly #memory: EntryMemory;
  #commitHint = 0;
  /** Whether an entry or a log reset has been read. */
  #begun = false;

  /** `lostSome`: damage has been moved aside, so the log may end before what it says is committed. */
  constructor(base: RecoveryBase, cacheBytesMax: number, lostSome: () => boolean) {
    this.#base = base;
    this.#lostSome = lostSome;
    this.#cacheBytesMax = cacheBytesMax;
    this.#memory = new EntryMemory(Math.ceil(cacheBytesMax / MEMORY_PIECES));
    this.#configurations = [{ index: base.index, configuration: base.configuration }];
    this.#log = this.#logFrom(base.index, base.term, base.logDigest);
  }

  get begin(): LogBase {
    return this.#base;
  }

  #logFrom(snapshotIndex: number, snapshotTerm: number, snapshotDigest: number): RaftLog {
    return new RaftLog({ snapshotIndex, snapshotTerm, snapshotDigest, cacheBytesMax: this.#cacheBytesMax });
  }

  onLogReset(index: number, term: number): void {
    this.#begun = true;
    // The snapshot that the log was reset to is the newest, or entries after the reset lead to the newest.
    this.#log = this.#logFrom(index, term, index === this.#base.index ? this.#base.logDigest : NO_DIGEST);
    this.#forgetConfigurationsFrom(index + 1);
    this.#applyCommitted();
  }

  onEntry(index: number, bytes: Buffer): void {
    const entry = readEntry(this.#memory.copy(bytes, index, this.#log.firstCachedIndex), 0);
    if (this.#beginsAt(index)) this.#beginWith(entry);
    else if (index <= this.#log.lastIndex) this.#replace(entry);
    else this.#append(entry);
    if (index === this.#base.index) this.#applyCommitted();
  }

  /**
   * A first entry at or below the base is where the log begins, and so is one that truncates the place where it began.
   * For example, the base is 20, and the oldest segment that is left holds 7 and 8 of term 2, then 5 of term 3: a later
   * leader had replaced them. So the log begins with 5.
   */
  #beginsAt(index: number): boolean {
    if (index > this.#base.index) return false;
    return !this.#begun || index <= this.#log.snapshotIndex;
  }

  /** The log begins after this entry, as after a snapshot. Only entry 1 is kept, because none comes before it. */
  #beginWith(entry: Entry): void {
    const { index, term } = entry;
    this.#forgetConfigurationsFrom(index);
    if (index === 1) {
      this.#log = this.#logFrom(0, 0, NO_DIGEST);
      this.#append(entry);
      return;
    }
    this.#log = this.#logFrom(index, term, digestOf(entry));
    this.#begun = true;
    this.#applyCommitted();
  }

  /** A later leader has put this entry in the place of another one, and of all after that. */
  #replace(entry: Entry): void {
    this.#log.truncateFrom(entry.index);
    this.#forgetConfigurationsFrom(entry.index);
    this.#append(entry);
  }

  #append(entry: Entry): void {
    const { index, kind, bytes } = entry;
    this.#log.append(entry);
    this.#log.persistedTo(index);
    this.#begun = true;
    if (kind !== 'configuration' || index <= this.#base.index) return;
    this.#configurations.push({ index, configuration: decodeConfiguration(bytes, ENTRY_HEADER_BYTES) });
  }

  #forgetConfigurationsFrom(index: number): void {
    while (this.#configurations.length > 1 && (this.#configurations.at(-1)?.index ?? 0) >= index) {
      this.#configurations.pop();
    }
  }

  /** Its commit index may be ahead of the entries read so far, if the log was reset or repaired once. */
  onHardState(bytes: Buffer): void {
    this.#hardState = decodeHardState(bytes);
    this.#commitHint = Math.max(this.#commitHint, this.#hardState.commitIndex);
    this.#applyCommitted();
  }

  /** Raises the commit index as far as the snapshot and the hard states prove, and applies the entries up to there. */
  #applyCommitted(): void {
    const log = this.#log;
    const base = this.#base;
    if (this.#reachesBase()) log.commitIndex = Math.max(log.commitIndex, base.index);
    log.commitIndex = Math.max(log.commitIndex, Math.min(this.#commitHint, log.lastIndex));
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

  #reachesBase(): boolean {
    return this.#log.termAt(this.#base.index) === this.#base.term;
  }

  /**
   * To be called when the log has been read. Where it does not hold the entry that the snapshot ends with, the process
   * died between storing a snapshot it had received and beginning its log after it: then it has to begin there now.
   * @throws RaftkvError WAL_DAMAGED if entries are missing that it says were committed.
   */
  finish(): Recovered {
    this.#memory.release();
    const lastIndex = Math.max(this.#log.lastIndex, this.#base.index);
    if (this.#commitHint > lastIndex && !this.#lostSome()) {
      throw new RaftkvError(
        'WAL_DAMAGED',
        `the log ends at entry ${lastIndex}, but entries up to ${this.#commitHint} were committed`,
        'Nothing was changed. If a majority of the other nodes is well, move the data directory away and start the node: they fill it. ' +
          'Otherwise `raftkv recover` makes a cluster from what is there.',
      );
    }
    const logReset = this.#finishLog();
    // If a damaged log has lost the term, the snapshot still knows a term that was reached.
    const { lastTerm } = this.#log;
    if (this.#hardState.term < lastTerm) this.#hardState = { ...this.#hardState, term: lastTerm, vote: NO_NODE };
    return {
      log: this.#log,
      hardState: this.#hardState,
      configurations: this.#configurations,
      stateMachine: this.#base.stateMachine,
      bytesAfterBase: this.#bytesAfterBase,
      logReset,
    };
  }

  #finishLog(): LogBase | null {
    if (this.#reachesBase()) {
      this.#applyCommitted();
      return null;
    }
    const { index, term, logDigest } = this.#base;
    this.#log = this.#logFrom(index, term, logDigest);
    this.#forgetConfigurationsFrom(index + 1);
    this.#commitHint = Math.min(this.#commitHint, index);
    this.#hardState = { ...this.#hardState, commitIndex: Math.min(this.#hardState.commitIndex, index) };
    return { index, term };
  }
}
