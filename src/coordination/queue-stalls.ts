/**
 * Since when a client has seen each lock free although its queue has tickets.
 *
 * This outlives the call that saw it. Skipping many abandoned tickets can take longer than callers are willing to wait,
 * and each of them abandons another. If every call started the clock again, nobody would ever get the free lock.
 */

export interface Stall {
  /** The position of the queue. */
  readonly served: number;
  readonly sinceMs: number;
  /** The ticket timeout, as last read. */
  timeoutMs: number;
}

/** Bounds the memory for locks that the client never asks for again. Forgetting a stall only restarts its clock. */
const STALLS_MAX = 1000;

export class QueueStalls {
  readonly #byKey = new Map<string, Stall>();

  /** Returns the earlier stall if the queue has not moved since. */
  record(key: string, stall: Stall): Stall {
    const earlier = this.#byKey.get(key);
    if (earlier?.served === stall.served) return earlier;
    this.#byKey.set(key, stall);
    const [oldestKey = key] = this.#byKey.keys();
    if (this.#byKey.size > STALLS_MAX) this.#byKey.delete(oldestKey);
    return stall;
  }

  end(key: string): void {
    this.#byKey.delete(key);
  }
}
