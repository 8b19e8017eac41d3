import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join, resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

const parseLines = (text: string) =>
  text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));

it('the archive, changes, undo and log dump treat a sum with a bound like any other', async () => {
  const cluster = await startCluster({ nodes: 1, inProcess: true, settings: { archive: { dir: 'archive' } } });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster);
  const archiver = spawn(process.execPath, [BIN, 'archive', 'run', '--config', cluster.operatorFile], {
    stdio: 'ignore',
  });
  const archiverClosed = once(archiver, 'close');
  const stopArchiver = async () => {
    archiver.kill('SIGKILL');
    await archiverClosed;
  };
  onTestFinished(stopArchiver);
  await until('the archiver', async () => (await cluster.command('archive', 'status')).code === 0 || undefined);

  const client = connect({ nodes: cluster.addresses, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  const sell = (count: number) =>
    client.transact(async (transaction) => {
      transaction.set(`order:${count}`, 'paid');
      transaction.sum('stock', -count, { min: 0 });
    });
  await client.incr('stock', 10, { max: 99 });
  await expect(sell(11)).rejects.toMatchObject({ reason: 'OUT_OF_BOUNDS' });
  await sell(2);
  await expect(client.incr('stock', -9, { min: 0 })).rejects.toMatchObject({ reason: 'OUT_OF_BOUNDS' });
  expect(await cluster.metric(1, 'raftkv_writes_out_of_bounds_total')).toBe(2);
  expect(await client.add('stock', '1')).toBe(false);
  expect(await cluster.metric(1, 'raftkv_write_conflicts_total')).toBe(1);

  const listed = (await cluster.command('changes', '--json')).stdout;
  const changes = parseLines(listed);
  expect(changes.map(({ operation, key }) => `${operation} ${key}`)).toEqual([
    'incr stock',
    'set order:2',
    'decr stock',
  ]);
  const archive = ['--archive', join(cluster.folder, 'archive')];
  await expect
    .poll(async () => (await cluster.command('changes', ...archive, '--offline', '--json')).stdout, { interval: 250 })
    .toBe(listed);
  await stopArchiver();

  expect(await cluster.command('undo', '--change', changes[2].change, '--apply')).toMatchObject({ code: 0 });
  expect(await client.getMany(['stock', 'order:2', 'order:11'])).toEqual(new Map([['stock', '10']]));

  await client.close();
  await cluster.kill(1, 'SIGTERM');
  const dump = await runCommandInProcess(['log', 'dump', cluster.directory(1), '--json']);
  const commands = parseLines(dump.stdout).flatMap((entry) => entry.commands ?? []);
  expect(commands.filter(({ op }) => /sum/i.test(op)).map(({ op, key }) => `${op} ${key}`)).toEqual([
    'sumUp stock',
    'sumDown stock',
    'sumDown stock',
    'sumDown stock',
  ]);
});
