/** This node's side of the lock queues: its clients that wait for a turn, and what it has heard of the queues. */
import type { Clock } from '../../base/clock.ts';
import { EMPTY_QUEUE_MS, EMPTY_QUEUES_MAX, type LockWaiters, type Waiter } from '../lock-waiters.ts';
import { type LockMessage, lockMessage } from '../peers/messages.ts';

export class LocalWaiters implements LockWaiters {
  readonly #clock: Clock;
  readonly #send: (message: LockMessage) => void;
  readonly #waiters = new Map<number, Waiter>();
  readonly #queueLengths = new Map<string, number>();
  /** When each queue became empty, oldest first. */
  readonly #emptyQueues = new Map<string, number>();
  #lastId = 0;

  constructor(clock: Clock, sendToLeader: (message: LockMessage) => void) {
    this.#clock = clock;
    this.#send = sendToLeader;
  }

  get size(): number {
    return this.#waiters.size;
  }

  get hasQueues(): boolean {
    return this.#queueLengths.size > 0 || this.#emptyQueues.size > 0;
  }

  queueLength(key: string): number {
    return this.#queueLengths.get(key) ?? 0;
  }

  join(waiter: Waiter): () => void {
    const id = ++this.#lastId;
    this.#waiters.set(id, waiter);
    this.#sendJoin(id, waiter);
    return () => {
      this.#waiters.delete(id);
      this.#send(lockMessage('leave', { key: waiter.key, id }));
    };
  }

  reportAttempt(key: string): void {
    if (this.#queueLengths.has(key) || this.#emptyQueues.has(key)) this.#send(lockMessage('attempt', { key }));
  }

  receive({ step, key, id, length }: LockMessage): void {
    if (step === 'turn') {
      this.#waiters.get(id)?.onTurn();
      this.#waiters.delete(id);
    } else if (step === 'length') this.#setLength(key, length);
    else if (step === 'resync') this.resync();
  }

  onTimer(nowMs: number): void {
    for (const [key, sinceMs] of this.#emptyQueues) {
      if (nowMs < sinceMs + EMPTY_QUEUE_MS) return;
      this.#emptyQueues.delete(key);
    }
  }

  /** Call for a new leader, and if messages may have been lost. Waiters keep their places, which are their ages. */
  resync(): void {
    this.#queueLengths.clear();
    this.#send(lockMessage('reset'));
    for (const [id, waiter] of this.#waiters) this.#sendJoin(id, waiter);
    this.#send(lockMessage('synced'));
  }

  #setLength(key: string, length: number): void {
    this.#emptyQueues.delete(key);
    this.#queueLengths.delete(key);
    if (length > 0) this.#queueLengths.set(key, length);
    else if (this.#emptyQueues.size < EMPTY_QUEUES_MAX) this.#emptyQueues.set(key, this.#clock.monotonicMs());
  }

  #sendJoin(id: number, { key, sinceMs, turnMs, hasLostTurn }: Waiter): void {
    const waitedMs = Math.floor(this.#clock.monotonicMs() - sinceMs);
    this.#send(lockMessage('join', { key, id, turnMs, waitedMs, hasLostTurn }));
  }
}
