import fc from 'fast-check';
import { beforeEach, describe, expect, it } from 'vitest';
import { CommandList } from '../../src/kv/operations/command-list.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import {
  addTo,
  applyTo,
  batchOf,
  type Command,
  metaValue,
  plain,
  type Result,
  START_MS,
  transactionOf,
} from './harness.ts';
import { CHUNK_BYTES_MIN, drain, load } from './snapshot-harness.ts';

const LIMITS = { timeMs: START_MS, itemBytesMax: 1024 * 1024, storeBytesMax: 1024 ** 3 };
const VALUE = 'value '.repeat(20_000);

function encoded(command: Command): string {
  const list = new CommandList(0, 0);
  addTo(list, command);
  return list.bytes.toString('latin1', 0, list.length);
}

function partOf(whole: string, from: number, to: number): Command {
  return { op: Op.part, value: whole.slice(from, to), arg: (BigInt(whole.length) << 32n) | BigInt(from) };
}

function partsOf(command: Command, count: number): Command[] {
  const whole = encoded(command);
  const length = Math.ceil(whole.length / count);
  return Array.from({ length: count }, (_, i) => partOf(whole, i * length, (i + 1) * length));
}

/** A state machine and a node that writes to it, with one batch per command. */
class Driver {
  machine = new StateMachine();
  #sequence = 0;
  #sessionId = 10;
  readonly #proposer: number;

  constructor(level = 5, proposer = 1) {
    this.machine.raiseLevel(level);
    this.#proposer = proposer;
  }

  beginSession(): void {
    this.#sessionId += 100;
    this.#sequence = 0;
  }

