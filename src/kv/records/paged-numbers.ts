/** 64 KiB of doubles: their first touch takes 0.2 ms on a virtual machine. */
const PAGE_SHIFT = 13;
const PAGE_LENGTH = 1 << PAGE_SHIFT;
const PAGE_MASK = PAGE_LENGTH - 1;
/** Most state machines of a test or a simulation never have more. */
const FIRST_PAGE_LENGTH = 16;

/**
 * A list of numbers outside the heap that grows by pages. An array of JavaScript is copied when it grows, which takes
 * 50 ms for two million numbers.
 */
export class PagedArray {
  length = 0;
  readonly #pages: Float64Array[] = [];

  /** `index` must be below `length`. */
  at(index: number): number {
    return (this.#pages[index >>> PAGE_SHIFT] as Float64Array)[index & PAGE_MASK] as number;
  }

  /** Sets a number of the list, or the one behind its end. */
  set(index: number, number: number): void {
    if (index === this.length) this.#grow();
    (this.#pages[index >>> PAGE_SHIFT] as Float64Array)[index & PAGE_MASK] = number;
  }

  /** Removes the last number and returns it. The list must not be empty. */
  pop(): number {
    const last = this.at(this.length - 1);
    this.length--;
    // One empty page is kept for the next numbers.
    if (this.#pages.length > (this.length >>> PAGE_SHIFT) + 2) this.#pages.pop();
    return last;
  }

  clear(): void {
    this.length = 0;
    this.#pages.length = 0;
  }

  #grow(): void {
    const last = this.#pages[this.length >>> PAGE_SHIFT];
    const used = this.length & PAGE_MASK;
    if (last === undefined) {
      this.#pages.push(new Float64Array(this.length === 0 ? FIRST_PAGE_LENGTH : PAGE_LENGTH));
    } else if (used === last.length) {
      const fullPage = new Float64Array(PAGE_LENGTH);
      fullPage.set(last);
      this.#pages[this.length >>> PAGE_SHIFT] = fullPage;
    }
    this.length++;
  }
}
