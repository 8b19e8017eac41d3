import type { BatchHeader } from '../../kv/operations/batch.ts';
import { BatchBuilder } from '../../kv/operations/batch-builder.ts';
import type { WriteCommand } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Component } from '../component.ts';
import type { Failure, WriteCompletion } from '../types.ts';
import { OwnBatch } from './own-batch.ts';
import { NO_SESSION, OwnSession } from './own-session.ts';
import { Queue } from './queue.ts';

/**
 * Keeps the writes that this node has accepted from its own clients, in numbered batches, until they are applied. A
 * batch keeps its place even if its clients are told of a timeout. So as long as this process runs, a write that was
 * accepted is applied exactly once.
 *
 *   add ─▶ open batch ─ closeBatch ─▶ numbered ─ sendNew ─▶ sent ─ beginApplying ─▶ gets its results ─ removeOldest
 *
 * The numbers count within a session (`OwnSession`), and the state machine applies a batch only if it has the next
 * number of a session that has not ended. So a batch may be sent any number of times. It gets another number only when
 * its session has ended before it took effect.
 */
export class Proposer extends Component {
  readonly session = new OwnSession(this.parts);
  /** The open batch: its commands, and one completion for each. */
  readonly #builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  #completions: WriteCompletion[] = [];
  /** The closed batches that are not applied, oldest first. Their sequences have no gaps. */
  readonly #batches = new Queue<OwnBatch>();
  #batchesBytes = 0;
  #nextSequence = 1;
  /** The leader was sent every batch up to this sequence. */
  #sentUpTo = 0;
  /** The clients of every batch up to this sequence were told of a failure. In a long outage these are many. */
  #failedUpTo = 0;
  readonly #waitingForRoom: (() => void)[] = [];
  /** Commands that were accepted, and are neither applied nor failed. */
  pendingCommands = 0;

  get hasRoom(): boolean {
    return this.#batchesBytes + this.#builder.length < this.parts.limits.pendingWriteBytesMax;
  }

  /** Calls back once there is room again, or the replica has ended. */
  onceRoom(callback: () => void): void {
    this.#waitingForRoom.push(callback);
  }

  /** The number of closed batches that are not applied. */
  get unapplied(): number {
    return this.#batches.length;
  }

  /** The sequence of the oldest of them; if there is none, of the next batch. */
  get oldestSequence(): number {
    return this.#nextSequence - this.unapplied;
  }

  batch(sequence: number): OwnBatch | undefined {
    return this.#batches.at(sequence - this.oldestSequence);
  }

