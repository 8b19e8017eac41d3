import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster, until, untilHighestLevel } from '../../../support/cluster.ts';
import { fill } from '../../../support/stored-data.ts';

/** Runs the commands as processes, for what depends on signals, pipes and a real archiver. */

const BIN = resolve(import.meta.dirname, '../../../../bin/raftkv.js');
const ITEMS = 60_000;

it('undoes a flush from the archive in two runs with an interruption, and restores a moment without the cluster', async () => {
  const cluster = await startCluster({ nodes: 1, settings: { archive: { dir: 'archive' } } });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster);
  const scratch = join(cluster.folder, 'scratch');
  mkdirSync(scratch);
  const start = (...args: string[]) => {
    const env = { ...process.env, TMPDIR: scratch };
    const child = spawn(process.execPath, [BIN, ...args, '--config', cluster.operatorFile], { env });
    onTestFinished(() => void child.kill('SIGKILL'));
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
    return { child, result: once(child, 'close').then(([code]) => ({ code, output })) };
  };
  const archiver = start('archive', 'run');
  const untilArchived = () =>
    until('the archiver', async () => (await cluster.command('archive', 'status')).code === 0 || undefined);
  await untilArchived();

  await fill([cluster.node(1).clientPort], ITEMS, (i) => ({ key: `item:${i}`, value: `${i}` }));
  await sleep(5);
  const beforeFlush = new Date().toISOString();
  await sleep(5);
  const client = await cluster.connect(1);
  const countItems = async () => Number(/curr_items (\d+)/.exec(await client.request('stats\r\n', 'block'))?.[1]);
  await client.request('flush_all\r\n');
  await untilArchived();
  const { change } = JSON.parse((await cluster.command('changes', '--since', beforeFlush, '--json')).stdout);

  const archive = join(cluster.folder, 'archive');
  /** Pastes the command printed below `heading` into a shell in another directory. */
  const paste = async (output: string, heading: string) => {
    const [, args] = new RegExp(`${heading}.*:\n  raftkv (.*)`).exec(output) ?? [];
    expect(args).toContain('--archive');
    return (await promisify(execFile)('sh', ['-c', `"$0" "$1" ${args}`, process.execPath, BIN], { cwd: scratch }))
      .stdout;
  };
  const first = start('undo', '--change', change, '--archive', relative('.', archive), '--apply');
  while ((await countItems()) === 0 && first.child.exitCode === null);
  // Hold the node, so that the undo cannot finish before the signal arrives.
  cluster.pause(1);
  first.child.kill('SIGINT');
  await sleep(100);
  cluster.resume(1);
  const interrupted = await first.result;
  const restored = await countItems();
  expect(first.child.signalCode).toBe('SIGINT');
  expect(interrupted.output).toContain('The undo is incomplete');
  expect(interrupted.output).toContain(`Restored ${restored.toLocaleString('en-US')} items`);
  const second = await paste(interrupted.output, 'To finish');
  expect(second).toContain(`Already in the earlier state: ${restored.toLocaleString('en-US')} items`);
  expect(await countItems()).toBe(ITEMS);
  const reverted = await paste(second, 'To revert');
  expect(await countItems()).toBe(restored);
  await paste(reverted, 'To revert');
  expect(await countItems()).toBe(ITEMS);

  await client.set('last', 'write');
  await until('the last write in the archive', async () => {
    const { stdout } = await promisify(execFile)(
      process.execPath,
      [BIN, 'changes', 'last', '--archive', '../archive'],
      {
        cwd: scratch,
      },
    );
    return stdout.includes('set last') || undefined;
  });
  archiver.child.kill('SIGTERM');
  await archiver.result;
  await cluster.kill(1);
  for (const [at, items] of [
    [beforeFlush, ITEMS],
    ['latest', ITEMS + 1],
  ]) {
    const raftkv = `"${process.execPath}" "${BIN}"`;
    const script = `${raftkv} snapshot save --at ${at} --archive ../archive - | ${raftkv} snapshot inspect --json -`;
    const { stdout } = await promisify(execFile)('sh', ['-c', script], {
      cwd: scratch,
      env: { ...process.env, TMPDIR: scratch },
    });
    expect(JSON.parse(stdout)).toMatchObject({ cluster: 'test', items });
  }
  expect(await start('undo', '--change', change, '--apply').result).toMatchObject({ code: 1 });
  expect(readdirSync(scratch)).toEqual([]);
});
