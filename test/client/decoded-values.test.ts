import fc from 'fast-check';
import { beforeEach, describe, expect, it } from 'vitest';
import type { RaftkvClient, TransactionContext } from '../../src/client/api.ts';
import { keyPart } from '../../src/client/key-part.ts';
import { SEED } from '../support/seed.ts';
import { newStore } from './support.ts';

let store: RaftkvClient;
beforeEach(async () => {
  ({ store } = await newStore());
});

const refusalOf = (key: string) => ({
  code: 'REQUEST_REFUSED',
  reason: 'LOSSY_VALUE',
  message: expect.stringContaining(`the value of "${key}"`),
  remedy: expect.stringMatching(/as text|Read the bytes/),
});
const pay = (order: object | null) => ({ ...order, paid: true });
/** Moves the fields out of their object. */
const nest = (order: object | null) => ({ order: { ...order } });

type Order = { items?: { n?: number }[] };

describe('a JSON fraction that a double cannot hold', () => {
  const ORDER = '{"id":1.234567890123456789,"paid":false}';

  it.each([
    '-0.000123456789012345678',
    '1234567890123456789.0',
    `0.${'0'.repeat(400)}1`,
    '12345678.123456789012',
    '1.234567890123456789E+5',
    '1e400',
    '1e-400',
  ])('is kept in its place, and refused in another: %s', async (number) => {
    const stored = `{"note":"a \\" b \\\\","items":[{"n":${number}}]}`;
    await store.set('order', stored);
    const copy = (order: Order | null) => ({ ...order, copy: order?.items?.[0]?.n });
    await expect(store.updateJson<Order>('order', copy)).rejects.toMatchObject(refusalOf('order'));
    const copying = store.transact(async ({ getJson, setJson }) => setJson('order', copy(await getJson('order'))));
    await expect(copying).rejects.toMatchObject(refusalOf('order'));
    const asText = store.transact(async ({ getJson, set }) => set('order', JSON.stringify(await getJson('order'))));
    await expect(asText).rejects.toMatchObject(refusalOf('order'));
    expect(await store.get('order')).toBe(stored);
    await store.updateJson('order', pay);
    expect(await store.get('order')).toBe(`${stored.slice(0, -1)},"paid":true}`);
  });

  it.each(['[0.1,0.100000000000000001]', '[0.100000000000000001,0.1]', '[0.100000000000000001,0.100000000000000002]'])(
    'is refused if it may have traded places with another spelling of its double: %s',
    async (stored) => {
      await store.set('order', stored);
      const shifting = store.updateJson<number[]>('order', (numbers) => numbers?.slice(1) ?? []);
      await expect(shifting).rejects.toMatchObject(refusalOf('order'));
    },
  );

  it('is not rounded if a string has the same digits', async () => {
    await store.set('order', '{"id":0.100000000000000001,"id_str":"0.100000000000000001"}');
    await expect(store.updateJson('order', nest)).rejects.toMatchObject(refusalOf('order'));
  });

  it('is not rounded if it is the whole value', async () => {
    await store.set('id', ' 1844674407370955161.5');
    await expect(store.updateJson<unknown>('id', (id) => [id])).rejects.toMatchObject(refusalOf('id'));
  });

  it('is not copied to another key, and nothing else is written', async () => {
    await store.set('order', ORDER);
    for (const method of ['set', 'add'] as const) {
      for (const encode of [JSON.stringify, ({ id }: { id: number }) => Buffer.from(`${id}`)]) {
        const copying = store.transact(async (transaction) => {
          transaction.set('other', 'x');
          await transaction[method]('copy', encode((await transaction.getJson('order')) as { id: number }));
        });
        await expect(copying).rejects.toMatchObject(refusalOf('order'));
      }
    }
    expect(await store.getMany(['copy', 'other'])).toEqual(new Map());
  });

  it('can be edited as text beside the number that it would be rounded to', async () => {
    await store.set('pair', '[0.100000000000000001,0.1]');
    await store.transact(
      async ({ get, getJson, set }) => (await getJson('pair')) && set('pair', `${await get('pair')} `),
    );
    expect(await store.get('pair')).toBe('[0.100000000000000001,0.1] ');
  });

  it('can be read, replaced, dropped, edited as text and deleted', async () => {
    await Promise.all(['a', 'b', 'c', 'd', 'e'].map((key) => store.set(key, ORDER)));
    await store.updateJson('a', () => ({ id: '1', total: 1234 }));
    await store.updateJson<{ paid: boolean }>('b', (order) => ({ paid: !order?.paid }));
    await store.update('c', (text) => `${text}`.replace('false', 'true'));
    await store.updateJson('d', () => null);
    await store.transact(async (transaction) => {
      transaction.setJson('paid', (await transaction.getJson<{ paid: boolean }>('e'))?.paid);
      transaction.set('copy', `${await transaction.get('e')}`);
      transaction.delete('e');
    });
    expect(Object.fromEntries(await store.getMany(['a', 'b', 'c', 'd', 'e', 'paid', 'copy']))).toEqual({
      a: '{"id":"1","total":1234}',
      b: '{"paid":true}',
      c: '{"id":1.234567890123456789,"paid":true}',
      paid: 'false',
      copy: ORDER,
    });
  });

  it('fails only its own update among those that share a write', async () => {
    const outcomes = await Promise.allSettled([
      store.update('order', () => ORDER),
      store.updateJson('order', nest),
      store.update('order', (text) => `${text} `),
    ]);
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect(await store.get('order')).toBe(`${ORDER} `);
  });

  it('does not fail a transaction whose read was outdated', async () => {
    await Promise.all([store.set('order', ORDER), store.set('other', '1')]);
    let runs = 0;
    await store.transact(async (transaction) => {
      const [order] = await Promise.all([transaction.getJson<object>('order'), transaction.get('other')]);
      if (++runs === 1) await store.setJson('order', { id: 1 });
      transaction.setJson('order', nest(order));
    });
    expect(await store.getJson('order')).toEqual({ order: { id: 1 } });
  });
});

