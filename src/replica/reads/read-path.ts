// Linearizable reads: batches local reads, obtains a ReadIndex for each batch, and releases the batch once that index
// is applied.

import { type Effects, NO_NODE } from '../../raft/state/types.ts';
import { BatchDelay } from '../batch-delay.ts';
import { Component, NEVER } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { Failure } from '../failure.ts';
import type { Loop } from '../node-loop.ts';
import type { ReadCompletion } from '../replica.ts';
import type { ReadGate } from './read-gate.ts';

/** Reads that arrived in the same event loop iteration. */
interface ReadGroup {
  readonly completions: ReadCompletion[];
  readonly arrivedAtMs: number;
}
/** The batch of reads whose ReadIndex request is in flight. */
interface InflightBatch {
  readonly groups: ReadGroup[];
  /** The id of the current request. Responses with any other id are ignored. */
  readonly id: number;
  /** When to resend the request if no response has arrived. */
  retryAtMs: number;
}
interface ConfirmedBatch {
  readonly groups: ReadGroup[];
  readonly index: number;
}

/** Number of distinct random prefixes for request ids. Each prefix leaves space for 2^32 batches. */
const REQUEST_ID_PREFIX_COUNT = 2 ** 20;

/**
 * Serves linearizable reads (§6.4). A batch of reads requests a ReadIndex from the core, which forwards it to the
 * leader if necessary, and is served once that index is applied locally. Reads that arrive while a request is in flight
 * form the next batch, so the cost of confirming leadership does not grow with the number of reads.
 *
 *   read ─▶ open group ─(iteration ends)─▶ queued ─▶ in flight(id) ─▶ confirmed(index) ─(applied)─▶ readable
 *                                                         │             ▲
 *                                   on the leader: read-gate.ts ─▶ raft/reads.ts
 */
export class ReadPath extends Component {
  readonly #gate: Pick<ReadGate, 'expireThenRead'>;
  /** The reads that have arrived in the current event loop iteration. */
  #openGroup: ReadCompletion[] = [];
  /** Read groups waiting for the next ReadIndex request. Like every list of groups in this file, oldest first. */
  readonly #queuedGroups: ReadGroup[] = [];
  #inflight: InflightBatch | null = null;
  readonly #delay = new BatchDelay(this.loop, this.context.clock);
  readonly #confirmedBatches: ConfirmedBatch[] = [];
  /**
   * The next request id. Its random prefix keeps a response meant for an earlier process of this node from matching a
   * read.
   */
  #nextId = Math.floor(this.context.random() * REQUEST_ID_PREFIX_COUNT) * 2 ** 32 + 1;

  constructor(context: ReplicaContext, loop: Loop, gate: Pick<ReadGate, 'expireThenRead'>) {
    super(context, loop);
    this.#gate = gate;
  }

  get pendingReadCount(): number {
    const confirmed = this.#confirmedBatches.reduce((sum, { groups }) => sum + countReads(groups), 0);
    return (
      this.#openGroup.length + countReads(this.#queuedGroups) + countReads(this.#inflight?.groups ?? []) + confirmed
    );
  }

  read(completion: ReadCompletion): void {
    this.#openGroup.push(completion);
    this.loop.scheduleIterationEnd();
  }

