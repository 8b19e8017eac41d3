import fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { RaftkvClient } from '../../src/client/api.ts';
import { SEED } from '../support/seed.ts';
import { newStore } from './support.ts';

let store: RaftkvClient;
beforeEach(async () => {
  ({ store } = await newStore());
});

/** The tests change values of every shape. */
type Value = ReturnType<typeof JSON.parse>;
type Change = (value: Value) => unknown;

const UPDATES: Record<string, (change: Change) => Promise<unknown>> = {
  updateJson: (change) => store.updateJson('a', change),
  transaction: (change) => store.transact(async ({ getJson, setJson }) => setJson('a', change(await getJson('a')))),
};

const digits = (minLength: number, maxLength: number) =>
  fc.string({ unit: fc.constantFrom(...'0123456789'), minLength, maxLength, size: 'max' });
const whole = fc.oneof(
  fc.constant('0'),
  digits(0, 24).map((rest) => `9${rest}`),
  digits(0, 24).map((rest) => `1${rest}`),
);
const exponent = fc
  .tuple(fc.constantFrom('e', 'E', 'e+', 'e-'), fc.oneof(fc.nat(25), fc.nat(400)))
  .map((parts) => parts.join(''));
const optional = (part: fc.Arbitrary<string>) => fc.oneof(fc.constant(''), part);
/** The spellings of a row are one double. */
const TWINS = [
  ['99999999999999.99', '99999999999999.98'],
  ['0.1', '0.10000000000000001', '0.100000000000000001', '0.100000000000000002'],
  ['0', '1e-400'],
];
const number = fc.oneof(
  fc
    .tuple(
      fc.constantFrom('', '-'),
      whole,
      optional(digits(1, 24).map((fraction) => `.${fraction}`)),
      optional(exponent),
    )
    .map((parts) => parts.join('')),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map(String),
  fc.constantFrom(...TWINS.flat()),
);

/** The same text for all spellings of one decimal value. */
function decimalOf(spelling: string): string {
  const [, sign, before = '', after = '', power = '0'] = /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(spelling) ?? [];
  const significant = `${before}${after}`.replace(/^0+/, '');
  const trimmed = significant.replace(/0+$/, '');
  return trimmed && `${sign}${trimmed}e${Number(power) - after.length + significant.length - trimmed.length}`;
}

const numbersIn = (text: string | null) => `${text}`.match(/(?<=[:,[]\s*)(?:-?\d[^,\]}\s]*|null)/g) ?? [];
const decimalsIn = (text: string | null) => numbersIn(text).map((each) => (each === 'null' ? each : decimalOf(each)));
const isInteger = (spelling: string) => /^-?\d+$/.test(spelling);
const doubleOf = (spelling: string) => decimalOf(JSON.stringify(Number(spelling)));
const isExact = (spelling: string) => isInteger(spelling) || doubleOf(spelling) === decimalOf(spelling);
/** Whether it could be another language's spelling of a double. */
const isDouble = (spelling: string) =>
  decimalOf(spelling).replace(/^-|e.*/g, '').length <= 17 && ![0, Infinity].includes(Math.abs(Number(spelling)));

