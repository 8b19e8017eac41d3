import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { REQUEST_ID_LEVEL } from '../../src/base/versions.ts';
import { validateBatch } from '../../src/kv/operations/batch-validation.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { batchOf, type Command, Driver, HEADROOM_BYTES, START_MS, transactionOf } from './harness.ts';
import { CHUNK_BYTES_MIN, drain, load } from './snapshot-harness.ts';

const MINUTE_MS = 60_000;
const COUNT = transactionOf([{ op: Op.sumUp, key: 'n', arg: 1n }]);

class Table extends Driver {
  constructor(level = REQUEST_ID_LEVEL) {
    super();
    this.machine.raiseLevel(level);
  }

  get records() {
    return this.machine.requestRecords;
  }

  /** A copy that reaches its node now. */
  copy(id: string, command: Command = COUNT): Command {
    return { ...command, request: { id, epoch: this.records.epoch } };
  }

  /** Lets time pass as an idle leader does: it appends an entry whenever the state machine needs one. */
  idle(durationMs: number): number {
    const endMs = this.timeMs + durationMs;
    let entries = 0;
    for (; Math.max(this.timeMs, this.machine.nextEventMs()) <= endMs; entries++)
      this.advanceTime(Math.max(0, this.machine.nextEventMs() - this.timeMs));
    this.timeMs = endMs;
    return entries;
  }

  /** Returns how many new IDs the user could record. */
  fill(author: string): number {
    let count = 0;
    while (this.run({ ...this.copy(`${author}${count}`), author }).code === 'committed') count++;
    return count;
  }
}

describe('a write with a request ID', () => {
  it('has one effect and one result, however the copies of ten minutes are delayed', () => {
    const step = fc.record({ gapMs: fc.nat(2 * MINUTE_MS), delayMs: fc.constantFrom(0, 19_000, 41_000, 3_600_000) });
    fc.assert(
      fc.property(fc.nat(20_000), fc.array(step, { maxLength: 12 }), (offsetMs, steps) => {
        const table = new Table();
        table.run(table.copy('earlier', { op: Op.set, key: 'other' }));
        table.idle(offsetMs);
        const first = table.run(table.copy('id'));
        const events: { atMs: number; run(): void }[] = [];
        let arrivalMs = table.timeMs;
        for (const { gapMs, delayMs } of steps) {
          arrivalMs = Math.min(arrivalMs + gapMs, START_MS + offsetMs + 10 * MINUTE_MS);
          let copy = COUNT;
          const check = () => {
            const result = table.run(copy);
            if (result.code !== 'requestLate' || delayMs < 20_000) expect(result).toEqual(first);
          };
          events.push({ atMs: arrivalMs, run: () => (copy = table.copy('id')) });
          events.push({ atMs: arrivalMs + delayMs, run: check });
        }
        for (const { atMs, run } of events.sort((a, b) => a.atMs - b.atMs)) {
          table.idle(atMs - table.timeMs);
          run();
        }
        expect(table.value('n')).toBe('1');
      }),
    );
  });

  it('is forgotten within twelve minutes, after which an idle cluster appends nothing', () => {
    const table = new Table();
    table.run(table.copy('id'));
    expect(table.idle(12 * MINUTE_MS)).toBeLessThan(40);
    expect(table.records.store.items).toBe(0);
    expect(table.idle(60 * MINUTE_MS)).toBe(0);
    table.run(table.copy('id'));
    expect(table.value('n')).toBe('2');
  });

  it('is remembered through an outage or a jump of the clocks, which makes no copy late', () => {
    const table = new Table();
    const first = table.run(table.copy('id'));
    table.advanceTime(0);
    const fresh = table.copy('fresh');
    table.advanceTime(30 * 24 * 60 * MINUTE_MS);
    expect(table.run(fresh).code).toBe('committed');
    table.idle(10 * MINUTE_MS);
    expect(table.run(table.copy('id'))).toEqual(first);
  });

  it('is remembered after a flush and a restore, and takes no space from the items', () => {
    const table = new Table();
    const first = table.run(table.copy('id'));
    table.run({ op: Op.flushAll });
    const restored = new Table();
    restored.machine.replaceStateWith(load(drain(table.machine.beginSnapshot())));
    restored.machine.resetForNewCluster(1000);
    expect(restored.run(restored.copy('id'))).toEqual(first);
    expect(restored.machine.storeBytes).toBe(0);
  });

  it('is reported to observers only when it runs', () => {
    const table = new Table();
    const seen: string[] = [];
    table.machine.beforeCommand = ({ op }) => seen.push(`command ${op}`);
    table.machine.observer = { onChange: () => void seen.push('change') };
    const write = table.copy('id', { op: Op.set, key: 'k' });
    table.runAll([write, write, table.copy('other', { op: Op.reject, value: 'no' })]);
    expect(seen).toEqual([`command ${Op.set}`, 'change']);
  });

  it('has no effect below its cluster level', () => {
    const table = new Table(8);
    expect(table.runAll([table.copy('id')])).toEqual([]);
    expect(table.value('n')).toBeUndefined();
  });

  it.each([
    ['a session operation', { op: Op.beginSession, request: { id: '', epoch: 0 } }],
    ['a part', { op: Op.part, request: { id: '', epoch: 0 } }],
    ['another request ID', { op: Op.withRequestId, request: { id: '', epoch: 0 } }],
    ['a request ID in a transaction', transactionOf([{ op: Op.set, key: 'k', request: { id: '', epoch: 0 } }])],
    ['a request ID in a session', { op: Op.withRequestId, session: { sessionId: 1, epoch: 1, number: 1 } }],
    ['a rejection in a session', { op: Op.reject, session: { sessionId: 1, epoch: 1, number: 1 } }],
  ])('makes a batch invalid if it wraps or is %s', (_, command) => {
    const fields = { timeMs: 1, proposer: 1, sessionId: 1, sequence: 1, itemBytesMax: 1, storeBytesMax: 1 };
    expect(() => validateBatch(batchOf([command], fields), HEADROOM_BYTES)).toThrow(/not allowed/);
  });
});

