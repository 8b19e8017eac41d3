import { isReaderBehind, waitForReader } from './backpressure.ts';
import { isBlockingOutput } from './blocking-output.ts';

/** About five million short commands. Without a limit, an endless input would exhaust the memory. */
const READ_AHEAD_BYTES_MAX = 64 * 1024 * 1024;

/**
 * The input of a command that waits for the reader of its output. One program may be at both ends, and read only once
 * it has written everything. If the command stopped reading while it waits, each would wait for the other forever.
 */
export class ReadAheadInput implements AsyncIterable<Buffer> {
  readonly #source: AsyncIterator<Buffer>;
  readonly #chunks: Buffer[] = [];
  #unconsumedBytes = 0;
  #hasEnded = false;
  #isReadingAhead = false;
  #readInFlight: Promise<void> | null = null;

  constructor(input: AsyncIterable<Buffer>) {
    this.#source = input[Symbol.asyncIterator]();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Buffer> {
    while (this.#chunks.length > 0 || !this.#hasEnded) {
      if (this.#chunks.length === 0) await this.#read();
      for (const chunk of this.#chunks.splice(0)) {
        this.#unconsumedBytes -= chunk.length;
        yield chunk;
      }
    }
  }

  async waitForReader(): Promise<void> {
    // Nothing can be read during a blocking write, so the input must have been read before.
    if (!this.#isReadingAhead && (isReaderBehind() || isBlockingOutput(process.stdout))) void this.#readAhead();
    await waitForReader();
  }

  async #readAhead(): Promise<void> {
    this.#isReadingAhead = true;
    try {
      while (!this.#hasEnded && this.#unconsumedBytes < READ_AHEAD_BYTES_MAX) await this.#read();
      this.#isReadingAhead = false;
    } catch {
      // The failed read stays in flight, so the iterator throws its error after the earlier chunks.
    }
  }

  #read(): Promise<void> {
    this.#readInFlight ??= this.#source.next().then(({ done, value }) => {
      this.#readInFlight = null;
      this.#hasEnded = done === true;
      if (done) return;
      this.#chunks.push(value);
      this.#unconsumedBytes += value.length;
    });
    return this.#readInFlight;
  }
}
