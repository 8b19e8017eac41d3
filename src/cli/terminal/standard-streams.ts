import { closeSync, constants, fstatSync, openSync, readlinkSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { isatty } from 'node:tty';
import { systemErrorCode } from '../../base/file-errors.ts';
import { thisPlatform } from '../../base/platform.ts';
import { isPipe } from './capabilities.ts';

/**
 * Keeps Node.js from changing the standard streams, which other processes may share.
 *
 * Node.js makes a pipe or socket non-blocking for everyone who has it, and their reads and writes then fail. So a pipe
 * is opened again, which gives this process flags of its own. Other output is written with blocking calls.
 */

const STREAMS = [
  ['stdin', 0],
  ['stdout', 1],
  ['stderr', 2],
] as const;
/** How long a blocking write waits if another process has made the stream non-blocking. */
const RETRY_DELAY_MS = 1;

type StreamName = (typeof STREAMS)[number][0];

const blockingStreams = new Set<StreamName>(['stdout', 'stderr']);

/** Call at startup, before anything uses the streams. */
export function shareStandardStreams(): void {
  if (!thisPlatform.canSendSignals) return;
  // At exit, Node.js resets each open terminal to its modes at startup, which breaks a pager that has changed them.
  const closeTerminals = () => {
    for (const [, fd] of STREAMS) if (isatty(fd)) closeSync(fd);
  };
  const keepTerminals = () => process.off('exit', closeTerminals);
  // The report of a crash comes after the event.
  process.on('exit', closeTerminals).on('uncaughtExceptionMonitor', keepTerminals);
  for (const [name, fd] of STREAMS)
    replaceStream(name, (createUsual) => {
      if (isPipe(fd) || fstatSync(fd).isSocket())
        return reopenPipe(fd) ?? (blockingStreams.has(name) ? createBlockingOutput(fd) : createUsual());
      // A command that reads the terminal has changed its modes itself.
      if (name === 'stdin' && isatty(fd)) keepTerminals();
      return createUsual();
    });
}

/**
 * For a server, which a stalled reader of its log must not stop, and for bulk output, which must stay interruptible.
 * A stream that cannot be opened again is then made non-blocking. Call before its first use.
 */
export function neverBlockOn(...names: StreamName[]): void {
  for (const name of names) blockingStreams.delete(name);
}

/** Like Node.js, creates the stream at its first use. */
function replaceStream(name: StreamName, create: (createUsual: () => unknown) => unknown): void {
  const createUsual = Object.getOwnPropertyDescriptor(process, name)?.get?.bind(process);
  if (createUsual === undefined) return;
  let stream: unknown;
  Object.defineProperty(process, name, { get: () => (stream ??= create(createUsual)) });
}

/** Returns null for a socket, for another user's pipe, and without /proc. */
function reopenPipe(fd: number): Socket | null {
  const path = `/proc/self/fd/${fd}`;
  const isInput = fd === 0;
  try {
    // A named pipe whose writer has already left would never report its end.
    if (!isPipe(fd) || (isInput && !readlinkSync(path).startsWith('pipe:'))) return null;
    const own = openSync(path, (isInput ? constants.O_RDONLY : constants.O_WRONLY) | constants.O_NONBLOCK);
    // Without `manualStart`, it would take input that nobody has asked for.
    const options = { fd: own, readable: isInput, writable: !isInput, manualStart: true };
    return new Socket(options);
  } catch {
    return null;
  }
}

function createBlockingOutput(fd: number): Writable {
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
