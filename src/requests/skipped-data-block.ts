import { SKIP_CRLF_OR_LF } from './request.ts';

const NEWLINE = 0x0a;

/**
 * Skips the data block of a refused request without keeping it in memory. Otherwise the block would be parsed as
 * further requests, each with a reply of its own.
 */
export class SkippedDataBlock {
  /** The number of bytes of the value that are still to come. */
  #valueBytesLeft: number;
  /** The number of bytes of the line end that are still to come, or SKIP_CRLF_OR_LF. */
  #lineEndBytesLeft: number;

  constructor(bytes: number, endBytes: number) {
    this.#valueBytesLeft = bytes;
    this.#lineEndBytesLeft = endBytes;
  }

  get isDone(): boolean {
    return this.#valueBytesLeft === 0 && this.#lineEndBytesLeft === 0;
  }

  /** Skips bytes of the block. Returns how many of the range belong to it. */
  skip(buffer: Buffer, start: number, end: number): number {
    let position = start + Math.min(this.#valueBytesLeft, end - start);
    this.#valueBytesLeft -= position - start;
    if (this.#valueBytesLeft > 0 || position === end) return position - start;
    if (this.#lineEndBytesLeft === SKIP_CRLF_OR_LF) this.#lineEndBytesLeft = buffer[position] === NEWLINE ? 1 : 2;
    const taken = Math.min(this.#lineEndBytesLeft, end - position);
    this.#lineEndBytesLeft -= taken;
    position += taken;
    return position - start;
  }
}
