const SPACE = 0x20;

/** An iterator over the keys of a multi-get, which creates each string only when it is needed. */
export class KeyList {
  readonly bytes: Buffer;
  #position = 0;
  #positionBeforeNext = 0;

  /** @param bytes the keys, separated by spaces and without a trailing one. They must not be modified. */
  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  /** Whether `next` has returned the last key. */
  get isAtEnd(): boolean {
    return this.#position === this.bytes.length;
  }

  /** Returns a new iterator over the same keys. */
  newIterator(): KeyList {
    return new KeyList(this.bytes);
  }

  /** Returns the next key as latin1, or an empty string at the end. */
  next(): string {
    const { bytes } = this;
    this.#positionBeforeNext = this.#position;
    let start = this.#position;
    while (start < bytes.length && bytes[start] === SPACE) start++;
    let end = start;
    while (end < bytes.length && bytes[end] !== SPACE) end++;
    this.#position = end;
    return bytes.toString('latin1', start, end);
  }

  /** Undoes the last call to `next`. */
  undoNext(): void {
    this.#position = this.#positionBeforeNext;
  }
}
