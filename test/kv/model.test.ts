import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { isMetaOp, Op, opTraits } from '../../src/kv/operations/operations.ts';
import { collectGarbage } from '../support/garbage.ts';
import { type Command, Driver, plain, START_MS } from './harness.ts';
import { ReferenceStore } from './reference-store.ts';

const ITEM_BYTES_MAX = 120;
const STORE_BYTES_MAX = 900;

const value = fc.oneof(
  fc.constantFrom(
    '',
    '0',
    '9',
    ' 12',
    '12 ',
    '99',
    '-1',
    '+3',
    '5 x',
    '18446744073709551615',
    '9007199254740991',
    '10',
  ),
  fc.integer({ min: 0, max: 70 }).map((length) => 'x'.repeat(length)),
);
const exptime = fc.constantFrom(0, 0, 0, 1, 2, 3, 30, -1, 2_592_000, 2_592_001, START_MS / 1000 + 2, 2 ** 45);
const uint64 = fc.oneof(fc.bigInt({ min: 0n, max: 40n }), fc.constantFrom(2n ** 53n, 2n ** 63n, 2n ** 64n - 1n));
const CLASSIC_OPS = Object.values(Op).filter((one) => (one <= Op.get && !isMetaOp(one)) || opTraits(one).storesValue);
/** All operations are about equally likely, except flush_all, which is rarer because it empties the store. */
const op = fc.constantFrom(...CLASSIC_OPS, ...CLASSIC_OPS.filter((one) => one !== Op.flushAll), Op.set, Op.incr);
const command: fc.Arbitrary<Command> = fc
  .record({ op, key: fc.constantFrom('a', 'b', 'c', 'dd', 'eee'), value, flags: fc.nat(5), exptime, arg: uint64 })
  .map((one) => (one.op === Op.flushAll ? { ...one, arg: one.arg % 7n } : one));
const step = fc.record({
  passMs: fc.constantFrom(0, 0, 0, 1, 500, 1000, 2500, -700),
  commands: fc.array(command, { maxLength: 8 }),
});

describe('the state machine', () => {
  it('behaves like the reference model', () => {
    const seen = new Set<string>();
    const agree = (steps: { passMs: number; commands: Command[] }[]) => {
      const driver = new Driver();
      driver.machine.raiseLevel(highestSupportedLevel());
      driver.itemBytesMax = ITEM_BYTES_MAX;
      driver.storeBytesMax = STORE_BYTES_MAX;
      const model = new ReferenceStore();
      for (const { passMs, commands } of steps) {
        driver.timeMs += passMs;
        const results = driver.runAll(commands);
        const expected = model.apply(driver.timeMs, commands, ITEM_BYTES_MAX, STORE_BYTES_MAX);
        for (const { code } of results) seen.add(code);
        const { machine } = driver;
        const { items, storeBytes, timeMs, casCounter, totalItems } = machine;
        const entries = new Map([...machine.entries()].map(([key, item]) => [key, plain(item)]));
        const found = [items, storeBytes, timeMs, casCounter, totalItems, machine.nextEventMs(), machine.get('none')];
        const { size } = model.items;
        const wanted = [size, model.bytes, model.timeMs, model.lastCas, model.totalItems, model.nextEventMs, undefined];
        // Use a single `expect`, because each call takes longer than a step.
        expect([results, entries, found]).toEqual([expected, model.items, wanted]);
      }
    };
    fc.assert(fc.property(fc.array(step, { minLength: 1, maxLength: 30 }), agree), { numRuns: 400 });
    const rare: string[] = ['exists', 'tooLarge', 'outOfMemory', 'nonNumeric', 'value', 'touched'];
    expect(rare.filter((code) => !seen.has(code))).toEqual([]);
  });

  it('uses bounded memory when an item is touched 200,000 times', { tags: 'long' }, () => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'k', value: 'x', exptime: 1 });
    const touches: Command[] = Array.from({ length: 1000 }, (_, i) => ({
      op: Op.touch,
      key: 'k',
      exptime: 1 + (i % 60),
    }));
    const heapBytes = (): number => {
      collectGarbage();
      return process.memoryUsage().heapUsed;
    };
    const before = heapBytes();
    for (let i = 0; i < 200; i++) driver.runAll(touches);
    // Leaking 16 bytes per touch would add up to 3.2 MB.
    expect(heapBytes() - before).toBeLessThan(2e6);
    expect(driver.machine).toMatchObject({ items: 1, casCounter: 1 });
    expect(driver.machine.nextEventMs()).toBe(START_MS + 40_000);
    driver.advanceTime(40_000);
    expect(driver.machine.nextEventMs()).toBe(Number.POSITIVE_INFINITY);
    expect(driver.machine.items).toBe(0);
  });
});
