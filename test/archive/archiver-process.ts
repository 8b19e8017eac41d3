import { fork } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

export interface ArchiverProcess {
  readonly pid: number;
  /** Resolves once the process has exited. */
  kill(signal: NodeJS.Signals): Promise<void>;
}

/** Starts `raftkv archive run`. Its IPC channel makes it exit with this process. */
export function startArchiver(config: string, settings: Record<string, string>, log: string[] = []): ArchiverProcess {
  const env = { ...process.env, ...settings };
  const child = fork(BIN, ['archive', 'run', '--config', config], { env, execArgv: [], silent: true });
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (text) => log.push(String(text)));
  const exited = once(child, 'exit');
  return {
    pid: child.pid ?? 0,
    async kill(signal) {
      child.kill(signal);
      await exited;
    },
  };
}
