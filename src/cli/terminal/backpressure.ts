import { createDeferred, onAbort } from '../../base/abort.ts';

/** Node.js keeps in memory whatever a pipe cannot take yet, so a command that streams must wait for its reader. */

/** Enough to keep a reader busy, and to let a command with little output finish its work without waiting. */
const UNREAD_BYTES_MAX = 1024 * 1024;

const isBehind = (stream: NodeJS.WriteStream, unreadBytesMax = UNREAD_BYTES_MAX) =>
  stream.writable && stream.writableLength > unreadBytesMax;

/** Whether `waitForReader` would wait. */
export const isReaderBehind = (): boolean => isBehind(process.stdout) || isBehind(process.stderr);

/**
 * Call this between the pieces of an output. Resolves once the readers of stdout and stderr have caught up or closed
 * their pipes, or `signal` is aborted.
 */
export async function waitForReader(signal?: AbortSignal, unreadBytesMax?: number): Promise<void> {
  for (const stream of [process.stdout, process.stderr]) {
    if (!isBehind(stream, unreadBytesMax) || signal?.aborted) continue;
    const { promise, resolve } = createDeferred();
    const removeListener = onAbort(signal, resolve);
    // Unlike `drain`, the callback also follows a failed write.
    stream.write('', () => resolve());
    await promise;
    removeListener();
  }
}

/** Passes `source` through, and requests each element only when the readers are ready for more. */
export async function* atReadersPace<Element>(source: AsyncIterable<Element>): AsyncGenerator<Element> {
  for await (const element of source) {
    yield element;
    await waitForReader();
  }
}
