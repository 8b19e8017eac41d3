import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { NewValue } from '../../../src/kv/items/new-value.ts';
import { Store } from '../../../src/kv/items/store.ts';
import { bufferBytesAtMost, collectGarbage } from '../../support/garbage.ts';
import { sampleOf } from '../../support/sweep.ts';

const NEVER = Number.POSITIVE_INFINITY;

/** A store with a single item to append and prepend to. */
class SingleItemStore {
  readonly #store = new Store();
  readonly #value = new NewValue();

  constructor(value: string) {
    this.#store.insert(Buffer.from('k'), 0, 1, this.#value.setToText(value), 0, NEVER, 1, 0);
  }

  get item() {
    const item = this.#store.get('k');
    if (item === undefined) throw new Error('the item is gone');
    return item;
  }

  join(isPrepend: boolean, bytes: Buffer, start: number, end: number): void {
    const { item } = this;
    this.#store.update(item, this.#value.setToConcatenation(item, isPrepend, bytes, start, end), 0, NEVER, 1, 0);
  }
}

describe('concatenated values', () => {
  it('are the old value with the new bytes appended or prepended, for all lengths', () => {
    const join = fc.record({ isPrepend: fc.boolean(), length: fc.constantFrom(0, 1, 1, 2, 30, 1000, 17_000) });
    const agrees = (length: number, joins: { isPrepend: boolean; length: number }[]) => {
      let expected = 'o'.repeat(length);
      const joined = new SingleItemStore(expected);
      for (const [i, { isPrepend, length: added }] of joins.entries()) {
        const bytes = Buffer.from(`<${String(i).repeat(added).slice(0, added)}>`, 'latin1');
        joined.join(isPrepend, bytes, 1, 1 + added);
        const text = bytes.toString('latin1', 1, 1 + added);
        expected = isPrepend ? text + expected : expected + text;
        expect(joined.item.valueLength).toBe(expected.length);
      }
      expect(joined.item.value === expected).toBe(true);
    };
    const joins = fc.array(join, { maxLength: 60, size: 'max' });
    fc.assert(fc.property(fc.constantFrom(0, 100, 16_000, 20_000, 50_000), joins, agrees), { numRuns: sampleOf(200) });
  });

  it('have little memory overhead, even after many small appends', { tags: 'long' }, async () => {
    const [ITEMS, BYTES, JOINS] = [100, 30_000, 1000];
    const piece = Buffer.from('abc');
    // Exclude the memory of the empty stores.
    const values = Array.from({ length: ITEMS }, () => new SingleItemStore(''));
    collectGarbage();
    const before = process.memoryUsage();
    for (const [i, value] of values.entries()) {
      value.join(false, Buffer.from(`${i}`.padEnd(BYTES, 'x')), 0, BYTES);
      for (let join = 0; join < JOINS; join++) value.join(join % 2 === 0, piece, 0, 3);
    }
    // A quarter is spare capacity for further appends.
    const bytesMax = 1.3 * ITEMS * (BYTES + 3 * JOINS);
    expect((await bufferBytesAtMost(before.arrayBuffers + bytesMax)) - before.arrayBuffers).toBeLessThan(bytesMax);
    expect(process.memoryUsage().heapUsed - before.heapUsed).toBeLessThan(0.1 * bytesMax);
    expect(values.every(({ item }) => item.valueLength === BYTES + 3 * JOINS)).toBe(true);
  });
});
