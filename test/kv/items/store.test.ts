import { describe, expect, it } from 'vitest';
import type { StoreIterator } from '../../../src/kv/items/store-iterator.ts';
import { baselineBufferBytes, bufferBytesAtMost } from '../../support/garbage.ts';
import { Random } from '../../support/random.ts';
import { StoreWriter } from './store-writer.ts';

const NEVER = Number.POSITIVE_INFINITY;
const MIB = 1024 * 1024;

function drain(iterator: StoreIterator, steps: number, into: Map<string, string>): void {
  for (let i = 0; i < steps && iterator.isOpen; i++) {
    const item = iterator.step();
    if (item === null) continue;
    if (into.has(item.key)) expect.fail(`${item.key} comes twice`);
    into.set(item.key, item.value);
  }
}

describe('the store', () => {
  it('returns the latest values, and snapshots the earlier ones, while records move', () => {
    for (let seed = 1; seed <= 10; seed++) {
      const random = new Random(seed);
      const below = (limit: number) => Math.floor(random.next() * limit);
      const writer = new StoreWriter();
      const expected = new Map<string, string>();
      let snapshot: { iterator: StoreIterator; expected: Map<string, string>; seen: Map<string, string> } | null = null;
      for (let i = 0; i < 3000; i++) {
        const key = `${below(400)}`.repeat(1 + below(3));
        const kind = below(100);
        if (kind < 70) {
          // Some values are too large to be stored inline.
          const value = String(i).repeat(kind < 2 ? 5000 : below(1500));
          writer.set(key, value, kind % 5 === 0 ? i : NEVER);
          expected.set(key, value);
        } else if (kind < 99) {
          writer.remove(key);
          expected.delete(key);
        } else if (below(10) === 0) {
          writer.store.clear();
          expected.clear();
        }
        if (snapshot === null && below(100) === 0) {
          snapshot = { iterator: writer.store.beginSnapshot(), expected: new Map(expected), seen: new Map() };
        }
        if (snapshot === null) continue;
        drain(snapshot.iterator, below(3), snapshot.seen);
        if (snapshot.iterator.isOpen) continue;
        expect(snapshot.seen).toEqual(snapshot.expected);
        snapshot = null;
      }
      expect(writer.content()).toEqual(expected);
      expect(writer.store.items).toBe(expected.size);
      writer.store.removeExpired(1e9, 10_000);
      expect(writer.store.earliestExpiryMs).toBe(NEVER);
    }
  });

  it('copies a small or large value into a buffer at an offset', () => {
    const writer = new StoreWriter();
    for (const value of ['', 'short \xff', 'medium \xff'.repeat(25), 'long \xff'.repeat(10_000)]) {
      writer.set('key', value);
      const target = Buffer.alloc(value.length + 2, '-');
      writer.store.get('key')?.copyValue(target, 1);
      expect(target.toString('latin1')).toBe(`-${value}-`);
    }
  });

  it('finds no item for a key above the maximum length', () => {
    const writer = new StoreWriter();
    writer.set('k'.repeat(250), 'value');
    expect(writer.store.get('k'.repeat(250))?.value).toBe('value');
    expect(writer.store.get('k'.repeat(251))).toBeUndefined();
  });

  it('finds all remaining keys after most were removed', { tags: 'long' }, () => {
    const writer = new StoreWriter();
    const isLeft = (i: number) => i % 7 === 0;
    for (let i = 0; i < 50_000; i++) writer.set(`key ${i}`, `${i}`);
    for (let i = 0; i < 50_000; i++) if (!isLeft(i)) writer.remove(`key ${i}`);
    for (let i = 0; i < 50_000; i++) {
      const value = writer.store.get(`key ${i}`)?.value;
      if (value !== (isLeft(i) ? `${i}` : undefined)) throw new Error(`key ${i} has ${value}`);
    }
    expect(writer.content().size).toBe(writer.store.items);
  });

  it('has little memory overhead, even after many overwrites with other lengths', { tags: 'long' }, async () => {
    const [ITEMS, BYTES] = [5_000, 2_000];
    const before = await baselineBufferBytes();
    const writer = new StoreWriter();
    const random = new Random(1);
    for (let i = 0; i < 8 * ITEMS; i++) {
      writer.set(`key ${Math.floor(random.next() * ITEMS)}`, 'x'.repeat(Math.floor(random.next() * 2 * BYTES)));
    }
    const { bytes, items } = writer.store;
    expect(items).toBeGreaterThan(0.99 * ITEMS);
    const bytesMax = before + 1.3 * bytes + 2 * MIB;
    expect(await bufferBytesAtMost(bytesMax)).toBeLessThan(bytesMax);
    expect(writer.store.items).toBe(items);
  });
});
