import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { constants } from 'node:os';
import { createDeferred } from '../../base/abort.ts';
import { previewValue } from '../../base/errors.ts';
import { systemErrorCode } from '../../base/file-errors.ts';
import { thisPlatform } from '../../base/platform.ts';
import { printWarning } from '../terminal/command.ts';
import { CommandError, EXIT_NOT_EXECUTABLE, EXIT_NOT_FOUND, SIGNAL_EXIT_CODE_BASE } from '../terminal/exit-codes.ts';
import { launchTerminal } from '../terminal/signals.ts';
import { findProcess } from './process-table.ts';
import { machineTimeMs, ProcessTree, type StopSchedule, TREE_VARIABLE, type TreeIdentity } from './process-tree.ts';
import type { Watchdog } from './watchdog.ts';

/** One run of a user's command, without a shell. */

export interface CommandSpec {
  readonly argv: readonly string[];
  /** Added to the variables of this process. Undefined removes one. */
  readonly environment: NodeJS.ProcessEnv;
  /** A file descriptor. */
  readonly input: number | 'inherit';
  /** What happens to the background processes of a command that exits by itself. */
  readonly leftovers: 'stop' | 'keep';
  /** How long processes may take to stop before they get SIGKILL. */
  readonly graceMs: number;
}

/** Lets helpers such as the `tee` of `exec > >(tee log)` finish by themselves after the command. */
const LEFTOVER_DELAY_MS = 250;
const NEVER = Number.POSITIVE_INFINITY;

export class ChildCommand {
  /** Whether the command died by a signal, instead of choosing its exit code. */
  wasKilled = false;
  readonly #spec: CommandSpec;
  readonly #watchdog: Watchdog;
  readonly #schedule: StopSchedule = { terminateAtMs: NEVER, killAtMs: NEVER };
  readonly #stopRequested = createDeferred();
  #identity: TreeIdentity = { id: randomUUID(), notBefore: findProcess(process.pid)?.startedAt ?? 0 };
  /** Null unless the command is running. */
  #tree: ProcessTree | null = null;
  #deadlineMs: number | undefined;

  constructor(spec: CommandSpec, watchdog: Watchdog) {
    this.#spec = spec;
    this.#watchdog = watchdog;
  }

  /** Returns the exit code as a shell reports it. @throws CommandError COMMAND_NOT_STARTED */
  async run(): Promise<number> {
    // The id alone lets the watchdog find the command, should this process be killed before it reports the pid.
    this.#notifyWatchdog();
    const exited = this.#spawnAndWait();
    const tidyUp = () => {
      // A shell's background jobs ignore SIGINT, so after Ctrl-C there is no point in waiting for them either.
      if (this.#spec.leftovers === 'stop' || this.#isStopping()) this.stop(this.#spec.graceMs, LEFTOVER_DELAY_MS);
    };
    await Promise.race([exited.then(tidyUp, tidyUp), this.#stopRequested.promise]);
    if (this.#isStopping())
      await this.#tree?.stop(this.#schedule, (pid) =>
        printWarning(`waiting for process ${pid}, which this user is not permitted to stop`),
      );
    this.#tree = null;
    this.#watchdog.watch(null);
    return exited;
  }

  /** Sends SIGTERM after `delayMs`, and SIGKILL after `graceMs`. A later call can only shorten these times. */
  stop(graceMs: number, delayMs = 0): void {
    const schedule = this.#schedule;
    schedule.terminateAtMs = Math.min(schedule.terminateAtMs, machineTimeMs() + delayMs);
    schedule.killAtMs = Math.min(schedule.killAtMs, machineTimeMs() + graceMs);
    this.#stopRequested.resolve();
  }

  /** Stops the command because this process has received `signal`. */
  forward(signal: NodeJS.Signals): void {
    const { graceMs } = this.#spec;
    if (signal === 'SIGINT') this.#tree?.interrupt();
    this.stop(graceMs, signal === 'SIGINT' ? graceMs / 2 : 0);
  }

  /** Has the watchdog kill the command at this machine time, unless the deadline is replaced before. */
  setDeadline(deadlineMs: number): void {
    this.#deadlineMs = deadlineMs;
    if (this.#tree !== null) this.#notifyWatchdog();
  }

  #isStopping(): boolean {
    return this.#schedule.killAtMs !== NEVER;
  }

  #notifyWatchdog(): void {
    this.#watchdog.watch({ tree: this.#identity, killAtMs: this.#deadlineMs });
  }

  async #spawnAndWait(): Promise<number> {
    try {
      const child = spawnCommand(this.#spec, this.#identity.id);
      const { pid } = child;
      if (pid !== undefined) {
        this.#identity = { ...this.#identity, root: { pid, startedAt: findProcess(pid)?.startedAt } };
        this.#tree = new ProcessTree(this.#identity);
        this.#notifyWatchdog();
      }
      await once(child, 'exit');
      this.wasKilled = child.signalCode !== null;
      return child.exitCode ?? SIGNAL_EXIT_CODE_BASE + constants.signals[child.signalCode ?? 'SIGKILL'];
    } catch (error) {
      throw notStartedError(this.#spec.argv[0], error);
    }
  }
}

function spawnCommand({ argv, environment, input }: CommandSpec, treeId: string): ChildProcess {
  const terminal = launchTerminal();
  // Node.js resets ignored signals for its children, so the command would not survive a logout as this process does.
  const [program = '', ...args] = terminal === 'detached' ? ['nohup', ...argv] : argv;
  const treeIds = `${process.env[TREE_VARIABLE] ?? ''} ${treeId}`.trim();
  return spawn(program, args, {
    stdio: [input, 'inherit', 'inherit'],
    env: { ...process.env, ...environment, [TREE_VARIABLE]: treeIds },
    // With a terminal, the command stays in this process group, where /dev/tty and job control work.
    detached: terminal === 'none' && thisPlatform.canSendSignals,
  });
}

function notStartedError(program: string | undefined, cause: unknown): CommandError {
  const code = systemErrorCode(cause);
  const isMissing = code === 'ENOENT';
  return new CommandError(
    'COMMAND_NOT_STARTED',
    `the command ${previewValue(program)} ${isMissing ? 'was not found' : `cannot be run (${code})`}`,
    isMissing
      ? "Check its path, its #! line and PATH. For shell syntax, use: -- sh -c '…'"
      : 'Check that it is an executable file (chmod +x).',
    isMissing ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE,
  );
}
