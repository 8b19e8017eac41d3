import { type ChildProcess, execFile, fork } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { isNodeMessage, type NodeMessage, SPAWNER_VARIABLE } from '../../src/node/messages.ts';

/**
 * Runs a node as a child process: `node bin/raftkv.js node --id N`. The node reports its events over the IPC channel,
 * and exits when that channel closes, so that no node outlives its test.
 */

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');
const LOG_LINES_MAX = 20_000;
/** Generous enough that it expires only if the node hangs, however busy the machine is. */
const START_MS_MAX = 60_000;
const EXIT_MS_MAX = 60_000;

type EventKind = NodeMessage['kind'];

export interface NodeProcess {
  readonly id: number;
  readonly pid: number;
  isRunning(): boolean;
  /** Resolves once the process has reported the event, even if that was earlier. Rejects if the process exits first. */
  event(kind: EventKind): Promise<void>;
  signal(signal: NodeJS.Signals): void;
  /** The exit code, or the name of the signal that ended it. */
  exited(): Promise<number | string>;
}

const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/**
 * `nodeFlags` are flags for Node.js itself, `launcher` is a wrapper command that execs the node, and `bin` is the
 * binary of another checkout.
 */
export function startNodeProcess(
  id: number,
  args: readonly string[],
  log: (line: string) => void,
  nodeFlags: readonly string[] = [],
  launcher: readonly string[] = [],
  bin: string = BIN,
): NodeProcess {
  const [execPath = process.execPath, ...execArgv] = [...launcher, process.execPath, ...nodeFlags];
  const env = { ...process.env, [SPAWNER_VARIABLE]: '1' };
  const child = fork(bin, ['node', '--id', `${id}`, ...args], { silent: true, env, execPath, execArgv });
  running.add(child);
  const events = new EventEmitter().setMaxListeners(0);
  const seen = new Set<EventKind>();
  let lines = 0;
  let ended: number | string | null = null;
  for (const stream of [child.stdout, child.stderr]) {
    if (stream === null) continue;
    createInterface({ input: stream }).on('line', (line) => {
      if (lines++ < LOG_LINES_MAX) log(line);
    });
  }
  child.on('message', (message) => {
    if (!isNodeMessage(message)) return;
    seen.add(message.kind);
    events.emit(message.kind);
  });
  const end = (how: number | string) => {
    running.delete(child);
    ended = how;
    log(`test harness: node ${id} (pid ${child.pid}) ended: ${ended}`);
    events.emit('ended');
  };
  child.on('error', (error) => {
    log(`test harness: ${error.message}`);
    // A process that failed to spawn emits no exit event. Any other error means that a message could not be sent.
    if (child.pid === undefined) end(error.message);
  });
  child.once('exit', (code, signal) => end(signal ?? code ?? 'unknown'));
  const isRunning = () => ended === null;
  return {
    id,
    pid: child.pid ?? 0,
    isRunning,
    async event(kind) {
      if (seen.has(kind)) return;
      const signal = AbortSignal.timeout(START_MS_MAX);
      const both = new AbortController();
      const options = { signal: AbortSignal.any([signal, both.signal]) };
      const first = isRunning()
        ? await Promise.race([
            once(events, kind, options).then(() => kind),
            once(events, 'ended', options).then(() => 'ended'),
          ]).catch(() => 'timeout')
        : 'ended';
      both.abort();
      if (first === 'timeout') throw new Error(`node ${id}: no "${kind}" within ${START_MS_MAX} ms`);
      if (first === 'ended') throw new Error(`node ${id} ended (${ended}) before "${kind}"`);
    },
    signal: (signal) => void child.kill(signal),
    async exited() {
      if (ended === null) await once(events, 'ended', { signal: AbortSignal.timeout(EXIT_MS_MAX) });
      return ended ?? 'unknown';
    },
  };
}

export interface CommandResult {
  /** 0 for success, 1 for failure, 2 for a usage error. */
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A command that takes longer than this is considered hung. */
const COMMAND_MS_MAX = 120_000;

/**
 * Runs `raftkv` with these arguments until it exits, with any exit code. `launcher` and `bin` are as for
 * `startNodeProcess`.
 */
export function runCommand(
  args: readonly string[],
  launcher: readonly string[] = [],
  bin = BIN,
  timeoutMs = COMMAND_MS_MAX,
): Promise<CommandResult> {
  const [program = '', ...programArgs] = [...launcher, process.execPath, bin, ...args];
  return new Promise((resolve, reject) => {
    // The size of some output, such as a log dump, depends on how many writes this machine has managed.
    const options = { timeout: timeoutMs, maxBuffer: Number.POSITIVE_INFINITY };
    const child = execFile(program, programArgs, options, (error, stdout, stderr) => {
      running.delete(child);
      const code = error === null ? 0 : error.code;
      if (typeof code === 'number') resolve({ code, stdout, stderr });
      else reject(new Error(`raftkv ${args.join(' ')}: ${error?.message} ${stdout} ${stderr}`));
    });
    running.add(child);
  });
}
