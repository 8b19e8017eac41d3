import { setImmediate as nextIteration } from 'node:timers/promises';
import { isPipe } from '../terminal/capabilities.ts';
import { exitWhenOutputCloses, printBytes } from '../terminal/output.ts';

/**
 * Writes an export to standard output. A shell ignores the exit code of a pipe's writer, and any number of whole lines
 * is a valid export, so an export that fails must leave its reader with invalid input.
 */

/**
 * Not JSON, so that every reader rejects it. It has no line break, so that `wc -l` does not count it as an item. The
 * tab separates it from the error message if stderr is the same pipe.
 */
export const FAILED_EXPORT_MARKER = '!raftkv export failed\t';

const STANDARD_OUTPUT_FD = 1;
/** PIPE_BUF on Linux: a write of up to this size reaches a pipe entirely or not at all. */
const ATOMIC_WRITE_BYTES = 4_096;
const LINE_END = '}\n';

export function markPipeAsFailed(): void {
  if (isPipe(STANDARD_OUTPUT_FD)) printBytes(FAILED_EXPORT_MARKER);
}

export async function writeToStdout(chunks: Iterable<Buffer>): Promise<void> {
  exitWhenOutputCloses();
  for (const piece of splitWithinLines(chunks)) {
    printBytes(piece);
    // Queued pieces would be merged into one write, which is not atomic.
    if (process.stdout.writableLength > 0) await new Promise((resolve) => process.stdout.write('', resolve));
    // Yielding lets a failed write end the process before it reports success.
    await nextIteration();
  }
}

/** Only the last piece ends with a whole item, so even SIGKILL cannot leave output that looks complete. */
function* splitWithinLines(chunks: Iterable<Buffer>): Generator<Buffer, void> {
  let rest = Buffer.alloc(0);
  for (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length > ATOMIC_WRITE_BYTES) {
      const isAtLineEnd = rest.subarray(ATOMIC_WRITE_BYTES - 1, ATOMIC_WRITE_BYTES + 1).includes('\n');
      const end = ATOMIC_WRITE_BYTES - (isAtLineEnd ? LINE_END.length : 0);
      yield rest.subarray(0, end);
      rest = rest.subarray(end);
    }
  }
  yield rest;
}
