import { closeSync, openSync } from 'node:fs';
import { constants } from 'node:os';
import { isatty } from 'node:tty';
import { type Clock, systemClock } from '../../base/clock.ts';
import { thisPlatform } from '../../base/platform.ts';
import { onParentExit, onSpawnerCommands } from '../../node/messages.ts';
import { isOutOfDescriptors } from '../../storage/disk/disk.ts';
import { processExists } from '../../storage/lock/system.ts';

/** Signal handling for the CLI, including detection of a closed terminal or an exited npm parent. */

/** The controlling terminal. Opening it fails if the process has none. */
const OWN_TERMINAL = '/dev/tty';

const STANDARD_STREAMS = [0, 1, 2];

/**
 * Distinguishes the two meanings of SIGHUP: the terminal was closed, or an operator wants a reload. Call this at
 * startup, then call the returned function on SIGHUP to learn whether the terminal was closed.
 *
 * A process with no standard stream attached to a terminal is meant to outlive the terminal, as under `nohup`. (`nohup`
 * also ignores the signal, but Node.js resets that.)
 */
function watchTerminal(): () => boolean {
  if (!thisPlatform.canSendSignals) return () => true;
  const usedTerminal = STANDARD_STREAMS.some((descriptor) => isatty(descriptor)) && hasTerminal();
  return () => usedTerminal && !hasTerminal();
}

function hasTerminal(): boolean {
  try {
    closeSync(openSync(OWN_TERMINAL, 'r'));
    return true;
  } catch (error) {
    // Without a free file descriptor there is no way to tell, so assume a terminal rather than stop the node.
    return isOutOfDescriptors(error);
  }
}

/** Polling interval, since there is no event for a parent's exit. One second frees the ports soon enough. */
const PARENT_CHECK_INTERVAL_MS = 1_000;

/** Values of `npm_command` for `npx` and for scripts. `npm run` is `run` since npm 11 and `run-script` before. */
const NPM_COMMANDS = ['exec', 'run', 'run-script', 'start'];

/**
 * If npm or npx started this process, calls `onExit` when the parent exits. Killing npx terminates npx and its shell
 * but not the shell's child, which would keep holding the ports. A `package.json` script that ends in `&` backgrounds
 * this process on purpose, so it is not watched.
 */
export function watchForNpmExit(environment: NodeJS.ProcessEnv, clock: Clock, onExit: () => void): void {
  const { npm_command: command, npm_lifecycle_script: script = '' } = environment;
  if (command === undefined || !NPM_COMMANDS.includes(command) || /&\s*$/.test(script)) return;
  const parentPid = process.ppid;
  const check = () => {
    // Unix gives an orphan a new parent, whereas Windows keeps reporting the old pid.
    if (process.ppid === parentPid && processExists(parentPid)) clock.after(PARENT_CHECK_INTERVAL_MS, check);
    else onExit();
  };
  clock.after(PARENT_CHECK_INTERVAL_MS, check);
}

/**
 * A signal that follows the first within this time is a copy of it. Ctrl-C signals the whole process group, and npm,
 * npx and sudo also forward the signal to their child, which takes a while on a busy machine.
 */
export const FORWARDED_SIGNAL_MS_MAX = 1_000;

const INTERRUPTIONS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'] as const;
/** Shells report death by a signal as this exit code plus the signal's number. */
const SIGNAL_EXIT_CODE_BASE = 128;

type SignalHandler = (signal: NodeJS.Signals) => void;

/** Returns a function that calls `onFirst` once, and then `onRepeat` for each signal that is not a forwarded copy. */
function firstThenRepeats<Cause>(onFirst: (cause: Cause) => void, onRepeat: (cause: Cause) => void) {
  let firstAtMs: number | undefined;
  return (cause: Cause): void => {
    if (firstAtMs === undefined) {
      firstAtMs = systemClock.monotonicMs();
      onFirst(cause);
    } else if (systemClock.monotonicMs() - firstAtMs > FORWARDED_SIGNAL_MS_MAX) onRepeat(cause);
  };
}

function onInterruption(handler: SignalHandler): () => void {
  for (const signal of INTERRUPTIONS) process.on(signal, handler);
  return () => {
    for (const signal of INTERRUPTIONS) process.off(signal, handler);
  };
}

function exitBySignal(signal: NodeJS.Signals): void {
  if (thisPlatform.canSendSignals) process.kill(process.pid, signal);
  else process.exit(SIGNAL_EXIT_CODE_BASE + constants.signals[signal]);
}

/** Runs `callback` before SIGINT, SIGTERM or SIGHUP terminates the process. Returns a function that unregisters it. */
export function beforeInterruption(callback: () => void): () => void {
  const unwatch = onInterruption((signal) => {
    // While the handler is installed, a forwarded copy of the signal cannot cut the callback short.
    callback();
    unwatch();
    exitBySignal(signal);
  });
  return unwatch;
}

/** Like `beforeInterruption`, but the first signal only runs `callback`, and a repeated one terminates the process. */
export function onFirstInterruption(callback: SignalHandler): () => void {
  const unwatch = onInterruption(
    firstThenRepeats(callback, (signal) => {
      unwatch();
      exitBySignal(signal);
    }),
  );
  return unwatch;
}

/**
 * Installs the shutdown and reload handlers, for signals and for the spawner's commands, in a command that runs nodes.
 * @param isStandalone false under a spawner, which handles the signals sent to the whole process group
 */
export function installSignalHandlers(stop: (reason: string) => void, reload: () => void, isStandalone = true): void {
  // Only a signal repeats the request. npm may exit, or the terminal close, because of the first one.
  const request = firstThenRepeats(stop, (reason) => reason.startsWith('SIG') && stop(reason));
  process.on('SIGTERM', () => request('SIGTERM'));
  // Ctrl-C, Ctrl-\, Ctrl-Break and a terminal hangup signal the whole process group.
  for (const signal of ['SIGINT', 'SIGQUIT', 'SIGBREAK'] as const)
    process.on(signal, () => isStandalone && request(signal));
  const isTerminalClosed = watchTerminal();
  process.on('SIGHUP', () => (isStandalone && isTerminalClosed() ? request('terminal closed') : reload()));
  if (isStandalone) watchForNpmExit(process.env, systemClock, () => request('npm exited'));
  else {
    onSpawnerCommands({ stop: () => request('spawner stopping'), reload });
    onParentExit(() => request('spawner exited'));
  }
  // Ignore these signals, which other tools may send. By default, SIGUSR1 starts the inspector, letting any local user
  // run code in this process, and the other two terminate it without a graceful shutdown.
  for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const) process.on(signal, () => {});
}
