import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ITEM_OVERHEAD_BYTES, STORE_OVERHEAD_BYTES_PER_ITEM } from '../../src/kv/items/store.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { sampleOf } from '../support/sweep.ts';
import { applyTo, type Command, clockBatchAt, Driver, START_MS } from './harness.ts';
import { type BatchSpec, batchSpec, describeState, drain, INITIAL_BATCH, LogWriter, load } from './snapshot-harness.ts';

const NEVER = Number.POSITIVE_INFINITY;
const MONTH_SECONDS = 2_592_000;

function driverWith(value = 'old', exptime = 0): Driver {
  const driver = new Driver();
  driver.run({ op: Op.set, key: 'k', value, flags: 7, exptime });
  return driver;
}

describe('storage commands', () => {
  it('set stores a value whether or not the item exists', () => {
    const driver = driverWith();
    expect(driver.item('k')).toEqual({ value: 'old', flags: 7, expiresAtMs: NEVER, cas: 1 });
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'new', flags: 0xffff_ffff, exptime: 9 })).toBe('stored');
    const expiresAtMs = START_MS + 9000;
    expect(driver.item('k')).toEqual({ value: 'new', flags: 0xffff_ffff, expiresAtMs, cas: 2 });
  });

  it('keys and values may contain any bytes', () => {
    const bytes = String.fromCharCode(...Array.from({ length: 250 }, (_, i) => i));
    const driver = new Driver();
    driver.run({ op: Op.set, key: bytes, value: `${bytes}\xfa\xff\r\n` });
    expect(driver.value(bytes)).toBe(`${bytes}\xfa\xff\r\n`);
    driver.run({ op: Op.append, key: bytes, value: '\xfe\0' });
    expect(driver.value(bytes)).toBe(`${bytes}\xfa\xff\r\n\xfe\0`);
  });

  it('add stores only if the item is missing, and replace only if it exists', () => {
    const driver = driverWith();
    expect(driver.outcomeOf({ op: Op.add, key: 'k', value: 'x' })).toBe('notStored');
    expect(driver.outcomeOf({ op: Op.replace, key: 'other', value: 'x' })).toBe('notStored');
    expect([driver.value('k'), driver.value('other')]).toEqual(['old', undefined]);
    expect(driver.outcomeOf({ op: Op.add, key: 'other', value: 'x' })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.replace, key: 'k', value: 'y' })).toBe('stored');
    expect([driver.value('k'), driver.value('other')]).toEqual(['y', 'x']);
  });

  it('append and prepend extend the value, and keep flags and expiry', () => {
    const driver = driverWith('old', 50);
    expect(driver.outcomeOf({ op: Op.append, key: 'k', value: '>', flags: 1, exptime: 1 })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.prepend, key: 'k', value: '<', flags: 1, exptime: -1 })).toBe('stored');
    expect(driver.item('k')).toEqual({ value: '<old>', flags: 7, expiresAtMs: START_MS + 50_000, cas: 3 });
    expect(driver.outcomeOf({ op: Op.append, key: 'none', value: 'x' })).toBe('notStored');
    expect(driver.outcomeOf({ op: Op.prepend, key: 'none', value: 'x' })).toBe('notStored');
    expect(driver.value('none')).toBeUndefined();
  });

  it('append and prepend work on values larger than the scratch buffer', () => {
    const driver = driverWith('a'.repeat(30_000));
    driver.run({ op: Op.append, key: 'k', value: 'b'.repeat(30_000) });
    driver.run({ op: Op.prepend, key: 'k', value: 'c' });
    expect(driver.value('k')).toBe(`c${'a'.repeat(30_000)}${'b'.repeat(30_000)}`);
  });

  it('delete removes the item', () => {
    const driver = driverWith();
    expect(driver.outcomeOf({ op: Op.delete, key: 'k' })).toBe('deleted');
    expect(driver.value('k')).toBeUndefined();
    expect(driver.outcomeOf({ op: Op.delete, key: 'k' })).toBe('notFound');
  });

  it('the commands of a batch take effect in order', () => {
    const codes = new Driver().runAll([
      { op: Op.add, key: 'k', value: '1' },
      { op: Op.incr, key: 'k', arg: 1n },
      { op: Op.delete, key: 'k' },
      { op: Op.incr, key: 'k', arg: 1n },
    ]);
    expect(codes.map(({ code, text }) => code + text)).toEqual(['stored', 'number2', 'deleted', 'notFound']);
  });
});

