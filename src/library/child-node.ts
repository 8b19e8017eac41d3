import { fork } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFile } from '../base/package.ts';
import type { Config } from '../config/schema.ts';
import { NO_NEWS, type NodeNews, withMessage } from '../node/messages.ts';

/** The process of one node. */
export interface ChildNode {
  /** How the process has ended; null while it runs. */
  readonly exitReason: string | null;
  readonly news: NodeNews;
  /** To be called once. The node waits for it. */
  configure(config: Config): void;
  kill(): void;
}

/** Options of Node.js that are meant for this process: a debugger's port, a loader, the coverage of a test. */
const PARENT_ONLY_VARIABLES = ['NODE_OPTIONS', 'NODE_V8_COVERAGE'];

/**
 * Starts `child-main.ts` as a process.
 * @param folder of the cluster. The child removes it if this process ends first
 * @param onChange is called after each change of the fields of `ChildNode`
 */
export function startChildNode(id: number, folder: string, onChange: () => void): ChildNode {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !PARENT_ONLY_VARIABLES.includes(name)));
  const program = packageFile('dist/child-main.cjs');
  const log = openSync(logFile(folder, id), 'a');
  const stdio = ['ignore', log, log, 'ipc'] as const;
  const child = fork(program, [`${id}`, folder], { env, execArgv: [], stdio: [...stdio] });
  closeSync(log);
  const node = { exitReason: null as string | null, news: NO_NEWS };
  const onExit = (reason: string) => {
    node.exitReason ??= node.news.fatal?.message ?? reason;
    onChange();
  };
  child.on('message', (message) => {
    node.news = withMessage(node.news, message);
    onChange();
  });
  // A process that could not be started has no exit. Any other error is a message to a process that has ended.
  child.on('error', (error) => child.pid === undefined && onExit(error.message));
  child.on('exit', (code, signal) => onExit(signal ?? `exit code ${code}`));
  return Object.assign(node, {
    configure: (config: Config) => void child.send(config, () => {}),
    kill: () => void child.kill('SIGKILL'),
  });
}

const LOG_LINES_SHOWN = 50;

/** The last lines that a node of this folder has logged. */
export function readLog(folder: string, id: number): string {
  const lines = readFileSync(logFile(folder, id), 'utf8').trimEnd().split('\n');
  return lines.slice(-LOG_LINES_SHOWN).join('\n');
}

function logFile(folder: string, id: number): string {
  return join(folder, `node-${id}.log`);
}
