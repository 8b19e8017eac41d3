import { RaftkvError } from '../../base/errors.ts';
import type { ApplyOutcome, TimeSlice } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { readEntry } from '../../raft/state/entry.ts';
import type { Entry } from '../../raft/state/types.ts';
import type { StateCheck } from '../admin/state-check.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable, ReplicaContext } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { LocalWriteBatch, Proposer } from '../writes/proposer.ts';
import { applyEntry } from './apply-entry.ts';

/**
 * Applies committed entries to the state machine, in order and exactly once.
 *
 *   `CommittedEntries` ──▶ apply-entry.ts ──▶ state machine ──▶ results for this node's clients
 *
 * The loop calls `applyCommitted` in every action, after the core has processed all inputs. Each call applies the
 * committed entries that fit into one time slice of a few milliseconds. If entries remain, the applier yields until the
 * end of the event loop iteration, so that a long catch-up does not starve heartbeats and other clients.
 *
 * A slice may end between two commands of an entry, because applying a one-megabyte batch takes longer than heartbeats
 * can wait. The commands are independent writes, so a read may observe only some of them. `appliedIndex` counts only
 * fully applied entries. Snapshots, digests and listings need the state at an entry boundary, so they wait for
 * `stateMachine.isAtEntryBoundary`.
 */

/**
 * Length of an apply time slice, as a multiple of `longWorkMs`. Applying gets more time than background work because
 * clients are waiting for it.
 */
export const APPLY_SLICE_MULTIPLIER = 10;

interface PartiallyAppliedEntry {
  readonly entry: Entry;
  /** The pending write batch that receives the entry's results, or null if this process did not propose the entry. */
  readonly ownBatch: LocalWriteBatch | null;
}

export class Applier extends Component<ContextWithMutable<'stateMachine'>> implements TimeSlice {
  /** Total size of the entries applied since this process started. */
  bytesApplied = 0;
  readonly stepBytes = this.context.limits.applyStepBytes;
  readonly #proposer: Proposer;
  readonly #checkpoints: Pick<StateCheck, 'onCheckpointApplied'>;
  readonly #entries = new CommittedEntries(this.context, this.loop);
  #sliceStartedAtMs = 0;
  #isYielding = false;
  /** The entry whose application was paused at the end of a time slice, if any. */
  #partialEntry: PartiallyAppliedEntry | null = null;

  constructor(
    context: ContextWithMutable<'stateMachine'>,
    loop: Loop,
    proposer: Proposer,
    checkpoints: Pick<StateCheck, 'onCheckpointApplied'>,
  ) {
    super(context, loop);
    this.#proposer = proposer;
    this.#checkpoints = checkpoints;
  }

