import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import type { Item, RaftkvClient, TransactionContext } from '../../src/client/api.ts';
import { createSender, type Sender } from '../../src/client/nodes/failover.ts';
import { resolveOptions } from '../../src/client/options.ts';
import { predict } from '../../src/client/prediction.ts';
import { seededRandom } from '../support/random.ts';
import { SEED } from '../support/seed.ts';
import { newStore } from './support.ts';

/**
 * A write that `predict` does not understand is still correct, but makes every update after it conflict. The tables are
 * derived from the types, so that the compiler demands a case for each new method.
 */

/** Uses the key `a`, whose CAS value is `unique` if it exists. */
type Write<Target> = (target: Target, unique: string) => unknown;
type WritesOf<Target> = Record<keyof Target & string, readonly [Write<Target>, ...Write<Target>[]] | 'writes nothing'>;

const OUTDATED = '999999';
const OPTIONS = { flags: 3, ttlSeconds: 60 };
const LIKE_A_COMMAND = 'ü\r\ndelete a\r\n';
const AMOUNTS = [5, -5, -500, 2n ** 64n - 1n];
/** Null is a missing item. */
const INITIAL_VALUES = [null, '', 'text', '100', '7  ', '7'.padEnd(65), `${2n ** 64n - 1n}`];

const IN_TRANSACTION: WritesOf<TransactionContext> = {
  set: [
    ({ set }) => set('a', LIKE_A_COMMAND, OPTIONS),
    ({ set }) => set('a', 'new', { keepTtl: true }),
    async ({ get, set }) => set('a', `${await get('a')}!`),
  ],
  setJson: [({ setJson }) => setJson('a', [1], OPTIONS)],
  add: [({ add }) => add('a', 'new', OPTIONS)],
  delete: [(tx) => tx.delete('a'), (tx) => tx.get('a').then(() => tx.delete('a'))],
  incr: [({ incr }) => incr('a'), ({ incr }) => incr('a', -5, { ttlSeconds: 60 })],
  sum: [
    ({ sum }) => sum('a', 1, { ttlSeconds: 60 }),
    ...AMOUNTS.map(
      (by): Write<TransactionContext> =>
        (tx) =>
          tx.sum('a', by),
    ),
  ],
  ...writingNothing('get', 'getJson', 'getItem'),
};

/** `deleteAll` is not predicted. It deletes only the versions that it has listed, which a queued update replaces. */
const ON_CLIENT: Omit<WritesOf<RaftkvClient>, 'deleteAll'> = {
  set: [({ set }) => set('a', LIKE_A_COMMAND, OPTIONS), ({ set }) => set('a', '', { keepTtl: true })],
  setJson: [({ setJson }) => setJson('a', [1], OPTIONS)],
  add: [({ add }) => add('a', 'new', OPTIONS)],
  cas: [
    ({ cas }, unique) => cas('a', 'new', unique, OPTIONS),
    ({ cas }, unique) => cas('a', 'new', unique, { keepTtl: true }),
    ({ cas }) => cas('a', 'new', OUTDATED),
  ],
  delete: [
    (store) => store.delete('a'),
    (store, unique) => store.delete('a', unique),
    (store) => store.delete('a', OUTDATED),
  ],
  incr: [
    ({ incr }) => incr('a', 1, { ttlSeconds: 60 }),
    ...AMOUNTS.map(
      (by): Write<RaftkvClient> =>
        (store) =>
          store.incr('a', by),
    ),
  ],
  touch: [({ touch }) => touch('a', 60), ({ touch }, unique) => touch('a', 60, unique)],
  update: [({ update }) => update('a', (text) => `${text}!`), ({ update }) => update('a', () => null)],
  updateJson: [({ updateJson }) => updateJson('a', (value) => [value], OPTIONS)],
  transact: [({ transact }) => transact(async ({ set }) => [set('b', LIKE_A_COMMAND), set('a', 'new')])],
  ...writingNothing('get', 'getJson', 'getItem', 'getMany', 'list', 'listJson', 'entries', 'keys'),
  ...writingNothing('follow', 'followJson', 'watch', 'on', 'once', 'off', 'removeListener'),
  ...writingNothing('keyPrefix', 'closeSignal', 'close'),
};

function writingNothing<Name extends string>(...names: Name[]) {
  return Object.fromEntries(names.map((name) => [name, 'writes nothing'])) as Record<Name, 'writes nothing'>;
}

function casesOf<Target>(table: Readonly<Record<string, readonly Write<Target>[] | 'writes nothing'>>) {
  return Object.entries(table).flatMap(([name, writes]) =>
    writes === 'writes nothing' ? [] : writes.map((write, index) => [name, index + 1, write] as const),
  );
}

/** What a guard compares. */
const contentOf = (item: Item | null | undefined) => item && { value: `${item.value}`, flags: item.flags };

/** The senders' class is not exported, so this takes it from an instance, which never connects. */
function spyOnSenders() {
  const settings = { ...resolveOptions({ nodes: ['127.0.0.1'] }), clock: systemClock, random: seededRandom(SEED) };
  const prototype: Sender = Object.getPrototypeOf(createSender({ ...settings, hasSession: false }));
  const spy = vi.spyOn(prototype, 'send');
  onTestFinished(() => spy.mockRestore());
  return spy;
}

async function expectPredicted(write: Write<RaftkvClient>): Promise<void> {
  const requests = spyOnSenders();
  const { store } = await newStore();
  let writeCount = 0;
  for (const value of INITIAL_VALUES) {
    await (value === null ? store.delete('a') : store.set('a', value, { flags: 7 }));
    const before = await store.getItem('a');
    requests.mockClear();
    try {
      await write(store, before?.unique ?? OUTDATED);
    } catch (error) {
      // Not every initial value is a number, or JSON.
      expect(error).toMatchObject({ code: 'REQUEST_REFUSED' });
    }
    const predicted = new Map([['a', before]]);
    const writes = requests.mock.calls.filter(([, , effect]) => effect === 'once');
    for (const [, bytes] of writes) predict(bytes, predicted);
    writeCount += writes.length;
    expect(contentOf(predicted.get('a')), `from "${value}"`).toEqual(contentOf(await store.getItem('a')));
  }
  expect(writeCount).toBeGreaterThan(0);
}

describe('the predicted item is the stored one', () => {
  it.each(casesOf<RaftkvClient>(ON_CLIENT))('after %s (case %i)', (_name, _number, write) => expectPredicted(write));

  it.each(casesOf<TransactionContext>(IN_TRANSACTION))('after %s in a transaction (case %i)', (_name, _number, write) =>
    expectPredicted(({ transact }, unique) => transact(async (transaction) => write(transaction, unique))),
  );
});