describe.each([
  { hook: 'no hook', convert: undefined },
  { hook: 'a hook that returns text', convert: String },
  { hook: 'a hook that returns a number', convert: Number },
])('with $hook as BigInt.prototype.toJSON', ({ convert }) => {
  beforeEach(() => {
    if (convert === undefined) return;
    Object.assign(BigInt.prototype, {
      toJSON() {
        return convert(this);
      },
    });
  });
  afterEach(() => void Reflect.deleteProperty(BigInt.prototype, 'toJSON'));

  const numbers = fc.array(number, { minLength: 1, maxLength: 6 });
  const assert = (property: Parameters<typeof fc.assert>[0]) => fc.assert(property, { seed: SEED, numRuns: 150 });

  it('an update of another field keeps the value of every number, however it is spelled', async () => {
    const { json } = fc.letrec<{ json: string }>((tie) => ({
      json: fc.oneof(
        { maxDepth: 4 },
        number,
        fc
          .tuple(fc.array(tie('json'), { maxLength: 4 }), fc.constantFrom(',', ', ', ',\n\t'))
          .map(([values, comma]) => `[${values.join(comma)}]`),
        fc.array(tie('json'), { maxLength: 4 }).map((values) => `{${values.map((value, i) => `"k${i}": ${value}`)}}`),
      ),
    }));
    const changes: Change[] = [
      (value) => Object.assign(value, { paid: true }),
      (value) => ({ ...value, paid: true }),
      (value) => ({ ...structuredClone(value), paid: true }),
    ];
    await assert(
      fc.asyncProperty(json, fc.constantFrom(...changes), async (text, change) => {
        for (const update of Object.values(UPDATES)) {
          await store.set('a', `{"data":${text},"paid":false}`);
          await update(change);
          expect(decimalsIn(await store.get('a'))).toEqual(decimalsIn(`[${text}]`));
          expect(await store.get('a')).toContain('"paid":true');
        }
      }),
    );
  });

  /** Each returns the old indexes in their new order. */
  const REARRANGEMENTS: ((indexes: number[], spellings: string[]) => number[])[] = [
    (indexes) => indexes.slice(1),
    (indexes) => indexes.filter((index) => index % 2 === 1),
    (indexes) => [...indexes, ...indexes],
    (indexes) => [indexes.length - 1, ...indexes],
    (indexes, spellings) => indexes.sort((a, b) => Number(spellings[a]) - Number(spellings[b]) || 0),
  ];

  it('objects keep the value of their numbers when they are moved, sorted and copied', async () => {
    const reversal = (indexes: number[]) => indexes.reverse();
    await assert(
      fc.asyncProperty(numbers, fc.constantFrom(...REARRANGEMENTS, reversal), async (spellings, rearrange) => {
        // A short number at the edge of a double's range is kept only at its path.
        fc.pre(!spellings.some((spelling) => /e.?\d{3}/i.test(spelling)));
        const order = rearrange([...spellings.keys()], spellings);
        for (const update of Object.values(UPDATES)) {
          await store.set('a', `[${spellings.map((spelling) => `{"n":${spelling}}`)}]`);
          await update((lines) => order.map((index) => lines[index]));
          expect(decimalsIn(await store.get('a'))).toEqual(order.map((index) => decimalOf(`${spellings[index]}`)));
        }
      }),
    );
  });

  it('a number that is moved, sorted or copied keeps its value or is refused, unless it may be a double', async () => {
    await assert(
      fc.asyncProperty(numbers, fc.constantFrom(...REARRANGEMENTS), async (spellings, rearrange) => {
        const order = rearrange([...spellings.keys()], spellings);
        await store.set('a', `[${spellings}]`);
        const error = await store
          .updateJson<Value>('a', (old) => order.map((index) => old[index]))
          .then(
            () => null,
            (reason) => reason,
          );
        if (error !== null) {
          expect(error).toMatchObject({ reason: 'LOSSY_VALUE' });
          expect(spellings.filter((each) => !isExact(each) && !isDouble(each))).not.toEqual([]);
          return;
        }
        const written = decimalsIn(await store.get('a'));
        for (const [to, from] of order.entries()) {
          const spelling = `${spellings[from]}`;
          const twins = [...spellings.keys()].filter((index) => Number(spellings[index]) === Number(spelling));
          // Equal doubles that only trade places look as if they were left alone.
          if (twins.every((index) => twins.includes(order[index] ?? -1)) && twins.includes(to) && to !== from) continue;
          const allowed = isExact(spelling) || !isDouble(spelling) ? [] : [doubleOf(spelling)];
          expect([decimalOf(spelling), ...allowed]).toContain(written[to]);
        }
      }),
    );
  });

  it('a large integer is copied to another item as digits', async () => {
    await store.set('a', '{"id":1234567890123456789}');
    await store.transact(async ({ getJson, setJson }) => setJson('b', [(await getJson<Value>('a')).id]));
    expect(await store.get('b')).toBe('[1234567890123456789]');
  });
});

const RECORDS = '[{"id":1,"n":99999999999999.99},{"id":2,"n":99999999999999.98}]';