describe('a batch of many commands', () => {
  it.each([1, 32, 33, 100])('applies %i commands on the same keys in order', (count) => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'log', value: '' });
    const commands = Array.from({ length: count }, (_, i): Command[] => [
      { op: Op.append, key: 'log', value: `${i},` },
      { op: Op.delete, key: `${i - 1}` },
      { op: Op.add, key: `${i}`, value: 'x'.repeat(100 * i) },
    ]).flat();
    driver.runAll(commands);
    expect(driver.value('log')).toBe(Array.from({ length: count }, (_, i) => `${i},`).join(''));
    expect(driver.machine.items).toBe(2);
    expect(driver.value(`${count - 1}`)).toHaveLength(100 * (count - 1));
  });
});

describe('the CAS value', () => {
  it('must match for cas to store', () => {
    const driver = driverWith();
    const { cas } = driver.item('k');
    expect(driver.outcomeOf({ op: Op.cas, key: 'none', value: 'x', arg: 1n })).toBe('notFound');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'x', arg: 0n })).toBe('exists');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'x', arg: BigInt(cas) + 1n })).toBe('exists');
    expect(driver.value('k')).toBe('old');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'x', arg: BigInt(cas) })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'y', arg: BigInt(cas) })).toBe('exists');
    expect(driver.value('k')).toBe('x');
  });

  it('is compared in all 64 bits', () => {
    const driver = driverWith();
    for (const high of [1n << 32n, 1n << 53n, 1n << 63n]) {
      expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'x', arg: high + 1n })).toBe('exists');
    }
  });

  it('increases with every write to an item, and only then', () => {
    const driver = driverWith('1');
    const writes = [Op.set, Op.replace, Op.append, Op.prepend, Op.incr, Op.decr];
    for (const [i, op] of writes.entries()) {
      driver.run({ op, key: 'k', value: '1', arg: 1n });
      expect(driver.item('k').cas).toBe(i + 2);
    }
    driver.run({ op: Op.touch, key: 'k', exptime: 100 });
    driver.run({ op: Op.getAndTouch, key: 'k', exptime: 100 });
    driver.run({ op: Op.add, key: 'k', value: 'x' });
    driver.run({ op: Op.cas, key: 'k', value: 'x', arg: 1n });
    driver.run({ op: Op.delete, key: 'none' });
    expect(driver.item('k').cas).toBe(7);
    expect(driver.machine.casCounter).toBe(7);
    driver.run({ op: Op.flushAll });
    driver.run({ op: Op.add, key: 'k', value: 'x' });
    expect(driver.item('k').cas).toBe(8);
  });
});

describe('incr and decr', () => {
  it('change the number and return it, and keep flags and expiry', () => {
    const driver = driverWith('10', 50);
    expect(driver.outcomeOf({ op: Op.incr, key: 'k', arg: 5n })).toBe('15');
    expect(driver.outcomeOf({ op: Op.decr, key: 'k', arg: 3n, exptime: -1 })).toBe('12');
    expect(driver.item('k')).toEqual({ value: '12', flags: 7, expiresAtMs: START_MS + 50_000, cas: 3 });
    expect(driver.outcomeOf({ op: Op.incr, key: 'none', arg: 5n })).toBe('notFound');
  });

  it('grow the value for a longer result', () => {
    const driver = driverWith('99');
    expect(driver.outcomeOf({ op: Op.incr, key: 'k', arg: 1n })).toBe('100');
    expect(driver.value('k')).toBe('100');
    expect(driver.machine.storeBytes).toBe(4 + STORE_OVERHEAD_BYTES_PER_ITEM);
  });

  it('wrap at 2^64 for incr, and stop at 0 for decr', () => {
    const driver = driverWith('18446744073709551615');
    expect(driver.outcomeOf({ op: Op.incr, key: 'k', arg: 1n })).toBe('0');
    expect(driver.value('k')).toBe('0'.padEnd(20));
    expect(driver.outcomeOf({ op: Op.decr, key: 'k', arg: 2n ** 64n - 1n })).toBe('0');
  });

  it('leave a non-numeric value unchanged', () => {
    for (const value of ['', 'x', '-1', '18446744073709551616']) {
      const driver = driverWith(value);
      expect(driver.outcomeOf({ op: Op.incr, key: 'k', arg: 1n })).toBe('nonNumeric');
      expect(driver.item('k')).toMatchObject({ value, cas: 1 });
    }
  });
});

