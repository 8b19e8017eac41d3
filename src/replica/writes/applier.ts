import { RaftkvError } from '../../base/errors.ts';
import type { ApplyOutcome, Pace } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import type { Entry } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import { applyEntry } from '../log/apply-entry.ts';
import { CommittedEntries } from '../log/committed-entries.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { OwnBatch } from './own-batch.ts';
import type { Proposer } from './proposer.ts';

/**
 * Applies committed entries to the state machine, in order, each once.
 *
 *   log/committed-entries.ts ──▶ state machine ──▶ results to this node's own clients
 *
 * The work is done in slices, and the event loop gets its turn after each. A slice
 * may end within an entry. Then reads see that some of its commands have taken
 * effect, but `appliedIndex`, snapshots and digests are those of whole entries.
 */

/** A slice may take so many times `longWorkMs`. It gets more than other long work, because clients wait for it. */
export const APPLY_SHARE = 10;

/** Called when the checkpoint entry at `index` was applied, and nothing after it. */
interface CheckpointListener {
  checkpointApplied(index: number): void;
}

interface PartialEntry {
  readonly entry: Entry;
  /** Its batch, if that is of this node's clients. */
  readonly own: OwnBatch | null;
}

export class Applier extends Component implements Pace {
  /** Bytes of the entries that were applied since the start. */
  bytesApplied = 0;
  readonly stepBytes = this.parts.limits.applyStepBytes;
  readonly #stateMachine: StateMachine;
  readonly #proposer: Proposer;
  readonly #checkpoints: CheckpointListener;
  readonly #entries = new CommittedEntries(this.parts, this.loop, () => this.applySlice());
  #sliceBeganMs = 0;
  /** The last slice ended before its work. The rest waits for the end of the turn. */
  #isSliced = false;
  /** The entry that is partly applied. */
  #partial: PartialEntry | null = null;

  constructor(
    parts: Parts,
    loop: Loop,
    stateMachine: StateMachine,
    proposer: Proposer,
    checkpoints: CheckpointListener,
  ) {
    super(parts, loop);
    this.#stateMachine = stateMachine;
    this.#proposer = proposer;
    this.#checkpoints = checkpoints;
  }

  get #appliedIndex(): number {
    return this.#stateMachine.appliedIndex;
  }

  /**
   * To be called after each step of the core. Applies a slice if there is anything to apply, unless an earlier slice
   * has ended before its work: the rest waits for the end of the turn. Otherwise a long catch-up would be one turn.
   */
  applyCommitted(): void {
    if (!this.#isSliced) this.applySlice();
  }

  /**
   * Applies committed entries until none is left or the slice is over, and tells the core; `entriesApplied` follows
   * that. To be called at the end of each turn, too. Returns whether it has applied anything.
   */
  applySlice(): boolean {
    if (this.#entries.isReading || this.#appliedIndex === this.core.log.commitIndex) return false;
    const from = this.#appliedIndex;
    this.#sliceBeganMs = this.parts.clock.monotonicMs();
    // An entry that goes on after a pause keeps its beginning, so its measured time includes the pause.
    if (this.#partial === null) this.parts.metrics.beginApplying();
    this.#isSliced = this.#applyUntilOver();
    if (this.#appliedIndex > from) this.loop.put({ kind: 'applied', index: this.#appliedIndex });
    return true;
  }

  isOver(): boolean {
    return this.parts.clock.monotonicMs() - this.#sliceBeganMs >= APPLY_SHARE * this.parts.limits.longWorkMs;
  }

  /** Returns whether the slice has ended before its work. */
  #applyUntilOver(): boolean {
    const { log } = this.core;
    if (this.#partial !== null) {
      // The slice ends here even if there is time left. Otherwise slices
      // might always end within an entry, and no snapshot could begin.
      const { entry, own } = this.#partial;
      this.#pauseOrFinish(entry, own, this.#stateMachine.resume(this));
      return this.#appliedIndex < log.commitIndex;
    }
    while (this.#appliedIndex < log.commitIndex) {
      const entry = this.#entries.next();
      if (entry === undefined) return false;
      this.#apply(entry);
      if (this.#partial !== null || (this.#appliedIndex < log.commitIndex && this.isOver())) return true;
    }
    return false;
  }

  /** Replaces the state by that of a snapshot from the leader. */
  install(state: StateMachine): void {
    this.#stateMachine.adopt(state);
    this.parts.observer?.installed(state.appliedIndex);
    this.#partial = null;
    this.#entries.forget();
    this.#isSliced = false;
    this.loop.put({ kind: 'applied', index: this.#appliedIndex });
  }

  #apply(entry: Entry): void {
    if (entry.index !== this.#appliedIndex + 1) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `entry ${entry.index} does not follow the last applied entry ${this.#appliedIndex}`,
      );
    }
    const own = this.#proposer.beginApplying(entry);
    this.#pauseOrFinish(entry, own, applyEntry(this.#stateMachine, entry, own, this));
  }

  #pauseOrFinish(entry: Entry, own: OwnBatch | null, outcome: ApplyOutcome): void {
    this.#partial = outcome === 'paused' ? { entry, own } : null;
    if (outcome === 'paused') return;
    this.bytesApplied += entry.bytes.length;
    if (entry.kind !== 'data') return;
    this.parts.metrics.entryApplied();
    this.#proposer.endApplying(entry, own, outcome);
    this.parts.observer?.applied(entry);
    if (outcome === 'checkpoint') this.#checkpoints.checkpointApplied(entry.index);
  }
}
