import type { Call } from './call.ts';

/** The calls that wait for capacity on one connection: first the urgent ones, and then the rest, each in order. */
export class SendQueue {
  readonly #urgent = new Fifo();
  readonly #ordinary = new Fifo();
  /** These are in `#ordinary` too, so later calls for their keys cannot overtake them. */
  readonly #reserved = new Fifo();

  get first(): Call | undefined {
    return this.#urgent.first ?? this.#ordinary.first;
  }

  get reservedBytes(): number {
    return this.#reserved.bytes;
  }

  /** Like `first`, but first makes the oldest reserved call urgent if no other is, and `mayMoveUp` agrees. */
  next(mayMoveUp: (call: Call) => boolean): Call | undefined {
    const call = this.#reserved.first;
    if (call !== undefined && this.#urgent.first === undefined && mayMoveUp(call)) {
      this.delete(call);
      call.priority = 'urgent';
      this.add(call);
    }
    return this.first;
  }

  /** A call that is already waiting keeps its place. */
  add(call: Call): void {
    (call.skipsQueue ? this.#urgent : this.#ordinary).add(call);
    if (call.priority === 'reserved') this.#reserved.add(call);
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
  bytes = 0;
  readonly #calls = new Set<Call>();
  readonly #iterator = this.#calls.values();

  add(call: Call): void {
    if (this.#calls.has(call)) return;
    this.#calls.add(call);
    this.bytes += call.byteLength;
    this.first ??= this.#iterator.next().value;
  }

  delete(call: Call): void {
    if (this.first === undefined || !this.#calls.delete(call)) return;
    this.bytes -= call.byteLength;
    if (call !== this.first) return;
    // An iterator that has reached the end would not see later entries.
    this.first = this.#calls.size > 0 ? this.#iterator.next().value : undefined;
  }
}
