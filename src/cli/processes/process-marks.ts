import type { ChildProcess, StdioOptions } from 'node:child_process';
import { thisPlatform } from '../../base/platform.ts';
import { TemporaryFile } from '../../base/temporary-files.ts';
import { readDescriptorTarget } from './process-table.ts';

/**
 * Two descriptors that a command and its descendants inherit. They outlast a changed title, which overwrites the
 * environment. A file shows which processes have it, and a socket shows whether any does, even if it is hidden.
 */

/** Far above the descriptors that scripts choose, and those that Node.js closes for its children. */
export const FILE_MARK_DESCRIPTOR = 47;
const SOCKET_MARK_DESCRIPTOR = 48;

type Stdio = Exclude<StdioOptions, string>;

export class ProcessMarks {
  readonly #file = thisPlatform.hasDescriptorPaths ? createFile() : null;
  /** How the process table shows the file. Undefined if there is none. */
  readonly target = this.#file ? readDescriptorTarget('self', this.#file.descriptor()) || undefined : undefined;
  #socket: ChildProcess['stdio'][number];

  /** Returns the `stdio` option for a command that has these standard streams. */
  addTo(standardStreams: Stdio): Stdio {
    if (!thisPlatform.canSendSignals) return standardStreams;
    const stdio = Array.from({ length: SOCKET_MARK_DESCRIPTOR }, (_, fd) => standardStreams[fd] ?? 'ignore');
    stdio[FILE_MARK_DESCRIPTOR] = this.#file?.descriptor() ?? 'ignore';
    return [...stdio, 'pipe'];
  }

  onSpawned(child: ChildProcess): void {
    this.#socket = child.stdio.at(SOCKET_MARK_DESCRIPTOR)?.on('error', () => {});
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
