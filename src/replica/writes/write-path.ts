import { BatchBuilder } from '../../kv/operations/command-list.ts';
import type { WriteCommand } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { BatchDelay } from '../batch-delay.ts';
import { Component, NEVER } from '../component.ts';
import type { Failure } from '../failure.ts';
import type { WriteCompletion } from '../replica.ts';
import { OwnBatch, SessionQueue } from './proposer.ts';

/**
 * Gathers the writes of this node's clients in batches, fails those that take too long, and pushes back if too many
 * wait.
 *
 *   client ─▶ write-path.ts ─▶ proposer.ts ─▶ leader: proposal-queue.ts ─▶ log ─▶ applier.ts
 *     ▲                                                                              │
 *     └───────────────────────── results, through `OwnBatch` ◀───────────────────────┘
 */
export class WritePath extends Component {
  /** The closed batches that are not applied. */
  readonly batches = new SessionQueue();
  /** The open batch: its commands, and one completion for each. */
  readonly #builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  #completions: WriteCompletion[] = [];
  /** The end of the turn in which it was begun; `NEVER` before that. */
  #openSinceMs = NEVER;
  readonly #delay = new BatchDelay(this.loop);
  /** Writes that were refused in this turn. They are told at its end, because `propose` must not call back. */
  readonly #rejected: WriteCompletion[] = [];
  readonly #capacityCallbacks: (() => void)[] = [];

  /** Adds a command to the open batch, or if that is full to a new one. */
  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.loop.scheduleIterationEnd();
    if (this.core.clusterFull) {
      this.#rejected.push(completion);
      return;
    }
    const isFull = this.#builder.length >= this.parts.limits.batchBytesMax;
    // The commands of one request stay in one batch, so that nothing comes between them.
    if (isFull && this.#completions.at(-1) !== completion) this.#closeBatch(this.parts.clock.monotonicMs());
    this.#delay.requestAdded(completion.owner, this.#builder.count === 0);
    this.#builder.add(command);
    this.#completions.push(completion);
  }

  clientConnected(): void {
    this.#delay.clientConnected();
  }

  /** Makes a batch of the writes that have come, unless more are about to. */
  closeBatchIfReady(nowMs: number): void {
    this.#failRejected();
    if (this.#builder.count === 0) {
      this.#delay.skipIteration();
      return;
    }
    this.#openSinceMs = Math.min(this.#openSinceMs, nowMs);
    if (!this.#delay.shouldWait(this.pendingCommands, nowMs - this.#openSinceMs)) this.#closeBatch(nowMs);
  }

  #failRejected(): void {
    if (this.#rejected.length > 0)
      for (const completion of this.#rejected.splice(0)) completion.writeFailed('diskFull');
  }

  #closeBatch(nowMs: number): void {
    if (this.#builder.count === 0) return;
    const { nodeId, limits } = this.parts;
    // It gets its session and its sequence when it is sent.
    const bytes = this.#builder.seal(nodeId, 0, 0, limits.itemBytesMax, limits.storeBytesMax);
    this.batches.add(new OwnBatch(bytes, Math.min(this.#openSinceMs, nowMs), this.#completions));
    this.#openSinceMs = NEVER;
    this.#completions = [];
  }

  /** Commands that were accepted, and are neither applied nor failed. */
  get pendingCommands(): number {
    return this.#completions.length + this.batches.pendingCommands;
  }

  get hasCapacity(): boolean {
    return this.batches.bytes + this.#builder.length < this.parts.limits.pendingWriteBytesMax;
  }

  /** Calls back once there is room again, or the replica has ended. */
  onceCapacity(callback: () => void): void {
    this.#capacityCallbacks.push(callback);
  }

  override entriesApplied(): void {
    if (this.#capacityCallbacks.length > 0 && this.hasCapacity)
      for (const resume of this.#capacityCallbacks.splice(0)) resume();
  }

  override deadlineMs(): number {
    return (this.batches.oldestAwaited?.acceptedAtMs ?? NEVER) + this.parts.timing.requestTimeoutMs;
  }

  override onTimer(nowMs: number): void {
    this.batches.failOlderThan(nowMs - this.parts.timing.requestTimeoutMs, 'timeout');
  }

  override replicaStopped(failure: Failure): void {
    this.#failRejected();
    this.#closeBatch(0);
    this.batches.failAll(failure);
    for (const resume of this.#capacityCallbacks.splice(0)) resume();
  }
}
