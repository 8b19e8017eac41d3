import { BatchBuilder } from '../../kv/operations/command-list.ts';
import type { WriteCommand } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { BatchDelay } from '../batch-delay.ts';
import { Component, NEVER } from '../component.ts';
import type { Failure } from '../failure.ts';
import type { WriteCompletion } from '../replica.ts';
import { isKeptAtLowLevel } from './low-level.ts';
import { LocalWriteBatch, SessionQueue } from './proposer.ts';

/**
 * Collects local client writes into batches, times out slow writes, and applies backpressure when too many are pending.
 *
 *   client ─▶ write-path.ts ─▶ proposer.ts ─▶ leader: proposal-queue.ts ─▶ log ─▶ applier.ts
 *     ▲                                                                              │
 *     └───────────────────────── results, through `LocalWriteBatch` ◀───────────────────────┘
 */
export class WritePath extends Component {
  /** The batches that are closed but not yet applied. */
  readonly batches = new SessionQueue();
  /** The commands of the open batch, and one completion per command. */
  readonly #builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  #completions: WriteCompletion[] = [];
  /** When the iteration that opened the current batch ended, or `NEVER` until then. */
  #batchOpenedAtMs = NEVER;
  readonly #delay = new BatchDelay(this.loop, this.context.clock);
  /**
   * Writes rejected in this iteration. They are failed at its end, because `propose` must not call back synchronously.
   */
  readonly #rejectedWrites: [WriteCompletion, Failure][] = [];
  readonly #capacityCallbacks: (() => void)[] = [];

  /** Adds a command to the open batch, first starting a new batch if the open one is full. */
  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.loop.scheduleIterationEnd();
    if (this.core.clusterFull) {
      this.#rejectedWrites.push([completion, 'diskFull']);
      return;
    }
    if (isKeptAtLowLevel(this.context, this.core)) {
      this.#rejectedWrites.push([completion, 'lowLevel']);
      return;
    }
    const isFull = this.#builder.length >= this.context.limits.batchBytesMax;
    // Keep the commands of one request in the same batch, so that no other command is applied between them.
    if (isFull && this.#completions.at(-1) !== completion) this.#closeBatch(this.context.clock.monotonicMs());
    this.#delay.onRequestAdded(completion.owner, this.#builder.count === 0);
    this.#builder.setAuthor(completion.author ?? null);
    this.#builder.add(command);
    this.#completions.push(completion);
  }

  onClientConnected(): void {
    this.#delay.onClientConnected();
  }

  /** Closes the open batch at the end of an event loop iteration, unless more writes are expected soon. */
  closeBatchIfReady(nowMs: number): void {
    this.#failRejected();
    if (this.#builder.count === 0) {
      this.#delay.skipIteration();
      return;
    }
    this.#batchOpenedAtMs = Math.min(this.#batchOpenedAtMs, nowMs);
    if (!this.#delay.shouldWait(this.pendingCommands, nowMs - this.#batchOpenedAtMs)) this.#closeBatch(nowMs);
  }

  #failRejected(): void {
    if (this.#rejectedWrites.length > 0)
      for (const [completion, failure] of this.#rejectedWrites.splice(0)) completion.onWriteFailed(failure);
  }

  #closeBatch(nowMs: number): void {
    if (this.#builder.count === 0) return;
    const { nodeId, limits } = this.context;
    // The session id and sequence number are filled in when the batch is sent.
    const bytes = this.#builder.seal(nodeId, 0, 0, limits.itemBytesMax, limits.storeBytesMax);
    this.batches.add(new LocalWriteBatch(bytes, Math.min(this.#batchOpenedAtMs, nowMs), this.#completions));
    this.#batchOpenedAtMs = NEVER;
    this.#completions = [];
  }

  /** Number of accepted commands that have neither been applied nor failed. */
  get pendingCommands(): number {
    return this.#completions.length + this.batches.pendingCommands;
  }

  get hasCapacity(): boolean {
    return this.batches.bytes + this.#builder.length < this.context.limits.pendingWriteBytesMax;
  }

  /** Calls `callback` once more writes can be accepted or the replica has stopped. */
  whenCapacityAvailable(callback: () => void): void {
    this.#capacityCallbacks.push(callback);
  }

  override onEntriesApplied(): void {
    if (this.#capacityCallbacks.length > 0 && this.hasCapacity)
      for (const resume of this.#capacityCallbacks.splice(0)) resume();
  }

  override deadlineMs(): number {
    return (this.batches.oldestUnansweredBatch?.acceptedAtMs ?? NEVER) + this.context.timing.requestTimeoutMs;
  }

  override onTimer(nowMs: number): void {
    this.batches.failOlderThan(nowMs - this.context.timing.requestTimeoutMs, 'timeout');
  }

  override onReplicaStopped(failure: Failure): void {
    this.#failRejected();
    this.#closeBatch(0);
    this.batches.failAll(failure);
    for (const resume of this.#capacityCallbacks.splice(0)) resume();
  }
}
