/** A growable array of numbers that never has to copy all of its contents. */

/** A page holds 64 KiB of doubles, which is small enough that allocating one causes no noticeable pause. */
const PAGE_SHIFT = 13;
const PAGE_LENGTH = 1 << PAGE_SHIFT;
const PAGE_MASK = PAGE_LENGTH - 1;
/** The first page starts small, because tests and simulations create many nearly empty state machines. */
const FIRST_PAGE_LENGTH = 16;

/**
 * An off-heap array of doubles that grows one page at a time. A plain JavaScript array is copied when it grows, which
 * would stall the node once it holds millions of numbers.
 */
export class PagedArray {
  length = 0;
  readonly #pages: Float64Array[] = [];

  /** `index` must be less than `length`. */
  at(index: number): number {
    return (this.#pages[index >>> PAGE_SHIFT] as Float64Array)[index & PAGE_MASK] as number;
  }

  /** Overwrites the element at `index`, or appends one if `index` equals `length`. */
  set(index: number, number: number): void {
    if (index === this.length) this.#grow();
    (this.#pages[index >>> PAGE_SHIFT] as Float64Array)[index & PAGE_MASK] = number;
  }

  /** Removes and returns the last element. The array must not be empty. */
  pop(): number {
    const last = this.at(this.length - 1);
    this.length--;
    // Keep one empty page, so that alternating appends and pops do not reallocate it.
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
