import { RaftkvError } from '../../base/errors.ts';
import type { ApplyOutcome, Pace } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { readEntry } from '../../raft/state/entry.ts';
import type { Entry } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable, Parts } from '../parts.ts';
import type { OwnBatch, Proposer } from '../writes/proposer.ts';
import { applyEntry } from './apply-entry.ts';

/**
 * Applies committed entries to the state machine, in order, each once.
 *
 *   `CommittedEntries` ──▶ apply-entry.ts ──▶ state machine ──▶ results to this node's own clients
 *
 * The loop calls `applyCommitted` in each action, once the core has taken all inputs. That applies one *slice*: all
 * that is committed, or as much as fits into some milliseconds. In that case the applier rests until the turn is over,
 * so that heartbeats and other clients get through during a long catch-up.
 *
 * A slice may end between two commands of an entry, because a batch of a megabyte takes longer than heartbeats may
 * wait. Its commands are separate writes, so a read may see only some of them. `appliedIndex` counts whole entries.
 * Snapshots, digests and listings need the state of one index, and wait for `stateMachine.isWhole`.
 */

/** The length of a slice, in `longWorkMs`. It gets more than other long work, because clients wait for it. */
export const APPLY_SLICE_MULTIPLIER = 10;

/** Called when the checkpoint entry at `index` was applied, and nothing after it. */
interface CheckpointListener {
  checkpointApplied(index: number): void;
}

interface PartialEntry {
  readonly entry: Entry;
  /** Its batch, if that is of this node's clients. */
  readonly ownBatch: OwnBatch | null;
}

export class Applier extends Component<ContextWithMutable<'stateMachine'>> implements Pace {
  /** Bytes of the entries that were applied since the start. */
  bytesApplied = 0;
  readonly stepBytes = this.parts.limits.applyStepBytes;
  readonly #proposer: Proposer;
  readonly #checkpoints: CheckpointListener;
  readonly #entries = new CommittedEntries(this.parts, this.loop);
  #sliceStartedAtMs = 0;
  #isYielding = false;
  /** The entry that is partly applied. */
  #partialEntry: PartialEntry | null = null;

  constructor(
    parts: ContextWithMutable<'stateMachine'>,
    loop: Loop,
    proposer: Proposer,
    checkpoints: CheckpointListener,
  ) {
    super(parts, loop);
    this.#proposer = proposer;
    this.#checkpoints = checkpoints;
  }

  #appliedIndex(): number {
    return this.parts.stateMachine.appliedIndex;
  }

  applyCommitted(): void {
    if (this.#isYielding || this.#appliedIndex() === this.core.log.commitIndex) return;
    this.#sliceStartedAtMs = this.parts.clock.monotonicMs();
    this.#isYielding =
      this.#partialEntry === null ? this.#applyNewEntries() : this.#resumePartialEntry(this.#partialEntry);
    if (this.#isYielding) this.loop.scheduleIterationEnd();
  }

  override onIterationEnd(): void {
    this.#isYielding = false;
  }

  /** Whether the time of this slice is up. The state machine asks between commands. */
  isOver(): boolean {
    return (
      this.parts.clock.monotonicMs() - this.#sliceStartedAtMs >= APPLY_SLICE_MULTIPLIER * this.parts.limits.longWorkMs
    );
  }

  /**
   * The rest of an entry has a slice to itself. Otherwise slices might always end within an entry, and a snapshot,
   * which needs a moment between two entries, could never begin. Returns whether committed entries are left.
   */
  #resumePartialEntry({ entry, ownBatch }: PartialEntry): boolean {
    this.#pauseOrFinish(entry, ownBatch, this.parts.stateMachine.resume(this));
    return this.#appliedIndex() < this.core.log.commitIndex;
  }

  /** Returns whether the time was up before all were applied. */
  #applyNewEntries(): boolean {
    const { log } = this.core;
    this.parts.metrics.beginApplying();
    while (this.#appliedIndex() < log.commitIndex) {
      const entry = this.#entries.next();
      if (entry === undefined) return false;
      this.#apply(entry);
      if (this.#partialEntry !== null || (this.#appliedIndex() < log.commitIndex && this.isOver())) return true;
    }
    return false;
  }

  /** Replaces the state by that of a snapshot from the leader. */
  install(state: StateMachine): void {
    this.parts.stateMachine.adopt(state);
    this.parts.observer?.installed(state.appliedIndex);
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
    this.#pauseOrFinish(entry, ownBatch, applyEntry(this.parts.stateMachine, entry, ownBatch, this));
  }

  #pauseOrFinish(entry: Entry, ownBatch: OwnBatch | null, outcome: ApplyOutcome): void {
    this.#partialEntry = outcome === 'paused' ? { entry, ownBatch } : null;
    if (outcome === 'paused') return;
    this.bytesApplied += entry.bytes.length;
    if (entry.kind !== 'data') return;
    this.parts.metrics.entryApplied();
    this.#proposer.endApplying(entry, ownBatch, outcome);
    this.parts.observer?.applied(entry);
    if (outcome === 'checkpoint') this.#checkpoints.checkpointApplied(entry.index);
  }
}

/** The size of one read from disk while a node catches up from there. */
const DISK_READ_BYTES = 4 * 1024 * 1024;

/** Hands out the committed entries in order: from the log's memory, or if that has them no more, from the log file. */
class CommittedEntries {
  readonly #parts: Parts;
  readonly #loop: Loop;
  /** Entries that were read from disk and not handed out yet, the next one last. */
  #fromDisk: Buffer[] = [];
  #isReading = false;

  constructor(parts: Parts, loop: Loop) {
    this.#parts = parts;
    this.#loop = loop;
  }

  /** The entry after the last applied one, which must be committed. Undefined while it is being read from disk. */
  next(): Entry | undefined {
    if (this.#isReading) return undefined;
    const { appliedIndex } = this.#parts.stateMachine;
    const record = this.#fromDisk.pop();
    const entry = record === undefined ? this.#loop.core.log.cached(appliedIndex + 1) : readEntry(record, 0);
    if (entry === undefined) this.#readAfter(appliedIndex);
    return entry;
  }

  /** A snapshot was installed in the place of the entries that were to come. */
  reset(): void {
    this.#fromDisk = [];
    this.#isReading = false;
  }

  #readAfter(appliedIndex: number): void {
    const { wal, stateMachine } = this.#parts;
    const { log } = this.#loop.core;
    const last = Math.min(log.commitIndex, log.firstCachedIndex - 1);
    // A snapshot may be installed in their place meanwhile. Then it does not matter whether the disk could read them.
    const isSuperseded = () => stateMachine.appliedIndex !== appliedIndex;
    const read = wal.read(appliedIndex + 1, last, DISK_READ_BYTES).catch((error) => {
      if (!isSuperseded()) throw error;
      return [];
    });
    this.#isReading = true;
    this.#loop.runInBackground(read, (records) => {
      if (isSuperseded()) return;
      this.#fromDisk = records.toReversed();
      this.#isReading = false;
    });
  }
}
