import { syncBuiltinESMExports } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import tty from 'node:tty';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import * as prompt from '../../../../src/cli/terminal/prompt.ts';
import * as applying from '../../../../src/undo/apply.ts';
import type { Cluster } from '../../../support/cluster.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import type { MemcachedClient } from '../../../support/memcached-client.ts';
import { startClusterWithUsers } from './cluster-with-users.ts';

let cluster: Cluster;
let shop: MemcachedClient;
let deploy: MemcachedClient;
beforeAll(async () => {
  const started = await startClusterWithUsers();
  cluster = started.cluster;
  [shop, deploy] = [await started.connectAs('shop'), await started.connectAs('deploy')];
});
afterAll(() => cluster?.stop());

function useTerminal({ showsOutput }: { showsOutput: boolean }): void {
  const isatty = vi.spyOn(tty, 'isatty').mockImplementation((descriptor) => descriptor === 0);
  syncBuiltinESMExports();
  onTestFinished(() => {
    isatty.mockRestore();
    syncBuiltinESMExports();
  });
  for (const stream of [process.stdout, process.stderr]) {
    const { isTTY } = stream;
    stream.isTTY = stream === process.stderr && showsOutput;
    onTestFinished(() => {
      stream.isTTY = isTTY;
    });
  }
}

let shops = 0;

/** Takes an order in a new shop, and then sets its stock to 0 by mistake. */
async function mistakeAfterCheckout() {
  const [stock, order] = [`${++shops}:stock`, `${shops}:order`];
  await shop.set(stock, '5');
  await sleep(5);
  const selection = ['--prefix', stock, '--since', new Date().toISOString()];
  await sleep(5);
  await shop.request('begin\r\n');
  shop.send(`decr ${stock} 1\r\nset ${order} 0 0 4\r\npaid\r\ncommit\r\n`);
  for (let replies = 0; replies < 3; replies++) await shop.reply();
  await deploy.set(stock, '0');
  return {
    stock,
    selection,
    undo: (...args: string[]) => cluster.command('undo', ...selection, ...args),
    state: async () => [await shop.get(stock), await shop.get(order)],
  };
}

const runPrinted = (command: string) => runCommandInProcess(command.split(' ').slice(1));

describe('an undo that reaches outside --prefix', () => {
  it('is refused in a script, until the selection is narrowed', async () => {
    const { undo, state } = await mistakeAfterCheckout();
    for (const args of [[], ['--apply'], ['--apply', '--force'], ['--apply', '--json']]) {
      const { code, stdout, stderr } = await undo(...args);
      expect([code, stderr]).toEqual([1, expect.stringContaining('1 item outside --prefix; nothing was changed')]);
      expect(stdout).toContain(':order');
      expect(stdout).not.toMatch(/raftkv undo|"applied": true/);
    }
    expect(await state()).toEqual(['0', 'paid']);
    expect(await undo('--apply', '--user', 'deploy')).toMatchObject({ code: 0 });
    expect(await state()).toEqual(['4', 'paid']);
  });

  it('goes ahead in a script that names the changes instead of the prefix', async () => {
    const { selection, state } = await mistakeAfterCheckout();
    const lines = (await cluster.command('changes', ...selection, '--json')).stdout.trim().split('\n');
    const ids = lines.map((line) => JSON.parse(line).change).join();
    expect(await cluster.command('undo', '--change', ids, '--apply')).toMatchObject({ code: 0 });
    expect(await state()).toEqual(['5', null]);
  });

  it('in a terminal, goes ahead from the command that its preview printed, once confirmed', async () => {
    const { undo, state } = await mistakeAfterCheckout();
    vi.spyOn(prompt, 'confirm').mockResolvedValue(true);
    useTerminal({ showsOutput: true });
    expect(await runPrinted(JSON.parse((await undo('--json')).stdout).rerunCommand)).toMatchObject({ code: 0 });
    expect(await state()).toEqual(['5', null]);
  });

  it.each([
    ['y', 0, ['5', null]],
    ['', 1, ['0', 'paid']],
    [null, 1, ['0', 'paid']],
  ])('in a terminal, obeys the answer %j', async (answer, code, expected) => {
    const { undo, state } = await mistakeAfterCheckout();
    const { confirm } = prompt;
    const asked = vi.spyOn(prompt, 'confirm').mockImplementation((question) => confirm(question, async () => answer));
    useTerminal({ showsOutput: true });
    await undo();
    expect(await undo('--apply')).toMatchObject({ code });
    expect(asked.mock.calls).toEqual([['Also change 1 item outside --prefix?']]);
    expect(await state()).toEqual(expected);
  });

  it('is refused if the question would go into a file', async () => {
    const { undo, state } = await mistakeAfterCheckout();
    vi.spyOn(prompt, 'confirm').mockResolvedValue(true);
    useTerminal({ showsOutput: false });
    expect(await undo('--apply')).toMatchObject({ code: 1 });
    expect(await state()).toEqual(['0', 'paid']);
  });
});

