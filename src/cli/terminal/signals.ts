import { closeSync, openSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { isatty } from 'node:tty';
import { systemClock } from '../../base/clock.ts';
import { thisPlatform } from '../../base/platform.ts';
import { isSpawned, onParentExit, onSpawnerCommands } from '../../node/messages.ts';
import { isOutOfDescriptors } from '../../storage/disk/disk.ts';
import { processExists } from '../../storage/lock/system.ts';
import { SIGNAL_EXIT_CODE_BASE } from './exit-codes.ts';
import { restoreBlockingOutput } from './standard-streams.ts';

/**
 * Decides, for every command, what a signal, a closed terminal and an exited parent mean. Commands only say how they
 * stop. A request to stop goes to the command's graceful handler if it has one. Otherwise, the cleanups run and the
 * process terminates.
 */

type SignalActions = { readonly [Signal in NodeJS.Signals]?: 'stop' | 'reload' | 'forward' | 'ignore' };

/** nodemon restarts its command with SIGUSR2. */
const COMMAND: SignalActions = {
  SIGINT: 'stop',
  SIGQUIT: 'stop',
  SIGTERM: 'stop',
  SIGBREAK: 'stop',
  SIGHUP: 'stop',
  SIGUSR2: 'stop',
};
/** By default, SIGUSR1 opens the inspector to any local user, and the other two skip the graceful shutdown. */
const STRAY_SIGNALS: SignalActions = { SIGUSR1: 'ignore', SIGUSR2: 'ignore', SIGALRM: 'ignore' };
const SERVER: SignalActions = { ...COMMAND, ...STRAY_SIGNALS, SIGHUP: 'reload' };
/** Unlike a node, `raftkv spawn` is a development tool, which nodemon must be able to restart. */
const SPAWNER: SignalActions = { ...SERVER, SIGUSR2: 'stop' };
/** The terminal signals the whole process group, and the spawner stops its children in the right order. */
const SPAWNED: SignalActions = { ...SERVER, SIGINT: 'ignore', SIGQUIT: 'ignore', SIGBREAK: 'ignore' };
/** One for each signal, because `process.emit('SIGINT')`, a common substitute on Windows, passes no signal name. */
const LISTENERS = ([...Object.keys(SERVER), 'SIGWINCH'] as NodeJS.Signals[]).map(
  (signal) => [signal, () => onSignal(signal)] as const,
);

/**
 * A signal that follows the first within this time is a copy of it. Ctrl-C signals the whole process group, and npm,
 * npx and sudo also forward the signal to their child, which takes a while on a busy machine.
 */
export const FORWARDED_SIGNAL_MS_MAX = 1_000;
/** Polling interval, since there is no event for a parent's exit. A command keeps writing until the next check. */
const PARENT_CHECK_INTERVAL_MS = 250;
/** The controlling terminal. Opening it fails if the process has none. */
const OWN_TERMINAL = '/dev/tty';
const STANDARD_STREAMS = [0, 1, 2];

interface GracefulHandler {
  readonly actions: SignalActions;
  stop(reason: string, signal: NodeJS.Signals): void;
  /** Called for each further signal that is not a forwarded copy. */
  repeat(signal: NodeJS.Signals): void;
  reload?(): void;
  forward?(signal: NodeJS.Signals): void;
  stoppedAtMs?: number;
}

let graceful: GracefulHandler | undefined;
/** The signal that a command has put off, to finish its writes and print its summary. */
let deferredSignal: NodeJS.Signals | undefined;
const cleanups = new Set<() => void>();
/**
 * The controlling terminal at startup. `detached`: no standard stream uses it, so the process is meant to outlive it,
 * as under `nohup`. (`nohup` also ignores SIGHUP, but Node.js resets that.)
 */
let terminal: 'attached' | 'detached' | 'none' | undefined;
let npmWatch: NodeJS.Timeout | undefined;

/** Call at startup, while the terminal and the parent are still those that launched the process. */
export function watchLauncher(): void {
  if (terminal !== undefined) return;
  const isAttached = STANDARD_STREAMS.some((descriptor) => isatty(descriptor));
  terminal = hasTerminal() ? (isAttached ? 'attached' : 'detached') : 'none';
  // A write to a closed terminal can fail before SIGHUP arrives, and would crash the process without its cleanups.
  for (const stream of terminal === 'attached' ? [process.stdout, process.stderr] : [])
    if (stream.isTTY) stream.on('error', () => requestStop('terminal closed', 'SIGHUP'));
  if (!isSpawned() && isForegroundOfScript(process.env['npm_lifecycle_script'] ?? '', process.argv[2] ?? ''))
    npmWatch = watchNpm();
  process.once('exit', () => deferredSignal && terminate(deferredSignal));
  updateListeners();
}

export function launchTerminal(): typeof terminal {
  return terminal;
}

/** Runs `cleanup` before a request to stop terminates the process. Returns a function that unregisters it. */
export function beforeInterruption(cleanup: () => void): () => void {
  cleanups.add(cleanup);
  updateListeners();
  return () => {
    cleanups.delete(cleanup);
    updateListeners();
  };
}

/**
 * The first request to stop only runs `stop`, and a repeated signal terminates at once. Either way the process dies by
 * the signal in the end, or else a calling script would continue. Returns a function that removes the handler.
 */
export function onFirstInterruption(stop: GracefulHandler['stop']): () => void {
  const deferAndStop: GracefulHandler['stop'] = (reason, signal) => {
    deferSignal(signal);
    stop(reason, signal);
  };
  return setGracefulHandler({ actions: COMMAND, stop: deferAndStop, repeat: terminate });
}

/** Makes the process die by `signal` where it would otherwise exit with a code. */
export function deferSignal(signal: NodeJS.Signals): void {
  // A command that runs inside another program does not own the process, which may run further commands.
  if (terminal !== undefined) deferredSignal = signal;
}

/** Whether a signal has been deferred. The process must then start no further work. */
export function isInterrupted(): boolean {
  return deferredSignal !== undefined;
}

/** For a command that runs another. A closed terminal stops it even if SIGHUP is `forwarded`. Returns the undoing. */
export function installSupervisorHandlers(
  forwarded: readonly NodeJS.Signals[],
  handler: Required<Pick<GracefulHandler, 'stop' | 'repeat' | 'forward'>>,
): () => void {
  const forwarding = Object.fromEntries(forwarded.map((signal) => [signal, 'forward']));
  return setGracefulHandler({ ...handler, actions: { ...COMMAND, ...forwarding } });
}

/**
 * Installs the handlers of a command that serves until it is stopped. A repeated signal calls `stop` again.
 * @param kind `server` is a node or the archiver, which also stops when its parent's IPC channel closes
 */
export function installSignalHandlers(
  kind: 'server' | 'spawner',
  stop: (reason: string) => void,
  reload: () => void,
): void {
  const actions = kind === 'spawner' ? SPAWNER : isSpawned() ? SPAWNED : SERVER;
  watchLauncher();
  setGracefulHandler({ actions, stop: (reason) => stop(reason), repeat: stop, reload });
  if (kind === 'spawner' || process.send === undefined) return;
  onSpawnerCommands({ stop: () => requestStop('spawner stopping'), reload });
  onParentExit(() => requestStop(isSpawned() ? 'spawner exited' : 'parent exited'));
}

function setGracefulHandler(handler: GracefulHandler): () => void {
  const previous = graceful;
  graceful = handler;
  updateListeners();
  return () => {
    graceful = previous;
    updateListeners();
  };
}

/** Listens only where the default action is wrong, because a listener cannot interrupt synchronous work. */
function updateListeners(): void {
  // The kernel discards the signals that PID 1 does not handle.
  const mustHandleStop = cleanups.size > 0 || process.pid === 1;
  const actions = graceful?.actions ?? (mustHandleStop ? COMMAND : {});
  for (const [signal, listener] of LISTENERS) {
    const isNeeded = signal in actions || (signal === 'SIGHUP' && terminal === 'detached');
    if (!isNeeded) process.off(signal, listener);
    else if (!process.listeners(signal).includes(listener)) process.on(signal, listener);
  }
}

function onSignal(signal: NodeJS.Signals): void {
  const action = (graceful?.actions ?? COMMAND)[signal];
  const isHangup = signal === 'SIGHUP' && !isSpawned() && isTerminalClosed();
  // The same signal has killed npm or npx, even under `nohup`.
  if (isHangup) clearInterval(npmWatch);
  if (isHangup && terminal !== 'detached') requestStop('terminal closed', signal);
  else if (action === 'stop' && !isHangup) requestStop(signal, signal);
  else if (action === 'reload') graceful?.reload?.();
  else if (action === 'forward') graceful?.forward?.(signal);
}

function requestStop(reason: string, signal: NodeJS.Signals = 'SIGTERM'): void {
  if (graceful === undefined) terminate(signal);
  else if (graceful.stoppedAtMs === undefined) {
    graceful.stoppedAtMs = systemClock.monotonicMs();
    graceful.stop(reason, signal);
  } else if (reason === signal && systemClock.monotonicMs() - graceful.stoppedAtMs > FORWARDED_SIGNAL_MS_MAX) {
    // Only a signal repeats the request. npm may exit, or the terminal close, because of the first one.
    graceful.repeat(signal);
  }
}

/** Runs the cleanups, and dies by `signal`. */
export function terminate(signal: NodeJS.Signals): void {
  // While this listener is installed, a forwarded copy of the signal cannot cut the cleanups short.
  const ignore = () => {};
  process.on(signal, ignore);
  try {
    for (const cleanup of [...cleanups]) cleanup();
  } finally {
    restoreBlockingOutput();
    process.removeAllListeners(signal);
    // A shell script stops on Ctrl-C only if its command died by the signal. PID 1 survives its own signal.
    // SIGQUIT would dump core.
    if (thisPlatform.canSendSignals && signal !== 'SIGQUIT') process.kill(process.pid, signal);
    process.exit(SIGNAL_EXIT_CODE_BASE + constants.signals[signal]);
  }
}

/** On SIGHUP, tells a closed terminal from a signal that an operator sent. Windows has only the former. */
function isTerminalClosed(): boolean {
  return !thisPlatform.canSendSignals || ((terminal === 'attached' || terminal === 'detached') && !hasTerminal());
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

/**
 * Whether the script that npm or npx is running waits for this `raftkv <command>`. Every descendant inherits npm's
 * variables, so the script itself must name the command. For npx, it is only the program's name.
 */
export function isForegroundOfScript(text: string, command: string): boolean {
  // Quoted text is only an argument, unless it is a nested script that runs raftkv.
  const script = text.replace(/\\&|'[^']*'|"[^"]*"/g, (quoted) => (/raftkv(\.js)?(\s|.$)/.test(quoted) ? quoted : '_'));
  const invocations = script.matchAll(/(?:^|[\s/\\"';&|(])raftkv(?:\.js)?["']?(?:\s+([\w-]+)|$)/g);
  const own = [...invocations].find(([, name = command]) => name === command);
  // `&` starts a background job, unless it is part of `&&` or of a redirection such as `2>&1`.
  return own !== undefined && !/(?<![&<>])&(?!&)/.test(script.slice(own.index + own[0].length));
}

/** SIGTERM to npm or npx terminates its shell, and SIGKILL orphans it. Neither reaches the shell's child. */
function watchNpm(): NodeJS.Timeout {
  const parentPid = process.ppid;
  const npmPid = parentOfShell(parentPid);
  let wasOrphan = false;
  return setInterval(() => {
    // Acting one check late lets a signal that also killed the parent arrive first.
    if (wasOrphan) {
      clearInterval(npmWatch);
      requestStop('npm exited');
    }
    // Unix gives an orphan a new parent, whereas Windows keeps reporting the old pid.
    wasOrphan =
      process.ppid !== parentPid || !processExists(parentPid) || (parentOfShell(parentPid) ?? npmPid) !== npmPid;
  }, PARENT_CHECK_INTERVAL_MS).unref();
}

/** Returns the parent of a process that runs `sh -c`. Undefined for any other process, and without Linux's /proc. */
function parentOfShell(pid: number): string | undefined {
  try {
    if (readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')[1] !== '-c') return undefined;
    return /^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  } catch {
    return undefined;
  }
}