describe('a JSON number that a double holds', () => {
  it.each([
    '1.0',
    '1.50000000000000000000',
    '0.00000000000000000000',
    '-0.0',
    '1E+100',
    '0.10000000000000001',
    '19.989999999999998',
    '529.6799999999999',
    '67.872879028320312',
    '0.00012345678901234567',
    '1.2345678901234568e+18',
    '0e999',
    '0.00000000000000000012',
    '"1234567890123456789","1234567890123456800"',
    '"\\"[0.100000000000000001]",0.1',
  ])('can be moved, however it is spelled: %s', async (number) => {
    await store.set('order', `[${number}]`);
    await store.updateJson<unknown[]>('order', (numbers) => [[...(numbers ?? [])]]);
    expect(await store.get('order')).toBe(JSON.stringify([JSON.parse(`[${number}]`)]));
  });

  it('is updated if JavaScript wrote it', async () => {
    const numbers = fc.sample(fc.double({ noNaN: true, noDefaultInfinity: true }), { seed: SEED, numRuns: 5000 });
    await store.setJson('order', { numbers });
    await store.updateJson('order', pay);
    expect(await store.get('order')).toBe(JSON.stringify({ numbers, paid: true }));
  });
});

describe('a value that is not UTF-8', () => {
  const LATIN1 = Buffer.from('{"name":"Zoë"}', 'latin1');
  beforeEach(() => store.set('user', LATIN1));

  it.each<[string, () => Promise<unknown>]>([
    ['update', () => store.update('user', (text) => `${text} `)],
    ['updateJson', () => store.updateJson('user', pay)],
    ['get and set', () => store.transact(async ({ get, set }) => set('copy', `${await get('user')}`))],
    [
      'getJson and setJson',
      () => store.transact(async ({ getJson, setJson }) => setJson('user', await getJson('user'))),
    ],
  ])('is not damaged by %s', async (_, call) => {
    await expect(call()).rejects.toMatchObject(refusalOf('user'));
    expect((await store.getItem('user'))?.value).toEqual(LATIN1);
    expect(await store.get('copy')).toBeNull();
  });

  it('can be changed as bytes, replaced and deleted', async () => {
    const bytes = Buffer.concat([LATIN1, Buffer.from('\uFFFD')]);
    await store.transact(async ({ get, set }) => (await get('user')) && set('copy', bytes));
    expect((await store.getItem('copy'))?.value).toEqual(bytes);
    expect(await store.update('user', () => 'Zoë')).toBe('Zoë');
    expect(await store.update('copy', () => null)).toBeNull();
  });

  it.each<[string, (transaction: TransactionContext, key: string) => unknown]>([
    ['get', ({ get }, key) => get(key)],
    ['set', ({ set }, key) => set(key, 'x')],
    ['add', ({ add }, key) => add(key, 'x')],
    ['incr', ({ incr }, key) => incr(key)],
    ['sum', ({ sum }, key) => sum(key, 1)],
    ['delete', (transaction, key) => transaction.delete(key)],
  ])('does not become part of a key in %s, which other values would share', async (_, use) => {
    const counting = store.transact(async (transaction) => {
      const user = await transaction.getJson<{ name: string }>('user');
      await use(transaction, `visits:${keyPart(`${user?.name}`)}`);
    });
    await expect(counting).rejects.toMatchObject(refusalOf('user'));
    expect([...(await store.list('')).keys()]).toEqual(['user']);
  });

  it('can be replaced under a key that has U+FFFD, and can give a key its intact parts', async () => {
    await store.set('\uFFFD', LATIN1);
    await store.transact(async ({ get, set }) => set('\uFFFD', `${(await get('\uFFFD'))?.slice(2, 6)}`));
    await store.transact(async ({ get, set }) => set(`${(await get('user'))?.slice(2, 6)}`, 'x'));
    expect(Object.fromEntries(await store.getMany(['\uFFFD', 'name']))).toEqual({ '\uFFFD': 'name', name: 'x' });
  });

  it('is not confused with text that has U+FFFD', async () => {
    await store.set('user', 'a\uFFFD');
    expect(await store.update('user', (text) => `${text}b`)).toBe('a\uFFFDb');
  });
});
