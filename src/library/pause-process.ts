/**
 * Pauses a child process. On request, the child blocks its event loop in a read from standard input, until the parent
 * writes a byte or exits. Unlike SIGSTOP, this also works on Windows, and never leaves a frozen orphan behind.
 */
import type { ChildProcess } from 'node:child_process';
import { readSync } from 'node:fs';

const PAUSE_REQUEST = 'pause';
const STANDARD_INPUT_FD = 0;

export interface PauseControl {
  /** Resolves when the child is blocked or has exited. Calls must alternate with `resume`. */
  pause(): Promise<void>;
  resume(): void;
}

/** The parent's side. The child's standard input must be a pipe. */
export function controlPauses(child: ChildProcess): PauseControl {
  const unconfirmed: (() => void)[] = [];
  child.on('message', (message) => message === PAUSE_REQUEST && unconfirmed.shift()?.());
  child.once('exit', () => {
    for (const resolve of unconfirmed.splice(0)) resolve();
  });
  // Writing fails if the child has just exited.
  child.stdin?.on('error', () => {});
  return {
    pause: () =>
      new Promise((resolve) => {
        unconfirmed.push(resolve);
        child.send(PAUSE_REQUEST, () => {});
      }),
    resume: () => void child.stdin?.write('\n'),
  };
}

/** The child's side. It confirms a request by echoing it. */
export function pauseOnRequest(): void {
  process.on('message', (message) => {
    if (message !== PAUSE_REQUEST) return;
    process.send?.(PAUSE_REQUEST, undefined, undefined, () => {});
    try {
      readSync(STANDARD_INPUT_FD, Buffer.alloc(1));
    } catch {
      // The parent has exited, which the IPC channel reports next.
    }
  });
}
