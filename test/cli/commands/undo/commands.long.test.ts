import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { readBackup } from '../../../../src/cli/history/backup-file.ts';
import { connect } from '../../../../src/client/main.ts';
import { tryLock } from '../../../../src/coordination/main.ts';
import { reservePorts } from '../../../../src/library/ports.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../../../support/cluster.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import type { MemcachedClient } from '../../../support/memcached-client.ts';
import { showErrorsInTerminal } from '../../../support/standard-streams.ts';
import { passwordOf } from '../../../support/users.ts';
import { startClusterWithUsers } from './cluster-with-users.ts';

let cluster: Cluster;
let shop: MemcachedClient;
let deploy: MemcachedClient;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  const started = await startClusterWithUsers();
  cluster = started.cluster;
  [shop, deploy] = [await started.connectAs('shop'), await started.connectAs('deploy', 2)];
});
afterAll(() => cluster?.stop());

/** Returns a time that is later than all earlier writes, and earlier than all later ones. */
async function moment(): Promise<string> {
  await sleep(5);
  const time = new Date().toISOString();
  await sleep(5);
  return time;
}

async function changes(...args: string[]) {
  const { stdout } = await cluster.command('changes', '--json', ...args);
  return stdout.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
}

async function undo(...args: string[]) {
  const { code, stdout, stderr } = await cluster.command('undo', '--json', ...args);
  expect(stdout, stderr).not.toBe('');
  const report = JSON.parse(stdout);
  expect(code, stderr).toBe(report.applied && report.counts.conflict > 0 ? 1 : 0);
  return report;
}

const base64 = (key: string) => Buffer.from(key, 'latin1').toString('base64');

