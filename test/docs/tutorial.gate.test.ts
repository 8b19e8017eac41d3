/**
 * Follows docs/tutorial.md from the installation to the end, on reserved ports. Each fence is one step:
 *
 * - `sh install` runs in a copy of the built package, which takes the place of the clone.
 * - `sh server` keeps running. If the same command is already running, it gets Ctrl-C first.
 * - `js FILE` is saved under that name.
 * - `console` has commands after `$ `, each followed by its exact output, if that is shown.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type PortBlock, reservePorts } from '../../src/library/ports.ts';
import type { StatusBody } from '../../src/server/admin/admin-port.ts';
import { until } from '../support/cluster.ts';

const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const hasCurl = spawnSync('curl', ['--version']).error === undefined;
if (!hasCurl) console.warn('skipped: curl is not installed');

const SPAWN = 'npx raftkv spawn';
const NODE_IDS = [1, 2, 3];
/** The client, peer and admin ports of the nodes, and the application's port. */
const DOCUMENTED_PORTS = [...NODE_IDS.flatMap((id) => [11_210 + id, 12_210 + id, 13_210 + id]), 8080];
/** `raftkv cli get` prints this line only on a terminal. */
const METADATA_LINE = /^ {2}\d+ bytes, .*\n/m;

interface Server {
  readonly child: ChildProcess;
  readonly closed: Promise<unknown>;
  output: string;
}

let directory: string;
let block: PortBlock;
const servers = new Map<string, Server>();
const project = () => join(directory, 'tickets');
const portFor = (documented: number) => block.ports[DOCUMENTED_PORTS.indexOf(documented)] ?? 0;

/** npm stays offline, and keeps its cache in the test's directory. */
const environment = () => ({
  PATH: process.env['PATH'],
  HOME: directory,
  npm_config_offline: 'true',
  npm_config_audit: 'false',
  npm_config_update_notifier: 'false',
});

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'raftkv-tutorial-'));
  block = await reservePorts(DOCUMENTED_PORTS.length);
});
afterAll(async () => {
  await Promise.all([...servers.keys()].map(interrupt));
  block.release();
  rmSync(directory, { recursive: true, force: true });
});

it.skipIf(!hasCurl)('the tutorial works from beginning to end', async () => {
  const page = readFileSync(join(root, 'docs/tutorial.md'), 'utf8');
  const withPorts = page.replace(new RegExp(`\\b(${DOCUMENTED_PORTS.join('|')})\\b`, 'g'), (port) =>
    String(portFor(Number(port))),
  );
  let logBeforeRestart = '';
  for (const [, kind, label = '', text = ''] of withPorts.matchAll(/^```(\w+) ?(.*)\n([\s\S]*?)^```$/gm)) {
    if (kind === 'js') writeFileSync(join(project(), label), text);
    else if (kind === 'console') await runCommands(text);
    else if (label === 'install') await install(text);
    else if (label === 'server') {
      logBeforeRestart = servers.get(SPAWN)?.output ?? '';
      await startServer(text.trim());
    } else throw new Error(`unknown kind of step: ${kind} ${label}`);
  }
  expect(logBeforeRestart).toMatch(/SIGKILL.*restarting/);
});

async function install(script: string): Promise<void> {
  const clone = join(directory, 'raftkv');
  // Without its scripts, packing does not rebuild the package.
  const manifest = { ...JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')), scripts: {} };
  for (const path of manifest.files.filter((path: string) => !path.startsWith('!')))
    cpSync(join(root, path), join(clone, path), { recursive: true });
  writeFileSync(join(clone, 'package.json'), JSON.stringify(manifest));
  await run('bash', ['-ec', script], { cwd: clone, env: environment() });

  // `raftkv spawn` would create this file with the default ports.
  const nodes = NODE_IDS.map((id) => ({
    id,
    host: '127.0.0.1',
    clientPort: portFor(11_210 + id),
    peerPort: portFor(12_210 + id),
    adminPort: portFor(13_210 + id),
  }));
  mkdirSync(join(project(), 'raftkv-data'), { mode: 0o700 });
  writeFileSync(join(project(), 'raftkv-data/cluster.json'), JSON.stringify({ cluster: 'demo', dataDir: '.', nodes }));
}

async function startServer(command: string): Promise<void> {
  await interrupt(command);
  const child = spawn('bash', ['-c', command], { cwd: project(), env: environment(), detached: true });
  const server = { child, closed: once(child, 'close'), output: '' };
  servers.set(command, server);
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (server.output += data));
  await until(`${command} to be ready`, async () => {
    if (child.exitCode !== null) throw new Error(`${command} exited:\n${server.output}`);
    return /the cluster is serving|Listening/.test(server.output) || undefined;
  });
}

/** Sends SIGINT to the command's process group, as Ctrl-C does. */
async function interrupt(command: string): Promise<void> {
  const server = servers.get(command);
  if (server?.child.pid === undefined) return;
  servers.delete(command);
  if (server.child.exitCode === null) process.kill(-server.child.pid, 'SIGINT');
  await server.closed;
}

async function runCommands(text: string): Promise<void> {
  const leader = await untilHealthy();
  for (const [, command = '', shown = ''] of text.matchAll(/^\$ (.*)\n((?:[^$].*\n)*)/gm)) {
    const script = command.replace('LEADER_PID', () => pidOf(leader));
    const { stdout } = await run('bash', ['-ec', script], { cwd: project(), env: environment() });
    if (shown !== '') expect(stdout.trimEnd(), command).toBe(shown.replace(METADATA_LINE, '').trimEnd());
  }
}

/** Waits until all nodes are ready and can vote, as they are by the time a reader types. Returns the leader's id. */
function untilHealthy(): Promise<number> {
  const statusOf = async (id: number) => {
    const admin = `http://127.0.0.1:${portFor(13_210 + id)}`;
    if (!(await fetch(`${admin}/readyz`, { method: 'HEAD' })).ok) return null;
    return ((await (await fetch(`${admin}/status`)).json()) as StatusBody).replica;
  };
  return until('a healthy cluster', async () => {
    const statuses = await Promise.all(NODE_IDS.map((id) => statusOf(id).catch(() => null)));
    if (statuses.some((status) => status?.voters.length !== NODE_IDS.length)) return undefined;
    return statuses.find((status) => status?.role === 'leader' && status.commitIndex === status.lastLogIndex)?.nodeId;
  });
}

/** Finds a node's process id in the log of `raftkv spawn`, as the tutorial describes. */
function pidOf(id: number): string {
  const lines = servers.get(SPAWN)?.output.split('\n') ?? [];
  const line = lines.findLast((line) => line.includes(`"node ${id} started"`));
  if (line === undefined) throw new Error(`the log has no process id for node ${id}`);
  return String(JSON.parse(line).nodePid);
}
