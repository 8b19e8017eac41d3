/**
 * Decides when a queue leaves its lock free for *outsiders*, the clients that cannot queue: those that poll, and those
 * that take tickets. A handover leaves almost no gap, so they would starve otherwise.
 */
import { skipDelayMs } from '../../base/lock-tickets.ts';
import type { LockTickets } from './tickets.ts';

/** Covers a notification and a write from another region, or the jitter of a client that polls. */
const OPEN_TURN_MS = 250;
/** After an open turn, the queue has the lock to itself for this many times as long, which bounds the idle time. */
const PAUSE_FACTOR = 2;

export class OpenTurns {
  #lastAttemptMs = Number.NEGATIVE_INFINITY;
  /** When an outsider is expected to try again. A single attempt, such as a `tryLock`, causes no open turn. */
  #nextAttemptMs = Number.POSITIVE_INFINITY;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  recordAttempt(nowMs: number): void {
    this.#nextAttemptMs = nowMs + (nowMs - this.#lastAttemptMs);
    this.#lastAttemptMs = nowMs;
  }

  /** Returns how long an open turn should last if it starts now; 0 if none is due. */
  dueMs(nowMs: number, tickets: LockTickets): number {
    if (nowMs < this.#pausedUntilMs) return 0;
    const { waitingCount } = tickets;
    if (waitingCount === null) return nowMs >= this.#nextAttemptMs - OPEN_TURN_MS / 2 ? OPEN_TURN_MS : 0;
    // The last ticket's owner may have to skip all the others.
    return Math.max(OPEN_TURN_MS, tickets.timeoutMs) + skipDelayMs(waitingCount - 1, tickets.timeoutMs);
  }

  recordEnd(startMs: number, nowMs: number): void {
    this.#pausedUntilMs = nowMs + PAUSE_FACTOR * (nowMs - startMs);
  }

  recordMiss(): void {
    this.#nextAttemptMs = Number.POSITIVE_INFINITY;
  }
}
