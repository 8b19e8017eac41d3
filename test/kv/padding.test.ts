import { describe, expect, it } from 'vitest';
import { BOUND_LEVEL, supportedVersions } from '../../src/base/versions.ts';
import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../../src/kv/items/store.ts';
import { MetaFlag } from '../../src/kv/operations/meta.ts';
import { Op, opTraits } from '../../src/kv/operations/operations.ts';
import { type Command, Driver, metaValue, transactionOf } from './harness.ts';
import { drain, load } from './snapshot-harness.ts';

const key = 'k';
const TAKE_ONE: Command = { op: Op.decr, key, arg: 1n };
const META_DECREMENT = metaValue({ flagBits: MetaFlag.decrement, deltaLow: 1 });

/** Each of these turns 100 into 99. */
const DECREASES: readonly (readonly [string, Command])[] = [
  ['decr', TAKE_ONE],
  ['an incr that wraps', { op: Op.incr, key, arg: 2n ** 64n - 1n }],
  ['ma', { op: Op.metaArithmetic, key, value: META_DECREMENT }],
  ['decr in a transaction', transactionOf([TAKE_ONE])],
  ['sumdown', transactionOf([{ ...TAKE_ONE, op: Op.sumDown }])],
];

function driverAt(level: number, value: string): Driver {
  const driver = new Driver();
  driver.machine.raiseLevel(level);
  driver.run({ op: Op.set, key, value });
  return driver;
}

describe('a counter that gets shorter', () => {
  const oldLevels = supportedVersions.logLevels.filter((level) => level < BOUND_LEVEL);

  it.each(oldLevels)('is padded at level %i, so that old logs replay to the same bytes', (level) => {
    for (const [name, command] of DECREASES) {
      if (command.op === Op.transaction && level < opTraits(Op.sumDown).level) continue;
      const driver = driverAt(level, '100');
      driver.run(command);
      expect(driver.value(key), name).toBe('99 ');
    }
  });

  it.each(DECREASES)('is stored without padding from level 11: %s', (_, command) => {
    const driver = driverAt(BOUND_LEVEL, '100');
    driver.run(command);
    expect(driver.value(key)).toBe('99');
    expect(driver.machine.storeBytes).toBe('k99'.length + STORE_OVERHEAD_BYTES_PER_ITEM);
    expect(load(drain(driver.machine.beginSnapshot())).hash()).toBe(driver.machine.hash());
  });

  it.each<[string, Command, string]>([
    ['incr', { op: Op.incr, key, arg: 1n }, '10'],
    ['an incr by 0', { op: Op.incr, key, arg: 0n }, '9'],
    ['decr', TAKE_ONE, '8'],
    ['a sum within its bound', { op: Op.boundedSum, key, arg: 1n, value: '10' }, '10'],
  ])('keeps its padding when the level rises, until %s counts it', (_, command, after) => {
    const driver = driverAt(BOUND_LEVEL - 1, '1000');
    driver.run({ op: Op.decr, key, arg: 991n });
    driver.machine.raiseLevel(BOUND_LEVEL);
    expect(driver.value(key)).toBe('9   ');
    expect(driver.outcomeOf(command)).toBe(after);
    expect(driver.value(key)).toBe(after);
  });
});
