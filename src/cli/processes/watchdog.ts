import { type ChildProcess, spawn } from 'node:child_process';
import { packageFile } from '../../base/package.ts';
import { CommandError, EXIT_NOT_EXECUTABLE } from '../terminal/exit-codes.ts';
import { describeError, printError } from '../terminal/output.ts';
import type { StopMethod, TreeIdentity } from './process-tree.ts';

/** Starts `watchdog-main.ts`, and keeps it informed about the running command. */

export interface WatchOrder {
  readonly tree: TreeIdentity;
  readonly method: StopMethod;
  /** In machine time. */
  readonly killAtMs: number | undefined;
}

export class Watchdog {
  #process: ChildProcess | undefined;
  #order: WatchOrder | null = null;

  /** @throws CommandError COMMAND_NOT_STARTED */
  start(): Promise<void> {
    // In a session of its own, it survives Ctrl-Z and a SIGKILL of this process group.
    const child = spawn(process.execPath, [packageFile('dist/watchdog-main.cjs')], {
      detached: true,
      windowsHide: true,
      stdio: ['pipe', 'pipe', 'ignore'],
      env: { ...process.env, NODE_OPTIONS: undefined, NODE_EXTRA_CA_CERTS: undefined },
    });
    this.#process = child;
    child.stdin?.on('error', () => {});
    this.watch(this.#order);
    return new Promise((resolve, reject) => {
      const fail = (cause: unknown) => {
        const message = `the watchdog process could not start (${cause})`;
        const remedy = 'Check the limits on processes and memory, and that raftkv is completely installed.';
        reject(new CommandError('COMMAND_NOT_STARTED', message, remedy, EXIT_NOT_EXECUTABLE));
      };
      child.on('error', fail).once('exit', (code, signal) => fail(signal ?? `exit code ${code}`));
      child.stdout?.once('data', () => {
        child.once('exit', () => {
          if (this.#process === child) this.start().catch((error: unknown) => printError(describeError(error)));
        });
        resolve();
      });
    });
  }

  /** @param order null once there is nothing to stop */
  watch(order: WatchOrder | null): void {
    this.#order = order;
    this.#process?.stdin?.write(`${JSON.stringify(order)}\n`);
  }

  /** Resolves when the process has exited. */
  async close(): Promise<void> {
    const child = this.#process;
    this.#process = undefined;
    if (child?.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const exited = new Promise((resolve) => child.once('exit', resolve));
    if (this.#order === null) child.kill('SIGKILL');
    else child.stdin?.end();
    await exited;
  }
}
