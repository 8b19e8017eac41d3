import { describe, expect, it } from 'vitest';
import { META_BLOCK_BYTES, MetaFlag, MetaMode, RECACHE_WON_FLAG, STALE_FLAG } from '../../src/kv/operations/meta.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { applyTo, batchOf, Driver, metaValue, START_MS } from './harness.ts';

const get = (key: string, fields = {}, exptime = 0) => ({ op: Op.metaGet, key, value: metaValue(fields), exptime });
const set = (key: string, data: string, fields = {}, arg = 0n) => ({
  op: Op.metaSet,
  key,
  value: metaValue(fields, data),
  arg,
});
const invalidate = (key: string, exptime?: number) => ({
  op: Op.metaDelete,
  key,
  value: metaValue({ flagBits: MetaFlag.invalidate | (exptime === undefined ? 0 : MetaFlag.exptime) }),
  exptime: exptime ?? 0,
});
const count = (key: string, fields = {}, exptime = 0) => ({
  op: Op.metaArithmetic,
  key,
  value: metaValue({ deltaLow: 1, ...fields }),
  exptime,
});

function filled(): Driver {
  const driver = new Driver();
  driver.run({ op: Op.set, key: 'k', value: 'old', exptime: 100 });
  return driver;
}

describe('recache tokens', () => {
  it('are won by one reader of a stale item, and cleared by the next write', () => {
    const driver = filled();
    expect(driver.outcomeOf(invalidate('k', 30))).toBe('deleted');
    expect(driver.machine.get('k')).toMatchObject({ tokens: STALE_FLAG, cas: 2, expiresAtMs: START_MS + 30_000 });
    expect(driver.run(get('k')).text).toBe(`,W,${START_MS + 30_000},${START_MS + 30_000}`);
    expect(driver.run(get('k')).text).toBe(`,,${START_MS + 30_000},${START_MS + 30_000}`);
    expect(driver.machine.get('k')?.tokens).toBe(STALE_FLAG | RECACHE_WON_FLAG);
    driver.run({ op: Op.append, key: 'k', value: '+' });
    expect(driver.machine.get('k')).toMatchObject({ tokens: 0, value: 'old+' });
  });

  it('are won by one reader when the remaining TTL is below its threshold', () => {
    const driver = filled();
    const low = (seconds: number) => driver.run(get('k', { flagBits: MetaFlag.recache, recacheSeconds: seconds })).text;
    expect(low(100)).toBe(`,,${START_MS + 100_000},${START_MS + 100_000}`);
    expect(low(101)).toContain('W');
    expect(low(101)).not.toContain('W');
  });

  it('survive an in-place increment, but not one that makes the value longer', () => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'n', value: '8' });
    driver.run(invalidate('n'));
    driver.run({ op: Op.incr, key: 'n', arg: 1n });
    expect(driver.machine.get('n')?.tokens).toBe(STALE_FLAG);
    driver.run(count('n'));
    expect(driver.machine.get('n')).toMatchObject({ value: '10', tokens: 0 });
  });

  it('are part of the state that replicas compare', () => {
    const [one, other] = [filled(), filled()];
    expect(one.machine.hash()).toBe(other.machine.hash());
    const flagBits = MetaFlag.recache;
    one.run(get('k', { flagBits, recacheSeconds: 200 }));
    other.run(get('k', { flagBits, recacheSeconds: 1 }));
    expect(one.machine.hash()).not.toBe(other.machine.hash());
  });
});

describe('a 64-bit CAS value', () => {
  it.each([2n ** 53n - 1n, 2n ** 53n, 2n ** 53n + 1n, 2n ** 64n - 1n])('is stored and compared exactly: %s', (cas) => {
    const driver = new Driver();
    const block = { flagBits: MetaFlag.newCas, newCasHigh: Number(cas >> 32n), newCasLow: Number(cas & 0xffff_ffffn) };
    const stored = driver.run(set('k', 'v', block));
    expect(BigInt(stored.item?.cas ?? 0)).toBe(cas);
    expect(typeof stored.item?.cas).toBe(cas < 2n ** 53n ? 'number' : 'bigint');
    const compare = { flagBits: MetaFlag.cas };
    expect(driver.outcomeOf(set('k', 'w', compare, cas - 1n))).toBe('exists');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'x', arg: cas - 1n })).toBe('exists');
    expect(driver.outcomeOf({ op: Op.cas, key: 'k', value: 'x', arg: cas })).toBe('stored');
    expect(driver.item('k').cas).toBe(1);
  });

  it('affects the digest', () => {
    const [one, other] = [2 ** 21, 2 ** 21 + 1].map((newCasHigh) => {
      const driver = new Driver();
      driver.run(set('k', 'v', { flagBits: MetaFlag.newCas, newCasHigh }));
      return driver.machine.hash();
    });
    expect(one).not.toBe(other);
  });
});

