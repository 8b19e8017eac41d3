import fc from 'fast-check';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import type { RaftkvClient } from '../../src/client/api.ts';
import { parseJson, stringifyJson } from '../../src/client/main.ts';
import { SEED } from '../support/seed.ts';
import { newStore } from './support.ts';

let store: RaftkvClient;
beforeEach(async () => {
  ({ store } = await newStore());
});

const READS: Record<string, (key: string) => Promise<unknown>> = {
  getJson: (key) => store.getJson(key),
  listJson: async (key) => (await store.listJson(key)).get(key),
  async followJson(key) {
    const stop = new AbortController();
    const { items } = await store.followJson(key, { exact: true, signal: stop.signal });
    stop.abort();
    return items.get(key);
  },
  updateJson: (key) => store.updateJson(key, (value) => value),
  'transaction.getJson': (key) => store.transact(({ getJson }) => getJson(key)),
  parseJson: async (key) => parseJson((await store.getItem(key))?.value ?? ''),
};

const WRITES: Record<string, (key: string, value: unknown) => Promise<unknown>> = {
  setJson: (key, value) => store.setJson(key, value),
  updateJson: (key, value) => store.updateJson(key, () => value),
  'transaction.setJson': (key, value) => store.transact(async ({ setJson }) => setJson(key, value)),
  stringifyJson: (key, value) => store.set(key, stringifyJson(value)),
};

/** Strings that look like numbers, or like a library's marks for them. */
const trickyText = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.constantFrom('__proto__', '12n', 'x"5n', ':12345678901234567891,', '\\', '"12345678901234567891"', '// /*'),
);

describe('a JSON integer', () => {
  const integer = fc
    .tuple(fc.constantFrom('', '-'), fc.integer({ min: 1, max: 40 }), fc.bigInt(10n ** 40n, 10n ** 41n - 1n), fc.nat(9))
    .map(([sign, length, digits, zeros]) => {
      // Trailing zeros make an integer that a double can print.
      const start = `${digits}`.slice(0, Math.max(1, length - zeros));
      return sign + start.padEnd(length, '0');
    });
  const { json } = fc.letrec<{ json: string }>((tie) => ({
    json: fc.oneof(
      { maxDepth: 5 },
      fc.oneof({ arbitrary: integer, weight: 3 }, trickyText.map(JSON.stringify as (text: string) => string)),
      fc.array(tie('json'), { maxLength: 4 }).map((values) => `[${values}]`),
      fc
        .array(fc.tuple(trickyText, tie('json')), { maxLength: 4 })
        .map((fields) => `{${fields.map(([name, value], i) => `${JSON.stringify(`k${i}${name}`)}:${value}`)}}`),
    ),
  }));

  it('survives every read and write digit for digit, at any depth', async () => {
    const property = fc.asyncProperty(json, async (text) => {
      await store.set('a', text);
      for (const [name, read] of Object.entries(READS)) {
        const value = structuredClone(await read('a'));
        for (const write of Object.values(WRITES)) {
          await store.delete('b').then(() => write('b', value));
          expect(await store.get('b'), name).toBe(text);
        }
      }
    });
    await fc.assert(property, { seed: SEED, numRuns: 60 });
  });

  it('is a bigint outside the safe range, so BigInt and String give it exactly', () => {
    const property = fc.property(integer, (text) => {
      const type = Number.isSafeInteger(Number(text)) ? 'number' : 'bigint';
      expect(BigInt(parseJson(`{"n": ${text}}`).n)).toBe(BigInt(text));
      expect({ type: typeof parseJson(text), text: String(parseJson(text)) }).toEqual({ type, text });
    });
    fc.assert(property, { seed: SEED, numRuns: 5000 });
    expect(parseJson(`[${'9'.repeat(400)},9007199254740993,9007199254740992,9007199254740991]`)).toEqual([
      10n ** 400n - 1n,
      2n ** 53n + 1n,
      2n ** 53n,
      2 ** 53 - 1,
    ]);
  });

  it('stays exact as a total that passes the safe range', async () => {
    await store.set('a', '{"total":72057594037927936}');
    const add = () => store.updateJson<{ total: bigint }>('a', (old) => ({ total: BigInt(old?.total ?? 0) + 1n }));
    await Promise.all(Array.from({ length: 1000 }, add));
    expect(await store.get('a')).toBe('{"total":72057594037928936}');
  });

  it('that was written from a large double gives that double back with Number', async () => {
    const nanoseconds = 1_800_000_000_123 * 1e6;
    await store.setJson('a', nanoseconds);
    expect(Number(await store.getJson('a'))).toBe(nanoseconds);
  });

  it('is exact in a value that nests deeper than the call stack', () => {
    const depth = 100_000;
    let value = parseJson(`${'['.repeat(depth)}12345678901234567891${']'.repeat(depth)}`);
    for (let level = 0; level < depth; level++) [value] = value;
    expect(value).toBe(12345678901234567891n);
  });

  it('can be written as a string, and used in a key', async () => {
    await store.set('order', '{"id":2061236281144258560,"paid":false}');
    await store.transact(async ({ getJson, setJson }) => {
      const order = await getJson<{ id: bigint }>('order');
      setJson(`order:${order?.id}`, { id: String(order?.id) });
    });
    expect(await store.get('order:2061236281144258560')).toBe('{"id":"2061236281144258560"}');
  });

  it('that incr has returned is written as a number, and reads back as one', async () => {
    await store.transact(async ({ incr, setJson }) => setJson('order', { number: await incr('orders') }));
    expect(await store.getJson('order')).toEqual({ number: 1 });
  });
});

