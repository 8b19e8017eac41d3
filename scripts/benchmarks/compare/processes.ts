/** Runs the comparison's processes in a temporary directory, and removes both when this process exits. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';

export const HOST = '127.0.0.1';
/** Far longer than any build or measurement, so that only a hung command reaches it. */
const COMMAND_MS_MAX = 600_000;
const LOG_TAIL_CHARACTERS = 2_000;

/** Not in /tmp, which may be in memory: durable systems must write to a disk. */
export const directory = mkdtempSync('/var/tmp/raftkv-compare-');

const children = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
  // A server may create another file before the signal takes effect.
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
});

/** Returns the server's process id. If it exits, the comparison fails: a degraded cluster would distort the results. */
export function startServer(command: string, args: readonly string[]): number {
  const logFile = join(directory, `${basename(command)}-${children.size}.log`);
  const log = openSync(logFile, 'a');
  const child = spawn(command, args, { cwd: directory, stdio: ['ignore', log, log] });
  if (child.pid === undefined) throw new Error(`Cannot start ${command}. Is it installed?`);
  children.add(child);
  child.on('exit', (code, signal) => {
    const tail = readFileSync(logFile, 'utf8').slice(-LOG_TAIL_CHARACTERS);
    throw new Error(`${command} exited with ${code ?? signal}:\n${tail}`);
  });
  return child.pid;
}

/** Runs a command to completion and returns its standard output. */
export async function run(command: string, args: readonly string[], env = process.env): Promise<string> {
  const result = promisify(execFile)(command, args, { cwd: import.meta.dirname, env, timeout: COMMAND_MS_MAX });
  children.add(result.child);
  return (await result.finally(() => children.delete(result.child))).stdout;
}

/** Returns distinct free ports. All are held until the last one is found, so that none is returned twice. */
export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer());
  const ports: number[] = [];
  for (const server of servers) {
    await new Promise<void>((resolve) => server.listen(0, HOST, resolve));
    const address = server.address();
    if (typeof address === 'object' && address !== null) ports.push(address.port);
  }
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}
