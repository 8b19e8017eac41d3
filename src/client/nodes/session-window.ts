/** A call that can be part of a session. Only `SessionWindow` changes its number. */
export interface SequencedCall {
  readonly isRead: boolean;
  /** The sequence number of a write, starting at 1; 0 if the call has none. */
  number: number;
}

/** The cluster caches this many responses per session, which limits the window from the oldest pending write. */
export const CACHED_RESPONSES_MAX = 256;

/**
 * The calls of a session that have no response yet, in the order in which they were sent
 * (docs/reference/memcached-protocol.md, Sessions). After a failure they are all resent in this order. An abandoned
 * write therefore stays here while an older write is pending: the cluster would reject writes after a gap in the
 * sequence.
 */
export class SessionWindow<Call extends SequencedCall> {
  /** The session id; empty if there is none. */
  session = '';
  /** The sequence number of the newest write; 0 if there was none. */
  lastSequenceNumber = 0;
  readonly #unsettledCalls = new Set<Call>();
  /** All writes up to this number are settled. */
  #settledUpToSequence = 0;
  /** The numbers above `#settledUpToSequence` that were settled out of order. */
  readonly #settledOutOfOrder = new Set<number>();

  get hasSession(): boolean {
    return this.session !== '';
  }

  /** Whether one more write may be sent. */
  get hasCapacity(): boolean {
    return this.lastSequenceNumber - this.#settledUpToSequence < CACHED_RESPONSES_MAX;
  }

  /** Removes a call that the application no longer waits for, unless it has a place in the sequence. */
  forget(call: Call): void {
    if (call.isRead) this.markSettled(call);
  }

  /** Adds a call that is about to be sent. A write gets the next sequence number. */
  add(call: Call): void {
    this.#unsettledCalls.add(call);
    if (call.isRead) return;
    call.number = ++this.lastSequenceNumber;
  }

  /** Removes a call that will not be resent. */
  markSettled(call: Call): void {
    if (!this.#unsettledCalls.delete(call) || call.isRead) return;
    this.#settledOutOfOrder.add(call.number);
    while (this.#settledOutOfOrder.delete(this.#settledUpToSequence + 1)) this.#settledUpToSequence++;
  }

  /** Drops the oldest writes that are no longer wanted. Returns the sequence number to resume from. */
  findResumeSequence(isWanted: (call: Call) => boolean): number {
    for (const call of this.#unsettledCalls) {
      if (call.isRead) continue;
      if (isWanted(call)) return call.number;
      this.markSettled(call);
    }
    return this.lastSequenceNumber + 1;
  }

  /**
   * Renumbers the unapplied writes consecutively, after `lastConsumed`. A write leaves a gap if a node rejects it
   * before the log, or if it times out while the session is resuming. Resuming again would skip only the first gap, and
   * another write could time out meanwhile.
   *
   * Call this right after resuming, when no earlier attempt can take effect anymore.
   * @param lastConsumed the highest number that the cluster has applied, or has been asked to skip
   */
  closeGaps(lastConsumed: number): void {
    for (const number of this.#settledOutOfOrder) if (number > lastConsumed) this.#settledOutOfOrder.delete(number);
    this.#settledUpToSequence = Math.min(this.#settledUpToSequence, lastConsumed);
    this.lastSequenceNumber = lastConsumed;
    for (const call of this.#unsettledCalls) if (call.number > lastConsumed) call.number = ++this.lastSequenceNumber;
  }

  /** Whether the call would be resent after a failure. */
  has(call: Call): boolean {
    return this.#unsettledCalls.has(call);
  }

  values(): IterableIterator<Call> {
    return this.#unsettledCalls.values();
  }

  /** Forgets the session. Returns its unsettled calls, with their sequence numbers cleared. */
  reset(): Call[] {
    const calls = [...this.#unsettledCalls];
    for (const call of calls) call.number = 0;
    this.#unsettledCalls.clear();
    this.#settledOutOfOrder.clear();
    this.#settledUpToSequence = 0;
    this.lastSequenceNumber = 0;
    this.session = '';
    return calls;
  }
}
