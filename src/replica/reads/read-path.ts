import { type Effects, NO_NODE } from '../../raft/state/types.ts';
import { BatchDelay } from '../batch-delay.ts';
import { Component, NEVER } from '../component.ts';
import type { Failure } from '../failure.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { ReadCompletion } from '../replica.ts';
import type { ReadGate } from './read-gate.ts';

/** The reads of one turn. */
interface Gathered {
  readonly completions: ReadCompletion[];
  readonly cameAtMs: number;
}
/** The batch that is being confirmed. */
interface Asked {
  readonly turns: Gathered[];
  /** Only an answer to this id counts. */
  readonly id: number;
  /** When it is asked for again if there is no answer. */
  againAtMs: number;
}
interface Confirmed {
  readonly turns: Gathered[];
  readonly index: number;
}

/** The number of different upper parts of ids. Each leaves room for 2^32 batches. */
const ID_UPPER_PARTS = 2 ** 20;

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
  readonly #gate: Pick<ReadGate, 'expireAndPass'>;
  /** The reads of the present turn. */
  #open: ReadCompletion[] = [];
  /** Oldest first, as in every list of turns here. */
  readonly #gathered: Gathered[] = [];
  #asked: Asked | null = null;
  readonly #delay = new BatchDelay(this.loop);
  readonly #confirmed: Confirmed[] = [];
  /** Its upper part is random, so that an answer to an earlier process of this node fits no read of this one. */
  #nextId = Math.floor(this.parts.random() * ID_UPPER_PARTS) * 2 ** 32 + 1;

  constructor(parts: Parts, loop: Loop, gate: Pick<ReadGate, 'expireAndPass'>) {
    super(parts, loop);
    this.#gate = gate;
  }

  get pending(): number {
    const confirmed = this.#confirmed.reduce((sum, { turns }) => sum + countReads(turns), 0);
    return this.#open.length + countReads(this.#gathered) + countReads(this.#asked?.turns ?? []) + confirmed;
  }

  read(completion: ReadCompletion): void {
    this.#open.push(completion);
    this.loop.scheduleTurn();
  }

  closeTurn(nowMs: number): void {
    if (this.#open.length === 0) return;
    this.#gathered.push({ completions: this.#open, cameAtMs: nowMs });
    this.#open = [];
  }

  /** Asks for the next batch if reads wait, none is on its way, and a leader is known. */
  override endTurn(nowMs: number): void {
    this.closeTurn(nowMs);
    const [oldest] = this.#gathered;
    if (oldest === undefined || this.#asked !== null || this.core.leader === NO_NODE) return;
    if (this.#delay.waits(countReads(this.#gathered), nowMs - oldest.cameAtMs)) return;
    this.#ask(this.#gathered.splice(0), nowMs);
  }

  #ask(turns: Gathered[], nowMs: number): void {
    const id = this.#nextId++;
    this.#asked = { turns, id, againAtMs: nowMs + this.parts.timing.electionTimeoutMs };
    this.#gate.expireAndPass(this.parts.nodeId, { kind: 'read', id });
  }

  /** The core has confirmed or rejected these reads. */
  answered({ reads, readsRejected }: Effects): void {
    for (const { id, index } of reads) this.#confirm(id, index);
    for (const id of readsRejected) if (id === this.#asked?.id) this.#askAgain();
    if (reads.length > 0) this.#serve();
  }

  override leaderChanged(): void {
    if (this.core.leader !== NO_NODE) this.#askAgain();
  }

  /** The batch `id` may be served once `index` is applied. */
  #confirm(id: number, index: number): void {
    if (this.#asked?.id !== id) return;
    const { turns } = this.#asked;
    this.#confirmed.push({ turns, index });
    this.#delay.expected = countReads(turns) + countReads(this.#gathered) + this.#open.length;
    this.#asked = null;
    // A single voter confirms a batch within `endTurn`.
    if (this.#gathered.length > 0) this.loop.scheduleTurn();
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
    for (const { turns } of batches)
      for (const { completions } of turns) for (const completion of completions) completion.readable();
    this.parts.metrics.readsServed(batches);
  }

  /**
   * No leader will answer the batch that is on its way. It is asked for again after a tick: to ask at once would be a
   * busy loop with a node that has stopped to lead.
   */
  #askAgain(): void {
    const { clock, timing } = this.parts;
    if (this.#asked !== null)
      this.#asked.againAtMs = Math.min(this.#asked.againAtMs, clock.monotonicMs() + timing.tickMs);
  }

  override deadlineMs(): number {
    const oldest = this.#confirmed[0]?.turns[0] ?? this.#asked?.turns[0] ?? this.#gathered[0];
    if (oldest === undefined) return NEVER;
    return Math.min(oldest.cameAtMs + this.parts.timing.requestTimeoutMs, this.#againAtMs());
  }

  /** Without a leader there is nobody to ask. */
  #againAtMs(): number {
    return this.#asked === null || this.core.leader === NO_NODE ? NEVER : this.#asked.againAtMs;
  }

  override timePassed(nowMs: number): void {
    if (this.#asked !== null && nowMs >= this.#againAtMs()) this.#ask(this.#asked.turns, nowMs);
    this.#failOlderThan(nowMs - this.parts.timing.requestTimeoutMs, 'timeout');
  }

  override replicaEnded(failure: Failure): void {
    this.closeTurn(0);
    this.#failOlderThan(Number.POSITIVE_INFINITY, failure);
  }

  /** Gives up on the reads that came before `cameBeforeMs`. */
  #failOlderThan(cameBeforeMs: number, failure: Failure): void {
    for (const { turns } of this.#confirmed) failTurns(turns, cameBeforeMs, failure);
    while (this.#confirmed[0]?.turns.length === 0) this.#confirmed.shift();
    if (this.#asked !== null) failTurns(this.#asked.turns, cameBeforeMs, failure);
    if (this.#asked?.turns.length === 0) this.#asked = null;
    failTurns(this.#gathered, cameBeforeMs, failure);
  }
}

function countReads(turns: readonly Gathered[]): number {
  return turns.reduce((sum, { completions }) => sum + completions.length, 0);
}

function failTurns(turns: Gathered[], cameBeforeMs: number, failure: Failure): void {
  const young = turns.findIndex(({ cameAtMs }) => cameAtMs > cameBeforeMs);
  const old = turns.splice(0, young < 0 ? turns.length : young);
  for (const { completions } of old) for (const completion of completions) completion.readFailed(failure);
}