describe('raftkv undo', () => {
  it('repairs a flush_all in a shop under load, keeping every order from before and after', {
    tags: 'long',
  }, async () => {
    const store = connect({ nodes: cluster.addresses, user: 'shop', password: passwordOf('shop'), timeoutMs: 60_000 });
    onTestFinished(() => store.close());
    const orders = new Map<string, string>();
    let nextOrder = 0;
    let isOpen = true;
    const customers = Array.from({ length: 16 }, async () => {
      while (isOpen) {
        const key = `orders:${nextOrder++}`;
        await store.set(key, `paid ${key}`);
        orders.set(key, `paid ${key}`);
        if (orders.size > 1500) await sleep(20);
      }
    });
    const untilOrders = (count: number) => until(`${count} orders`, async () => orders.size >= count || undefined);
    try {
      await untilOrders(1200);
      await deploy.request('flush_all\r\n');
      await untilOrders(orders.size + 100);
      expect(await store.get('orders:0')).toBeNull();
      const [flush] = await changes('--user', 'deploy');
      expect(flush).toMatchObject({ operation: 'flush_all', user: 'deploy' });

      const expected = { atomic: false, counts: { restored: flush.items, conflict: 0 } };
      expect(await undo('--change', flush.change)).toMatchObject({ ...expected, applied: false });
      expect(await store.get('orders:0')).toBeNull();
      expect(await undo('--change', flush.change, '--apply')).toMatchObject({ ...expected, applied: true });
      expect((await undo('--change', flush.change, '--apply')).counts).toMatchObject({
        restored: 0,
        unchanged: flush.items,
      });
    } finally {
      isOpen = false;
      await Promise.all(customers);
    }
    const found = new Map<string, string>();
    for await (const [key, { value }] of store.entries('orders:')) found.set(key, value.toString());
    expect(found).toEqual(orders);
  });

  it("reverts one user's overwrites of config:* and keeps everyone else's writes", async () => {
    for (const key of ['a', 'b', 'c', 'd']) await shop.set(`config:${key}`, 'good', { flags: 7, exptime: 3600 });
    const since = await moment();
    for (const key of ['a', 'b', 'new']) await deploy.set(`config:${key}`, 'bad');
    await shop.set('config:d', 'by shop');
    await deploy.request('delete config:c\r\n');
    await deploy.set('release', 'v2');
    await shop.set('config:b', 'hotfix');

    const report = await undo('--user', 'deploy', '--prefix', 'config:', '--since', since, '--apply');
    expect(report).toMatchObject({ atomic: true, changes: 4, counts: { restored: 2, deleted: 1, conflict: 1 } });
    expect(report.keys.at(-1)).toMatchObject({ key: 'config:b', cause: { user: 'shop', operation: 'set' } });
    const found = await shop.gets('config:a', 'config:b', 'config:c', 'config:d', 'config:new', 'release');
    expect(found.map(({ key, value, flags }) => `${key} ${value} ${flags}`)).toEqual([
      'config:a good 7',
      'config:b hotfix 0',
      'config:c good 7',
      'config:d by shop 0',
      'release v2 0',
    ]);
    expect(await shop.request('mg config:c t\r\n')).toMatch(/^HD t3[56]\d\d$/);
  });

  it('restores, overwrites and deletes keys with any bytes, and a value of the maximum size', {
    tags: 'long',
  }, async () => {
    const bytes = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte));
    const keys = [...bytes.map((byte) => `k${byte}`), 'noreply', ' '.repeat(250)];
    const store = (key: string, value: string) =>
      deploy.request(`ms ${base64(key)} ${value.length} b F3\r\n${value}\r\n`);
    const remove = (key: string) => deploy.request(`md ${base64(key)} b\r\n`);
    const roundTrip = async (mistake: (key: string) => Promise<string>) => {
      const since = await moment();
      await Promise.all(keys.map(mistake));
      return (await undo('--since', since, '--apply')).counts;
    };
    expect(await roundTrip((key) => store(key, 'new'))).toMatchObject({ deleted: keys.length });
    await Promise.all(keys.map((key) => store(key, `\r\n${key}`)));
    expect(await roundTrip(remove)).toMatchObject({ restored: keys.length });
    const since = await moment();
    expect(await roundTrip((key) => store(key, 'bad'))).toMatchObject({ restored: keys.length });
    expect((await undo('--since', since)).counts).toMatchObject({ restored: 0, unchanged: keys.length });

    const large = 'é'.repeat(1024 * 1024 - 100);
    for (const key of ['large1', 'large2']) expect(await shop.set(key, large)).toBe('STORED');
    const beforeLarge = await moment();
    for (const key of ['large1', 'large2']) await deploy.set(key, `${large}!`);
    expect(await undo('--since', beforeLarge, '--apply')).toMatchObject({ atomic: false, counts: { restored: 2 } });
    expect((await shop.get('large2')) === large).toBe(true);
  });

  it('reports the locks that it leaves alone', async () => {
    const store = connect({ nodes: cluster.addresses, user: 'shop', password: passwordOf('shop') });
    onTestFinished(() => store.close());
    const lock = await tryLock(store, 'held:job', { ttlSeconds: 600 });
    onTestFinished(async () => void (await lock?.release()));
    expect((await undo('--prefix', 'held:')).counts).toMatchObject({ locks: 1, deleted: 0 });
    expect((await cluster.command('undo', '--prefix', 'held:')).stdout).toMatch(/^Locks, .*: 1 item/m);
  });

  it.each([
    [[], 2, 'select the changes to undo'],
    [['--prefix', '', '--until', '1m'], 2, 'select the changes to undo'],
    [['--prefix', '', '--since', '1h'], 2, '--prefix is empty'],
    [['--prefix', '', '--user', 'shop'], 2, '--prefix is empty'],
    [['--user', '', '--since', '1h'], 2, '--user is empty'],
    [['--change', '', '--since', '1h'], 2, 'empty item'],
    [['--session', '', '--since', '1h'], 2, 'empty item'],
    [['--until', '', '--since', '1h'], 2, 'ISO 8601'],
    [['--change', '12'], 2, 'not a change id'],
    [['--since', 'yesterday'], 2, 'ISO 8601'],
    [['--since', '1m', '--until', '2m'], 2, 'is later than --until'],
    [['--change', '1.7'], 1, 'the history has no change 1.7'],
    [['--change', '99999999.0'], 1, 'HISTORY_UNAVAILABLE'],
  ])('rejects %j', async (args, code, message) => {
    expect(await cluster.command('undo', '--apply', ...args)).toEqual({
      code,
      stdout: '',
      stderr: expect.stringContaining(message),
    });
  });
});

