import type { Call } from './call.ts';

/** The calls that wait for capacity on one connection: first the urgent ones, and then the rest, each in order. */
export class SendQueue {
  readonly #urgent = new Fifo();
  readonly #ordinary = new Fifo();

  get first(): Call | undefined {
    return this.#urgent.first ?? this.#ordinary.first;
  }

  /** A call that is already waiting keeps its place. */
  add(call: Call): void {
    (call.skipsQueue ? this.#urgent : this.#ordinary).add(call);
  }

  delete(call: Call): void {
    (call.skipsQueue ? this.#urgent : this.#ordinary).delete(call);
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
