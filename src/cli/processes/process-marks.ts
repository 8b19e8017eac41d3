import type { ChildProcess, StdioOptions } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { connect, createServer, type Socket } from 'node:net';
import { thisPlatform } from '../../base/platform.ts';
import { TemporaryFile } from '../../base/temporary-files.ts';
import { readDescriptorTarget } from './process-table.ts';

/**
 * Two descriptors that a command and its descendants inherit on Linux. They outlast a changed title, which overwrites
 * the environment. A file shows which processes have it, and a socket shows whether any does, even if it is hidden.
 */

/** Far above the descriptors that scripts choose, and those that Node.js closes for its children. */
export const FILE_MARK_DESCRIPTOR = 47;
const SOCKET_MARK_DESCRIPTOR = 48;

type Stdio = Exclude<StdioOptions, string>;

export class ProcessMarks {
  readonly #file = thisPlatform.hasDescriptorPaths ? createFile() : null;
  /** How the process table shows the file. Undefined if there is none. */
  readonly target = this.#file ? readDescriptorTarget('self', this.#file.descriptor()) || undefined : undefined;
  #socket: Socket | undefined;

  /** Calls `spawn` with the `stdio` option for a command that has these standard streams, and the marks. */
  passOn(standardStreams: Stdio, spawn: (stdio: Stdio) => ChildProcess): ChildProcess {
    const stdio = [...standardStreams];
    const socket = thisPlatform.hasAbstractSockets ? connectToSelf((end) => (this.#socket = end)) : null;
    if (this.#file) stdio[FILE_MARK_DESCRIPTOR] = this.#file.descriptor();
    if (socket) stdio[SOCKET_MARK_DESCRIPTOR] = socket;
    try {
      return spawn(Array.from(stdio, (each) => each ?? 'ignore'));
    } finally {
      socket?.destroy();
    }
  }

  /** Resolves to whether a process still has the marks after `msMax`. */
  isStillHeld(msMax: number): Promise<boolean> {
    const socket = this.#socket;
    if (!socket || socket.destroyed) return Promise.resolve(false);
    return new Promise((resolve) => {
      // After a stall, timers run before the end of the socket is read.
      const timer = setTimeout(() => setImmediate(() => resolve(!socket.destroyed)), msMax);
      socket.once('close', () => {
        clearTimeout(timer);
        resolve(false);
      });
    });
  }

  close(): void {
    this.#file?.close();
    this.#socket?.destroy();
  }
}

/** A command also runs without a writable temporary directory, and is then recognized in the other ways. */
function createFile(): TemporaryFile | null {
  try {
    return new TemporaryFile();
  } catch {
    return null;
  }
}

/**
 * Creates a pair of connected sockets, and returns one end at once, or null if a sandbox forbids them. A `'pipe'` in
 * `stdio` is no alternative: wherever libuv uses `posix_spawn`, it aborts this process if a new pipe has to move to a
 * higher descriptor.
 */
function connectToSelf(onOtherEnd: (end: Socket) => void): Socket | null {
  const ignore = () => {};
  const path = `\0raftkv-${randomUUID()}`;
  const server = createServer((end) => {
    server.close();
    onOtherEnd(end.on('error', ignore).unref().resume());
  });
  server.on('error', ignore).listen({ path, exclusive: true }).unref();
  return server.listening ? connect(path).on('error', ignore) : null;
}
