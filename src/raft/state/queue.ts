/**
 * A FIFO queue with random access, backed by a ring buffer that grows but never shrinks. With a plain array, `shift`
 * would move every item. Log entries are also needed only for milliseconds, and should be collected young: a growing
 * array abandons its backing store, which keeps them alive until a full collection if it is in the old generation.
 */
export class Queue<T> {
  /** The ring buffer, whose length is always a power of two. */
  #ring: (T | undefined)[] = [undefined];
  #headSlot = 0;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(item: T): void {
    if (this.#length === this.#ring.length) this.#grow();
    this.#ring[this.#slotOf(this.#length++)] = item;
  }

  /** The item at `position`, 0 for the oldest; undefined if there is none. */
  at(position: number): T | undefined {
    return position >= 0 && position < this.#length ? this.#ring[this.#slotOf(position)] : undefined;
  }

  /** Removes and returns the oldest item. */
  shift(): T | undefined {
    const oldest = this.#removeAt(0);
    this.#headSlot = this.#slotOf(1);
    return oldest;
  }

  /** Removes and returns the newest item. */
  pop(): T | undefined {
    return this.#removeAt(this.#length - 1);
  }

  #removeAt(position: number): T | undefined {
    if (this.#length === 0) return undefined;
    const item = this.at(position);
    this.#ring[this.#slotOf(position)] = undefined;
    this.#length--;
    return item;
  }

  #slotOf(position: number): number {
    return (this.#headSlot + position) & (this.#ring.length - 1);
  }

  #grow(): void {
    this.#ring = Array.from({ length: 2 * this.#length }, (_, position) => this.at(position));
    this.#headSlot = 0;
  }
}
