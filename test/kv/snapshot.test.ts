import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { MetaFlag } from '../../src/kv/operations/meta.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { sampleOf } from '../support/sweep.ts';
import { type Command, Driver, metaValue, START_MS } from './harness.ts';
import {
  applyAll,
  batchSpec,
  CHUNK_BYTES_MIN,
  describeState,
  drain,
  INITIAL_BATCH,
  LogWriter,
  load,
} from './snapshot-harness.ts';

const bytesMax = fc.integer({ min: CHUNK_BYTES_MIN, max: 2500 });
const between = fc.record({ turns: fc.array(batchSpec, { maxLength: 2 }), bytesMax });

const set = (key: string, value: string, exptime = 0): Command => ({ op: Op.set, key, value, exptime });
const filled = (items: number, value = 'old', exptime = 0): Driver => {
  const driver = new Driver();
  driver.runAll(Array.from({ length: items }, (_, i) => set(`key ${i}`, value, exptime)));
  return driver;
};

describe('a snapshot iterator', () => {
  it('captures the state at its start, regardless of what is applied between chunks', () => {
    fc.assert(
      fc.property(
        fc.array(batchSpec, { maxLength: 10 }),
        fc.array(between, { maxLength: 12 }),
        fc.array(batchSpec, { maxLength: 10 }),
        bytesMax,
        (before, during, after, lastBytesMax) => {
          const log = new LogWriter();
          const machine = new StateMachine();
          applyAll(
            machine,
            [INITIAL_BATCH, ...before].map((one) => log.batch(one)),
          );
          const originalState = describeState(machine);

          const iterator = machine.beginSnapshot();
          const chunks: Buffer[] = [];
          const since: Buffer[] = [];
          const results: object[] = [];
          for (const slice of during) {
            const batches = slice.turns.map((one) => log.batch(one));
            since.push(...batches);
            results.push(...applyAll(machine, batches));
            const chunk = iterator.next(slice.bytesMax);
            if (chunk !== null) chunks.push(Buffer.from(chunk));
          }
          chunks.push(...drain(iterator, lastBytesMax));
          expect(iterator.isOpen).toBe(false);

          const loaded = load(chunks);
          expect(describeState(loaded)).toEqual(originalState);
          expect(applyAll(loaded, since)).toEqual(results);
          const further = after.map((one) => log.batch(one));
          expect(applyAll(loaded, further)).toEqual(applyAll(machine, further));
          expect(describeState(loaded)).toEqual(describeState(machine));
        },
      ),
      { numRuns: sampleOf(400) },
    );
  });

  it('works repeatedly, also after loading a snapshot or aborting one', () => {
    const round = fc.record({ turns: fc.array(batchSpec, { maxLength: 3 }), slices: fc.nat(12), adopts: fc.boolean() });
    fc.assert(
      fc.property(fc.array(round, { minLength: 2, maxLength: 6 }), (rounds) => {
        const log = new LogWriter();
        const machine = new StateMachine();
        const witness = new StateMachine();
        let batches = [log.batch(INITIAL_BATCH)];
        for (const { turns, slices, adopts } of rounds) {
          const iterator = machine.beginSnapshot();
          batches.push(...turns.map((one) => log.batch(one)));
          applyAll(machine, batches);
          applyAll(witness, batches);
          batches = [];
          for (let i = 0; i < slices; i++) iterator.next(CHUNK_BYTES_MIN);
          iterator.close();
          const again = drain(machine.beginSnapshot(), 1000);
          expect(describeState(load(again))).toEqual(describeState(witness));
          if (adopts) machine.replaceStateWith(load(again));
          expect(describeState(machine)).toEqual(describeState(witness));
        }
      }),
      { numRuns: sampleOf(150) },
    );
  });

  it('returns a single chunk for an empty state', () => {
    const chunks = drain(new StateMachine().beginSnapshot());
    expect(chunks.map(({ length }) => length)).toEqual([64]);
    expect(describeState(load(chunks))).toEqual(describeState(new StateMachine()));
  });

  it('includes items flushed after its start, and none written afterward', () => {
    for (const flushes of [
      (driver: Driver) => driver.run({ op: Op.flushAll }),
      (driver: Driver) => driver.advanceTime(10_000),
      (driver: Driver) => driver.run({ op: Op.flushAll, arg: 5n }) && driver.advanceTime(5000),
    ]) {
      const driver = filled(100, 'old', 10);
      const originalState = describeState(driver.machine);
      const iterator = driver.machine.beginSnapshot();
      const chunks = [1, 2].map(() => Buffer.from(iterator.next(1000) ?? ''));
      flushes(driver);
      expect(driver.machine.items).toBe(0);
      driver.runAll([set('key 7', 'new'), set('key 99', 'new'), set('other', 'new')]);
      expect(describeState(load([...chunks, ...drain(iterator)]))).toEqual(originalState);
      expect(driver.machine.items).toBe(3);
      expect(describeState(load(drain(driver.machine.beginSnapshot())))).toEqual(describeState(driver.machine));
    }
  });

  it('includes items that expired in bulk after its start', () => {
    const driver = filled(200, 'short', 5);
    driver.runAll(Array.from({ length: 100 }, (_, i) => set(`lasting ${i}`, 'x', i % 2 === 0 ? 0 : 100)));
    const originalState = describeState(driver.machine);
    const iterator = driver.machine.beginSnapshot();
    const chunks = [1, 2, 3].map(() => Buffer.from(iterator.next(2000) ?? ''));
    driver.advanceTime(5000);
    expect(driver.machine.items).toBe(100);
    expect(describeState(load([...chunks, ...drain(iterator)]))).toEqual(originalState);
  });

  it('returns the original item even if it is deleted and recreated, touched or invalidated', () => {
    const flagBits = MetaFlag.invalidate | MetaFlag.exptime;
    const changes: Command[][] = [
      [{ op: Op.delete, key: 'key 3' }, set('key 3', 'made again')],
      [set('key 3', 'new'), { op: Op.delete, key: 'key 3' }, set('key 3', 'made again')],
      [{ op: Op.touch, key: 'key 3', exptime: 77 }],
      [{ op: Op.touch, key: 'key 3', exptime: -1 }],
      [{ op: Op.metaDelete, key: 'key 3', value: metaValue({ flagBits: MetaFlag.invalidate }) }],
      [{ op: Op.metaDelete, key: 'key 3', value: metaValue({ flagBits }), exptime: 9 }],
      [{ op: Op.metaDelete, key: 'key 3', value: metaValue({ flagBits: MetaFlag.removeValue }) }],
      [{ op: Op.metaGet, key: 'key 3', value: metaValue({ flagBits: MetaFlag.recache, recacheSeconds: 9999 }) }],
      [{ op: Op.metaGet, key: 'key 3', value: metaValue({ flagBits: MetaFlag.exptime }), exptime: -1 }],
    ];
    for (const commands of changes) {
      const driver = filled(10, '8', 50);
      const originalState = describeState(driver.machine);
      const iterator = driver.machine.beginSnapshot();
      driver.runAll(commands);
      expect(describeState(driver.machine)).not.toEqual(originalState);
      const chunks = drain(iterator);
      expect(describeState(load(chunks))).toEqual(originalState);
    }
  });

  it('splits a value that is larger than a chunk', () => {
    const driver = filled(3);
    const long = Buffer.from(Array.from({ length: 10_000 }, (_, i) => i)).toString('latin1');
    driver.runAll([set('long', long), set('key 1', 'x'.repeat(CHUNK_BYTES_MIN * 2)), set('last', '')]);
    const chunks = drain(driver.machine.beginSnapshot(), CHUNK_BYTES_MIN);
    expect(chunks.length).toBeGreaterThan(30);
    expect(Math.max(...chunks.map(({ length }) => length))).toBe(CHUNK_BYTES_MIN);
    const loaded = load(chunks);
    expect(loaded.get('long')?.value).toBe(long);
    expect(describeState(loaded)).toEqual(describeState(driver.machine));
  });

  it('returns the original large values even if values of the same length replace them', () => {
    const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
    const text = (i: number) => `${i % 10}`.repeat(20_000);
    const driver = filled(3);
    driver.runAll(keys.map((key, i) => set(key, text(i))));
    const originalState = describeState(driver.machine);
    const iterator = driver.machine.beginSnapshot();
    const chunks: Buffer[] = [];
    for (let i = 0; iterator.isOpen; i++) {
      const chunk = iterator.next(3000);
      if (chunk !== null) chunks.push(Buffer.from(chunk));
      // Start changing values once the first one has been partially read.
      if (i < 2) continue;
      const op = i % 2 === 0 ? Op.append : Op.prepend;
      const key = keys[i % keys.length] ?? '';
      driver.runAll([...keys.map((one) => set(one, text(i))), { op, key, value: 'joined' }]);
    }
    expect(describeState(load(chunks))).toEqual(originalState);
    expect(describeState(load(drain(driver.machine.beginSnapshot())))).toEqual(describeState(driver.machine));
  });

  it('releases large values for reuse once it has read them, unless a reply refers to them', () => {
    const keys = ['read', 'touched', 'in a reply'];
    const driver = new Driver();
    const { store } = driver.machine;
    // The last item read stays pinned, so add an extra one.
    driver.runAll([...keys.map((key) => set(key, 'o'.repeat(20_000))), set('last', '')]);
    const inReply = driver.machine.get('in a reply')?.stableValue;
    const iterator = driver.machine.beginSnapshot();
    driver.run({ op: Op.touch, key: 'touched', exptime: 100 });
    drain(iterator);
    const before = keys.map((key) => store.get(key)?.bytes.buffer);
    driver.runAll(keys.map((key) => set(key, 'n'.repeat(20_000))));
    expect(keys.map((key, i) => store.get(key)?.bytes.buffer === before[i])).toEqual([true, true, false]);
    expect(String(inReply)).toBe('o'.repeat(20_000));
  });

  it('recycles the memory of replaced large values, so that concurrent writes allocate little', () => {
    const keys = Array.from({ length: 50 }, (_, i) => `key ${i}`);
    const driver = new Driver();
    const memories = new Set<unknown>();
    const write = (key: string, byte: string) => {
      driver.run(set(key, byte.repeat(20_000)));
      memories.add(driver.machine.store.get(key)?.bytes.buffer);
    };
    for (const key of keys) write(key, 'o');
    const originalState = describeState(driver.machine);
    const iterator = driver.machine.beginSnapshot();
    const chunks: Buffer[] = [];
    // The snapshot reaches these keys last.
    for (const key of keys.toReversed()) {
      write(key, 'n');
      const chunk = iterator.next(30_000);
      if (chunk !== null) chunks.push(Buffer.from(chunk));
    }
    expect(describeState(load([...chunks, ...drain(iterator)]))).toEqual(originalState);
    expect(memories.size).toBeLessThan(keys.length + 8);
  });

  it('never lets large values share memory, under any concurrent writes and reads', { tags: 'long' }, () => {
    const KEYS = ['a', 'b', 'c', 'd', 'e'];
    const action = fc.tuple(
      fc.constantFrom<Op | 'reply' | 'chunk'>(
        Op.set,
        Op.set,
        Op.set,
        Op.append,
        Op.touch,
        Op.delete,
        'reply',
        'chunk',
        'chunk',
      ),
      fc.constantFrom(...KEYS),
    );
    fc.assert(
      fc.property(fc.array(action, { minLength: 60, maxLength: 80 }), (actions) => {
        const [driver, undisturbed] = [new Driver(), new Driver()];
        const run = (command: Command) => [driver, undisturbed].map((each) => each.run(command));
        for (const key of KEYS) run(set(key, key.repeat(17_000)));
        const begin = () => ({ asItWas: describeState(driver.machine), iterator: driver.machine.beginSnapshot() });
        let snapshot = begin();
        const chunks: Buffer[] = [];
        const replies: [lasting: unknown, text: string][] = [];
        for (const [i, [op, key]] of actions.entries()) {
          if (op === 'reply') {
            const item = driver.machine.get(key);
            if (item !== undefined) replies.push([item.stableValue, item.value]);
          } else if (op !== 'chunk') {
            run({ op, key, value: op === Op.set ? `${i} `.padEnd(17_000, `${i}`) : `${i}`, exptime: 1000 });
          } else {
            const chunk = snapshot.iterator.next(25_000);
            if (chunk !== null) chunks.push(Buffer.from(chunk));
            else {
              expect(describeState(load(chunks.splice(0)))).toEqual(snapshot.asItWas);
              snapshot = begin();
            }
          }
        }
        expect(describeState(driver.machine)).toEqual(describeState(undisturbed.machine));
        expect(replies.every(([lasting, text]) => String(lasting) === text)).toBe(true);
      }),
      { numRuns: 40, endOnFailure: true },
    );
  });

  it('examines a bounded number of items per chunk, even if most were already returned', { tags: 'long' }, () => {
    const driver = filled(20_000);
    const originalState = describeState(driver.machine);
    const iterator = driver.machine.beginSnapshot();
    driver.runAll(Array.from({ length: 19_999 }, (_, i) => set(`key ${i}`, 'new')));
    const chunks = drain(iterator, 1_000_000);
    // The only unmodified item is found after scanning all the others, which produces empty chunks.
    expect(chunks.filter(({ length }) => length === 4).length).toBeGreaterThanOrEqual(1);
    expect(chunks.length).toBeLessThan(20);
    expect(describeState(load(chunks))).toEqual(originalState);
  });

  it('preserves access times', () => {
    const driver = filled(3);
    const [first, second] = [driver.machine.get('key 0'), driver.machine.get('key 1')];
    if (first === undefined || second === undefined) throw new Error('the items are missing');
    first.accessedAtSeconds = START_MS / 1000 + 5;
    const loaded = load(drain(driver.machine.beginSnapshot()));
    expect(loaded.get('key 0')?.accessedAtSeconds).toBe(START_MS / 1000 + 5);
    expect(loaded.get('key 1')?.accessedAtSeconds).toBe(-START_MS / 1000);
  });

  it('can only be open once at a time, and is done when it finishes or is closed', () => {
    const { machine } = filled(50);
    const broken = expect.objectContaining({ code: 'INVARIANT_BROKEN' });
    const first = machine.beginSnapshot();
    expect(() => machine.beginSnapshot()).toThrow(broken);
    expect(() => first.next(CHUNK_BYTES_MIN - 1)).toThrow(broken);
    first.next(CHUNK_BYTES_MIN);
    first.close();
    expect(first.isOpen).toBe(false);
    // Returning null would make the snapshot look complete.
    expect(() => first.next(1000)).toThrow(broken);

    const second = machine.beginSnapshot();
    first.close();
    expect(drain(second).length).toBe(2);
    expect(second.isOpen).toBe(false);
    second.close();
    expect(second.next(1000)).toBeNull();
    expect(machine.beginSnapshot().items).toBe(50);
  });
});

