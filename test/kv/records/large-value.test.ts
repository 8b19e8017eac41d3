import { describe, expect, it } from 'vitest';
import { LargeValue } from '../../../src/kv/records/large-value.ts';

const filled = (length: number, byte: string): Buffer => Buffer.alloc(length, byte);
const replaced = (before: LargeValue, length: number): LargeValue =>
  LargeValue.copyOf(filled(length, 'n'), 0, length, before, []);

describe('a large value', () => {
  it('reuses the allocation of the previous value if it fits with little waste', () => {
    const value = LargeValue.of(filled(20_000, 'o'));
    const takes = [20_000, 19_000, 20_001, 10_000].map(
      (length) => replaced(value, length).bytes.buffer === value.bytes.buffer,
    );
    expect(takes).toEqual([true, true, false, false]);
  });

  it('does not change once shared, even if it is appended to or replaced', () => {
    const first = LargeValue.of(filled(20_000, 'o')).concat(false, filled(1, '1'), 0, 1);
    const shared = first.pinPermanently();
    const asItWas = Buffer.from(shared);
    const joined = first.concat(true, filled(9, '2'), 0, 9).concat(false, filled(9, '3'), 0, 9);
    // The added bytes fit into the spare capacity of the same allocation.
    expect(joined.bytes.buffer).toBe(shared.buffer);
    const last = replaced(joined, 20_000);
    expect(shared.equals(asItWas)).toBe(true);
    expect(last.bytes.equals(filled(20_000, 'n'))).toBe(true);
  });
});
