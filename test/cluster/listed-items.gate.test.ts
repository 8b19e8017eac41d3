/** Feeds the items that a node puts out back into it. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { EventReader } from '../support/event-source.ts';
import { ask } from '../support/http-client.ts';

type Item = Record<string, unknown>;

const ITEMS: Item[] = [
  { key: 'empty', value: '' },
  { key: 'hour', value: 'é\n', ttl: 3600, flags: 7 },
  { key: 'year', value: '1', ttl: 365 * 86_400 },
  { keyBase64: '/yAA', valueBase64: 'AP8=', flags: 2 ** 32 - 1 },
];

let cluster: Cluster;
const port = () => cluster.node(1).httpPort ?? 0;
const list = async (query = ''): Promise<Item[]> =>
  JSON.parse(Buffer.from((await ask(port(), `GET /items?${query}`)).body, 'latin1').toString()).items;
const transact = (op: string, items: Item[], changes: Item = {}) =>
  ask(port(), 'POST /transactions', {
    body: JSON.stringify({ operations: items.map((item) => ({ ...item, op, ...changes })) }),
  });
const commit = async (...args: Parameters<typeof transact>) =>
  expect((await transact(...args)).body).toContain('results');

async function clear(): Promise<void> {
  const keys = (await list()).map(({ key, keyBase64 }) => ({ key, keyBase64 }));
  if (keys.length > 0) await commit('delete', keys);
}

async function replaceByImport(items: Item[]) {
  const file = join(cluster.folder, 'items.jsonl');
  writeFileSync(file, items.map((item) => JSON.stringify(item)).join('\n'));
  await clear();
  return cluster.command('import', file);
}

/** Allows TTLs to be off by 500 seconds. */
async function expectStored(items: Item[]): Promise<void> {
  expect(await list()).toMatchObject(
    items.map(({ ttl, ...rest }) => ({ flags: 0, ...rest, ttl: ttl ? expect.closeTo(Number(ttl), -3) : null })),
  );
}

beforeAll(async () => {
  cluster = await startCluster({ httpOrigins: [], inProcess: true, quickElections: true });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster.stop());
beforeEach(async () => {
  await clear();
  await commit('set', ITEMS);
});

describe('an import', () => {
  it.each(['', 'separator=:', 'key=year&key=hour&key=empty&key=%FF%20%00'])('restores /items?%s', async (query) => {
    await replaceByImport(await list(query));
    await expectStored(ITEMS);
  });

  it('restores the values of an event stream', async () => {
    const items: Item[] = [];
    const reader = new EventReader([port()], '/items', ({ type, data }) => {
      if (type === 'message') items.push(JSON.parse(data));
    });
    onTestFinished(() => reader.close());
    await expect.poll(() => items).toHaveLength(ITEMS.length);
    await replaceByImport(items);
    await expectStored(ITEMS.map((item) => ({ ...item, ttl: null, flags: 0 })));
  });

  it('accepts overlapping listings whose TTLs differ, but not their values', async () => {
    const earlier = await list();
    await commit('touch', [{ key: 'hour', ttl: 3590 }]);
    await replaceByImport([...earlier, ...(await list())]);
    await expectStored(ITEMS);
    await commit('set', [{ ...ITEMS[1], value: 'other' }]);
    expect((await replaceByImport([...earlier, ...(await list())])).stderr).toContain('different contents');
  });

  it('takes the value and expiration time that a script gives listed items', async () => {
    const expiresAt = new Date(Date.now() + 9_000_000).toISOString();
    await replaceByImport((await list('key=hour')).map((item) => ({ ...item, value: 'longer', expiresAt })));
    await expectStored([{ ...ITEMS[1], value: 'longer', ttl: 9000 }]);
  });

  it('rejects a TTL of 0, listed or not, and says how to write an item that never expires', async () => {
    const [listed] = await list('key=hour');
    const rejection = { code: 1, stderr: expect.stringContaining('or null if the item never expires, not 0') };
    for (const item of [listed, { key: 'a', value: '' }])
      expect(await replaceByImport([{ ...item, ttl: 0 }])).toMatchObject(rejection);
  });
});

describe('a transaction of listed items', () => {
  const noValue = { value: undefined, valueBase64: undefined };

  it.each([
    ['cas', {}],
    ['cas', { keepTtl: true }],
    ['set', { cas: undefined }],
    ['replace', { cas: undefined }],
    ['check', noValue],
  ])('keeps their TTLs and flags with %s %j', async (op, changes) => {
    await commit(op, await list(), changes);
    await expectStored(ITEMS);
  });

  it('deletes, adds and touches them', async () => {
    const items = await list();
    await commit('delete', items, { ...noValue, cas: undefined });
    await commit('add', items, { cas: undefined });
    await commit('touch', items, { ...noValue, cas: undefined, ttl: 9000 });
    await expectStored(ITEMS.map((item) => ({ ...item, ttl: 9000 })));
  });

  it.each([
    ['cas', {}],
    ['set', { cas: undefined }],
    ['touch', { ...noValue, cas: undefined }],
  ])('rejects %s with a TTL of 0, and names the spelling that removes the TTL', async (op, changes) => {
    const items = await list('key=hour');
    const rejection = { status: 400, body: expect.stringContaining('never') };
    expect(await transact(op, items, { ...changes, ttl: 0 })).toMatchObject(rejection);
    await expectStored(ITEMS);
    await commit(op, items, { ...changes, ttl: 'never' });
    expect(await list('key=hour')).toMatchObject([{ ttl: null }]);
  });

  it('can have a full page', async () => {
    const others = Array.from({ length: 1000 - ITEMS.length }, (_, i) => ({ key: `${i}`, value: '' }));
    await commit('set', others);
    await commit('cas', await list(), { keepTtl: true });
  });
});

it('a listing without values is never stored', async () => {
  const items = await list('values=false');
  expect((await transact('cas', items)).body).toContain('exactly one of value');
  expect((await replaceByImport(items)).stderr).toContain('"value" is missing');
  await expectStored([]);
});