describe('expiry', () => {
  it('exptime 0 means never', () => {
    const driver = driverWith('old', 0);
    driver.advanceTime(1e12);
    expect(driver.value('k')).toBe('old');
    expect(driver.machine.nextEventMs()).toBe(NEVER);
  });

  it('an exptime of up to thirty days is relative to the time of the batch', () => {
    const driver = driverWith('old', MONTH_SECONDS);
    expect(driver.machine.nextEventMs()).toBe(START_MS + MONTH_SECONDS * 1000);
    driver.advanceTime(MONTH_SECONDS * 1000 - 1);
    expect(driver.value('k')).toBe('old');
    driver.advanceTime(1);
    expect(driver.value('k')).toBeUndefined();
    expect(driver.machine.items).toBe(0);
    expect(driver.machine.storeBytes).toBe(0);
  });

  it('an exptime above thirty days is a Unix time, even beyond 2038', () => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'past', value: 'x', exptime: MONTH_SECONDS + 1 });
    driver.run({ op: Op.set, key: 'soon', value: 'x', exptime: START_MS / 1000 + 5 });
    driver.run({ op: Op.set, key: 'late', value: 'x', exptime: 2 ** 40 });
    expect(driver.value('past')).toBeUndefined();
    expect(driver.item('soon').expiresAtMs).toBe(START_MS + 5000);
    expect(driver.item('late').expiresAtMs).toBe(2 ** 40 * 1000);
  });

  for (const exptime of [-1, Number.MIN_SAFE_INTEGER, START_MS / 1000]) {
    it(`with exptime ${exptime}, an item is stored and expires immediately, removing the previous one`, () => {
      const driver = driverWith();
      expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'x', exptime })).toBe('stored');
      expect(driver.value('k')).toBeUndefined();
      expect(driver.outcomeOf({ op: Op.add, key: 'k', value: 'x', exptime })).toBe('stored');
      expect(driver.value('k')).toBeUndefined();
      expect(driver.machine).toMatchObject({ items: 0, storeBytes: 0, casCounter: 3, totalItems: 3 });
    });
  }

  it('an expired item is absent for every command of the batch', () => {
    const driver = new Driver();
    const keys = ['add', 'replace', 'append', 'cas', 'delete', 'incr', 'touch', 'getAndTouch'] as const;
    for (const key of keys) driver.run({ op: Op.set, key, value: '1', exptime: 1 });
    driver.timeMs += 1000;
    const results = driver.runAll(keys.map((key) => ({ op: Op[key], key, value: '2', arg: 1n })));
    const gone = ['notStored', 'notStored', 'notFound', 'notFound', 'notFound', 'notFound', 'notFound'];
    expect(results.map(({ code }) => code)).toEqual(['stored', ...gone]);
    expect(driver.machine.items).toBe(1);
  });

  it('cluster time never goes backward', () => {
    const driver = driverWith('old', 10);
    driver.advanceTime(5000);
    driver.timeMs = START_MS;
    driver.run({ op: Op.set, key: 'later', value: 'x', exptime: 10 });
    expect(driver.machine.timeMs).toBe(START_MS + 5000);
    expect(driver.item('later').expiresAtMs).toBe(START_MS + 15_000);
  });

  it('touch and getAndTouch set a new expiration time', () => {
    const driver = driverWith('old', 10);
    expect(driver.outcomeOf({ op: Op.touch, key: 'k', exptime: 20 })).toBe('touched');
    expect(driver.machine.nextEventMs()).toBe(START_MS + 20_000);
    const { code, item } = driver.run({ op: Op.getAndTouch, key: 'k', exptime: 0 });
    expect(code).toBe('value');
    expect(item).toEqual({ value: 'old', flags: 7, expiresAtMs: NEVER, cas: 1 });
    expect(driver.machine.nextEventMs()).toBe(NEVER);
    expect(driver.outcomeOf({ op: Op.touch, key: 'none', exptime: 20 })).toBe('notFound');
    expect(driver.outcomeOf({ op: Op.getAndTouch, key: 'none', exptime: 20 })).toBe('notFound');
  });

  it('touching with a past time removes the item, but getAndTouch still returns it', () => {
    const driver = driverWith();
    expect(driver.run({ op: Op.getAndTouch, key: 'k', exptime: -1 }).item?.value).toBe('old');
    expect(driver.value('k')).toBeUndefined();
    driver.run({ op: Op.set, key: 'k', value: 'x' });
    expect(driver.outcomeOf({ op: Op.touch, key: 'k', exptime: -1 })).toBe('touched');
    expect(driver.value('k')).toBeUndefined();
  });

  it('an item that was deleted and recreated keeps its new expiration time', () => {
    const driver = driverWith('old', 10);
    driver.run({ op: Op.delete, key: 'k' });
    driver.run({ op: Op.set, key: 'k', value: 'new', exptime: 20 });
    driver.advanceTime(10_000);
    expect(driver.value('k')).toBe('new');
    driver.advanceTime(10_000);
    expect(driver.value('k')).toBeUndefined();
  });
});

