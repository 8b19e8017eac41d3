import type { Call } from './call.ts';

/**
 * The calls that wait for capacity on one connection: first the urgent ones, then the ordinary ones, and then new
 * locks. Behind a burst of new locks, the holders' work would wait until their renewals fill the connection.
 */
export class SendQueue {
  readonly #urgent = new Fifo();
  readonly #ordinary = new Fifo();
  readonly #newLocks = new Fifo();

  get first(): Call | undefined {
    return this.#urgent.first ?? this.#ordinary.first ?? this.#newLocks.first;
  }

  /** Like `first`, for when new locks have not used up their share of the connection. */
  get firstPreferringLocks(): Call | undefined {
    return this.#urgent.first ?? this.#newLocks.first ?? this.#ordinary.first;
  }

  /** A call that is already waiting keeps its place. */
  add(call: Call): void {
    this.#fifoOf(call).add(call);
  }

  delete(call: Call): void {
    this.#fifoOf(call).delete(call);
  }

  clear(): void {
    for (let call = this.first; call !== undefined; call = this.first) this.delete(call);
  }

  #fifoOf(call: Call): Fifo {
    if (call.isNewLock) return this.#newLocks;
    return call.skipsQueue ? this.#urgent : this.#ordinary;
  }
}

/** Keeps one iterator, because a new one would have to skip all the entries that have been deleted. */
class Fifo {
  first: Call | undefined;
  readonly #calls = new Set<Call>();
  readonly #iterator = this.#calls.values();

  add(call: Call): void {
    this.#calls.add(call);
    this.first ??= this.#iterator.next().value;
  }

  delete(call: Call): void {
    if (this.first === undefined || !this.#calls.delete(call)) return;
    if (call !== this.first) return;
    // An iterator that has reached the end would not see later entries.
    this.first = this.#calls.size > 0 ? this.#iterator.next().value : undefined;
  }
}