  /**
   * Adds a command to the open batch, or if that is full to a new one. But the commands of one request stay in one
   * batch, so that nothing comes between them.
   */
  add(command: WriteCommand, completion: WriteCompletion): void {
    const isFull = this.#builder.length >= this.parts.limits.batchBytesMax;
    if (isFull && this.#completions.at(-1) !== completion) this.closeBatch(this.parts.clock.monotonicMs());
    this.#builder.add(command);
    this.#completions.push(completion);
    this.pendingCommands++;
  }

  /** Numbers the open batch and puts it after the others. From now on it can be sent. */
  closeBatch(nowMs: number): void {
    if (this.#builder.count === 0) return;
    const { nodeId, limits } = this.parts;
    const sequence = this.#nextSequence++;
    const bytes = this.#builder.seal(nodeId, this.session.id, sequence, limits.itemBytesMax, limits.storeBytesMax);
    this.#batches.push(new OwnBatch(sequence, bytes, nowMs, this.#completions));
    this.#batchesBytes += bytes.length;
    this.#completions = [];
  }

  /** Gives `send` each batch that the leader has not been sent yet, until it returns false because it has no room. */
  sendNew(send: (bytes: Buffer) => boolean): void {
    let sequence = Math.max(this.#sentUpTo + 1, this.oldestSequence);
    while (this.batch(sequence)?.send(send)) this.#sentUpTo = sequence++;
  }

  /** What the leader was sent may be lost, or there is another leader. */
  sendAgain(): void {
    this.#sentUpTo = 0;
    this.session.registerAgain();
  }

  /** The entry with this header is about to be applied. Returns its batch if this process has proposed it. */
  beginApplying({
    proposer,
    sessionId,
    sequence,
  }: Pick<BatchHeader, 'proposer' | 'sessionId' | 'sequence'>): OwnBatch | null {
    const isNext = proposer === this.parts.nodeId && sessionId === this.session.id && sequence === this.oldestSequence;
    if (!isNext) return null;
    const batch = this.#batches.at(0) ?? null;
    // Without TLS, another process can write under the id of this node, and use up a number of its session.
    if (batch === null) this.#nextSequence++;
    else batch.mayTakeEffect = true;
    return batch;
  }

  /**
   * Forgets the oldest batch, which is applied. Commands that have no result by now will never get one: a snapshot has
   * overtaken them, or another process has written fewer commands under this number. Returns how many they are.
   */
  removeOldest(): number {
    const batch = this.#batches.shift();
    if (batch === undefined) return 0;
    this.#batchesBytes -= batch.byteLength;
    return this.#fail(batch, 'overtaken');
  }

  /** An entry or a snapshot may have changed the row of this node in the session table. */
  followSession(): void {
    const row = this.parts.stateMachine.session(this.parts.nodeId);
    if (row === undefined || !this.session.follow(row)) return;
    this.#nextSequence = row.lastSequence + 1;
    this.#sentUpTo = 0;
    this.#failedUpTo = 0;
    for (let i = 0; i < this.#batches.length; i++) this.#batches.at(i)?.moveTo(row.sessionId, this.#nextSequence++);
  }

  /**
   * If the snapshot still has the session of this process, the batches up to its last sequence took effect, but their
   * results are lost. Otherwise the session ended in entries that this node has not seen, and any batch that was sent
   * may have taken effect before. In both cases these batches must not be proposed again.
   */
  override snapshotInstalled(): void {
    const { stateMachine, nodeId, metrics } = this.parts;
    const row = stateMachine.session(nodeId);
    if (row === undefined) return;
    const isSameSession = row.sessionId === this.session.id;
    const isOvertaken = (batch: OwnBatch | undefined) =>
      batch !== undefined && (isSameSession ? batch.sequence <= row.lastSequence : batch.mayTakeEffect);
    while (this.session.id !== NO_SESSION && isOvertaken(this.#batches.at(0)))
      metrics.writesOvertaken += this.removeOldest();
    if (isSameSession) this.#nextSequence = Math.max(this.#nextSequence, row.lastSequence + 1);
    this.followSession();
  }

  override entriesApplied(): void {
    if (this.#waitingForRoom.length > 0 && this.hasRoom) this.#tellWaiting();
  }

  override tick(nowMs: number): void {
    this.#failOlderThan(nowMs - this.parts.timing.requestTimeoutMs, 'timeout');
  }

  override replicaEnded(failure: Failure): void {
    this.closeBatch(0);
    this.#failOlderThan(Number.POSITIVE_INFINITY, failure);
    this.#batches.clear();
    this.#batchesBytes = 0;
    this.#tellWaiting();
  }

  #failOlderThan(acceptedBeforeMs: number, failure: Failure): void {
    for (let sequence = Math.max(this.oldestSequence, this.#failedUpTo + 1); ; sequence++) {
      const batch = this.batch(sequence);
      if (batch === undefined || batch.acceptedAtMs > acceptedBeforeMs) return;
      this.#failedUpTo = sequence;
      this.#fail(batch, failure);
    }
  }

  #fail(batch: OwnBatch, failure: Failure): number {
    this.pendingCommands -= batch.completions.length;
    return batch.fail(failure);
  }

  #tellWaiting(): void {
    for (const goOn of this.#waitingForRoom.splice(0)) goOn();
  }
}
