/**
 * An empty queue remembers its outsiders, and the nodes report their attempts, for at least this long. A queue can be
 * empty nearly all the time and yet never leave its lock free, if the next waiter arrives just before each release.
 */
export const EMPTY_QUEUE_MS = 5_000;
/** How many empty queues are remembered. They take about a megabyte. */
export const EMPTY_QUEUES_MAX = 2_000;

export interface Waiter {
  readonly key: string;
  /** When the client began to wait, by this node's monotonic clock. */
  readonly sinceMs: number;
  /** How long the other waiters give it to use its turn. */
  readonly turnMs: number;
  /** Whether the client was called before, and found the lock taken. */
  readonly hasLostTurn: boolean;
  /** Called once, and never from within `join`. It must defer any work. */
  onTurn(): void;
}

/** What the client port sees of the lock queues (docs/internals/design/locks.md). */
export interface LockWaiters {
  /** The number of this node's clients that are waiting. */
  readonly size: number;
  /** Includes the queues that have only just become empty. */
  readonly hasQueues: boolean;
  /** Counts the waiters on all nodes. It may be outdated, so it must never decide more than their order. */
  queueLength(key: string): number;
  /** Returns a function that leaves the queue, or gives up the turn. */
  join(waiter: Waiter): () => void;
  /** Call for each request that would take the key as a lock, so that the leader notices clients that poll. */
  reportAttempt(key: string): void;
}
