import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { RaftkvError } from '../../../../src/base/errors.ts';
import * as signals from '../../../../src/cli/terminal/signals.ts';
import * as applying from '../../../../src/undo/apply.ts';
import { type Cluster, createCluster, until } from '../../../support/cluster.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import type { MemcachedClient } from '../../../support/memcached-client.ts';
import { startClusterWithUsers } from './cluster-with-users.ts';

/** Runs the command that is printed below `heading`, with the arguments that a real shell reads from it. */
async function runPrinted(output: string, heading: string): Promise<string> {
  const [, line] = new RegExp(`${heading}.*:\n  raftkv (.*)`).exec(output) ?? [];
  expect(line, output).toBeDefined();
  const args = execFileSync('bash', ['-c', `printf '%s\\0' ${line}`], { encoding: 'utf8' }).split('\0');
  const { code, stdout, stderr } = await runCommandInProcess(args.slice(0, -1));
  expect(code, stderr).toBe(0);
  return stdout;
}

/** Calls `listener` between each response to a write of the undo and its processing. */
function afterEachResponse(listener: () => unknown): void {
  const { applyUndo } = applying;
  const spy = vi.spyOn(applying, 'applyUndo').mockImplementation((groups, job) => {
    spy.mockRestore();
    const send: typeof job.sender.send = async (...args) => {
      const reply = await job.sender.send(...args);
      if (args[2] !== 'read') await listener();
      return reply;
    };
    return applyUndo(groups, { ...job, sender: { send } });
  });
}

afterEach(() => void vi.restoreAllMocks());

describe.each(['no logins', "the undo's own login"])('next to a client with %s', { tags: 'long' }, (logins) => {
  let cluster: Cluster;
  let client: MemcachedClient;
  beforeAll(async () => {
    if (logins === 'no logins') {
      cluster = await createCluster({ nodes: 1, inProcess: true });
      await cluster.heal();
      await until(
        'transactions',
        async () => (await (await cluster.connect(1)).request('begin\r\n')) === 'OK' || undefined,
      );
      client = await cluster.connect(1);
    } else {
      const started = await startClusterWithUsers();
      cluster = started.cluster;
      client = await started.connectAs('ops');
    }
  });
  afterAll(() => cluster?.stop());

  const set = (key: string) => client.request(`ms ${Buffer.from(key).toString('base64')} 1 b\r\nx\r\n`);
  const keysOf = async (prefix: string): Promise<string[]> =>
    JSON.parse((await cluster.command('cli', 'keys', prefix, '--json')).stdout);
  /** Creates more keys than two transactions can delete, and one that no transaction can. */
  const fill = async (prefix: string) => {
    await Promise.all([set(`${prefix} spaced`), ...Array.from({ length: 2100 }, (_, i) => set(`${prefix}${i}`))]);
    return keysOf(prefix);
  };

  it.each([`it's $HOME "é"*`, '-V', "esc\x1b\t'\\1"])(
    'a rerun for the prefix %j spares newer writes',
    async (prefix) => {
      await set(`${prefix}bad`);
      const preview = await cluster.command('undo', `--prefix=${prefix}`, '--since', '1h');
      await set(`${prefix}good`);
      const applied = await runPrinted(preview.stdout, 'To undo exactly');
      expect(applied).toMatch(/To repeat.*Deleted 1 item .*\n[^\n]*bad/s);
      await set(`${prefix}later`);
      expect(await runPrinted(applied, 'To repeat')).toContain('Nothing to restore');
    },
  );

  it('a rerun spares a newer write even if its time is within --until', async () => {
    await set('tie:bad');
    const { stdout } = await cluster.command('undo', '--prefix', 'tie:');
    await set('tie:good');
    await runPrinted(stdout.replace(/--until \S+/, '--until 2999-01-01'), 'To undo exactly');
    expect(await keysOf('tie:')).toEqual(['tie:good']);
  });

  it('the revert command spares writes made during the undo', async () => {
    const expected = await fill('busy:');
    afterEachResponse(() => {
      const key = `busy:new${expected.length}`;
      expected.push(key);
      return set(key);
    });
    const { stdout } = await cluster.command('undo', '--prefix', 'busy:', '--apply');
    expect(await keysOf('busy:')).toEqual(expected.filter((key) => key.includes('new')));
    await runPrinted(stdout, 'To revert');
    expect((await keysOf('busy:')).sort()).toEqual(expected.sort());
  });

  it('the revert command of a failed undo covers writes whose responses were lost', async () => {
    const expected = await fill('failed:');
    afterEachResponse(() => Promise.reject(new RaftkvError('OUTCOME_UNKNOWN', 'no response')));
    const { code, stdout, stderr } = await cluster.command('undo', '--prefix', 'failed:', '--apply');
    expect([code, stderr]).toEqual([1, expect.stringContaining('OUTCOME_UNKNOWN')]);
    expect(await keysOf('failed:')).not.toEqual(expected);
    await runPrinted(stdout, 'To revert');
    expect(await keysOf('failed:')).toEqual(expected);
  });

  it('an interrupted undo can be finished, and both runs reverted', async () => {
    const expected = await fill('stopped:');
    const watch = vi.spyOn(signals, 'onFirstInterruption');
    afterEachResponse(() => watch.mock.lastCall?.[0]('SIGINT', 'SIGINT'));
    const { code, stdout, stderr } = await cluster.command('undo', '--prefix', 'stopped:', '--apply');
    expect(code).toBe(1);
    const finished = await runPrinted(stdout, 'To finish');
    expect(await keysOf('stopped:')).toEqual([]);
    for (const output of [finished, stderr]) await runPrinted(output, 'To revert');
    expect(await keysOf('stopped:')).toEqual(expected);
  });

  it('the preview starts with counts, deletions and keys outside --prefix', async () => {
    await client.set('stock:1', '5');
    await sleep(5);
    const args = ['undo', '--prefix', 'stock:', '--since', new Date().toISOString()];
    await sleep(5);
    await client.request('begin\r\n');
    client.send('decr stock:1 1\r\nset orders:1 0 0 1\r\nx\r\ncommit\r\n');
    for (let replies = 0; replies < 3; replies++) await client.reply();
    expect((await cluster.command(...args)).stdout.split('\n').slice(2, 9)).toEqual([
      'PREFIX   RECREATE  OVERWRITE  DELETE  CONFLICT  SKIP',
      'orders:         -          -       1         -     -',
      'stock:          -          1       -         -     -',
      '',
      'Warning: this undo deletes 1 item.',
      'Warning: this undo changes 1 item outside --prefix, to keep transactions whole:',
      '  orders:1  delete',
    ]);
    expect(JSON.parse((await cluster.command(...args, '--json', '--split-transactions')).stdout)).toMatchObject({
      outsidePrefix: 0,
      rerunCommand: expect.stringContaining('--split-transactions'),
    });
    expect(JSON.parse((await cluster.command(...args, '--json', '--apply')).stdout)).toMatchObject({
      applied: false,
      prefixes: [
        { prefix: 'orders:', delete: 1 },
        { prefix: 'stock:', overwrite: 1 },
      ],
      outsidePrefix: 1,
      rerunCommand: null,
      revertCommand: null,
      keys: expect.arrayContaining([{ key: 'orders:1', outcome: 'deleted', outsidePrefix: true }]),
    });
  });
});