describe('a full table of request IDs', () => {
  it('evicts nothing, leaves space for other users, and accepts IDs again when records expire', () => {
    const table = new Table();
    table.storeBytesMax = 100_000;
    const [ann, bob] = [table.fill('ann'), table.fill('bob')];
    expect(bob).toBeGreaterThan(0.45 * ann);
    expect(table.records.store.bytes).toBeLessThan(table.storeBytesMax / 2);
    expect(table.records.usage(table.storeBytesMax)).toBeGreaterThanOrEqual(1);
    expect(table.run({ ...table.copy('new'), author: 'ann' }).code).toBe('tooManyRequestIds');
    expect(table.run({ ...table.copy('ann0'), author: 'ann' }).text).toMatch(/ 1$/);
    expect(table.value('n')).toBe(`${ann + bob}`);
    table.idle(12 * MINUTE_MS);
    expect(table.records.usage(table.storeBytesMax)).toBe(0);
    expect(table.run({ ...table.copy('new'), author: 'ann' }).code).toBe('committed');
  });

  it('removes a bounded number of records per entry, and at least one per new record', () => {
    const table = new Table();
    const copies = (prefix: string) => Array.from({ length: 2000 }, (_, i) => table.copy(`${prefix}${i}`));
    table.runAll(copies('old'));
    while (table.records.store.items > 1990) table.advanceTime(20_000);
    expect(table.records.store.items).toBeGreaterThan(1500);
    table.runAll(copies('new'));
    expect(table.records.store.items).toBe(2000);
  });
});

describe('a snapshot or digest of request records', () => {
  function filledTable(): Table {
    const table = new Table();
    const large = transactionOf(
      Array.from({ length: 1000 }, (_, i) => ({ op: Op.sumUp, key: `c${i}`, arg: 10n ** 18n })),
    );
    for (let i = 0; i < 30; i++) {
      const commands = [COUNT, { op: Op.add, key: 'k' }, { op: Op.reject, value: 'over  the quota' }];
      table.run({ ...table.copy(`id${i}`, i === 7 ? large : commands[i % 3]), author: `user${i % 2}` });
      table.idle(20_000);
    }
    return table;
  }

  /** Makes some records expire, and adds others. */
  function churn(table: Table): void {
    table.idle(5_000);
    table.run(table.copy(`at${table.timeMs}`));
  }

  it('has the records of its start, while they expire', () => {
    const table = filledTable();
    const [hash, usage, nextEventMs] = [table.machine.hash(), table.records.usage(1e6), table.machine.nextEventMs()];
    const iterator = table.machine.beginSnapshot();
    const chunks: Buffer[] = [];
    for (let chunk = iterator.next(CHUNK_BYTES_MIN); chunk !== null; chunk = iterator.next(CHUNK_BYTES_MIN)) {
      chunks.push(Buffer.from(chunk));
      churn(table);
    }
    const loaded = load(chunks);
    expect(table.records.store.get('id0'.padEnd(16))).toBeUndefined();
    expect([loaded.hash(), loaded.requestRecords.usage(1e6), loaded.nextEventMs()]).toEqual([hash, usage, nextEventMs]);
    expect([loaded.requestRecords.store.items, loaded.items]).toEqual([30, 1002]);
  });

  it('is the same in slices as at once, while records expire', () => {
    const table = filledTable();
    const hash = table.machine.hash();
    const digest = table.machine.beginDigest();
    for (let i = 0; i < 60; i++) churn(table);
    let result = digest?.next();
    while (result === null) result = digest?.next();
    expect(result).toBe(hash);
  });

  it('differs if only a record or the epoch does', () => {
    const hashes = ['a', 'b'].flatMap((id) => {
      const table = new Table();
      table.run(table.copy(id));
      const before = table.machine.hash();
      table.records.epoch++;
      return [before, table.machine.hash()];
    });
    expect(new Set(hashes).size).toBe(4);
  });

  it('is rejected if a record is missing', () => {
    const chunks = drain(filledTable().machine.beginSnapshot());
    expect(() => load(chunks.toSpliced(2, 1))).toThrow(/should have 30 request records/);
  });
});
