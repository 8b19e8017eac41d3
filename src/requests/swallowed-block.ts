import { ANY_LINE_END } from './request.ts';

const NEWLINE = 0x0a;

/**
 * Skips the data block of a refused request without keeping it in memory. Otherwise the block would be parsed as
 * further requests, each with a reply of its own.
 */
export class SwallowedBlock {
  /** The number of bytes of the value that are still to come. */
  #bytes: number;
  /** The number of bytes of the line end that are still to come, or ANY_LINE_END. */
  #endBytes: number;

  constructor(bytes: number, endBytes: number) {
    this.#bytes = bytes;
    this.#endBytes = endBytes;
  }

  get done(): boolean {
    return this.#bytes === 0 && this.#endBytes === 0;
  }

  /** Skips bytes of the block. Returns how many of the range belong to it. */
  take(buffer: Buffer, start: number, end: number): number {
    let position = start + Math.min(this.#bytes, end - start);
    this.#bytes -= position - start;
    if (this.#bytes > 0 || position === end) return position - start;
    if (this.#endBytes === ANY_LINE_END) this.#endBytes = buffer[position] === NEWLINE ? 1 : 2;
    const taken = Math.min(this.#endBytes, end - position);
    this.#endBytes -= taken;
    position += taken;
    return position - start;
  }
}
