import { isReaderBehind, waitForReader } from './backpressure.ts';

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
    const caughtUp = waitForReader().then(() => true);
    while (isReaderBehind() && !this.#hasEnded && this.#unconsumedBytes < READ_AHEAD_BYTES_MAX)
      if (await Promise.race([caughtUp, this.#read()])) return;
    await caughtUp;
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
