import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { findProjectMismatch } from '../../src/cli/admin/local-cluster.ts';
import { tlsSettingsFor } from '../../src/cli/files/new-config.ts';
import { UNIT_DATA_DIR } from '../../src/cli/terminal/options.ts';
import { loadConfig } from '../../src/config/load.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';

const ROOT = join(import.meta.dirname, '../..');
const PROGRAM = join(ROOT, 'bin/raftkv.js');
const PATIENCE = { timeout: 60_000, interval: 50 };
const OWN_ADDRESS = Object.values(networkInterfaces())
  .flat()
  .find((each) => each?.family === 'IPv4' && !each.internal)?.address;
const LAUNCHERS = {
  spawn: [PROGRAM, 'spawn'],
  node: [PROGRAM, 'node', '--id', '1'],
  startNode: [
    '--eval',
    `require(${JSON.stringify(join(ROOT, 'dist/library.cjs'))}).startNode({ id: 1, config: require('./cluster.json') })`,
  ],
};

const run = (project: string, line: string) =>
  runCommandInProcess([...line.split(' '), '--config', join(project, 'cluster.json')]);
const failure = (line: string, code: string) => ({
  code: line.startsWith('cli ') ? 65 : 1,
  stderr: expect.stringContaining(`(${code})`),
});

/** Creates a project with one node, and a copy of it. Neither has data. */
async function createProjects({ tls = false, host = '127.0.0.1' } = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-copied-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [original, copy] = [join(folder, 'original'), join(folder, 'copy')];
  mkdirSync(original);
  const file = join(original, 'cluster.json');
  const block = await reservePorts(3);
  onTestFinished(() => block.release());
  const [clientPort, peerPort, adminPort] = block.ports;
  const nodes = [{ id: 1, host, clientPort, peerPort, adminPort }];
  writeFileSync(file, JSON.stringify({ cluster: 'shop', nodes, ...(tls && { tls: tlsSettingsFor('certs') }) }));
  if (tls) expect(await run(original, `certs --out ${original}/certs`)).toMatchObject({ code: 0 });
  cpSync(original, copy, { recursive: true });
  return { original, copy };
}

async function start(project: string, launcher: keyof typeof LAUNCHERS) {
  const child = spawn(process.execPath, LAUNCHERS[launcher], { cwd: project, stdio: ['ignore', 'pipe', 'ignore'] });
  const exited = once(child, 'close');
  let output = '';
  child.stdout.on('data', (chunk) => {
    output += chunk;
  });
  const stop = async () => {
    child.kill();
    await exited;
  };
  onTestFinished(stop);
  await vi.waitFor(async () => expect(await run(project, 'status')).toMatchObject({ code: 0 }), PATIENCE);
  return { exited, output: () => output };
}

describe('a command in a copy of a project', () => {
  it.each(['spawn', 'startNode'] as const)(
    'refuses the TLS cluster that the original runs with %s',
    async (launcher) => {
      const { original, copy } = await createProjects({ tls: true });
      await start(original, launcher);
      for (const line of ['status', 'cli delete a --prefix --yes'])
        expect(await run(copy, line)).toMatchObject(failure(line, 'WRONG_CLUSTER'));
    },
  );

  it.runIf(OWN_ADDRESS)('recognizes the original on a network address of this machine', async () => {
    const { original, copy } = await createProjects({ host: OWN_ADDRESS ?? '' });
    const files = {
      directory: join(original, 'data/node-1'),
      config: join(original, 'cluster.json'),
      isDeployed: false,
    };
    mkdirSync(files.directory, { recursive: true });
    const { config } = loadConfig({ file: join(copy, 'cluster.json'), environment: {} });
    const check = (dataDir = config.dataDir) =>
      findProjectMismatch({ ...config, dataDir }, { nodeId: 1, files, readClusterId: async () => '' });
    expect(await check()).toContain(`started from ${files.config}`);
    expect(await check(UNIT_DATA_DIR)).toBeNull();
  });

  it("works as an operator's copy if `raftkv node` runs the TLS cluster", async () => {
    const { original, copy } = await createProjects({ tls: true });
    await start(original, 'node');
    for (const line of ['status', 'cli set a b']) expect(await run(copy, line)).toMatchObject({ code: 0 });
  });

  it('reports certificates from another CA as TLS_REFUSED', async () => {
    const { original, copy } = await createProjects({ tls: true });
    rmSync(join(copy, 'certs'), { recursive: true });
    await run(copy, `certs --out ${copy}/certs`);
    await start(original, 'node');
    const lines = ['status', 'member list', 'check', 'usage', 'usage --seconds 1', 'changes', 'slowlog', 'top --once'];
    for (const line of [...lines, 'cli get a', 'cli keys', `export ${copy}/out`, `snapshot save ${copy}/out`])
      expect.soft(await run(copy, line), line).toMatchObject(failure(line, 'TLS_REFUSED'));
  });
});

describe.skipIf(process.platform === 'win32')('raftkv spawn', () => {
  it('exits when its project has been renamed', async () => {
    const { original } = await createProjects();
    const { exited, output } = await start(original, 'spawn');
    renameSync(original, `${original}-renamed`);
    expect(await exited).toEqual([1, null]);
    expect(output()).toContain('cluster.json was moved or deleted');
  });
});