describe('metaSet', () => {
  it('stores a value with an older CAS as stale, keeping the remaining TTL', () => {
    const driver = filled();
    const late = { flagBits: MetaFlag.cas | MetaFlag.invalidate };
    driver.run({ op: Op.set, key: 'k', value: 'new', exptime: 100 });
    expect(driver.outcomeOf(set('k', 'late', late, 0n))).toBe('exists');
    expect(driver.outcomeOf(set('k', 'late', late, 1n))).toBe('stored');
    const expected = { value: 'late', tokens: STALE_FLAG, cas: 3, expiresAtMs: START_MS + 100_000 };
    expect(driver.machine.get('k')).toMatchObject(expected);
    expect(driver.outcomeOf(set('k', 'later', late, 9n))).toBe('exists');
  });

  it('creates the item in append mode if the N flag is given', () => {
    const driver = new Driver();
    const { append } = MetaMode;
    expect(driver.outcomeOf(set('k', 'a', { mode: append }))).toBe('notStored');
    expect(driver.outcomeOf(set('k', 'a', { mode: append, flagBits: MetaFlag.vivify, vivifySeconds: 5 }))).toBe(
      'stored',
    );
    expect(driver.outcomeOf(set('k', 'b', { mode: append, flagBits: MetaFlag.vivify, vivifySeconds: 9 }))).toBe(
      'stored',
    );
    expect(driver.item('k')).toMatchObject({ value: 'ab', expiresAtMs: START_MS + 5000 });
  });

  it('removes the old item when the value is too large, but only for an unconditional set', () => {
    const driver = filled();
    driver.itemBytesMax = 64;
    expect(driver.outcomeOf(set('k', 'x'.repeat(5), { mode: MetaMode.replace }))).toBe('tooLarge');
    expect(driver.outcomeOf(set('k', 'x'.repeat(5), { flagBits: MetaFlag.cas }, 1n))).toBe('tooLarge');
    expect(driver.value('k')).toBe('old');
    expect(driver.outcomeOf(set('k', 'x'.repeat(4)))).toBe('stored');
    expect(driver.outcomeOf(set('k', 'x'.repeat(5)))).toBe('tooLarge');
    expect(driver.value('k')).toBeUndefined();
  });
});

describe('metaDelete', () => {
  it('leaves an empty item when asked to remove only the value', () => {
    const driver = filled();
    expect(
      driver.outcomeOf({ op: Op.metaDelete, key: 'k', value: metaValue({ flagBits: MetaFlag.removeValue }) }),
    ).toBe('deleted');
    expect(driver.machine.get('k')).toMatchObject({ value: '', flags: 0, tokens: 0, cas: 2 });
    expect(driver.machine.storeBytes).toBe(201);
  });
});

describe('metaArithmetic', () => {
  it('creates a missing counter, and updates its TTL', () => {
    const driver = new Driver();
    const made = { flagBits: MetaFlag.vivify, vivifySeconds: 30, initialHigh: 0xffff_ffff, initialLow: 0xffff_ffff };
    expect(driver.run(count('n'))).toMatchObject({ code: 'notFound' });
    expect(driver.run(count('n', made)).text).toBe(`18446744073709551615,W,Infinity,${START_MS + 30_000}`);
    expect(driver.run(count('n', { flagBits: MetaFlag.exptime }, 60)).text).toBe(
      `0,,${START_MS + 30_000},${START_MS + 60_000}`,
    );
    expect(driver.item('n').expiresAtMs).toBe(START_MS + 60_000);
  });

  it('compares the CAS value before checking whether an overlong value is numeric', () => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'k', value: 'x'.repeat(100) });
    const compared = count('k', { flagBits: MetaFlag.cas });
    expect(driver.outcomeOf({ ...compared, arg: 9n })).toBe('exists');
    expect(driver.outcomeOf({ ...compared, arg: 1n })).toBe('nonNumeric');
  });
});

describe('an item that a meta command expires immediately', () => {
  it.each([
    ['vivified', get('none', { flagBits: MetaFlag.vivify, vivifySeconds: -1 })],
    ['touched', get('k', { flagBits: MetaFlag.exptime }, -1)],
    ['invalidated', invalidate('k', -1)],
  ])('is removed: %s', (_, command) => {
    const driver = filled();
    driver.run(command);
    expect(driver.machine.get(command.key)).toBeUndefined();
    expect(driver.machine.nextEventMs()).toBe(command.key === 'k' ? Number.POSITIVE_INFINITY : START_MS + 100_000);
  });
});

describe('a malformed meta command', () => {
  const bad = (edit: (bytes: Buffer) => void, length = META_BLOCK_BYTES) => {
    const bytes = Buffer.from(metaValue(), 'latin1');
    edit(bytes);
    return bytes.toString('latin1', 0, length);
  };
  it.each([
    ['a truncated block', bad(() => {}, META_BLOCK_BYTES - 1)],
    ['an unknown flag', bad((bytes) => bytes.writeUInt16LE(1024, 0))],
    ['an unknown mode', bad((bytes) => bytes.writeUInt8(5, 2))],
    ['a nonzero reserved byte', bad((bytes) => bytes.writeUInt8(1, 3))],
    ['a fractional exptime', bad((bytes) => bytes.writeDoubleLE(0.5, 8))],
    ['NaN as exptime', bad((bytes) => bytes.writeDoubleLE(Number.NaN, 16))],
  ])('invalidates its entire batch: %s', (_, value) => {
    const driver = filled();
    const fields = {
      timeMs: START_MS,
      proposer: 1,
      sessionId: 1,
      sequence: 2,
      itemBytesMax: 1000,
      storeBytesMax: 1000,
    };
    const commands = [
      { op: Op.delete, key: 'k' },
      { op: Op.metaGet, key: 'k', value },
    ];
    expect(() => applyTo(driver.machine, batchOf(commands, fields))).toThrow(
      expect.objectContaining({ code: 'MESSAGE_INVALID' }),
    );
    expect(driver.value('k')).toBe('old');
  });
});
