import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { PrefixIndex } from '../../../src/kv/items/prefix-index.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { StoreView } from '../../../src/replica/store-view.ts';
import { Quotas } from '../../../src/server/access/quotas.ts';
import { applyTo, transactionOf } from '../../kv/harness.ts';
import { batchSpec, drain, INITIAL_BATCH, LogWriter, load } from '../../kv/snapshot-harness.ts';
import { sampleOf } from '../../support/sweep.ts';
import { permissionsOf } from '../../support/users.ts';

const prefixes = fc.subarray(['', 'k', 'kk', 'key ', 'key 1', 'key 12', 'key 2', 'key 3', 'other', 'k'.repeat(250)]);
const move = fc.tuple(fc.nat(40), fc.nat(40), fc.string()).map(([from, to, value]) => ({
  ...INITIAL_BATCH,
  commands: [
    transactionOf([
      { op: Op.delete, key: `key ${from}` },
      { op: Op.set, key: `key ${to}`, value },
    ]),
  ],
}));
const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ apply: fc.oneof(batchSpec, batchSpec, move) }) },
  { weight: 3, arbitrary: fc.constant('count' as const) },
  fc.record({ reload: prefixes }),
  fc.record({ installAfter: fc.array(batchSpec, { maxLength: 3 }) }),
);

function scan(machine: StateMachine, prefix: Buffer): number {
  const items = [...machine.store.entries()].filter(([key]) => key.startsWith(prefix.toString('latin1')));
  return items.reduce((sum, [key, { value }]) => sum + key.length + value.length + 200, 0);
}

describe('the bytes counted for each quota', () => {
  it('equal a fresh scan after any mix of writes, expiration, flushes, snapshot installation and reloads', async () => {
    let writesDuringCounts = 0;
    const property = fc.asyncProperty(
      prefixes,
      fc.array(step, { maxLength: 40, size: 'max' }),
      async (initial, steps) => {
        const machine = new StateMachine();
        machine.raiseLevel(6);
        const log = new LogWriter();
        const slices: (() => void)[] = [];
        const scheduler = { waitForSlice: () => new Promise<void>((resolve) => slices.push(resolve)) };
        const quotas = new Quotas({ view: new StoreView(machine), scheduler }, { warn() {} }, 8);
        const reload = (list: string[]) =>
          quotas.configure(permissionsOf({}, true, Object.fromEntries(list.map((prefix) => [prefix, 1]))));
        const runSlice = async () => slices.shift()?.();
        applyTo(machine, log.batch(INITIAL_BATCH));
        reload(initial);
        for (const each of steps) {
          if (each === 'count') await runSlice();
          else if ('reload' in each) reload(each.reload);
          else if ('apply' in each) {
            applyTo(machine, log.batch(each.apply));
            writesDuringCounts += slices.length;
          } else {
            const leader = load(drain(machine.beginSnapshot()));
            for (const batch of each.installAfter) applyTo(leader, log.batch(batch));
            machine.replaceStateWith(load(drain(leader.beginSnapshot())));
          }
          for (const { prefix, bytes, isCounted } of quotas.all) {
            if (isCounted) expect(bytes).toBe(scan(machine, prefix));
            else expect(bytes).toBeLessThanOrEqual(scan(machine, prefix));
          }
        }
        while (slices.length > 0) await runSlice();
        for (const { prefix, bytes } of quotas.all) expect(bytes).toBe(scan(machine, prefix));
      },
    );
    await fc.assert(property, { numRuns: sampleOf(400) });
    expect(writesDuringCounts).toBeGreaterThan(0);
  });

  it('include exactly the keys that start with its prefix', () => {
    const text = fc.string({ unit: fc.constantFrom('a', 'b', '\0', 'é'), maxLength: 4 });
    const property = fc.property(fc.uniqueArray(text, { maxLength: 30, size: 'max' }), text, (all, key) => {
      const index = new PrefixIndex(all.map((name) => ({ name, prefix: Buffer.from(name) })));
      const found = index.matching(Buffer.from(`b${key}aaa`), 1, 1 + Buffer.byteLength(key));
      expect(found.map(({ name }) => name)).toEqual(
        all
          .filter((name) => key.startsWith(name))
          .sort()
          .reverse(),
      );
    });
    fc.assert(property, { numRuns: sampleOf(2000) });
  });
});
