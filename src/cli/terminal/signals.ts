import { closeSync, openSync } from 'node:fs';
import { isatty } from 'node:tty';
import { type Clock, systemClock } from '../../base/clock.ts';
import { isOutOfDescriptors } from '../../storage/disk/disk.ts';

/** The terminal that this process belongs to. Opening it fails if there is none. */
const OWN_TERMINAL = '/dev/tty';

const STANDARD_STREAMS = [0, 1, 2];

/**
 * Tells the two meanings of SIGHUP apart: the terminal that this process was started from has gone, or somebody asks
 * for the files to be read again. Call it at the start; the returned function answers at a signal.
 *
 * A process none of whose streams is a terminal is to outlive it: that is what `nohup` leaves behind. (It also has the
 * signal ignored, but Node.js undoes that.)
 */
function watchTerminal(): () => boolean {
  const usedTerminal = STANDARD_STREAMS.some((descriptor) => isatty(descriptor)) && hasTerminal();
  return () => usedTerminal && !hasTerminal();
}

function hasTerminal(): boolean {
  try {
    closeSync(openSync(OWN_TERMINAL, 'r'));
    return true;
  } catch (error) {
    // It is unknown then, and a node must not stop because of that.
    return isOutOfDescriptors(error);
  }
}

/** The system has no event for the end of a parent. A second is soon enough to free the ports. */
const PARENT_CHECK_MS = 1_000;

/** How npm calls `npx` and its commands that run a script. `npm run` is `run` since npm 11 and `run-script` before. */
const NPM_COMMANDS = ['exec', 'run', 'run-script', 'start'];

/**
 * Calls back when the program that started this process has ended, if npm or npx did: `kill` of npx ends npx and its
 * shell, but not what the shell runs, which would keep the ports. A script of `package.json` that ends with `&` leaves
 * this process running on purpose, so it is not watched.
 */
export function watchNpm(environment: NodeJS.ProcessEnv, clock: Clock, onExit: () => void): void {
  const { npm_command: command, npm_lifecycle_script: script = '' } = environment;
  if (command === undefined || !NPM_COMMANDS.includes(command) || /&\s*$/.test(script)) return;
  const parentPid = process.ppid;
  const check = () => {
    if (process.ppid === parentPid) clock.after(PARENT_CHECK_MS, check);
    else onExit();
  };
  clock.after(PARENT_CHECK_MS, check);
}

/**
 * Calls back before a signal such as that of Ctrl-C ends this process. The returned function ends the watch.
 */
export function beforeInterruption(callback: () => void): () => void {
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const unwatch = () => {
    for (const signal of signals) process.off(signal, interrupted);
  };
  const interrupted = (signal: NodeJS.Signals) => {
    unwatch();
    callback();
    process.kill(process.pid, signal);
  };
  for (const signal of signals) process.on(signal, interrupted);
  return unwatch;
}

/**
 * How a command that runs nodes follows what asks it to stop, or to read its files again.
 * @param isStandalone false under a spawner, which has started this process and answers what reaches the whole group
 */
export function installSignalHandlers(stop: (reason: string) => void, reload: () => void, isStandalone = true): void {
  process.on('SIGTERM', () => stop('SIGTERM'));
  // Ctrl-C and Ctrl-\\ reach the whole group, and so does the end of the terminal.
  for (const signal of ['SIGINT', 'SIGQUIT'] as const) process.on(signal, () => isStandalone && stop(signal));
  const isTerminalClosed = watchTerminal();
  process.on('SIGHUP', () => (isStandalone && isTerminalClosed() ? stop('terminal closed') : reload()));
  if (isStandalone) watchNpm(process.env, systemClock, () => stop('npm exited'));
  // Other tools send these, and they mean nothing here. By default SIGUSR1 opens the debugger, through which every user
  // of this machine can run code in this process, and the others end it without a stop.
  for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const) process.on(signal, () => {});
}
