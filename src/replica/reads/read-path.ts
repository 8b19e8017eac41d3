import { type Effects, NO_NODE } from '../../raft/state/types.ts';
import { BatchDelay } from '../batch-delay.ts';
import { Component, NEVER } from '../component.ts';
import type { Failure } from '../failure.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { ReadCompletion } from '../replica.ts';
import type { ReadGate } from './read-gate.ts';

/** The reads of one turn. */
interface ReadGroup {
  readonly completions: ReadCompletion[];
  readonly arrivedAtMs: number;
}
/** The batch that is being confirmed. */
interface InflightBatch {
  readonly groups: ReadGroup[];
  /** Only an answer to this id counts. */
  readonly id: number;
  /** When it is asked for again if there is no answer. */
  retryAtMs: number;
}
interface ConfirmedBatch {
  readonly groups: ReadGroup[];
  readonly index: number;
}

/** The number of different upper parts of ids. Each leaves room for 2^32 batches. */
const ID_PREFIXES = 2 ** 20;

/**
 * The path of a linearizable read (§6.4): a batch of reads asks the core for a ReadIndex, directly or through the
 * leader, and is served once the entry of that index is applied here. All reads of this node's clients that gather
 * while one batch is being confirmed form the next one, so the cost of confirming does not grow with their number.
 *
 *   read ─▶ open ─(end of turn)─▶ gathered ─(no batch asked)─▶ asked(id) ─▶ confirmed(index) ─(applied)─▶ readable
 *                                                             │             ▲
 *                                       at the leader: read-gate.ts ─▶ raft/reads.ts
 */
export class ReadPath extends Component {
  readonly #gate: Pick<ReadGate, 'expireThenRead'>;
  /** The reads of the present turn. */
  #openGroup: ReadCompletion[] = [];
  /** Oldest first, as in every list of turns here. */
  readonly #queued: ReadGroup[] = [];
  #inflight: InflightBatch | null = null;
  readonly #delay = new BatchDelay(this.loop);
  readonly #confirmed: ConfirmedBatch[] = [];
  /** Its upper part is random, so that an answer to an earlier process of this node fits no read of this one. */
  #nextId = Math.floor(this.parts.random() * ID_PREFIXES) * 2 ** 32 + 1;

  constructor(parts: Parts, loop: Loop, gate: Pick<ReadGate, 'expireThenRead'>) {
    super(parts, loop);
    this.#gate = gate;
  }

  get pending(): number {
    const confirmed = this.#confirmed.reduce((sum, { groups }) => sum + countReads(groups), 0);
    return this.#openGroup.length + countReads(this.#queued) + countReads(this.#inflight?.groups ?? []) + confirmed;
  }

  read(completion: ReadCompletion): void {
    this.#openGroup.push(completion);
    this.loop.scheduleIterationEnd();
  }

