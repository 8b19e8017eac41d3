import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { type Item, Op } from '../../src/kv/operations/operations.ts';
import type { StateDigest } from '../../src/kv/state-digest.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { flipBitOfValue } from '../support/corrupted-item.ts';
import { applyTo, batchOf, type Command, START_MS } from './harness.ts';

const LIMITS = { itemBytesMax: 4 * 1024 * 1024, storeBytesMax: 1024 ** 3 };

/** A state machine that applies batches from one node. */
class Driver {
  readonly machine = new StateMachine();
  #sequence = 0;

  run(...commands: Command[]): void {
    const at = { timeMs: START_MS + this.#sequence, proposer: 1, sessionId: 1, sequence: ++this.#sequence };
    applyTo(this.machine, batchOf(commands, { ...at, ...LIMITS }));
  }
}

function finishDigest(digest: StateDigest | null): string {
  for (let slices = 0; slices < 10_000; slices++) {
    const result = digest?.next() ?? null;
    if (result !== null) return result;
  }
  throw new Error('the digest has no end');
}

const set = (key: string, value: string): Command => ({ op: Op.set, key, value });

describe('the incremental state digest', () => {
  const key = fc.constantFrom('a', 'b', 'c', 'd', 'e');
  const command = fc.oneof(
    fc.record({ op: fc.constant(Op.set), key, value: fc.string({ maxLength: 5, unit: 'grapheme-ascii' }) }),
    fc.record({ op: fc.constant(Op.delete), key }),
    fc.record({ op: fc.constant(Op.touch), key, exptime: fc.constantFrom(5, -1) }),
    fc.constant<Command>({ op: Op.flushAll }),
  );

  it('matches the state at its start, regardless of what is applied in the meantime', () => {
    const run = (before: Command[], meanwhile: Command[]) => {
      const driver = new Driver();
      driver.run(...before);
      const expected = driver.machine.hash();
      const digest = driver.machine.beginDigest();
      driver.run(...meanwhile);
      expect(finishDigest(digest)).toBe(expected);
      expect(finishDigest(digest)).toBe(expected);
    };
    fc.assert(fc.property(fc.array(command, { maxLength: 12 }), fc.array(command, { maxLength: 12 }), run));
  });

  it('takes several slices for many items and for a large value, which may change in between', () => {
    const driver = new Driver();
    for (let i = 0; i < 50; i++) driver.run(...Array.from({ length: 100 }, (_, n) => set(`k${i}-${n}`, 'v')));
    driver.run(set('long', 'x'.repeat(3_000_000)));
    const expected = driver.machine.hash();
    const digest = driver.machine.beginDigest();
    let slices = 1;
    for (let result = digest?.next(); result === null; result = digest?.next()) {
      slices++;
      driver.run(set('long', `${slices}`), set(`k1-${slices}`, 'changed'));
    }
    expect(slices).toBeGreaterThan(12);
    expect(digest?.next()).toBe(expected);
  });

  it('covers the original large value, even if one of the same length replaces it between slices', () => {
    const driver = new Driver();
    driver.run(set('long', 'x'.repeat(1_000_000)));
    const expected = driver.machine.hash();
    const digest = driver.machine.beginDigest();
    expect(digest?.next()).toBeNull();
    driver.run(set('long', 'y'.repeat(1_000_000)));
    expect(finishDigest(digest)).toBe(expected);
  });

  it('detects memory corruption in any field of an item', () => {
    const changes: ((item: Item | undefined) => void)[] = [
      flipBitOfValue,
      (item) => Object.assign(item ?? {}, { flags: 1 }),
      (item) => Object.assign(item ?? {}, { expiresAtMs: START_MS * 2 }),
      (item) => Object.assign(item ?? {}, { cas: 77 }),
      (item) => Object.assign(item ?? {}, { tokens: 1 }),
    ];
    const digests = changes.map((change) => {
      const driver = new Driver();
      driver.run(set('a', '1'), set('b', 'value'));
      change(driver.machine.get('b'));
      return finishDigest(driver.machine.beginDigest());
    });
    const untouched = new Driver();
    untouched.run(set('a', '1'), set('b', 'value'));
    // Access times differ between replicas, so they must not affect the digest.
    Object.assign(untouched.machine.get('b') ?? {}, { accessedAtSeconds: 5 });
    expect(new Set([...digests, finishDigest(untouched.machine.beginDigest())]).size).toBe(changes.length + 1);
    expect(finishDigest(untouched.machine.beginDigest())).toBe(untouched.machine.hash());
  });

  it('cannot start while a snapshot is open, and is aborted by a new snapshot', () => {
    const driver = new Driver();
    driver.run(set('a', '1'));
    const snapshot = driver.machine.beginSnapshot();
    expect(driver.machine.beginDigest()).toBeNull();
    snapshot.close();
    const digest = driver.machine.beginDigest();
    expect(digest?.isClosed).toBe(false);
    driver.machine.beginSnapshot().close();
    expect(digest?.isClosed).toBe(true);
    const ended = driver.machine.beginDigest();
    finishDigest(ended);
    driver.machine.beginSnapshot().close();
    expect(ended?.isClosed).toBe(false);
  });
});
