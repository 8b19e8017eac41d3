import { describe, expect, it } from 'vitest';
import { PagedArray } from '../../../src/kv/records/paged-array.ts';

describe('a paged array', () => {
  it('keeps its elements while it grows and shrinks across several pages', () => {
    const numbers = new PagedArray();
    for (const length of [10, 20_000, 8191, 8193, 0, 30_000]) {
      while (numbers.length < length) numbers.set(numbers.length, numbers.length + 0.5);
      const popped: number[] = [];
      while (numbers.length > length) popped.push(numbers.pop() - numbers.length);
      expect(popped.filter((difference) => difference !== 0.5)).toEqual([]);
      expect(Array.from({ length }, (_, i) => numbers.at(i)).every((number, i) => number === i + 0.5)).toBe(true);
    }
    numbers.clear();
    expect(numbers.length).toBe(0);
    numbers.set(0, 1);
    expect(numbers.at(0)).toBe(1);
  });
});
