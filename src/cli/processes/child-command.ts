import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { constants } from 'node:os';
import { createDeferred } from '../../base/abort.ts';
import { previewValue } from '../../base/errors.ts';
import { systemErrorCode } from '../../base/file-errors.ts';
import { thisPlatform } from '../../base/platform.ts';
import { CommandError, EXIT_NOT_EXECUTABLE, EXIT_NOT_FOUND, SIGNAL_EXIT_CODE_BASE } from '../terminal/exit-codes.ts';
import type { SignalOptions } from '../terminal/signal-options.ts';
import { launchTerminal } from '../terminal/signals.ts';
import { isExecutable, isMissingFromPath } from './executables.ts';
import { ProcessMarks } from './process-marks.ts';
import { findProcess } from './process-table.ts';
import {
  machineTimeMs,
  ProcessTree,
  type StopMethod,
  type StopSchedule,
  send,
  TREE_VARIABLE,
  type TreeIdentity,
} from './process-tree.ts';
import { StopReport } from './stop-report.ts';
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
/** How often the processes are listed, to remember those that close the marks and then lose their parents. */
const TRACKING_INTERVAL_MS_MIN = 250;
/** On a machine with many processes, this limits the listings to 2% of a core. */
const TRACKING_PAUSE_FACTOR = 50;
/** The marks close as a process exits, so this covers only the delivery of that event. */
const MARKS_CLOSE_MS_MAX = 50;
const NEVER = Number.POSITIVE_INFINITY;

export class ChildCommand {
  /** Whether the command died by a signal, instead of choosing its exit code. */
  wasKilled = false;
  readonly #spec: CommandSpec;
  readonly #method: StopMethod;
  readonly #hasOwnStopSignal: boolean;
  readonly #expectsHangups: boolean;
  readonly #watchdog: Watchdog;
  readonly #schedule: StopSchedule = { terminateAtMs: NEVER, killAtMs: NEVER };
  readonly #stopRequested = createDeferred();
  readonly #marks = new ProcessMarks();
  readonly #report = new StopReport();
  readonly #initialIdentity: TreeIdentity;
  /** Null unless the command is running. */
  #tree: ProcessTree | null = null;
  #main: ChildProcess | undefined;
  #deadlineMs: number | undefined;
  #trackingTimer: NodeJS.Timeout | undefined;

  constructor(spec: CommandSpec, { stopSignal, stopOrder, forwardSignal = [] }: SignalOptions, watchdog: Watchdog) {
    this.#spec = spec;
    this.#method = { signal: stopSignal ?? 'SIGTERM', order: stopOrder ?? 'all' };
    this.#hasOwnStopSignal = stopSignal !== undefined;
    this.#expectsHangups = [stopSignal, ...forwardSignal].includes('SIGHUP');
    this.#watchdog = watchdog;
    const notBefore = findProcess(process.pid)?.startedAt ?? 0;
    this.#initialIdentity = { id: randomUUID(), mark: this.#marks.target, notBefore, known: [] };
  }

