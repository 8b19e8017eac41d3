const SPACE = 0x20;

/** The keys of a long request as they came. A key becomes a string only when it is needed. */
export class KeyList {
  readonly bytes: Buffer;
  #position = 0;
  #lastPosition = 0;

  /** @param bytes the keys, separated by spaces, with none behind the last one. They must not change. */
  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  /** Whether `next` has returned the last key. */
  get isAtEnd(): boolean {
    return this.#position === this.bytes.length;
  }

  /** Returns the same keys, from the first one on. */
  again(): KeyList {
    return new KeyList(this.bytes);
  }

  /** Returns the next key, with one character per byte; empty behind the last one. */
  next(): string {
    const { bytes } = this;
    this.#lastPosition = this.#position;
    let start = this.#position;
    while (start < bytes.length && bytes[start] === SPACE) start++;
    let end = start;
    while (end < bytes.length && bytes[end] !== SPACE) end++;
    this.#position = end;
    return bytes.toString('latin1', start, end);
  }

  /** Takes back the last call of `next`. */
  back(): void {
    this.#position = this.#lastPosition;
  }
}