  closeGroup(nowMs: number): void {
    if (this.#openGroup.length === 0) return;
    this.#queuedGroups.push({ completions: this.#openGroup, arrivedAtMs: nowMs });
    this.#openGroup = [];
  }

  /** Requests a ReadIndex for the queued reads if no request is in flight and a leader is known. */
  override onIterationEnd(nowMs: number): void {
    this.closeGroup(nowMs);
    const [oldest] = this.#queuedGroups;
    if (oldest === undefined || this.#inflight !== null || this.core.leader === NO_NODE) return;
    if (this.#delay.shouldWait(countReads(this.#queuedGroups), nowMs - oldest.arrivedAtMs)) return;
    this.#requestReadIndex(this.#queuedGroups.splice(0), nowMs);
  }

  #requestReadIndex(groups: ReadGroup[], nowMs: number): void {
    const id = this.#nextId++;
    this.#inflight = { groups, id, retryAtMs: nowMs + this.context.timing.electionTimeoutMs };
    this.#gate.expireThenRead(this.context.nodeId, { kind: 'read', id });
  }

  /** Handles the ReadIndex requests that the core confirmed or rejected in one step. */
  handleReadResults({ reads, readsRejected }: Effects): void {
    for (const { id, index } of reads) this.#confirm(id, index);
    for (const id of readsRejected) if (id === this.#inflight?.id) this.#scheduleRetry();
    if (reads.length > 0) this.#serveConfirmedReads();
  }

  override onLeaderChanged(): void {
    if (this.core.leader !== NO_NODE) this.#scheduleRetry();
  }

  /** Marks batch `id` as ready to be served once `index` is applied. */
  #confirm(id: number, index: number): void {
    if (this.#inflight?.id !== id) return;
    const { groups } = this.#inflight;
    this.#confirmedBatches.push({ groups, index });
    this.#delay.expectedRequests = countReads(groups) + countReads(this.#queuedGroups) + this.#openGroup.length;
    this.#inflight = null;
    // A single voter confirms a batch inside `onIterationEnd`, so the next batch needs another iteration to be
    // scheduled.
    if (this.#queuedGroups.length > 0) this.loop.scheduleIterationEnd();
  }

  override onEntriesApplied(): void {
    this.#serveConfirmedReads();
  }

  /** Serves the confirmed batches whose read index has been applied. */
  #serveConfirmedReads(): void {
    const { appliedIndex } = this.context.stateMachine;
    // Read indexes never decrease from one batch to the next, so the batches that are ready form a prefix.
    const waiting = this.#confirmedBatches.findIndex(({ index }) => index > appliedIndex);
    if (waiting === 0 || this.#confirmedBatches.length === 0) return;
    // Remove the batches first, so that no read is completed twice if a callback stops the replica.
    const batches = this.#confirmedBatches.splice(0, waiting < 0 ? this.#confirmedBatches.length : waiting);
    for (const { groups } of batches)
      for (const { completions } of groups) for (const completion of completions) completion.onReadReady();
    this.context.metrics.recordReadsServed(batches);
  }

  /**
   * Schedules a retry of the in-flight request, which no leader will answer. The retry waits one tick, because retrying
   * immediately against a node that has stepped down would be a busy loop.
   */
  #scheduleRetry(): void {
    const { clock, timing } = this.context;
    if (this.#inflight !== null)
      this.#inflight.retryAtMs = Math.min(this.#inflight.retryAtMs, clock.monotonicMs() + timing.tickMs);
  }

  override deadlineMs(): number {
    const oldest = this.#confirmedBatches[0]?.groups[0] ?? this.#inflight?.groups[0] ?? this.#queuedGroups[0];
    if (oldest === undefined) return NEVER;
    return Math.min(oldest.arrivedAtMs + this.context.timing.requestTimeoutMs, this.#retryAtMs());
  }

  /** When to retry the in-flight request, or `NEVER` if there is no request or no leader to send it to. */
  #retryAtMs(): number {
    return this.#inflight === null || this.core.leader === NO_NODE ? NEVER : this.#inflight.retryAtMs;
  }

  override onTimer(nowMs: number): void {
    if (this.#inflight !== null && nowMs >= this.#retryAtMs()) this.#requestReadIndex(this.#inflight.groups, nowMs);
    this.#failOlderThan(nowMs - this.context.timing.requestTimeoutMs, 'timeout');
  }

  override onReplicaStopped(failure: Failure): void {
    this.closeGroup(0);
    this.#failOlderThan(Number.POSITIVE_INFINITY, failure);
  }

  /** Fails the reads that arrived at or before `arrivedBeforeMs`. */
  #failOlderThan(arrivedBeforeMs: number, failure: Failure): void {
    for (const { groups } of this.#confirmedBatches) failGroups(groups, arrivedBeforeMs, failure);
    while (this.#confirmedBatches[0]?.groups.length === 0) this.#confirmedBatches.shift();
    if (this.#inflight !== null) failGroups(this.#inflight.groups, arrivedBeforeMs, failure);
    if (this.#inflight?.groups.length === 0) this.#inflight = null;
    failGroups(this.#queuedGroups, arrivedBeforeMs, failure);
  }
}

function countReads(groups: readonly ReadGroup[]): number {
  return groups.reduce((sum, { completions }) => sum + completions.length, 0);
}

function failGroups(groups: ReadGroup[], arrivedBeforeMs: number, failure: Failure): void {
  const firstUnexpired = groups.findIndex(({ arrivedAtMs }) => arrivedAtMs > arrivedBeforeMs);
  const expired = groups.splice(0, firstUnexpired < 0 ? groups.length : firstUnexpired);
  for (const { completions } of expired) for (const completion of completions) completion.onReadFailed(failure);
}