describe('raftkv changes', () => {
  it('lists touches, transactions and the deletion by a rejected set, but no command without an effect', async () => {
    const since = await moment();
    await shop.set('log:a', '1');
    await shop.set('log:a', '1');
    await shop.store('add', 'log:a', '2');
    await shop.request('touch log:a 100\r\n');
    await shop.request('begin\r\n');
    shop.send('incr log:a 1\r\nset log:b 0 0 1\r\nx\r\ncommit\r\n');
    for (let replies = 0; replies < 3; replies++) await shop.reply();
    expect(await shop.set('log:b', 'x'.repeat(1024 * 1024))).toContain('too large');
    const listed = await changes('--since', since, '--values');
    expect(listed).toMatchObject([
      { operation: 'set', key: 'log:a', user: 'shop', old: null, new: { value: '1' } },
      { operation: 'touch', new: { value: '1', expiresAt: expect.any(String) } },
      { operation: 'incr', transaction: true, new: { value: '2' } },
      { operation: 'set', transaction: true, change: listed[2].change },
      { key: 'log:b', old: { value: 'x' }, new: null },
    ]);
    expect(await changes('log:a', '--since', listed[1].time, '--until', listed[1].time)).toContainEqual(
      expect.objectContaining({ change: listed[1].change }),
    );
  });

  it('escapes keys and values for terminals, and encodes binary ones in JSON', async () => {
    const since = await moment();
    await deploy.request(`ms ${base64('esc:\x1b[2J\nfake')} 3 b\r\n\xff\x9b"\r\n`);
    const key = String.raw`"esc:\u001b[2J\nfake"`;
    const { stdout } = await cluster.command('changes', '--since', since, '--values');
    expect(stdout).toContain(`ms ${key}\n    old: (none)\n    new: ${String.raw`"\xff\x9b\x22"`}\n`);
    expect((await cluster.command('undo', '--since', since)).stdout).toContain(`\n  ${key}\n`);
    expect(await changes('--since', since, '--values')).toMatchObject([
      { key: 'esc:\x1b[2J\nfake', new: { valueBase64: base64('\xff\x9b"') } },
    ]);
  });

  it('says so if nothing matches, and rejects a time span in the future', async () => {
    expect(await cluster.command('changes', '--user', 'nobody')).toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('No changes match'),
    });
    expect(await cluster.command('changes', '--since', '2999-01-01')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('outside the restorable range'),
    });
  });
});

describe('a selector that may not mean what it says', () => {
  it.each(
    [['changes'], ['changes', '--prefix'], ['undo', '--prefix'], ['usage'], ['cli', 'keys'], ['cli', 'list']].map(
      (args) => [args],
    ),
  )('%j explains that * is not a wildcard, unless a key has one', { tags: 'long' }, async (args) => {
    showErrorsInTerminal();
    await shop.set('star:*', '1');
    expect((await cluster.command(...args, 'st*')).stderr).toContain('* is not a wildcard');
    expect((await cluster.command(...args, 'star:*')).stderr).not.toContain('wildcard');
  });

  it('is shown unchanged in a terminal if it looks like a command', async () => {
    await shop.request(`ms ${Buffer.from('note: run raftkv status first').toString('base64')} 1 b\r\nx\r\n`);
    showErrorsInTerminal();
    vi.stubEnv('PATH', '');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect((await cluster.command('undo', '--prefix', 'note:')).stdout).toContain(
      '\n  "note: run raftkv status first"',
    );
  });

  it('is rejected if it is empty, even if nothing would be written', async () => {
    for (const args of [['changes'], ['changes', '--user'], ['undo', '--prefix']])
      expect(await cluster.command(...args, '', '--since', await moment())).toMatchObject({
        code: 2,
        stderr: expect.stringContaining('is empty'),
      });
  });

  it('lists the changes to all keys if it is an empty prefix', async () => {
    const since = await moment();
    await shop.set('any', '1');
    expect(await changes('--prefix', '', '--since', since)).toMatchObject([{ key: 'any' }]);
  });

  it('is rejected if it is an ambiguous local time, which `changes` never prints', async () => {
    vi.stubEnv('TZ', 'Europe/Berlin');
    onTestFinished(() => void vi.unstubAllEnvs());
    await shop.set('zone', '1');
    expect((await cluster.command('changes', 'zone')).stdout).toMatch(/\.\d{3}\+0[12]:00 +shop/);
    expect(await cluster.command('undo', '--since', '2026-10-25T02:30')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('2026-10-25T02:30:00.000+02:00 or 2026-10-25T02:30:00.000+01:00'),
    });
  });
});

