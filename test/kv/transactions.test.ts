import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { Op, opTraits } from '../../src/kv/operations/operations.ts';
import { type Command, Driver, plain, START_MS, transactionOf } from './harness.ts';
import { guardOf, ReferenceStore } from './reference-store.ts';

const ITEM_BYTES_MAX = 120;
const STORE_BYTES_MAX = 700;

function driverAt(level: number): Driver {
  const driver = new Driver();
  driver.machine.raiseLevel(level);
  return driver;
}

const key = fc.constantFrom('a', 'b', 'c', 'dd', 'eee');
const value = fc.oneof(
  fc.constantFrom('', '9', '99', ' 12', 'x', '18446744073709551615'),
  fc.integer({ min: 0, max: 70 }).map((length) => 'x'.repeat(length)),
);
const exptime = fc.constantFrom(0, 0, 0, 0, 1, 3, -1, 2_592_001, START_MS / 1000 + 2);
const allowed = Object.values(Op).filter((one) => opTraits(one).isAllowedInTransaction);
const op = fc.constantFrom(...allowed, Op.set, Op.set, Op.set, Op.add, Op.add);
const casValue = fc.bigInt({ min: 0n, max: 30n });
const bound = fc.constantFrom('0', '5', '12', '100', '18446744073709551615');
/** The flags of a sum with a bound are its direction, and its value is the bound. */
const command = fc
  .tuple(fc.record({ op, key, value, flags: fc.nat(5), exptime, arg: casValue }), bound)
  .map(([one, value]) => (one.op === Op.boundedSum ? { ...one, flags: one.flags % 2, value } : one));
/** Mostly distinct keys, so that many transactions commit. */
const commands = fc.oneof(
  fc.uniqueArray(command, { selector: (one) => one.key, maxLength: 5 }),
  fc.array(command, { maxLength: 7 }),
);
/** Whether to use the items' actual CAS values and digests, so that many comparisons succeed. */
const fits = fc.boolean();
const step = fc.record({ passMs: fc.constantFrom(0, 0, 0, 500, 1000, 2500), commands, fits });

function matching(one: Command, { items }: ReferenceStore): Command {
  const { key: name = '' } = one;
  return one.op === Op.guard ? guardOf(name, items.get(name)) : { ...one, arg: BigInt(items.get(name)?.cas ?? 0) };
}

describe('a transaction', () => {
  it('executes all of its commands or none, like the reference model', { tags: 'long' }, () => {
    const seen = new Set<string>();
    const agree = (steps: { passMs: number; commands: Command[]; fits: boolean }[]) => {
      const driver = driverAt(highestSupportedLevel());
      const replica = driverAt(highestSupportedLevel());
      for (const one of [driver, replica])
        Object.assign(one, { itemBytesMax: ITEM_BYTES_MAX, storeBytesMax: STORE_BYTES_MAX });
      const model = new ReferenceStore();
      for (const { passMs, commands: drawn, fits } of steps) {
        driver.timeMs += passMs;
        replica.timeMs += passMs;
        model.apply(driver.timeMs, [], ITEM_BYTES_MAX, STORE_BYTES_MAX);
        const commands = drawn.map((one) => (fits ? matching(one, model) : one));
        const expected = model.transact(commands, ITEM_BYTES_MAX, STORE_BYTES_MAX);
        const result = driver.run(transactionOf(commands));
        replica.run(transactionOf(commands));
        seen.add(expected.code).add(expected.text.replace(/^\d+ /, ''));
        const { machine } = driver;
        const { items, storeBytes, casCounter, totalItems } = machine;
        const entries = new Map([...machine.entries()].map(([name, item]) => [name, plain(item)]));
        const found = [items, storeBytes, casCounter, totalItems, replica.machine.hash()];
        const wanted = [model.items.size, model.bytes, model.lastCas, model.totalItems, machine.hash()];
        // Use a single `expect`, because each call takes longer than a step.
        expect([result, entries, found]).toEqual([expected, model.items, wanted]);
      }
    };
    fc.assert(fc.property(fc.array(step, { minLength: 1, maxLength: 30 }), agree), { numRuns: 400 });
    const rare = [
      'committed',
      'exists',
      'notFound',
      'notStored',
      'nonNumeric',
      'outOfMemory',
      'writtenTwice',
      'outOfBounds',
    ];
    expect(rare.filter((code) => !seen.has(code))).toEqual([]);
  });

  it('checks the state before the transaction, even for an item that it writes', () => {
    const driver = driverAt(highestSupportedLevel());
    const { item } = driver.run({ op: Op.set, key: 'a', value: '1' });
    const swap = transactionOf([
      { op: Op.set, key: 'a', value: '2' },
      { op: Op.check, key: 'a', arg: BigInt(item?.cas ?? 0) },
      { op: Op.check, key: 'b', arg: 0n },
      { op: Op.add, key: 'b', value: '3' },
    ]);
    expect(driver.run(swap)).toMatchObject({ code: 'committed', text: '2 stored ok ok stored' });
    expect(driver.run(swap)).toMatchObject({ code: 'notCommitted', text: '2 exists' });
    expect([driver.item('a').cas, driver.item('b').cas]).toEqual([2, 2]);
  });

  it('notifies the observer of each change, and of none if it is rejected', () => {
    const driver = driverAt(highestSupportedLevel());
    const seen: string[] = [];
    driver.machine.observer = {
      onChange: ({ verb, key: name, valueBytes }) => void seen.push(`${verb} ${name} ${valueBytes}`),
    };
    const put = { op: Op.set, key: 'a', value: 'long' };
    driver.run(transactionOf([put, { op: Op.add, key: 'b', value: '1' }]));
    driver.run(transactionOf([put, { op: Op.add, key: 'b', value: '1' }]));
    driver.run(
      transactionOf([
        { op: Op.delete, key: 'a' },
        { op: Op.incr, key: 'b', arg: 9n },
      ]),
    );
    expect(seen).toEqual(['set a 4', 'add b 1', 'delete a 4', 'incr b 2']);
  });

  it('has no effect while the cluster level is too low', () => {
    const driver = new Driver();
    expect(driver.runAll([transactionOf([{ op: Op.set, key: 'a', value: '1' }])])).toEqual([]);
    expect(driver.machine.items).toBe(0);
  });
});
