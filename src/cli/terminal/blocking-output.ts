import { write, writeSync } from 'node:fs';
import { Writable } from 'node:stream';
import { systemErrorCode } from '../../base/file-errors.ts';

/** Streams that write to a shared pipe or socket without making it non-blocking. See `standard-streams.ts`. */

/** How long a write waits if another process has made the stream non-blocking. */
const RETRY_DELAY_MS = 1;

export function createBlockingOutput(fd: number): Writable {
  return new Writable({
    write(chunk: Buffer, _, done) {
      for (let written = 0; written < chunk.length; ) {
        try {
          written += writeSync(fd, chunk, written);
        } catch (error) {
          if (systemErrorCode(error) !== 'EAGAIN') return done(error as Error);
          Atomics.wait(new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)), 0, 0, RETRY_DELAY_MS);
        }
      }
      done();
    },
  });
}

/** Lines are joined up to this size, because each write is a round trip to the thread pool. */
const BATCH_BYTES = 256 * 1024;

/** Blocks a thread of the pool instead of the process. Like a pipe, it keeps the unread output in memory. */
export function createBackgroundOutput(fd: number): Writable {
  const writeAll = async (chunks: readonly Buffer[]): Promise<void> => {
    for (const batch of batchesOf(chunks)) {
      for (let written = 0; written < batch.length; ) written += await writeSome(fd, batch, written);
    }
  };
  return new Writable({
    writev: (entries, done) => void writeAll(entries.map(({ chunk }): Buffer => chunk)).then(() => done(), done),
  });
}

function* batchesOf(chunks: readonly Buffer[]): Generator<Buffer> {
  let [start, bytes] = [0, 0];
  for (const [i, { length }] of chunks.entries()) {
    bytes += length;
    if (bytes < BATCH_BYTES && i + 1 < chunks.length) continue;
    yield Buffer.concat(chunks.slice(start, i + 1));
    [start, bytes] = [i + 1, 0];
  }
}

/** Resolves with the number of bytes written. */
function writeSome(fd: number, bytes: Buffer, offset: number): Promise<number> {
  return new Promise((resolve, reject) => {
    write(fd, bytes, offset, (error, written) => {
      if (error === null) resolve(written);
      else if (error.code === 'EAGAIN') setTimeout(resolve, RETRY_DELAY_MS, 0);
      else reject(error);
    });
  });
}