describe('adopting another state', () => {
  it('replaces the state in place, keeps the observer, and closes an open snapshot', () => {
    const source = filled(80, 'of the source', 20);
    source.run({ op: Op.flushAll, arg: 15n });
    source.run(set('later', 'x'));
    const chunks = drain(source.machine.beginSnapshot());

    const driver = filled(30, 'of the target', 10);
    const observed: string[] = [];
    driver.machine.observer = { onChange: ({ key, code }) => observed.push(`${key} ${code}`) };
    const iterator = driver.machine.beginSnapshot();
    iterator.next(1000);
    iterator.next(1000);
    driver.machine.replaceStateWith(load(chunks));
    expect(iterator.isOpen).toBe(false);
    expect(() => iterator.next(1000)).toThrow(expect.objectContaining({ code: 'INVARIANT_BROKEN' }));
    expect(describeState(driver.machine)).toEqual(describeState(source.machine));

    const log = new LogWriter();
    const batches = [
      { ...INITIAL_BATCH, proposer: 9 },
      {
        ...INITIAL_BATCH,
        proposer: 9,
        passMs: 2000,
        commands: [{ op: Op.metaDelete, key: 'later', value: metaValue() }],
      },
    ].map((one) => log.batch(one));
    const since = describeState(driver.machine);
    const next = driver.machine.beginSnapshot();
    expect(applyAll(driver.machine, batches)).toEqual(applyAll(source.machine, batches));
    expect(describeState(driver.machine)).toEqual(describeState(source.machine));
    expect(observed.at(-1)).toBe('later deleted');
    expect(describeState(load(drain(next)))).toEqual(since);
    const other = load(chunks);
    other.beginSnapshot();
    driver.machine.replaceStateWith(other);
    expect(driver.machine.beginSnapshot().items).toBe(81);
  });

  it('drops the recent changes, so that mirrors start over', () => {
    const { machine } = filled(30, 'of the target', 10);
    const { end } = machine.store.changes;
    expect(machine.store.changes.hasChangesFrom(end)).toBe(true);
    machine.replaceStateWith(load(drain(filled(80, 'of the source', 20).machine.beginSnapshot())));
    expect(machine.store.changes.hasChangesFrom(end)).toBe(false);
    expect(machine.store.changes.offsetAfter(1_000_000)).toBeNull();
  });
});