  #appliedIndex(): number {
    return this.context.stateMachine.appliedIndex;
  }

  applyCommitted(): void {
    if (this.#isYielding || this.#appliedIndex() === this.core.log.commitIndex) return;
    this.#sliceStartedAtMs = this.context.clock.monotonicMs();
    this.#isYielding =
      this.#partialEntry === null ? this.#applyNewEntries() : this.#resumePartialEntry(this.#partialEntry);
    if (this.#isYielding) this.loop.scheduleIterationEnd();
  }

  override onIterationEnd(): void {
    this.#isYielding = false;
  }

  /** Whether the current time slice has expired. The state machine checks this between commands. */
  isOver(): boolean {
    return (
      this.context.clock.monotonicMs() - this.#sliceStartedAtMs >=
      APPLY_SLICE_MULTIPLIER * this.context.limits.longWorkMs
    );
  }

  /**
   * Resumes a partially applied entry in a time slice of its own. Otherwise every slice might end in the middle of an
   * entry, and a snapshot, which needs an entry boundary, could never start. Returns whether committed entries remain.
   */
  #resumePartialEntry({ entry, ownBatch }: PartiallyAppliedEntry): boolean {
    this.#pauseOrFinish(entry, ownBatch, this.context.stateMachine.resume(this));
    return this.#appliedIndex() < this.core.log.commitIndex;
  }

  /** Applies committed entries. Returns true if the time slice expired before all of them were applied. */
  #applyNewEntries(): boolean {
    const { log } = this.core;
    this.context.metrics.beginApplying();
    while (this.#appliedIndex() < log.commitIndex) {
      const entry = this.#entries.next();
      if (entry === undefined) return false;
      this.#apply(entry);
      if (this.#partialEntry !== null || (this.#appliedIndex() < log.commitIndex && this.isOver())) return true;
    }
    return false;
  }

  /** Replaces the state machine's contents with a snapshot received from the leader. */
  install(state: StateMachine): void {
    this.context.stateMachine.replaceStateWith(state);
    this.context.observer?.onSnapshotInstalled(state.appliedIndex);
    this.#partialEntry = null;
    this.#entries.reset();
  }

  #apply(entry: Entry): void {
    if (entry.index !== this.#appliedIndex() + 1) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `entry ${entry.index} does not follow the last applied entry ${this.#appliedIndex()}`,
      );
    }
    const ownBatch = this.#proposer.beginApplying(entry);
    this.#pauseOrFinish(entry, ownBatch, applyEntry(this.context.stateMachine, entry, ownBatch, this));
  }

  #pauseOrFinish(entry: Entry, ownBatch: LocalWriteBatch | null, outcome: ApplyOutcome): void {
    this.#partialEntry = outcome === 'paused' ? { entry, ownBatch } : null;
    if (outcome === 'paused') return;
    this.bytesApplied += entry.bytes.length;
    if (entry.kind !== 'data') return;
    this.context.metrics.recordEntryApplied();
    this.#proposer.endApplying(entry, ownBatch, outcome);
    this.context.observer?.onEntryApplied(entry);
    if (outcome === 'checkpoint') this.#checkpoints.onCheckpointApplied(entry.index);
  }
}

/** Maximum size of one WAL read when committed entries are no longer cached in memory. */
const DISK_READ_BYTES = 4 * 1024 * 1024;

/** Yields committed entries in order, from the in-memory log cache or, if they have been evicted, from the WAL. */
class CommittedEntries {
  readonly #context: ReplicaContext;
  readonly #loop: Loop;
  /** Entries read from disk but not yet returned, in reverse order so that `pop` yields the next entry. */
  #prefetchedEntries: Buffer[] = [];
  #isReading = false;

  constructor(context: ReplicaContext, loop: Loop) {
    this.#context = context;
    this.#loop = loop;
  }

  /**
   * Returns the entry after the last applied one, which must be committed, or undefined while it is being read from
   * disk.
   */
  next(): Entry | undefined {
    if (this.#isReading) return undefined;
    const { appliedIndex } = this.#context.stateMachine;
    const record = this.#prefetchedEntries.pop();
    const entry = record === undefined ? this.#loop.core.log.cachedEntryAt(appliedIndex + 1) : readEntry(record, 0);
    if (entry === undefined) this.#readAfter(appliedIndex);
    return entry;
  }

  /** Discards prefetched entries after an installed snapshot has superseded them. */
  reset(): void {
    this.#prefetchedEntries = [];
    this.#isReading = false;
  }

  #readAfter(appliedIndex: number): void {
    const { wal, stateMachine } = this.#context;
    const { log } = this.#loop.core;
    const last = Math.min(log.commitIndex, log.firstCachedIndex - 1);
    // If a snapshot supersedes these entries during the read, both the result and any read error are irrelevant.
    const isSuperseded = () => stateMachine.appliedIndex !== appliedIndex;
    const read = wal.read(appliedIndex + 1, last, DISK_READ_BYTES).catch((error) => {
      if (!isSuperseded()) throw error;
      return [];
    });
    this.#isReading = true;
    this.#loop.runInBackground(read, (records) => {
      if (isSuperseded()) return;
      this.#prefetchedEntries = records.toReversed();
      this.#isReading = false;
    });
  }
}