describe('flush_all', () => {
  it('clears the store immediately, and later writes survive', () => {
    const driver = driverWith('old', 50);
    driver.runAll([{ op: Op.flushAll }, { op: Op.set, key: 'new', value: 'x' }]);
    expect([driver.value('k'), driver.value('new')]).toEqual([undefined, 'x']);
    expect(driver.machine).toMatchObject({ items: 1, storeBytes: 4 + STORE_OVERHEAD_BYTES_PER_ITEM });
    expect(driver.machine.nextEventMs()).toBe(NEVER);
  });

  it('with a delay, also clears items written in the meantime, before the commands of the batch run', () => {
    const driver = driverWith();
    expect(driver.outcomeOf({ op: Op.flushAll, arg: 10n })).toBe('ok');
    expect(driver.machine.nextEventMs()).toBe(START_MS + 10_000);
    driver.timeMs += 9999;
    driver.run({ op: Op.set, key: 'meanwhile', value: 'x' });
    expect(driver.value('k')).toBe('old');
    driver.timeMs += 1;
    driver.run({ op: Op.set, key: 'after', value: 'x' });
    expect([...driver.machine.entries()].map(([key]) => key)).toEqual(['after']);
    driver.advanceTime(1e6);
    expect(driver.value('after')).toBe('x');
  });

  it('replaces a pending flush', () => {
    const driver = driverWith();
    driver.run({ op: Op.flushAll, arg: 10n });
    driver.run({ op: Op.flushAll, arg: 100n });
    driver.advanceTime(50_000);
    expect(driver.value('k')).toBe('old');
    driver.runAll([{ op: Op.flushAll }, { op: Op.set, key: 'k', value: 'new' }]);
    expect(driver.machine.flushAtMs).toBe(NEVER);
    driver.advanceTime(100_000);
    expect(driver.value('k')).toBe('new');
  });

  it('treats a delay above thirty days as a Unix time, and a past time as now', () => {
    const driver = driverWith();
    driver.run({ op: Op.flushAll, arg: BigInt(START_MS / 1000 + 60) });
    expect(driver.machine.flushAtMs).toBe(START_MS + 60_000);
    driver.run({ op: Op.flushAll, arg: BigInt(MONTH_SECONDS + 1) });
    expect(driver.machine).toMatchObject({ items: 0, flushAtMs: NEVER });
  });
});

