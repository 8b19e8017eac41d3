/**
 * Decides when a waiter polls a lock's queue instead of subscribing. If all waiters subscribed, each handover would
 * notify all of them, and the lock would get slower as its queue grows. Subscribing stays cheaper for a slow queue, and
 * near the front it is needed to take the lock promptly.
 */

/** A waiter subscribes when at most this many tickets are ahead of it. */
const FRONT_TICKETS = 8;
/** Closer to the front, polling would save less than it costs to subscribe again. */
const POLLING_START_TICKETS_MIN = 2 * FRONT_TICKETS;
/** A poll costs about as much as the notifications of one handover, so it has to replace more than that. */
const HANDOVERS_PER_POLL_MIN = 2;
/** A waiter polls after this share of its expected wait, so that it is in time even if the queue speeds up. */
const POLL_SHARE_OF_WAIT = HANDOVERS_PER_POLL_MIN / FRONT_TICKETS;
/** Bounds how late a waiter is if all those ahead of it finish or give up at once. */
const POLL_DELAY_MS_MAX = 500;

/** Measures the queue during one wait. */
export class QueuePace {
  #since: { readonly served: number; readonly ms: number } | null = null;
  #isPolling = false;

  /** Takes each observed position of the queue. Returns the delay until the next poll, or null to subscribe. */
  nextPollMs(served: number, ticketsAhead: number, nowMs: number): number | null {
    this.#since ??= { served, ms: nowMs };
    const handovers = served - this.#since.served;
    if (!this.#isPolling && handovers < HANDOVERS_PER_POLL_MIN) return null;
    const handoverMs = (nowMs - this.#since.ms) / handovers;
    this.#since = { served, ms: nowMs };
    this.#isPolling = this.#isPolling
      ? ticketsAhead > FRONT_TICKETS && handovers > 0
      : ticketsAhead >= POLLING_START_TICKETS_MIN && HANDOVERS_PER_POLL_MIN * handoverMs <= POLL_DELAY_MS_MAX;
    return this.#isPolling ? Math.min(POLL_SHARE_OF_WAIT * ticketsAhead * handoverMs, POLL_DELAY_MS_MAX) : null;
  }
}
