/** A call that can be part of a session. Only `SessionWindow` changes its number. */
export interface Numbered {
  readonly isRead: boolean;
  /** The sequence number of a write, starting at 1; 0 if the call has none. */
  number: number;
}

/** The cluster caches this many responses per session, which limits the window from the oldest pending write. */
const CACHED_RESPONSES_MAX = 256;

/**
 * The calls of a session that have no response yet, in the order in which they were sent
 * (docs/reference/memcached-protocol.md, Sessions). After a failure they are all resent in this order. An abandoned
 * write therefore stays here while an older write is pending: the cluster would reject writes after a gap in the
 * sequence.
 */
export class SessionWindow<Call extends Numbered> {
  /** The session id; empty if there is none. */
  session = '';
  /** The sequence number of the newest write; 0 if there was none. */
  last = 0;
  readonly #calls = new Set<Call>();
  /** All writes up to this number are settled. */
  #settled = 0;
  /** The numbers above `#settled` that were settled out of order. */
  readonly #settledAhead = new Set<number>();

  /** Whether one more write may be sent. */
  get hasCapacity(): boolean {
    return this.last - this.#settled < CACHED_RESPONSES_MAX;
  }

  /** Adds a call that is about to be sent. A write gets the next sequence number. */
  add(call: Call): void {
    this.#calls.add(call);
    if (call.isRead) return;
    call.number = ++this.last;
  }

  /** Removes a call that will not be resent. */
  settle(call: Call): void {
    if (!this.#calls.delete(call) || call.isRead) return;
    this.#settledAhead.add(call.number);
    while (this.#settledAhead.delete(this.#settled + 1)) this.#settled++;
  }

  /** Drops the oldest writes that are no longer wanted. Returns the sequence number to resume from. */
  next(isWanted: (call: Call) => boolean): number {
    for (const call of this.#calls) {
      if (call.isRead) continue;
      if (isWanted(call)) return call.number;
      this.settle(call);
    }
    return this.last + 1;
  }

  /** Whether the call would be resent after a failure. */
  has(call: Call): boolean {
    return this.#calls.has(call);
  }

  values(): IterableIterator<Call> {
    return this.#calls.values();
  }

  /** Forgets the session. Returns its unsettled calls, with their sequence numbers cleared. */
  reset(): Call[] {
    const calls = [...this.#calls];
    for (const call of calls) call.number = 0;
    this.#calls.clear();
    this.#settledAhead.clear();
    this.#settled = 0;
    this.last = 0;
    this.session = '';
    return calls;
  }
}
