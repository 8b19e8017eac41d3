import { BatchBuilder } from '../../kv/operations/batch-builder.ts';
import type { WriteCommand } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Component } from '../component.ts';
import type { Failure } from '../failure.ts';
import type { WriteCompletion } from '../replica.ts';
import { OwnBatch } from './own-batch.ts';
import { Queue } from './queue.ts';

/**
 * Keeps the writes of this node's clients, in numbered batches, until they are applied. `Proposer` sends them, and
 * tells this class where the numbers begin and which are used up. Only this class deals with clients.
 *
 *   client ─▶ write-path.ts ─▶ proposer.ts ─▶ leader: proposal-queue.ts ─▶ log ─ committed ─▶ each node: applier.ts
 *     ▲                                                                                                     │
 *     └───────────────────────────────────── results, through own-batch.ts ◀────────────────────────────────┘
 *
 * A batch keeps its place even if its clients are told of a timeout, because a leader may have it.
 */
export class WritePath extends Component {
  /** Commands that were accepted, and are neither applied nor failed. */
  pendingCommands = 0;
  /** The number of the oldest batch that is not applied. The others follow without gaps. */
  #oldestSequence = 1;
  /** The open batch: its commands, and one completion for each. */
  readonly #builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  #completions: WriteCompletion[] = [];
  /** The closed batches that are not applied, oldest first. */
  readonly #batches = new Queue<OwnBatch>();
  #batchesBytes = 0;
  /** The clients of so many of the oldest batches were told of a failure. In a long outage these are many. */
  #failedBatches = 0;
  /** Writes that were refused in this turn. They are told at its end, because `propose` must not call back. */
  readonly #refused: WriteCompletion[] = [];
  readonly #waitingForRoom: (() => void)[] = [];

  /** Adds a command to the open batch, or if that is full to a new one. */
  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.loop.scheduleTurn();
    if (this.core.clusterFull) {
      this.#refused.push(completion);
      return;
    }
    const isFull = this.#builder.length >= this.parts.limits.batchBytesMax;
    // The commands of one request stay in one batch, so that nothing comes between them.
    if (isFull && this.#completions.at(-1) !== completion) this.#closeBatch(this.parts.clock.monotonicMs());
    this.#builder.add(command);
    this.#completions.push(completion);
    this.pendingCommands++;
  }

  /** Makes a batch of the writes of this turn. */
  override endTurn(nowMs: number): void {
    if (this.#refused.length > 0) for (const completion of this.#refused.splice(0)) completion.writeFailed('diskFull');
    this.#closeBatch(nowMs);
  }

  #closeBatch(nowMs: number): void {
    if (this.#builder.count === 0) return;
    const { nodeId, limits } = this.parts;
    // It gets its session and its sequence when it is sent.
    const bytes = this.#builder.seal(nodeId, 0, 0, limits.itemBytesMax, limits.storeBytesMax);
    this.#batches.push(new OwnBatch(bytes, nowMs, this.#completions));
    this.#batchesBytes += bytes.length;
    this.#completions = [];
  }

  /** The number of closed batches that are not applied. */
  get unapplied(): number {
    return this.#batches.length;
  }

  /** One of them; 0 is the oldest. */
  batch(position: number): OwnBatch | undefined {
    return this.#batches.at(position);
  }

  get oldestSequence(): number {
    return this.#oldestSequence;
  }

  batchNumbered(sequence: number): OwnBatch | undefined {
    return this.#batches.at(sequence - this.#oldestSequence);
  }

  /** A new session begins. The batches that are not applied get its numbers, from this one on. */
  numberFrom(sequence: number): void {
    this.#oldestSequence = sequence;
  }

  /**
   * The numbers up to `sequence` are used up, so their batches go. Their commands nearly always have their results. The
   * others will never get one: a snapshot has overtaken them, or another process has written fewer in their place.
   * Returns how many of those there are.
   */
  removeUpTo(sequence: number): number {
    let unanswered = 0;
    for (let left = Math.min(sequence + 1 - this.#oldestSequence, this.unapplied); left > 0; left--)
      unanswered += this.#removeOldest();
    this.#oldestSequence = Math.max(this.#oldestSequence, sequence + 1);
    return unanswered;
  }

  #removeOldest(): number {
    const batch = this.#batches.shift();
    if (batch === undefined) return 0;
    this.#batchesBytes -= batch.byteLength;
    this.#failedBatches = Math.max(0, this.#failedBatches - 1);
    this.pendingCommands -= batch.completions.length;
    return batch.failUnanswered('overtaken');
  }

  get hasRoom(): boolean {
    return this.#batchesBytes + this.#builder.length < this.parts.limits.pendingWriteBytesMax;
  }

  /** Calls back once there is room again, or the replica has ended. */
  onceRoom(callback: () => void): void {
    this.#waitingForRoom.push(callback);
  }

  override entriesApplied(): void {
    if (this.#waitingForRoom.length > 0 && this.hasRoom) for (const goOn of this.#waitingForRoom.splice(0)) goOn();
  }

  override isWaiting(): boolean {
    return this.unapplied > 0;
  }

  override timePassed(nowMs: number): void {
    this.#failOlderThan(nowMs - this.parts.timing.requestTimeoutMs, 'timeout');
  }

  override replicaEnded(failure: Failure): void {
    this.endTurn(0);
    this.#failOlderThan(Number.POSITIVE_INFINITY, failure);
    while (this.unapplied > 0) this.#removeOldest();
    for (const goOn of this.#waitingForRoom.splice(0)) goOn();
  }

  #failOlderThan(acceptedBeforeMs: number, failure: Failure): void {
    for (;;) {
      const batch = this.#batches.at(this.#failedBatches);
      if (batch === undefined || batch.acceptedAtMs > acceptedBeforeMs) return;
      this.#failedBatches++;
      this.pendingCommands -= batch.completions.length;
      batch.failUnanswered(failure);
    }
  }
}
