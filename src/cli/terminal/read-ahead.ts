import { isReaderBehind, waitForReader } from './backpressure.ts';

/** About five million short commands. Without a limit, an endless input would exhaust the memory. */
const READ_AHEAD_BYTES_MAX = 64 * 1024 * 1024;
/** Smaller chunks are joined, because each takes several hundred bytes of memory besides its contents. */
const JOINED_CHUNK_BYTES_MAX = 16 * 1024;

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
      for (let chunk = this.#chunks.shift(); chunk !== undefined; chunk = this.#chunks.shift()) {
        this.#unconsumedBytes -= chunk.length;
        yield chunk;
      }
    }
  }

  async waitForReader(): Promise<void> {
    if (!this.#isReadingAhead && isReaderBehind()) void this.#readAhead();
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
      if (!done) this.#append(value);
    });
    return this.#readInFlight;
  }

  #append(chunk: Buffer): void {
    this.#unconsumedBytes += chunk.length;
    const last = this.#chunks.at(-1);
    if (last === undefined || last.length + chunk.length > JOINED_CHUNK_BYTES_MAX) {
      this.#chunks.push(chunk);
      return;
    }
    // `Buffer.concat` could return a part of the shared pool, and keep all of it in memory.
    const joined = Buffer.allocUnsafeSlow(last.length + chunk.length);
    chunk.copy(joined, last.copy(joined));
    this.#chunks[this.#chunks.length - 1] = joined;
  }
}