describe.each(Object.entries(UPDATES))('%s', (_, update) => {
  it.each<[string, string, Change, string]>([
    ['keeps a long decimal', '{"n":99999999999999.99}', (old) => ({ ...old, m: 1 }), '{"n":99999999999999.99,"m":1}'],
    ['keeps a decimal that is the whole value', ' 99999999999999.99', (old) => old, '99999999999999.99'],
    ['keeps an exponent, without which it would be read as a bigint', '[1e17]', (old) => [...old, 1], '[1e17,1]'],
    ['keeps a number out of range beside null', '[1e400,null]', (old) => [...old, 1], '[1e400,null,1]'],
    ['writes a decimal that has changed', '[99999999999999.99]', (old) => [old[0] + 1], '[100000000000000.98]'],
    [
      'writes a new number as it is',
      '{"n":0.10000000000000001}',
      (old) => ({ ...old, m: 0.1 }),
      '{"n":0.10000000000000001,"m":0.1}',
    ],
    [
      'keeps one spelling of a double when the other changes',
      '{"n":99999999999999.99,"m":99999999999999.98}',
      (old) => ({ ...old, m: 1 }),
      '{"n":99999999999999.99,"m":1}',
    ],
    [
      'gives an element no digits of the one that it replaces',
      '[99999999999999.99,99999999999999.98]',
      (old) => old.slice(1),
      '[99999999999999.98]',
    ],
    [
      'keeps both spellings of a double in copies that gain a field',
      RECORDS,
      (old) => old.map((each: object) => ({ ...each, m: 1 })),
      RECORDS.replaceAll('}', ',"m":1}'),
    ],
    [
      'keeps the digits of a copy in which another field has changed',
      '[{"id":1,"n":99999999999999.99}]',
      (old) => [{ ...old[0], id: 2 }, 5],
      '[{"id":2,"n":99999999999999.99},5]',
    ],
    [
      'gives a copy no digits of the record that it replaces',
      RECORDS,
      (old) => [{ ...old[1] }],
      '[{"id":2,"n":99999999999999.98}]',
    ],
    [
      'gives copies that have traded places no digits of each other',
      RECORDS,
      (old) => structuredClone(old).reverse(),
      '[{"id":2,"n":99999999999999.98},{"id":1,"n":99999999999999.98}]',
    ],
    [
      'gives a new record no digits of one that has moved',
      '[{"n":5.000000000000000001}]',
      (old) => [{ n: 5 }, ...old],
      'LOSSY_VALUE',
    ],
    [
      'refuses a copy that may have either spelling',
      '[{"id":1,"n":1e-400},{"id":2,"n":0}]',
      (old) => [{ ...old[1] }],
      'LOSSY_VALUE',
    ],
    [
      'refuses the null that JSON.stringify has made of a number',
      '{"n":1e400}',
      (old) => JSON.parse(JSON.stringify(old)),
      'LOSSY_VALUE',
    ],
    ['takes no digits from a string', '["0x10",1e17]', (old) => [Number(old[0])], '[16]'],
    [
      'rounds an integer that the function has converted',
      '[9007199254740993]',
      (old) => [Number(old[0])],
      '[9007199254740992]',
    ],
    ['keeps a field named __proto__', '{"__proto__":{"n":1e17}}', (old) => ({ ...old }), '{"__proto__":{"n":1e17}}'],
  ])('%s', async (_name, stored, change, expected) => {
    await store.set('a', stored);
    const outcome = await update(change).then(
      () => store.get('a'),
      (error) => error.reason,
    );
    expect(outcome).toBe(expected);
  });

  it("leaves the application's own bigints to BigInt.prototype.toJSON", async ({ onTestFinished }) => {
    onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, 'toJSON'));
    Object.assign(BigInt.prototype, { toJSON: () => 'text' });
    await store.set('a', '[1234567890123456789]');
    await update((old) => [...old, 5n, old[0] + 1n]);
    expect(await store.get('a')).toBe('[1234567890123456789,"text","text"]');
  });
});

it('a value that a transaction copies keeps its own digits, and gets none from the one that it replaces', async () => {
  await Promise.all([store.set('a', '{"n":99999999999999.99}'), store.set('b', '{"n":99999999999999.98}')]);
  await store.transact(async ({ getJson, setJson }) => {
    const [a, b] = await Promise.all([getJson('a'), getJson('b')]);
    setJson('a', b);
    setJson('b', a);
  });
  expect([...(await store.getMany(['a', 'b'])).values()]).toEqual([
    '{"n":99999999999999.98}',
    '{"n":99999999999999.99}',
  ]);
});
