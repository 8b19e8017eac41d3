import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { Config } from '../../src/config/schema.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { until } from '../support/cluster.ts';
import { COLUMNS, HAS_TERMINAL, type Program, startInTerminal } from '../support/terminal.ts';
import { converse } from '../support/text-client.ts';

/** The README's quick start as a new user types it: `npm start` in a terminal, which runs the built command. */

const root = resolve(import.meta.dirname, '../..');
/** If the cluster takes this long to start, `spawn` shows the log without waiting for the banner. */
const SLOW_START_MS = 5_000;

/** Copies the repository's cluster.json to a temporary directory, with free ports. The reader may have added nodes. */
async function copyConfig(): Promise<{ file: string; clientPorts: number[] }> {
  const original = readFileSync(join(root, 'cluster.json'), 'utf8');
  const port = /(?<=Port": )\d+/g;
  const { ports, release } = await reservePorts([...original.matchAll(port)].length);
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-quick-start-'));
  onTestFinished(() => {
    release();
    rmSync(folder, { recursive: true, maxRetries: 5 });
  });
  const unused = [...ports];
  const text = original.replace(port, () => `${unused.shift()}`);
  const file = join(folder, 'cluster.json');
  writeFileSync(file, text);
  const { nodes }: Config = JSON.parse(text);
  return { file, clientPorts: nodes.map(({ clientPort }) => clientPort) };
}

async function npmStart(file: string): Promise<Program> {
  const startedMs = performance.now();
  const terminal = startInTerminal(['npm', 'start', '--', '--config', file], { cwd: root });
  onTestFinished(terminal.close);
  const [, before = '', banner = ''] = await terminal.waitFor(
    /^(.*)(Cluster demo\S* is serving.*Ctrl-C to stop.*?\n)/s,
  );
  // No log line precedes the banner, except for warnings, which depend on the machine.
  if (performance.now() - startedMs < SLOW_START_MS)
    expect(before.replace(/^(> |npm warn |Starting \d+ nodes|.*\bWARN\b).*/gm, '').trim()).toBe('');
  // The length of the temporary directory's path also depends on the machine.
  const lines = banner.replaceAll(dirname(file), '.').split('\n');
  expect(lines.filter((line) => line.length > COLUMNS)).toEqual([]);
  return terminal;
}

/** The ids of the processes that have `file` on their command line. */
function processesUsing(file: string): number[] {
  const usesFile = (pid: number) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(file);
    } catch {
      // The process has exited meanwhile.
      return false;
    }
  };
  return readdirSync('/proc').map(Number).filter(Number.isInteger).filter(usesFile);
}

/** Waits for nodes that are still starting: the banner needs only a majority, and a killed node has to restart. */
function readFromAll(ports: readonly number[]): Promise<string[]> {
  const read = (port: number) => converse(port, 'get a b\r\n').catch(() => undefined);
  return Promise.all(ports.map((port) => until(`port ${port} to open`, () => read(port))));
}

async function pressCtrlC(terminal: Program, file: string): Promise<void> {
  terminal.interrupt();
  await terminal.waitFor(/all nodes stopped *\n/);
  await terminal.exited();
  expect(processesUsing(file)).toEqual([]);
}

it.skipIf(!HAS_TERMINAL)('npm start serves, survives a killed leader, stops on Ctrl-C and keeps the data', async () => {
  const { file, clientPorts } = await copyConfig();
  const [one = 0, two = 0] = clientPorts;
  const terminal = await npmStart(file);
  expect(await readFromAll(clientPorts)).toEqual(clientPorts.map(() => 'END\r\n'));

  expect(await converse(one, 'set a 0 0 5\r\nhello\r\n')).toBe('STORED\r\n');

  const [, leader, pid] = /^ +(\d) +(\d+) .* leads$/m.exec(terminal.output()) ?? [];
  expect(processesUsing(file), terminal.output()).toContain(Number(pid));
  process.kill(Number(pid), 'SIGKILL');
  await terminal.waitFor(new RegExp(`SIGKILL[^]*node ${leader} started`));
  expect(await converse(leader === '1' ? two : one, 'set b 0 0 5\r\nlater\r\n')).toBe('STORED\r\n');
  const items = 'VALUE a 0 5\r\nhello\r\nVALUE b 0 5\r\nlater\r\nEND\r\n';
  expect(await readFromAll(clientPorts)).toEqual(clientPorts.map(() => items));
  await pressCtrlC(terminal, file);

  const restarted = await npmStart(file);
  expect(await readFromAll(clientPorts)).toEqual(clientPorts.map(() => items));
  await pressCtrlC(restarted, file);
});