  closeGroup(nowMs: number): void {
    if (this.#openGroup.length === 0) return;
    this.#queued.push({ completions: this.#openGroup, arrivedAtMs: nowMs });
    this.#openGroup = [];
  }

  /** Asks for the next batch if reads wait, none is on its way, and a leader is known. */
  override onIterationEnd(nowMs: number): void {
    this.closeGroup(nowMs);
    const [oldest] = this.#queued;
    if (oldest === undefined || this.#inflight !== null || this.core.leader === NO_NODE) return;
    if (this.#delay.shouldWait(countReads(this.#queued), nowMs - oldest.arrivedAtMs)) return;
    this.#requestReadIndex(this.#queued.splice(0), nowMs);
  }

  #requestReadIndex(groups: ReadGroup[], nowMs: number): void {
    const id = this.#nextId++;
    this.#inflight = { groups, id, retryAtMs: nowMs + this.parts.timing.electionTimeoutMs };
    this.#gate.expireThenRead(this.parts.nodeId, { kind: 'read', id });
  }

  /** The core has confirmed or rejected these reads. */
  handleReadResults({ reads, readsRejected }: Effects): void {
    for (const { id, index } of reads) this.#confirm(id, index);
    for (const id of readsRejected) if (id === this.#inflight?.id) this.#scheduleRetry();
    if (reads.length > 0) this.#serve();
  }

  override leaderChanged(): void {
    if (this.core.leader !== NO_NODE) this.#scheduleRetry();
  }

  /** The batch `id` may be served once `index` is applied. */
  #confirm(id: number, index: number): void {
    if (this.#inflight?.id !== id) return;
    const { groups } = this.#inflight;
    this.#confirmed.push({ groups, index });
    this.#delay.expectedRequests = countReads(groups) + countReads(this.#queued) + this.#openGroup.length;
    this.#inflight = null;
    // A single voter confirms a batch within `endTurn`.
    if (this.#queued.length > 0) this.loop.scheduleIterationEnd();
  }

  override entriesApplied(): void {
    this.#serve();
  }

  /** Serves the batches that are confirmed and whose index is applied. */
  #serve(): void {
    const { appliedIndex } = this.parts.stateMachine;
    // Indexes never fall from one batch to the next, so what comes first is served first.
    const waiting = this.#confirmed.findIndex(({ index }) => index > appliedIndex);
    if (waiting === 0 || this.#confirmed.length === 0) return;
    // They leave the list first, so that no read is told twice if a completion ends the replica.
    const batches = this.#confirmed.splice(0, waiting < 0 ? this.#confirmed.length : waiting);
    for (const { groups } of batches)
      for (const { completions } of groups) for (const completion of completions) completion.readable();
    this.parts.metrics.readsServed(batches);
  }

  /**
   * No leader will answer the batch that is on its way. It is asked for again after a tick: to ask at once would be a
   * busy loop with a node that has stopped to lead.
   */
  #scheduleRetry(): void {
    const { clock, timing } = this.parts;
    if (this.#inflight !== null)
      this.#inflight.retryAtMs = Math.min(this.#inflight.retryAtMs, clock.monotonicMs() + timing.tickMs);
  }

  override deadlineMs(): number {
    const oldest = this.#confirmed[0]?.groups[0] ?? this.#inflight?.groups[0] ?? this.#queued[0];
    if (oldest === undefined) return NEVER;
    return Math.min(oldest.arrivedAtMs + this.parts.timing.requestTimeoutMs, this.#retryAtMs());
  }

  /** Without a leader there is nobody to ask. */
  #retryAtMs(): number {
    return this.#inflight === null || this.core.leader === NO_NODE ? NEVER : this.#inflight.retryAtMs;
  }

  override onTimer(nowMs: number): void {
    if (this.#inflight !== null && nowMs >= this.#retryAtMs()) this.#requestReadIndex(this.#inflight.groups, nowMs);
    this.#failOlderThan(nowMs - this.parts.timing.requestTimeoutMs, 'timeout');
  }

  override replicaStopped(failure: Failure): void {
    this.closeGroup(0);
    this.#failOlderThan(Number.POSITIVE_INFINITY, failure);
  }

  /** Gives up on the reads that came before `cameBeforeMs`. */
  #failOlderThan(arrivedBeforeMs: number, failure: Failure): void {
    for (const { groups } of this.#confirmed) failGroups(groups, arrivedBeforeMs, failure);
    while (this.#confirmed[0]?.groups.length === 0) this.#confirmed.shift();
    if (this.#inflight !== null) failGroups(this.#inflight.groups, arrivedBeforeMs, failure);
    if (this.#inflight?.groups.length === 0) this.#inflight = null;
    failGroups(this.#queued, arrivedBeforeMs, failure);
  }
}

function countReads(groups: readonly ReadGroup[]): number {
  return groups.reduce((sum, { completions }) => sum + completions.length, 0);
}

function failGroups(groups: ReadGroup[], arrivedBeforeMs: number, failure: Failure): void {
  const firstUnexpired = groups.findIndex(({ arrivedAtMs }) => arrivedAtMs > arrivedBeforeMs);
  const expired = groups.splice(0, firstUnexpired < 0 ? groups.length : firstUnexpired);
  for (const { completions } of expired) for (const completion of completions) completion.readFailed(failure);
}
