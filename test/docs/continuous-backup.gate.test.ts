import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { until } from '../support/cluster.ts';

/** Runs the commands in the `archived` fences of the backup guide. Each line shown must appear, ignoring numbers. */

const root = resolve(import.meta.dirname, '../..');
const BIN = join(root, 'bin/raftkv.js');
const withoutNumbers = (line: string) => line.replace(/\d[\d:.TZ+-]*/g, '#');

it('the backup guide sets up continuous backup and verifies the archive', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-guide-'));
  const block = await reservePorts(13);
  const ports = [...block.ports];
  const spawners: { readonly child: ChildProcess; log: string }[] = [];
  onTestFinished(async () => {
    for (const { child } of spawners) if (child.exitCode === null && child.kill()) await once(child, 'exit');
    block.release();
    rmSync(cwd, { recursive: true });
  });
  const run = async (args: readonly string[]) =>
    (await promisify(execFile)(process.execPath, [BIN, ...args], { cwd })).stdout;
  const metricsPort = ports.pop();
  /** Moves a new configuration off the default ports. */
  const useTestPorts = (name: string) => {
    const config = JSON.parse(readFileSync(join(cwd, name), 'utf8'));
    for (const node of config.nodes)
      [node.clientPort, node.peerPort, node.adminPort, node.httpPort] = ports.splice(0, 4);
    if (config.archive) config.archive.metricsPort = metricsPort;
    writeFileSync(join(cwd, name), JSON.stringify({ ...config, walSegmentBytes: 32 * 1024 * 1024 }));
  };
  const startSpawner = async (args: readonly string[]) => {
    const spawner = { child: spawn(process.execPath, [BIN, ...args], { cwd }), log: '' };
    spawner.child.stdout.on('data', (text) => (spawner.log += text));
    spawners.push(spawner);
    const isUp = () => ['archiving the log', 'the cluster is serving'].every((text) => spawner.log.includes(text));
    await until('the cluster', async () => isUp() || undefined);
  };

  const guide = readFileSync(join(root, 'docs/guides/backup-and-restore.md'), 'utf8');
  const fences = Array.from(guide.matchAll(/^```console archived\n([\s\S]*?)^```$/gm), ([, body]) => body).join('');
  for (const step of fences.split(/^\$ raftkv /m).slice(1)) {
    const [command = '', ...shown] = step.trimEnd().split('\n');
    const args = command.split(' ');
    const printed = args[0] === 'spawn' ? await startSpawner(args) : await run(args);
    if (args[0] === 'init') useTestPorts('cluster.json');
    for (const line of shown) expect(printed?.split('\n').map(withoutNumbers), command).toContain(withoutNumbers(line));
  }

  // The spawner restarts a killed archiver, which then serves its metrics again.
  const [first] = spawners;
  const pids = () =>
    Array.from(first?.log.matchAll(/"nodePid":(\d+),"msg":"archiver started"/g) ?? [], ([, pid]) => pid);
  process.kill(Number(pids()[0]), 'SIGKILL');
  await until('a new archiver', async () => pids()[1]);
  await until('its metrics', async () => {
    const metrics = await fetch(`http://127.0.0.1:${metricsPort}/metrics`).then((r) => r.text(), String);
    return /^raftkv_archive_last_index [1-9]/m.test(metrics) || undefined;
  });
  await expect(run(['archive', 'run'])).rejects.toMatchObject({ stderr: expect.stringContaining('Only one archiver') });
});
