/** The parent's handle on one node process of a local cluster: spawning, pausing, reported state and log file. */
import { fork } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFile } from '../base/package.ts';
import { thisPlatform } from '../base/platform.ts';
import type { Config } from '../config/schema.ts';
import { applyNodeMessage, INITIAL_NODE_STATE, type ReportedNodeState } from '../node/messages.ts';
import { controlPauses } from './pause-process.ts';

export interface ChildNode {
  /** Why the process exited, or null while it is alive. */
  readonly exitReason: string | null;
  readonly reportedState: ReportedNodeState;
  readonly isPaused: boolean;
  /** Sends the configuration, which the node needs before it can start. Call it once. */
  configure(config: Config): void;
  kill(): void;
  pause(): Promise<void>;
  /** Also safe to call on a node that is running or has exited. */
  resume(): void;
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
  const stdio = ['pipe', log, log, 'ipc'] as const;
  const child = fork(program, [`${id}`, folder], {
    env,
    execArgv: [],
    stdio: [...stdio],
    detached: thisPlatform.killsChildrenOnExit,
  });
  closeSync(log);
  const pauses = controlPauses(child);
  let paused = Promise.resolve();
  const resume = () => {
    if (node.isPaused) pauses.resume();
    node.isPaused = false;
    onChange();
  };
  const node = { isPaused: false, exitReason: null as string | null, reportedState: INITIAL_NODE_STATE };
  const onExit = (reason: string) => {
    node.exitReason ??= node.reportedState.fatal?.message ?? reason;
    resume();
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
    pause() {
      if (!node.isPaused) paused = pauses.pause();
      node.isPaused = true;
      onChange();
      return paused;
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
