import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { processExists } from '../../src/storage/lock/system.ts';
import { until, WAL_SEGMENT_BYTES } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { HAS_TERMINAL, startInTerminal } from '../support/terminal.ts';

/** `raftkv spawn` behaves the same whatever happens to its output. */

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

async function createProject() {
  const { ports, release } = await reservePorts(9);
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-spawn-'));
  onTestFinished(() => {
    rmSync(folder, { recursive: true, maxRetries: 5 });
    release();
  });
  const nodes = [1, 2, 3].map((id, i) => {
    const [clientPort, peerPort, adminPort] = ports.slice(3 * i);
    return { id, host: '127.0.0.1', clientPort, peerPort, adminPort };
  });
  const configure = (nodeCount: number, settings = {}) => {
    const config = { cluster: 'test', dataDir: 'data', walSegmentBytes: WAL_SEGMENT_BYTES, ...settings };
    writeFileSync(join(folder, 'cluster.json'), JSON.stringify({ ...config, nodes: nodes.slice(0, nodeCount) }));
  };
  return { folder, address: `127.0.0.1:${ports[0]}`, configure };
}

function spawnIntoPipe(folder: string, ...args: string[]) {
  const child = spawn(process.execPath, [BIN, 'spawn', ...args], { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
  const exitCode = once(child, 'exit').then(([code]) => code);
  const stop = () => {
    child.kill();
    return exitCode;
  };
  onTestFinished(async () => void (await stop()));
  const records: { msg: string; nodePid?: number }[] = [];
  createInterface({ input: child.stdout }).on('line', (line) => records.push(JSON.parse(line)));
  const logged = (text: string) => until(text, async () => records.find(({ msg }) => msg.includes(text)));
  return { child, exitCode, stop, logged };
}

describe('after two nodes were added to the file of a one-node cluster', () => {
  async function createGrownProject() {
    const { folder, configure } = await createProject();
    configure(1);
    const first = spawnIntoPipe(folder);
    await first.logged('the cluster is serving');
    await first.stop();
    configure(3);
    return folder;
  }

  it.each(['info', 'error'])('spawn announces the cluster into a pipe at the log level %s', async (level) => {
    const { logged } = spawnIntoPipe(await createGrownProject(), '--log-level', level);
    await logged('the cluster is serving');
    await logged('The cluster was created without nodes 2 and 3');
  });

  it.runIf(HAS_TERMINAL)('spawn shows its banner in a terminal although warnings are off', async () => {
    const cwd = await createGrownProject();
    const terminal = startInTerminal([process.execPath, BIN, 'spawn', '--log-level', 'error'], { cwd });
    onTestFinished(terminal.close);
    await terminal.waitFor(/is serving\.[\s\S]*member add 2\n.*member add 3\n[\s\S]*to stop/);
    terminal.interrupt();
    await terminal.exited();
  });
});

describe('a closed output does not turn a stop into a kill', () => {
  it('if Ctrl-C ends the reader too, so that the archive gets every write', async () => {
    const { folder, address, configure } = await createProject();
    configure(1, { archive: { dir: 'archive' } });
    const { child, exitCode, logged } = spawnIntoPipe(folder);
    await logged('the cluster is serving');
    const config = ['--config', join(folder, 'cluster.json')];
    await expect.poll(async () => (await runCommandInProcess(['archive', 'status', ...config])).code).toBe(0);
    const store = connect({ nodes: [address] });
    for (let i = 0; i < 100; i++) await store.set(`item:${i}`, 'x');
    await store.close();
    child.stdout.destroy();
    child.kill('SIGINT');
    expect(await exitCode).toBe(0);
    const { stdout } = await runCommandInProcess(['export', ...config, '--at', 'latest', '--offline']);
    expect(stdout.match(/"item:\d+"/g)).toHaveLength(100);
  });

  it('if the first Ctrl-C comes after it', async () => {
    const { folder, configure } = await createProject();
    configure(3);
    const { child, exitCode, logged } = spawnIntoPipe(folder);
    await logged('the cluster is serving');
    const pidOf = async (id: number) => (await logged(`node ${id} started`)).nodePid as number;
    const [first, slow, quick] = [await pidOf(1), await pidOf(2), await pidOf(3)];
    child.stdout.destroy();
    process.kill(slow, 'SIGSTOP');
    // This node logs that it is stopping, which is the write that fails.
    process.kill(first, 'SIGTERM');
    await expect.poll(() => processExists(quick)).toBe(false);
    child.kill('SIGINT');
    process.kill(slow, 'SIGCONT');
    expect(await exitCode).toBe(0);
  });
});