  /** Returns the exit code as a shell reports it. @throws CommandError COMMAND_NOT_STARTED */
  async run(): Promise<number> {
    // This much lets the watchdog find the command, should this process be killed before it reports the pid.
    this.#notifyWatchdog();
    const exited = this.#spawnAndWait();
    const tidyUp = () => {
      this.#report.areLeftovers = !this.#isStopping();
      // A shell's background jobs ignore SIGINT, so after Ctrl-C there is no point in waiting for them either.
      if (this.#spec.leftovers === 'stop' || this.#isStopping()) this.stop(this.#spec.graceMs, LEFTOVER_DELAY_MS);
    };
    await Promise.race([exited.then(tidyUp, tidyUp), this.#stopRequested.promise]);
    if (this.#isStopping()) {
      await this.#tree?.stop(this.#schedule, this.#report);
      this.#report.finish(await this.#marks.isStillHeld(MARKS_CLOSE_MS_MAX));
    }
    clearTimeout(this.#trackingTimer);
    this.#marks.close();
    this.#tree = null;
    this.#watchdog.watch(null);
    return exited;
  }

  /** Sends the stop signal after `delayMs`, and SIGKILL after `graceMs`. A later call can only shorten these times. */
  stop(graceMs: number, delayMs = 0): void {
    const schedule = this.#schedule;
    schedule.terminateAtMs = Math.min(schedule.terminateAtMs, machineTimeMs() + delayMs);
    schedule.killAtMs = Math.min(schedule.killAtMs, machineTimeMs() + graceMs);
    this.#stopRequested.resolve();
  }

  /** Stops the command because this process has received `signal`. */
  stopFor(signal: NodeJS.Signals): void {
    const { graceMs } = this.#spec;
    if (this.#hasOwnStopSignal || (signal !== 'SIGINT' && signal !== 'SIGQUIT')) {
      this.stop(graceMs);
      return;
    }
    for (const member of this.#tree?.forward(signal) ?? []) this.#report.onSignaled(member);
    this.stop(graceMs, graceMs / 2);
  }

  /** Does nothing once the main process has exited. */
  signalMainProcess(signal: NodeJS.Signals): void {
    const main = this.#main;
    if (main?.pid !== undefined && (main.exitCode ?? main.signalCode) === null) send(main.pid, signal);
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
    const tree = this.#tree?.identity ?? this.#initialIdentity;
    this.#watchdog.watch({ tree, method: this.#method, killAtMs: this.#deadlineMs });
  }

  #trackMembers(delayMs: number): void {
    this.#notifyWatchdog();
    this.#trackingTimer = setTimeout(() => {
      const startMs = machineTimeMs();
      this.#tree?.members();
      this.#trackMembers(Math.max(TRACKING_INTERVAL_MS_MIN, TRACKING_PAUSE_FACTOR * (machineTimeMs() - startMs)));
    }, delayMs);
  }

  async #spawnAndWait(): Promise<number> {
    try {
      const child = this.#marks.passOn([this.#spec.input, 'inherit', 'inherit'], (stdio) =>
        spawnCommand(this.#spec, this.#initialIdentity.id, stdio, this.#expectsHangups),
      );
      const { pid } = child;
      if (pid !== undefined) {
        const known = [[pid, findProcess(pid)?.startedAt ?? null] as const];
        this.#main = child;
        this.#tree = new ProcessTree({ ...this.#initialIdentity, rootPid: pid, known }, this.#method);
        this.#trackMembers(TRACKING_INTERVAL_MS_MIN);
      }
      await once(child, 'exit');
      this.wasKilled = child.signalCode !== null;
      return child.exitCode ?? SIGNAL_EXIT_CODE_BASE + constants.signals[child.signalCode ?? 'SIGKILL'];
    } catch (error) {
      throw notStartedError(this.#spec.argv[0], error);
    }
  }
}

function spawnCommand(
  { argv, environment }: CommandSpec,
  treeId: string,
  stdio: StdioOptions,
  expectsHangups: boolean,
): ChildProcess {
  // A session of its own protects a command from a logout too. It needs one if `nohup` is missing, or if it expects
  // SIGHUP, because a shell cannot trap a signal that was ignored at its start.
  const needsSession = launchTerminal() === 'detached' && (expectsHangups || !isExecutable('nohup'));
  const terminal = needsSession ? 'none' : launchTerminal();
  // Node.js resets ignored signals for its children, so the command would not survive a logout as this process does.
  // A missing command is spawned directly, because `nohup` would make it look like one that has run and failed.
  const needsNohup = terminal === 'detached' && isExecutable(argv[0] ?? '');
  const [program = '', ...args] = needsNohup ? ['nohup', ...argv] : argv;
  const treeIds = `${process.env[TREE_VARIABLE] ?? ''} ${treeId}`.trim();
  return spawn(program, args, {
    stdio,
    env: { ...process.env, ...environment, [TREE_VARIABLE]: treeIds },
    // With a terminal, the command stays in this process group, where /dev/tty and job control work.
    detached: terminal === 'none' && thisPlatform.canSendSignals,
  });
}

/** Windows finds only .exe and .com files, and Node.js refuses to start a batch file, such as npm.cmd. */
const WINDOWS_REMEDY =
  'Check its path and PATH. For a batch file such as npm, or for shell syntax, use: "--" cmd /c COMMAND';

const START_REMEDIES: Readonly<Record<string, string>> = {
  ENOENT: "Check its path, its #! line and PATH. For shell syntax, use: -- sh -c '…'",
  ETXTBSY: 'Another process is writing the file. Replace it with mv instead.',
  EAGAIN: 'Check the limit on processes.',
  ENOMEM: 'Check the free memory.',
};

function notStartedError(program: string | undefined, cause: unknown): CommandError {
  // One inaccessible directory in PATH makes the search for a missing command fail with EACCES.
  const isMisreported =
    thisPlatform.shell === 'posix' && systemErrorCode(cause) === 'EACCES' && isMissingFromPath(program ?? '');
  const code = isMisreported ? 'ENOENT' : systemErrorCode(cause);
  const isMissing = code === 'ENOENT';
  const posixRemedy = START_REMEDIES[code] ?? 'Check that it is an executable file (chmod +x).';
  return new CommandError(
    'COMMAND_NOT_STARTED',
    `the command ${previewValue(program)} ${isMissing ? 'was not found' : `cannot be run (${code})`}`,
    thisPlatform.shell === 'posix' ? posixRemedy : WINDOWS_REMEDY,
    isMissing ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE,
  );
}
