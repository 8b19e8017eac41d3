import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { onTestFinished, vi } from 'vitest';
import { QUIET_NPM } from './install-packages.ts';

/** A user's project with the built package installed and a one-node `cluster.json`. Needs /proc. */

const PACKAGE = resolve(import.meta.dirname, '../..');
const BIN = join(PACKAGE, 'bin/raftkv.js');

/** Expires only if a process hangs, however busy the machine is. */
export const PATIENCE = { timeout: 60_000, interval: 50 };

export interface Started {
  readonly child: ChildProcess;
  /** Standard output and standard error so far. */
  output(): string;
  waitFor(text: string): Promise<void>;
  /** The exit code, or the name of the signal that ended the process. */
  readonly exited: Promise<number | string>;
}

export type Project = Awaited<ReturnType<typeof createProject>>;

/** When the test ends, the directory is removed, and every process that runs in it is killed. */
export async function createProject(scripts: Record<string, string> = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-project-'));
  const binaries = join(directory, 'node_modules/.bin');
  mkdirSync(binaries, { recursive: true });
  symlinkSync(BIN, join(binaries, 'raftkv'));
  symlinkSync(PACKAGE, join(directory, 'node_modules/raftkv'));
  const write = (name: string, text: string) => writeFileSync(join(directory, name), text);
  write('package.json', JSON.stringify({ private: true, scripts }));
  const [clientPort, peerPort, adminPort] = await findFreePorts(3);
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort }];
  write('cluster.json', JSON.stringify({ cluster: 'project', dataDir: 'data', nodes }));
  const env = {
    PATH: `${binaries}:${process.env['PATH']}`,
    HOME: directory,
    SHELL: '/bin/sh',
    ...QUIET_NPM,
  };
  const pids = () =>
    readdirSync('/proc')
      .filter((pid) => workingDirectoryOf(pid) === directory)
      .map(Number);
  onTestFinished(async () => {
    await vi.waitUntil(() => pids().map(killIfRunning).length === 0, PATIENCE);
    rmSync(directory, { recursive: true });
  });
  const start = (argv: readonly string[], options: SpawnOptions = {}) =>
    startProcess(argv, { cwd: directory, env, ...options });
  return { directory, write, pids, start };
}

function startProcess([program = '', ...args]: readonly string[], options: SpawnOptions): Started {
  const child = spawn(program, args, options);
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream?.on('data', (text) => {
      output += text;
    });
  child.stdin?.on('error', () => {});
  const waitFor = (text: string) =>
    vi.waitFor(() => {
      if (!output.includes(text)) throw new Error(`no "${text}" in: ${output}`);
    }, PATIENCE);
  return { child, output: () => output, waitFor, exited: once(child, 'exit').then(([code, signal]) => signal ?? code) };
}

async function findFreePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => (server.address() as { port: number }).port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

function workingDirectoryOf(pid: string): string | null {
  try {
    return readlinkSync(`/proc/${pid}/cwd`);
  } catch {
    return null;
  }
}

function killIfRunning(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // It has just exited.
  }
}
