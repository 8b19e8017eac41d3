import { closeSync, constants, fstatSync, openSync, readlinkSync } from 'node:fs';
import { Socket } from 'node:net';
import { isatty } from 'node:tty';
import { thisPlatform } from '../../base/platform.ts';
import { createBackgroundOutput, createBlockingOutput } from './blocking-output.ts';
import { isPipe } from './capabilities.ts';

/**
 * Keeps Node.js from changing the standard streams, which other processes may share.
 *
 * Node.js makes a pipe or socket non-blocking for everyone who has it, and their reads and writes then fail. So a pipe
 * is opened again, which gives this process flags of its own. Other output is written with blocking calls, which
 * `writeOutputInBackground` moves to the thread pool.
 */

const STREAMS = [
  ['stdin', 0],
  ['stdout', 1],
  ['stderr', 2],
] as const;

type StreamName = (typeof STREAMS)[number][0];

/** How long a failed server waits for the reader of its log, which must not keep it from being restarted. */
const SERVER_FLUSH_MS_MAX = 5_000;

/** A property of `process`. It is in the global registry, because `raftkv node` has this module in two bundles. */
const neverBlocksMark = (name: StreamName): symbol => Symbol.for(`raftkv.neverBlocks.${name}`);

/**
 * Runs the program of this process, and exits with the code that it returns, if any. `run` must also load the program,
 * because an import can use the streams: that of `node:util` creates `process.stderr` in Node.js 24.
 */
export function runProcess(run: (args: readonly string[]) => Promise<number | null>): void {
  shareStandardStreams();
  run(process.argv.slice(2)).then(
    (exitCode) => exitCode === null || exitAfterOutput(exitCode),
    (error: unknown) => {
      console.error(error);
      exitAfterOutput(1);
    },
  );
}

/**
 * `process.exit` alone would drop the output that waits for a full pipe, and the last error with it. Timers and sockets
 * stay active meanwhile, so this is not for a node whose state is unsafe.
 */
export function exitAfterOutput(exitCode: number): void {
  const pending = [process.stdout, process.stderr].filter(
    ({ writable, writableLength }) => writable && writableLength > 0,
  );
  const exit = () => process.exit(exitCode);
  if (pending.length === 0) exit();
  if (neverBlocksMark('stderr') in process) setTimeout(exit, SERVER_FLUSH_MS_MAX);
  const flushed = pending.map((stream) => new Promise((resolve) => stream.on('error', resolve).write('', resolve)));
  void Promise.all(flushed).then(exit);
}

function shareStandardStreams(): void {
  if (!thisPlatform.canSendSignals) return;
  // At exit, Node.js resets each open terminal to its modes at startup, which breaks a pager that has changed them.
  const closeTerminals = () => {
    for (const [, fd] of STREAMS) if (isatty(fd)) closeSync(fd);
  };
  const keepTerminals = () => process.off('exit', closeTerminals);
  // The report of a crash comes after the event.
  process.on('exit', closeTerminals).on('uncaughtExceptionMonitor', keepTerminals);
  for (const [name, fd] of STREAMS) replaceStream(name, fd, keepTerminals);
}

/**
 * For a server, which a stalled reader of its log must not stop, and for bulk output, which must stay interruptible.
 * A stream that cannot be opened again is then made non-blocking.
 */
export function neverBlockOn(...names: StreamName[]): void {
  for (const name of names) Object.assign(process, { [neverBlocksMark(name)]: true });
}

let writesInBackground = false;

/**
 * For long output, whose command must keep running while the reader is late. Unlike `neverBlockOn`, this never changes
 * a shared stream. It is not for a server, because a process cannot exit while one of its threads waits in a write.
 */
export function writeOutputInBackground(): void {
  // PID 1 cannot die by a signal instead of exiting, and shares its output with nobody.
  if (process.pid === 1) neverBlockOn('stdout');
  else writesInBackground = true;
}

/** Undoes `neverBlockOn` before the process dies by a signal. Node.js does so by itself only at an exit. */
export function restoreBlockingOutput(): void {
  for (const name of ['stdout', 'stderr'] as const) {
    if (!(neverBlocksMark(name) in process)) continue;
    // There is no public way to change the flag.
    const { _handle } = process[name] as { readonly _handle?: { setBlocking?(isBlocking: boolean): void } | null };
    _handle?.setBlocking?.(true);
  }
}

/** Like Node.js, creates the stream at its first use. */
function replaceStream(name: StreamName, fd: number, keepTerminals: () => void): void {
  const getUsual = Object.getOwnPropertyDescriptor(process, name)?.get?.bind(process);
  if (getUsual === undefined) return;
  const choose = (): (() => unknown) => {
    // A command that reads the terminal has changed its modes itself.
    if (name === 'stdin' && isatty(fd)) keepTerminals();
    if (!isPipe(fd) && !fstatSync(fd).isSocket()) return getUsual;
    const own = reopenPipe(fd);
    if (own !== null) return () => own;
    if (name === 'stdin') return getUsual;
    const blocking = createBlockingOutput(fd);
    const background = createBackgroundOutput(fd);
    return () => {
      if (neverBlocksMark(name) in process) return getUsual();
      return writesInBackground && name === 'stdout' ? background : blocking;
    };
  };
  let getChosen: (() => unknown) | undefined;
  const get = () => {
    getChosen ??= choose();
    return getChosen();
  };
  Object.defineProperty(process, name, { get });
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
