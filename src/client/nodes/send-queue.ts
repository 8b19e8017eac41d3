import type { Call } from './call.ts';

/**
 * The calls that wait for capacity on one connection: first the urgent ones, and then the rest, each in order.
 *
 * Reserved calls may move up for as many bytes as the others send. In strict order, a spike of other calls would make
 * a few locks fail. Without the limit, a spike of locks would starve their own releases.
 */
export class SendQueue {
  readonly #urgent = new Fifo();
  readonly #ordinary = new Fifo();
  /** These are in `#ordinary` too, so later calls for their keys cannot overtake them. */
  readonly #reserved = new Fifo();
  /** Reserved calls move up unless this is negative. Neither side can save up more than one call's bytes. */
  #creditBytes = 0;

  get first(): Call | undefined {
    return this.#urgent.first ?? (this.#creditBytes >= 0 ? this.#reserved.first : undefined) ?? this.#ordinary.first;
  }

  /** A call that is already waiting keeps its place. */
  add(call: Call): void {
    (call.skipsQueue ? this.#urgent : this.#ordinary).add(call);
    if (call.priority === 'reserved') this.#reserved.add(call);
  }

  /** Removes a call that is being sent. */
  take(call: Call): void {
    this.delete(call);
    this.#creditBytes =
      call.priority === 'reserved'
        ? Math.max(this.#creditBytes, 0) - call.byteLength
        : Math.min(this.#creditBytes, 0) + call.byteLength;
  }

  delete(call: Call): void {
    (call.skipsQueue ? this.#urgent : this.#ordinary).delete(call);
    this.#reserved.delete(call);
  }

  clear(): void {
    for (let call = this.first; call !== undefined; call = this.first) this.delete(call);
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
    if (this.first === undefined || !this.#calls.delete(call) || call !== this.first) return;
    // An iterator that has reached the end would not see later entries.
    this.first = this.#calls.size > 0 ? this.#iterator.next().value : undefined;
  }
}