describe('a conflict', () => {
  it('fails the undo and the printed commands, but not a preview', async () => {
    const { stock, undo } = await mistakeAfterCheckout();
    const { rerunCommand, revertCommand } = JSON.parse((await undo('--user', 'deploy', '--apply', '--json')).stdout);
    await shop.set(stock, '3');
    for (const command of [rerunCommand, revertCommand])
      expect(await runPrinted(command)).toMatchObject({ code: 1, stderr: expect.stringContaining('incomplete') });
    expect(await undo('--user', 'deploy', '--apply')).toMatchObject({ code: 1 });
    expect(await undo('--user', 'deploy')).toMatchObject({ code: 0 });
  });

  it('fails the command that `cli delete --prefix` printed', async () => {
    await shop.set('deleted:1', 'old');
    const { stdout } = await cluster.command('cli', 'delete', '--prefix', 'deleted:', '--yes', '--json');
    await shop.set('deleted:1', 'new');
    expect(await runPrinted(JSON.parse(stdout).undoCommand)).toMatchObject({ code: 1 });
  });

  it('fails the undo if it arises meanwhile', async () => {
    const { stock, undo } = await mistakeAfterCheckout();
    const { applyUndo } = applying;
    vi.spyOn(applying, 'applyUndo').mockImplementationOnce(async (...args) => {
      await shop.set(stock, '3');
      return applyUndo(...args);
    });
    const { code, stdout } = await undo('--user', 'deploy', '--apply');
    expect([code, stdout]).toEqual([1, expect.stringContaining('writes during the undo')]);
  });
});

it('advises --split-transactions before --force if the conflict is another key of the transaction', async () => {
  const checkOut = async (client: MemcachedClient, order: string) => {
    await client.request('begin\r\n');
    client.send(`incr split-total 1\r\nset split:${order} 0 0 4\r\npaid\r\ncommit\r\n`);
    for (let replies = 0; replies < 3; replies++) await client.reply();
  };
  await shop.set('split-total', '0');
  await checkOut(deploy, 'bad');
  await checkOut(shop, 'good');
  const selection = ['--user', 'deploy', '--prefix', 'split:', '--since', '1h'];
  const { stdout } = await cluster.command('undo', ...selection);
  expect(stdout.match(/--split-transactions|--force/g)).toEqual(['--split-transactions', '--force']);

  expect(await cluster.command('undo', ...selection, '--split-transactions', '--apply')).toMatchObject({ code: 0 });
  const state = { bad: await shop.get('split:bad'), good: await shop.get('split:good') };
  expect({ ...state, total: await shop.get('split-total') }).toEqual({ bad: null, good: 'paid', total: '2' });
});

describe('an undo whose --prefix contains *', () => {
  it('is refused if it selects nothing', async () => {
    await shop.set('gone:1', 'x');
    await deploy.request('delete gone:1\r\n');
    for (const args of [[], ['--apply'], ['--apply', '--json']]) {
      const result = await cluster.command('undo', '--user', 'deploy', '--prefix', 'gone:*', ...args);
      const stderr = expect.stringMatching(/"gone:\*".*not a wildcard/);
      expect(result).toMatchObject({ code: 1, stdout: '', stderr });
    }
    const inTheMiddle = await cluster.command('undo', '--user', 'deploy', '--prefix', 'g*:1', '--apply');
    expect(inTheMiddle).toMatchObject({ code: 1, stderr: expect.stringContaining('not a wildcard') });
    expect(await shop.get('gone:1')).toBeNull();
  });

  it('restores keys that contain the *', async () => {
    await shop.set('kept:*1', 'x');
    await deploy.request('delete kept:*1\r\n');
    const { code } = await cluster.command('undo', '--user', 'deploy', '--prefix', 'kept:*', '--apply');
    expect({ code, value: await shop.get('kept:*1') }).toEqual({ code: 0, value: 'x' });
  });
});

it('raftkv changes refuses a --prefix that ends in * and selects nothing, but not such a key', async () => {
  const refusal = { code: 1, stdout: '', stderr: expect.stringContaining('not a wildcard') };
  expect(await cluster.command('changes', '--prefix', 'none:*')).toMatchObject(refusal);
  expect(await cluster.command('changes', 'none:*')).toMatchObject({ code: 0 });
});
