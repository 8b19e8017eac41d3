import { writeSync, writev } from 'node:fs';
import { Writable } from 'node:stream';
import { systemErrorCode } from '../../base/file-errors.ts';

/** Streams that write to a shared pipe or socket without making it non-blocking. See `standard-streams.ts`. */

/** How long a write waits if another process has made the stream non-blocking. */
const RETRY_DELAY_MS = 1;

const blockingOutputs = new WeakSet<object>();

/** Whether a write to this stream stops the whole process until the reader has taken it. */
export function isBlockingOutput(stream: object): boolean {
  return blockingOutputs.has(stream);
}

export function createBlockingOutput(fd: number): Writable {
  const output = new Writable({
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
  blockingOutputs.add(output);
  return output;
}

/** Blocks a thread of the pool instead of the process. Like a pipe, it keeps the unread output in memory. */
export function createBackgroundOutput(fd: number): Writable {
  const writeAll = (chunks: readonly Buffer[], done: (error?: Error) => void): void => {
    if (chunks.length === 0) done();
    else
      writev(fd, chunks, (error, written) => {
        if (error === null) writeAll(withoutFirstBytes(chunks, written), done);
        else if (error.code === 'EAGAIN') setTimeout(writeAll, RETRY_DELAY_MS, chunks, done);
        else done(error);
      });
  };
  return new Writable({
    writev(entries, done) {
      const chunks = entries.map(({ chunk }): Buffer => chunk);
      writeAll(withoutFirstBytes(chunks, 0), done);
    },
  });
}

/** Also leaves out empty chunks at the start. */
function withoutFirstBytes(chunks: readonly Buffer[], count: number): Buffer[] {
  let rest = count;
  for (const [i, chunk] of chunks.entries()) {
    if (rest < chunk.length) return [chunk.subarray(rest), ...chunks.slice(i + 1)];
    rest -= chunk.length;
  }
  return [];
}