  run(...commands: Command[]): Result[] {
    return commands.flatMap((command) => {
      const place = { proposer: this.#proposer, sessionId: this.#sessionId, sequence: ++this.#sequence };
      return applyTo(this.machine, batchOf([command], { ...place, ...LIMITS })).results;
    });
  }

  codes(...commands: Command[]): string {
    return this.run(...commands)
      .map(({ code }) => code)
      .join(' ');
  }
}

let driver: Driver;
beforeEach(() => {
  driver = new Driver();
});

const set = (key: string, value = VALUE): Command => ({ op: Op.set, key, value });
const itemsOf = ({ machine }: Driver) => new Map([...machine.entries()].map(([key, item]) => [key, plain(item)]));

describe('a command that is split into parts', () => {
  it('takes effect with its last part, which returns its result', () => {
    const [first, second, third] = partsOf({ ...set('a'), flags: 7 }, 3) as [Command, Command, Command];
    expect(driver.codes(first, second)).toBe('ok ok');
    expect([driver.machine.items, driver.machine.totalItems]).toEqual([0, 0]);
    expect(driver.run(third)).toEqual([{ code: 'stored', item: expect.objectContaining({ flags: 7 }), text: '' }]);
    expect(driver.machine.get('a')?.value).toBe(VALUE);
  });

  it.each<[string, Command]>([
    ['append', { op: Op.append, key: 'a', value: VALUE }],
    ['cas', { op: Op.cas, key: 'a', value: VALUE, arg: 1n }],
    ['add', { op: Op.add, key: 'a', value: VALUE }],
    ['metaSet', { op: Op.metaSet, key: 'a', value: metaValue({}, VALUE) }],
    ['transaction', transactionOf([set('a'), { op: Op.delete, key: 'b' }, set('c', 'new')])],
    ['set that exceeds the item size limit', set('a', 'x'.repeat(LIMITS.itemBytesMax))],
  ])('produces the same state as the unsplit command: %s', (_name, command) => {
    const whole = new Driver();
    for (const each of [driver, whole]) each.run(set('a', 'before'), set('b', 'too'));
    const [expected] = whole.run(command);
    const results = driver.run(...partsOf(command, 4));
    expect(results.at(-1)).toEqual(expected);
    expect(itemsOf(driver)).toEqual(itemsOf(whole));
    expect([driver.machine.casCounter, driver.machine.totalItems]).toEqual([
      whole.machine.casCounter,
      whole.machine.totalItems,
    ]);
  });

  it('does not disturb the other commands in its batch', () => {
    driver.run(set('a', '1'), set('b', '2'), set('c', '3'));
    const whole = encoded(set('b', 'new'));
    const others = (op: Op): Command[] => [
      { op, key: 'a', value: 'x' },
      { op, key: 'c', value: 'x' },
    ];
    const commands = [...others(Op.append), partOf(whole, 0, whole.length), ...others(Op.append)];
    const batch = batchOf(commands, { proposer: 1, sessionId: 10, sequence: 4, ...LIMITS });
    expect(applyTo(driver.machine, batch).results.map(({ code }) => code)).toEqual(Array(5).fill('stored'));
    expect(['a', 'b', 'c'].map((key) => driver.machine.get(key)?.value)).toEqual(['1xx', 'new', '3xx']);
  });

  it('can be interleaved with other writes, including the parts from another node', () => {
    const mine = partsOf(set('a', VALUE), 3);
    const other = new Driver(5, 2);
    other.machine = driver.machine;
    const theirs = partsOf(set('b', 'x'.repeat(VALUE.length)), 3);
    const codes = mine.map((part, i) => [driver.codes(part, set('short', `${i}`)), other.codes(theirs[i] as Command)]);
    expect(codes.flat()).toEqual(['ok stored', 'ok', 'ok stored', 'ok', 'stored stored', 'stored']);
    expect(driver.machine.get('a')?.value).toBe(VALUE);
    expect(driver.machine.get('b')?.value).toBe('x'.repeat(VALUE.length));
  });

  it('has no effect if a part is missing or its session has been replaced', () => {
    const [first, second, third] = partsOf(set('a'), 3) as [Command, Command, Command];
    expect(driver.codes(first, third, second, second)).toBe('ok ok ok ok');
    driver.run(first, second);
    driver.beginSession();
    expect(driver.codes(third)).toBe('ok');
    expect(driver.machine.items).toBe(0);
    expect(driver.codes(first, second, third)).toBe('ok ok stored');
  });

  it('replaces an abandoned command', () => {
    const [first] = partsOf(set('a'), 3) as [Command];
    expect(driver.codes(first, ...partsOf(set('b'), 2))).toBe('ok ok stored');
    expect([...driver.machine.entries()].map(([key]) => key)).toEqual(['b']);
  });

  it('takes effect once if the batch with its last part and the first part of another is duplicated', () => {
    const append = (value: string) => partsOf({ op: Op.append, key: 'a', value }, 2) as [Command, Command];
    const [[first, last], [next, end]] = [append('x'.repeat(100)), append('y')];
    driver.run(set('a', ''), first);
    const batch = batchOf([last, next], { proposer: 1, sessionId: 10, sequence: 3, ...LIMITS });
    expect([applyTo(driver.machine, batch).outcome, applyTo(driver.machine, batch).outcome]).toEqual([
      'applied',
      'duplicate',
    ]);
    const rest = batchOf([end], { proposer: 1, sessionId: 10, sequence: 4, ...LIMITS });
    expect(applyTo(driver.machine, rest).results[0]?.code).toBe('stored');
    expect(driver.machine.get('a')?.value).toBe(`${'x'.repeat(100)}y`);
  });

  it('has no effect if it is malformed, requires a higher cluster level or is itself a part', () => {
    const part = encoded(partOf(encoded(set('a', '1')), 0, 10));
    for (const whole of ['', 'x', 'nonsense'.repeat(10), encoded(set('a', '1')).slice(0, -1), part]) {
      expect(driver.codes(partOf(whole, 0, whole.length))).toBe('ok');
    }
    expect(driver.machine.items).toBe(0);
  });

  it('invalidates the batch if a part is out of bounds or the command is too large', () => {
    const broken = [
      { op: Op.part, value: 'abc', arg: (2n << 32n) | 0n },
      { op: Op.part, value: 'abc', arg: (5n << 32n) | 3n },
      { op: Op.part, value: 'abc', arg: (0xffff_ffffn << 32n) | BigInt(16 * 1024 * 1024) },
      transactionOf([partOf('abc', 0, 3)]),
    ];
    for (const command of broken)
      expect(() => driver.run(command)).toThrow(expect.objectContaining({ code: 'MESSAGE_INVALID' }));
  });

  it('is not applied at the first cluster level', () => {
    const old = new Driver(4);
    const [part] = partsOf(set('a'), 1) as [Command];
    const batch = batchOf([part], { proposer: 1, sessionId: 10, sequence: 1, ...LIMITS });
    expect(applyTo(old.machine, batch).outcome).toBe('aboveLevel');
  });
});

describe('an unfinished command', () => {
  it('is included in the digest, whether computed at once or in slices', () => {
    const before = driver.machine.hash();
    const [first, second] = partsOf(set('a'), 3) as [Command, Command];
    const hashes = [driver, new Driver()].map((each) => {
      const states = [first, second].map((part) => {
        each.run(part);
        return each.machine.hash();
      });
      const digest = each.machine.beginDigest();
      let sliced: string | null = null;
      while (sliced === null) sliced = digest?.next() ?? null;
      return [...states, sliced];
    });
    expect(hashes[0]).toEqual(hashes[1]);
    expect(new Set([before, ...(hashes[0] ?? [])]).size).toBe(3);
  });

  it('is digested as it was when the digest started, regardless of later writes', () => {
    const command = set('a', 'v'.repeat(1_000_000));
    const parts = partsOf(command, 3);
    driver.run(...parts.slice(0, 2));
    const expected = driver.machine.hash();
    const digest = driver.machine.beginDigest();
    let sliced = digest?.next() ?? null;
    expect(sliced).toBeNull();
    driver.run(...parts.slice(2), ...partsOf(set('b', 'w'.repeat(1_000_000)), 3));
    while (sliced === null) sliced = digest?.next() ?? null;
    expect(sliced).toBe(expected);
  });

  it('is saved as it was when the snapshot started, regardless of later writes', () => {
    const command = fc.record({ length: fc.integer({ min: 1, max: 3000 }), items: fc.nat(3) });
    const run = ({ length, items }: { length: number; items: number }, bytesMax: number, sent: number) => {
      const each = new Driver();
      const parts = partsOf(set('a', 'v'.repeat(length)), 5);
      const sentParts = parts.slice(0, sent);
      each.run(...Array.from({ length: items }, (_, i) => set(`k${i}`, 'x'.repeat(500 * i))), ...sentParts);
      const expected = each.machine.hash();
      const iterator = each.machine.beginSnapshot();
      const first = Buffer.from(iterator.next(bytesMax) ?? []);
      each.run(...parts.slice(sent), ...partsOf(set('b', 'w'.repeat(length)), 5));
      const copy = load([first, ...drain(iterator, bytesMax)]);
      expect(copy.hash()).toBe(expected);
      each.machine = copy;
      const rest = parts.slice(sent);
      const sequence = items + sent;
      const results = rest.flatMap((part, i) => {
        const place = { proposer: 1, sessionId: 10, sequence: sequence + i + 1 };
        return applyTo(copy, batchOf([part], { ...place, ...LIMITS })).results;
      });
      expect(results.at(-1)?.code).toBe('stored');
      expect(copy.get('a')?.value).toBe('v'.repeat(length));
    };
    fc.assert(
      fc.property(command, fc.integer({ min: CHUNK_BYTES_MIN, max: 900 }), fc.integer({ min: 1, max: 4 }), run),
    );
  });

  it('is rejected in a snapshot if it is invalid', () => {
    driver.run(partsOf(set('a', 'value'), 2)[0] as Command);
    const chunks = drain(driver.machine.beginSnapshot());
    const at = 4;
    const change = (field: number, value: number) => {
      const damaged = chunks.map((chunk) => Buffer.from(chunk));
      damaged[2]?.writeUInt32LE(value, at + field);
      return damaged;
    };
    expect(load(change(0, 0)).hash()).toBe(driver.machine.hash());
    const twice = change(0, 0);
    twice.push(Buffer.from(twice[2] ?? []));
    const firstLevel = change(0, 0).filter((_, i) => i !== 1);
    firstLevel[0]?.writeUInt32LE(2, 4);
    for (const damaged of [change(4, 9), change(12, 1), change(12, 2 ** 31), twice, firstLevel])
      expect(() => load(damaged)).toThrow(expect.objectContaining({ code: 'SNAPSHOT_DAMAGED' }));
  });
});