describe('limits', () => {
  it('a value of 1 MiB is too large for an item limit of 1 MiB', () => {
    const driver = new Driver();
    const largest = 1024 * 1024 - ITEM_OVERHEAD_BYTES - 1;
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'x'.repeat(largest) })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'x'.repeat(largest + 1) })).toBe('tooLarge');
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'x'.repeat(1024 * 1024) })).toBe('tooLarge');
  });

  it('a set that is too large removes the old item; the other commands keep it', () => {
    const driver = driverWith();
    const value = 'x'.repeat(1024 * 1024);
    for (const op of [Op.add, Op.replace, Op.append, Op.prepend, Op.cas]) {
      expect(driver.outcomeOf({ op, key: 'k', value, arg: 1n })).toBe('tooLarge');
      expect(driver.item('k')).toMatchObject({ value: 'old', cas: 1 });
    }
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value })).toBe('tooLarge');
    expect(driver.value('k')).toBeUndefined();
  });

  it('an item cannot grow beyond the limit', () => {
    const driver = driverWith('99');
    driver.itemBytesMax = 3 + ITEM_OVERHEAD_BYTES;
    expect(driver.outcomeOf({ op: Op.append, key: 'k', value: 'x' })).toBe('tooLarge');
    expect(driver.outcomeOf({ op: Op.prepend, key: 'k', value: 'x' })).toBe('tooLarge');
    expect(driver.outcomeOf({ op: Op.incr, key: 'k', arg: 1n })).toBe('tooLarge');
    expect(driver.outcomeOf({ op: Op.decr, key: 'k', arg: 1n })).toBe('98');
  });

  it('a full store rejects writes that would grow it, and evicts nothing', () => {
    const driver = driverWith('99');
    driver.storeBytesMax = driver.machine.storeBytes;
    expect(driver.outcomeOf({ op: Op.set, key: 'n', value: 'x' })).toBe('outOfMemory');
    expect(driver.outcomeOf({ op: Op.add, key: 'n', value: 'x' })).toBe('outOfMemory');
    expect(driver.outcomeOf({ op: Op.replace, key: 'k', value: 'xxx' })).toBe('outOfMemory');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'xxx', arg: 1n })).toBe('outOfMemory');
    expect(driver.outcomeOf({ op: Op.append, key: 'k', value: 'x' })).toBe('outOfMemory');
    expect(driver.outcomeOf({ op: Op.incr, key: 'k', arg: 1n })).toBe('outOfMemory');
    expect(driver.item('k')).toMatchObject({ value: '99', cas: 1 });
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'yy' })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: 'yyy' })).toBe('outOfMemory');
    expect(driver.value('k')).toBeUndefined();
  });

  it('a store above a lowered limit still accepts writes that do not grow it', () => {
    const driver = driverWith('99');
    driver.storeBytesMax = 0;
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: '98' })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.set, key: 'k', value: '' })).toBe('stored');
    expect(driver.outcomeOf({ op: Op.append, key: 'k', value: 'x' })).toBe('outOfMemory');
  });

  it('bytes and items are counted', () => {
    const driver = driverWith('12345');
    driver.run({ op: Op.append, key: 'k', value: '6' });
    driver.run({ op: Op.set, key: 'longer', value: 'x' });
    expect(driver.machine).toMatchObject({
      items: 2,
      totalItems: 3,
      storeBytes: 14 + 2 * STORE_OVERHEAD_BYTES_PER_ITEM,
    });
    driver.run({ op: Op.delete, key: 'k' });
    expect(driver.machine).toMatchObject({ items: 1, totalItems: 3, storeBytes: 7 + STORE_OVERHEAD_BYTES_PER_ITEM });
  });
});

