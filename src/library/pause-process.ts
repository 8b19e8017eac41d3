/**
 * Pauses a child process with SIGSTOP.
 *
 * A stopped child cannot notice that its parent has exited, so it would stay behind forever if the parent were killed.
 * Each pause therefore starts a watchdog process, which sends SIGCONT when the parent's end of its stdin pipe closes.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { RaftkvError } from '../base/errors.ts';

const WATCHDOG_SCRIPT = `process.stdin.on('close', () => process.kill(Number(process.argv[1]), 'SIGCONT')).resume()`;

export interface Pause {
  /** Resolves when the child is stopped. Rejects with NOT_DONE, leaving it running, if the watchdog cannot start. */
  readonly started: Promise<void>;
  /** Continues the child if it is still alive, and resolves when the watchdog has exited. */
  end(): Promise<void>;
}

export function pauseProcess(child: ChildProcess, env: NodeJS.ProcessEnv): Pause {
  // Detached, so that a Ctrl-C that kills the parent does not also kill the watchdog.
  const watchdog = spawn(process.execPath, ['-e', WATCHDOG_SCRIPT, `${child.pid}`], {
    env,
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const closed = new Promise((resolve) => watchdog.once('close', resolve));
  const started = new Promise<void>((resolve, reject) => {
    watchdog.once('spawn', resolve);
    watchdog.on('error', (error) => {
      const message = `cannot pause the node, because its watchdog process failed to start: ${error.message}`;
      reject(new RaftkvError('NOT_DONE', message, 'Check the limits on processes and open files.', error));
    });
  });
  const hasWatchdog = watchdog.pid !== undefined;
  if (hasWatchdog) child.kill('SIGSTOP');
  return {
    started,
    async end() {
      if (!hasWatchdog) return;
      child.kill('SIGCONT');
      watchdog.kill('SIGKILL');
      await closed;
    },
  };
}
