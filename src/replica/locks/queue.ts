/**
 * The queue of one key, on the leader (docs/internals/design/locks.md). It is advisory: a *turn* only tells a waiter to
 * send its `add`. A wrong turn therefore costs a write or some delay, but never gives a lock two holders.
 */
import type { Clock } from '../../base/clock.ts';
import { TURN_MS_MAX } from '../../base/lock-id.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { OpenTurns } from './open-turns.ts';
import { LockTickets, type TicketsHost } from './tickets.ts';

export interface QueuedWaiter {
  readonly node: NodeId;
  readonly id: number;
  readonly sinceMs: number;
  readonly turnMs: number;
}

export interface QueueHost extends TicketsHost {
  readonly clock: Pick<Clock, 'monotonicMs' | 'after'>;
  /** False while nodes have yet to report waiters who may be older than those known. */
  mayStartTurns(): boolean;
  notify(waiter: QueuedWaiter): void;
  onChanged(queue: LockQueue): void;
}

interface Turn {
  /** Null for an open turn, which belongs to whoever takes it. */
  readonly waiters: Set<QueuedWaiter> | null;
  /** Until this entry is applied, the stored item is that of the previous holder. */
  readonly releaseIndex: number;
  readonly startMs: number;
  /** Whether the ticket barrier was raised for this turn. */
  readonly hasBarrier: boolean;
  readonly cancelTimer: () => void;
}

export class LockQueue {
  readonly key: string;
  readonly #host: QueueHost;
  /** Whoever has waited longest is first. */
  readonly #waiters: QueuedWaiter[] = [];
  readonly #openTurns = new OpenTurns();
  readonly #tickets: LockTickets;
  #turn: Turn | null = null;
  /** The turn that an outsider has had since the queue's last one began. The queue then gets the next. */
  #outsiderTurn: 'none' | 'open' | 'won-from-waiter' = 'none';
  /** The length of that next turn, if it needs the barrier against the outsider; otherwise 0. */
  #barrierMs = 0;
  /** How many of the queue's turns in a row have followed a lost one. */
  #retryCount = 0;
  /** The last entry that deletes the key. */
  #releaseIndex = 0;
  /** How many waiters have missed their turns since the lock was last taken. */
  #missedCount = 0;
  /** How many of the waiters that were last called have yet to send their `add`. Any other is an outsider's. */
  #expectedAttempts = 0;

  constructor(key: string, host: QueueHost) {
    this.key = key;
    this.#host = host;
    this.#tickets = new LockTickets(key, host, () => this.advance());
  }

  get length(): number {
    return this.#waiters.length + (this.#turn?.waiters?.size ?? 0);
  }

  add(waiter: QueuedWaiter): void {
    this.#waiters.splice(this.#waiters.findLastIndex(({ sinceMs }) => sinceMs <= waiter.sinceMs) + 1, 0, waiter);
  }

  remove(waiter: QueuedWaiter): void {
    const index = this.#turn?.waiters?.delete(waiter) ? -1 : this.#waiters.indexOf(waiter);
    if (index >= 0) this.#waiters.splice(index, 1);
  }

  /** Call when a waiter rejoins because someone else has taken the lock in its turn. */
  recordLostTurn({ turnMs }: QueuedWaiter): void {
    this.#outsiderTurn = 'won-from-waiter';
    this.#requireBarrier(turnMs);
  }