describe('many items that expire at the same time', () => {
  const ITEMS = 5000;
  const VALUE = 'x'.repeat(100);
  const itemsOf = (from: number, exptime: number): Command[] =>
    Array.from({ length: ITEMS }, (_, i) => ({ op: Op.set, key: `k${from + i}`, value: VALUE, exptime }));

  function expired(): Driver {
    const driver = new Driver();
    driver.runAll(itemsOf(0, 10));
    driver.runAll(itemsOf(ITEMS, 20));
    driver.advanceTime(10_000);
    return driver;
  }

  it('are immediately absent for commands and reads, and are removed gradually with each entry', () => {
    const driver = expired();
    const { machine } = driver;
    expect(machine.items).toBeGreaterThan(ITEMS);
    expect([...machine.entries()].length).toBe(ITEMS);
    expect(itemsOf(0, 0).filter(({ key = '' }) => machine.get(key) !== undefined)).toEqual([]);
    expect(driver.outcomeOf({ op: Op.delete, key: 'k4998' })).toBe('notFound');
    expect(driver.outcomeOf({ op: Op.append, key: 'k4999', value: 'x' })).toBe('notStored');
    expect(driver.outcomeOf({ op: Op.add, key: 'k4999', value: 'new' })).toBe('stored');
    let entries = 0;
    for (; machine.nextEventMs() <= driver.timeMs; entries++) driver.advanceTime(0);
    expect(entries).toBeGreaterThan(0);
    expect([machine.items, driver.value('k4999')]).toEqual([ITEMS + 1, 'new']);
  });

  it('are removed in the same order on a replica that was loaded from a snapshot', { tags: 'long' }, () => {
    const { machine, timeMs } = expired();
    const other = load(drain(machine.beginSnapshot()));
    let entries = 0;
    for (; machine.items > ITEMS; entries++) {
      for (const each of [machine, other]) applyTo(each, clockBatchAt(timeMs + 1));
      expect(other.items).toBe(machine.items);
      // A different removal order would keep the states different until all expired items are removed.
      if (entries % 5 === 0) expect(other.hash()).toBe(machine.hash());
    }
    expect(entries).toBeGreaterThan(1);
  });

  it('are removed early to free capacity for a write', () => {
    const driver = expired();
    driver.storeBytesMax = driver.machine.storeBytes;
    expect(driver.outcomeOf({ op: Op.set, key: 'large', value: 'x'.repeat(600_000) })).toBe('stored');
    expect(driver.machine.storeBytes).toBeLessThanOrEqual(driver.storeBytesMax);
    expect(driver.outcomeOf({ op: Op.set, key: 'larger', value: 'x'.repeat(900_000) })).toBe('outOfMemory');
  });
});

describe('a batch that is applied with pauses', () => {
  it('has the same results and final state as without pauses', () => {
    let pauses = 0;
    const agrees = (specs: BatchSpec[], stepBytes: number, overs: boolean[]) => {
      const [whole, paused] = [new StateMachine(), new StateMachine()];
      const log = new LogWriter();
      let asked = 0;
      const pace = { stepBytes, isOver: () => overs[asked++ % overs.length] ?? true };
      const onPause = () => {
        pauses++;
        expect(() => paused.beginSnapshot()).toThrow(expect.objectContaining({ code: 'INVARIANT_BROKEN' }));
      };
      for (const batch of [INITIAL_BATCH, ...specs].map((each) => log.batch(each))) {
        expect(applyTo(paused, batch, pace, onPause)).toEqual(applyTo(whole, batch));
        expect(describeState(paused)).toEqual(describeState(whole));
      }
    };
    const specs = fc.array(batchSpec, { maxLength: 12 });
    const overs = fc.array(fc.boolean(), { minLength: 1, maxLength: 5 });
    fc.assert(fc.property(specs, fc.constantFrom(1, 100, 1000), overs, agrees), { numRuns: sampleOf(100) });
    expect(pauses).toBeGreaterThan(sampleOf(100));
  });
});
