/** The parent's handle on one node process of a local cluster: spawning, signals, reported state and log file. */
import { fork } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFile } from '../base/package.ts';
import type { Config } from '../config/schema.ts';
import { applyNodeMessage, INITIAL_NODE_STATE, type ReportedNodeState } from '../node/messages.ts';
import { type Pause, pauseProcess } from './pause-process.ts';

export interface ChildNode {
  /** Why the process exited, or null while it is alive. */
  readonly exitReason: string | null;
  readonly reportedState: ReportedNodeState;
  readonly isPaused: boolean;
  /** Sends the configuration, which the node needs before it can start. Call it once. */
  configure(config: Config): void;
  kill(): void;
  pause(): Promise<void>;
  /** Resolves when the pause has been cleaned up. Also safe to call on a node that is running or has exited. */
  resume(): Promise<void>;
}

/** Not inherited, because they configure the parent's debugger port, module loader or test coverage. */
const PARENT_ONLY_VARIABLES = ['NODE_OPTIONS', 'NODE_V8_COVERAGE'];

/**
 * Forks `child-main.ts`.
 * @param folder the cluster's temporary directory, which the child removes if the parent exits first
 * @param onChange called whenever a field of the returned object changes
 */
export function startChildNode(id: number, folder: string, onChange: () => void): ChildNode {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !PARENT_ONLY_VARIABLES.includes(name)));
  const program = packageFile('dist/child-main.cjs');
  const log = openSync(logFile(folder, id), 'a');
  const stdio = ['ignore', log, log, 'ipc'] as const;
  const child = fork(program, [`${id}`, folder], { env, execArgv: [], stdio: [...stdio] });
  closeSync(log);
  let pause: Pause | null = null;
  let resumed: Promise<unknown> = Promise.resolve();
  const resume = async () => {
    resumed = Promise.all([resumed, pause?.end()]);
    pause = null;
    node.isPaused = false;
    onChange();
    await resumed;
  };
  const node = { isPaused: false, exitReason: null as string | null, reportedState: INITIAL_NODE_STATE };
  const onExit = (reason: string) => {
    node.exitReason ??= node.reportedState.fatal?.message ?? reason;
    void resume();
  };
  child.on('message', (message) => {
    node.reportedState = applyNodeMessage(node.reportedState, message);
    onChange();
  });
  // A failed spawn emits no `exit` event. Other errors come from sending to a process that has already exited.
  child.on('error', (error) => child.pid === undefined && onExit(error.message));
  child.on('exit', (code, signal) => onExit(signal ?? `exit code ${code}`));
  return Object.assign(node, {
    configure: (config: Config) => void child.send(config, () => {}),
    kill: () => void child.kill('SIGKILL'),
    async pause() {
      pause ??= pauseProcess(child, env);
      node.isPaused = true;
      onChange();
      try {
        await pause.started;
      } catch (error) {
        await resume();
        throw error;
      }
    },
    resume,
  });
}

const LOG_LINES_SHOWN = 50;

/** Returns the tail of a node's log. */
export function readLog(folder: string, id: number): string {
  const lines = readFileSync(logFile(folder, id), 'utf8').trimEnd().split('\n');
  return lines.slice(-LOG_LINES_SHOWN).join('\n');
}

function logFile(folder: string, id: number): string {
  return join(folder, `node-${id}.log`);
}