describe('raftkv snapshot save --at', () => {
  it('writes a private backup of that moment, or of the latest one', async () => {
    await shop.set('at', 'before');
    const time = await moment();
    await shop.set('at', 'after');
    for (const [at, value] of [
      [time, 'before'],
      ['latest', 'after'],
    ] as const) {
      const file = join(cluster.folder, `${value}.snapshot`);
      expect(await cluster.command('snapshot', 'save', '--at', at, file)).toMatchObject({ code: 0 });
      const { state, configuration, head } = await readBackup(file);
      expect([state.get('at')?.value, head.clusterName]).toEqual([value, 'test']);
      expect(configuration.clusterId).toMatch(/^[0-9a-f]{32}$/);
      expect(statSync(file).mode & 0o777).toBe(0o600);
    }
  });

  it('does not invent the voters if the history has no record of them', async () => {
    // A single node is a voter from the start, so its log has no membership change.
    const young = await startCluster({ nodes: 1, inProcess: true });
    onTestFinished(() => young.stop());
    await young.command('cli', 'set', 'a', '1');
    const [replayed = '', live = ''] = ['replayed', 'live'].map((name) => join(young.folder, name));
    await young.command('snapshot', 'save', '--at', 'latest', replayed);
    await young.command('snapshot', 'save', live);
    const inspect = async (...args: string[]) => (await runCommandInProcess(['snapshot', 'inspect', ...args])).stdout;
    expect(await inspect(replayed)).toMatch(/^voters +unknown/m);
    expect(JSON.parse(await inspect(replayed, '--json'))).toMatchObject({ items: 1, voters: [], learners: [] });
    expect(await inspect(live)).toMatch(/^voters +1$/m);
  });

  it('takes the voters from the configuration if the history has no record of them', async () => {
    const young = await startCluster({ nodes: 1, inProcess: true });
    onTestFinished(() => young.stop());
    await young.command('cli', 'set', 'a', '1');
    const settings = JSON.parse(readFileSync(young.operatorFile, 'utf8'));
    const { ports, release } = await reservePorts(3);
    onTestFinished(release);
    const [peerPort, clientPort, adminPort] = ports;
    settings.nodes.push({ id: 2, host: '127.0.0.1', peerPort, clientPort, adminPort });
    const [config = '', backup = ''] = ['two.json', 'backup'].map((name) => join(young.folder, name));
    writeFileSync(config, JSON.stringify(settings));
    await runCommandInProcess(['snapshot', 'save', '--config', config, '--at', 'latest', backup]);
    expect((await runCommandInProcess(['snapshot', 'inspect', backup])).stdout).toMatch(/^voters +1, 2$/m);
  });

  it.each([
    [['--at', '2001-01-01'], 1, 'had no writes by 2001-01-01'],
    [['--at', '2999-01-01'], 1, 'outside the restorable range'],
    [['--at', '1m', '--stale'], 2, 'cannot be used with'],
    [['--archive', 'archive'], 2, '--archive needs --at'],
  ])('leaves no file behind for %j', async (args, code, message) => {
    const file = join(cluster.folder, 'failed.snapshot');
    const result = await cluster.command('snapshot', 'save', file, ...args);
    expect(result).toMatchObject({ code, stderr: expect.stringContaining(message) });
    expect(existsSync(file)).toBe(false);
    expect(readdirSync(cluster.folder).filter((name) => name.includes('.part-'))).toEqual([]);
  });
});

it('all three commands warn about a pending delayed flush', async () => {
  await deploy.request('flush_all 86400\r\n');
  const save = ['snapshot', 'save', '--at', 'now', join(cluster.folder, 'pending.snapshot')];
  for (const args of [['changes', 'none'], ['undo', '--prefix', 'none'], save])
    expect((await cluster.command(...args)).stderr).toContain('a delayed flush_all is pending');
});
