/** The array is copied only when more places than this are free at its front, so that `shift` stays cheap. */
const FREE_PLACES_MAX = 1024;

/**
 * First in, first out, with a look at each item. `shift` takes the same time however many wait; that of an array moves
 * them all.
 */
export class Queue<T> {
  #items: (T | undefined)[] = [];
  #first = 0;

  get length(): number {
    return this.#items.length - this.#first;
  }

  push(item: T): void {
    this.#items.push(item);
  }

  /** The item at `position`, 0 for the oldest; undefined if there is none. */
  at(position: number): T | undefined {
    return this.#items[this.#first + position];
  }

  /** Removes and returns the oldest item. */
  shift(): T | undefined {
    const oldest = this.at(0);
    if (oldest === undefined) return undefined;
    this.#items[this.#first++] = undefined;
    if (this.#first > FREE_PLACES_MAX && this.#first * 2 > this.#items.length) {
      this.#items = this.#items.slice(this.#first);
      this.#first = 0;
    }
    return oldest;
  }
}