  recordAttempt(): void {
    if (this.#expectedAttempts > 0) this.#expectedAttempts--;
    else this.#recordOutsiderAttempt();
  }

  /** A turn need not wait until the release commits, because the waiter's `add` comes after it in the log. */
  recordRelease(index: number): void {
    this.#releaseIndex = index;
  }

  /** Ends a turn that was used or given up, and starts the next if the lock is free. Call after any change. */
  advance(): void {
    const turn = this.#turn;
    const isUsed = turn !== null && this.#isHeldAfter(turn.releaseIndex);
    if (isUsed || this.length === 0) this.#missedCount = 0;
    if (isUsed && turn.waiters === null) this.#recordOpenTurn('used');
    if (isUsed || turn?.waiters?.size === 0) this.#endTurn();
    if (isUsed) this.#tickets.deleteIfAbandoned();
    // The barrier would spoil an open turn.
    if (this.#barrierMs > 0 && this.#turn?.waiters !== null) this.#tickets.raiseBarrier(this.#barrierMs);
    const isDue = this.#turn === null && this.#waiters.length > 0 && !this.#isHeldAfter(this.#releaseIndex);
    if (isDue && this.#tickets.barrier !== 'moving' && this.#host.mayStartTurns()) this.#startTurn();
    this.#host.onChanged(this);
  }

  close(): void {
    this.#tickets.close();
    this.#endTurn();
  }

  #recordOutsiderAttempt(): void {
    this.#openTurns.recordAttempt(this.#host.clock.monotonicMs());
    // A lock that is free while nobody waits is as good as an open turn.
    if (this.length === 0 && !this.#isHeldAfter(this.#releaseIndex)) this.#openTurns.recordOutcome('used');
  }

  #endTurn(): void {
    if (this.#turn?.hasBarrier) this.#tickets.lowerBarrier();
    if (this.#turn?.waiters === null) this.#openTurns.recordEnd(this.#turn.startMs, this.#host.clock.monotonicMs());
    this.#turn?.cancelTimer();
    this.#turn = null;
  }

  #isHeldAfter(index: number): boolean {
    const { state } = this.#host;
    return state.appliedIndex >= index && state.get(this.key) !== undefined;
  }

  #startTurn(): void {
    const { clock } = this.#host;
    const startMs = clock.monotonicMs();
    const openMs = this.#outsiderTurn === 'none' ? this.#openTurns.dueMs(startMs, this.#tickets) : 0;
    const called = openMs > 0 ? [] : this.#takeNextWaiters();
    this.#outsiderTurn = openMs > 0 ? 'open' : 'none';
    const turnMs = called.reduce((longestMs, waiter) => Math.max(longestMs, waiter.turnMs), openMs);
    const cancelTimer = clock.after(Math.min(turnMs, TURN_MS_MAX), () => this.#handleMissedTurn());
    const waiters = openMs > 0 ? null : new Set(called);
    const hasBarrier = this.#tickets.barrier === 'up';
    this.#turn = { waiters, releaseIndex: this.#releaseIndex, startMs, hasBarrier, cancelTimer };
    this.#expectedAttempts = called.length;
    for (const waiter of called) this.#host.notify(waiter);
  }

  #takeNextWaiters(): QueuedWaiter[] {
    // The first retry goes to the same waiter. But one that always loses must not keep the others from their turns.
    const isRetry = this.#outsiderTurn === 'won-from-waiter';
    const first = isRetry ? this.#retryCount % this.#waiters.length : 0;
    this.#retryCount = isRetry ? this.#retryCount + 1 : 0;
    this.#barrierMs = 0;
    // Calling as many as have missed their turns gets past 100 frozen waiters in eight turns.
    return this.#waiters.splice(first, Math.max(1, this.#missedCount));
  }

  #recordOpenTurn(outcome: 'used' | 'missed'): void {
    this.#openTurns.recordOutcome(outcome);
    this.#tickets.recordOpenTurn(outcome);
    // Under an older leader, two nodes' queues can keep taking each other's open turns. Two in a row get past that.
    if (outcome === 'used' && this.#outsiderTurn === 'open' && this.#tickets.wereJustPassedOver) {
      this.#outsiderTurn = 'none';
    } else if (this.#tickets.waitingCount !== null) {
      // The next ticket's owner would win the queue's turn too, and so would a holder that wants the lock again.
      this.#requireBarrier(this.#waiters[0]?.turnMs ?? 0);
    }
  }

  #requireBarrier(turnMs: number): void {
    this.#barrierMs = Math.min(Math.max(this.#barrierMs, turnMs), TURN_MS_MAX);
  }

  #handleMissedTurn(): void {
    const waiters = this.#turn?.waiters;
    if (waiters) this.#missedCount += waiters.size;
    else this.#recordOpenTurn('missed');
    this.#endTurn();
    this.advance();
  }
}
