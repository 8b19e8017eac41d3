/** Runs `backup.sh` of docs/guides/backup-and-restore.md against a real cluster. */
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { blocksOf } from './trials/guide-code.ts';
import { ROOT } from './trials/trial.ts';

const DIRECTORY = `my "old" back_ups *`;

let cluster: Cluster;
showLogOfFailure(() => cluster);

const pathOf = (...names: string[]) => join(cluster.folder, ...names);
const backups = () => readdirSync(pathOf(DIRECTORY)).sort();

beforeEach(async () => {
  cluster = await startCluster({ inProcess: true });
  await (await cluster.connect(1)).set('order', 'paid');
  for (const name of [DIRECTORY, 'bin']) mkdirSync(pathOf(name));
  symlinkSync(join(ROOT, 'bin/raftkv.js'), pathOf('bin/raftkv'));
  const [script = ''] = blocksOf('backup-and-restore', /^# backup\.sh /m);
  writeFileSync(pathOf('bin/backup.sh'), script, { mode: 0o755 });
  writeFileSync(pathOf('bin/date'), '#!/bin/sh\necho "$NOW"\n', { mode: 0o755 });
});
afterEach(() => cluster.stop());

/** @param now is what `date` prints for the script */
function backUp(now: string, directory = DIRECTORY): Promise<{ code: unknown; stderr: string }> {
  const PATH = [pathOf('bin'), dirname(process.execPath), process.env['PATH']].join(delimiter);
  const env = { PATH, NOW: now, RAFTKV_CONFIG: cluster.operatorFile };
  return new Promise((done) => {
    execFile(pathOf('bin/backup.sh'), [directory], { cwd: cluster.folder, env }, (error, _, stderr) =>
      done({ code: error === null ? 0 : error.code, stderr }),
    );
  });
}

/** Leaves a real backup of 2030-01-14, and files that stand for those of the 13 days before it. */
async function fillDirectory(): Promise<string[]> {
  expect(await backUp('2030-01-14_020000')).toEqual({ code: 0, stderr: '' });
  const [newest = ''] = backups();
  for (let day = 1; day < 14; day++)
    writeFileSync(pathOf(DIRECTORY, newest.replace('01-14', `01-${String(day).padStart(2, '0')}`)), '');
  return backups();
}

it('deletes only the oldest day, even after missed nights and with two runs at once', async () => {
  const [, ...kept] = await fillDirectory();
  expect(await backUp('2030-06-01_020000')).toEqual({ code: 0, stderr: '' });
  const results = await Promise.all([backUp('2030-06-01_030000'), backUp('2030-06-01_030001')]);
  expect(results.map(({ code }) => code)).toEqual([0, 0]);
  expect(backups()).toEqual([...kept, ...Array(3).fill(expect.stringMatching(/^nightly_2030-06-01_/))]);
  const newest = pathOf(DIRECTORY, backups().at(-1) ?? '');
  const { stdout } = await promisify(execFile)(process.execPath, [pathOf('bin/raftkv'), 'export', '--backup', newest]);
  expect(stdout).toContain('"paid"');
});

it('fails and keeps every backup after the nodes have formed an empty cluster', async () => {
  const before = await fillDirectory();
  for (const { id } of cluster.nodes) await cluster.kill(id);
  for (const { id } of cluster.nodes) rmSync(cluster.directory(id), { recursive: true });
  await cluster.heal();
  await (await cluster.connect(1)).set('order', 'written to the empty cluster');
  for (const night of ['2030-01-15_020000', '2030-01-16_020000'])
    expect(await backUp(night)).toEqual({ code: 1, stderr: expect.stringContaining('restore the newest backup') });
  expect(backups()).toEqual(before);

  for (const name of before) rmSync(pathOf(DIRECTORY, name));
  expect(await backUp('2030-01-17_020000'), 'once the old backups are gone').toEqual({ code: 0, stderr: '' });
});

it('fails and keeps every backup if the directory is missing or the cluster is down', async () => {
  const before = await fillDirectory();
  for (const directory of ['', 'missing']) expect((await backUp('2030-01-15_020000', directory)).code).not.toBe(0);
  for (const { id } of cluster.nodes) await cluster.kill(id);
  expect((await backUp('2030-01-15_020000')).code).not.toBe(0);
  expect(backups()).toEqual(before);
});