describe('other JSON', () => {
  const LARGE = 12345678901234567891n;
  const double = fc.double().filter((n) => Number.isSafeInteger(n) || !/^-?\d+$/.test(`${n}`));
  const anyValue = fc.anything({
    key: trickyText,
    values: [trickyText, double, fc.maxSafeInteger(), fc.boolean(), fc.constant(undefined)],
    withBoxedValues: true,
    withDate: true,
    withMap: true,
    withSparseArray: true,
  });

  it('is written as by JSON.stringify, and read as by JSON.parse', async () => {
    const property = fc.asyncProperty(anyValue, async (inner) => {
      const text = JSON.stringify([inner]);
      for (const write of Object.values(WRITES)) {
        await store.delete('a').then(() => write('a', [inner]));
        expect(await store.get('a')).toBe(text);
      }
      for (const read of Object.values(READS)) expect(await read('a')).toStrictEqual(JSON.parse(text));
    });
    await fc.assert(property, { seed: SEED, numRuns: 100 });
  });

  it('does not change if a large integer stands beside it', () => {
    const property = fc.property(anyValue, (inner) => {
      const text = JSON.stringify([inner]);
      expect(stringifyJson([[inner], LARGE])).toBe(`[${text},${LARGE}]`);
      expect(parseJson(`[${text},${LARGE}]`)).toStrictEqual([JSON.parse(text), LARGE]);
    });
    fc.assert(property, { seed: SEED, numRuns: 2000 });
  });

  it.each([
    '{"a":12345678901234567891,"a":2}',
    '{"__proto__":{"admin":true}}',
    ' [ 1E+30 , -0 , 1.0 , 12345678901234567891.5 , 12345678901234567891e1 , 1e999 ]\r\n',
    '"\\u2028\u2028\\ud800"',
  ])('keeps the meaning that JSON.parse gives to %s', (text) => {
    expect(parseJson(`[${text},${LARGE}]`)).toStrictEqual([JSON.parse(text), LARGE]);
  });

  it('is still refused if JSON.parse refuses it, or if it is circular', async () => {
    for (const text of [`[${LARGE},]`, `{${LARGE}:1}`, `0${LARGE}`, `${LARGE} // id`]) {
      await store.set('a', text);
      await expect(store.getJson('a')).rejects.toMatchObject({ reason: 'INVALID_JSON' });
    }
    const circular: unknown[] = [LARGE];
    circular.push(circular);
    await expect(store.setJson('a', circular)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  });

  it("is written by its toJSON, even if that is a bigint's", async () => {
    expect(stringifyJson({ a: { toJSON: (key: string) => [key, LARGE] } })).toBe(`{"a":["a",${LARGE}]}`);
    onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, 'toJSON'));
    Object.assign(BigInt.prototype, { toJSON: () => 'text' });
    expect(stringifyJson([LARGE])).toBe('["text"]');
  });
});
