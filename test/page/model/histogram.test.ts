import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { quantileMs, sumHistograms } from '../../../src/page/model/histogram.ts';
import { counterDeltas } from '../../../src/server/feed/counts.ts';

const BOUNDS_MS = [1, 10, 100];

describe('a quantile', () => {
  it('is interpolated within its bucket', () => {
    expect(quantileMs(BOUNDS_MS, [10, 0, 0, 0], 0.5)).toBe(0.5);
    expect(quantileMs(BOUNDS_MS, [50, 50, 0, 0], 0.75)).toBe(5.5);
  });

  it('is capped at the last bound', () => {
    expect(quantileMs(BOUNDS_MS, [0, 0, 0, 1], 0.5)).toBe(100);
  });

  it('is null for an empty histogram', () => {
    expect(quantileMs(BOUNDS_MS, [0, 0, 0, 0], 0.5)).toBeNull();
    expect(quantileMs([], [], 0.5)).toBeNull();
  });

  it('never decreases as the quantile increases', () => {
    const counts = fc.array(fc.nat(1000), { minLength: 4, maxLength: 4 });
    const share = fc.double({ min: 0, max: 1, noNaN: true });
    fc.assert(
      fc.property(counts, share, share, (requests, a, b) => {
        const low = quantileMs(BOUNDS_MS, requests, Math.min(a, b)) ?? 0;
        expect(quantileMs(BOUNDS_MS, requests, Math.max(a, b)) ?? 0).toBeGreaterThanOrEqual(low);
      }),
    );
  });
});

it('a counter that decreased is treated as reset to 0', () => {
  expect(counterDeltas([5, 3], [2, 9])).toEqual([3, 3]);
  expect(counterDeltas([5, 3], [])).toEqual([5, 3]);
});

it('histograms add up by bucket', () => {
  expect(sumHistograms([[1, 2], [10, 20, 30], []])).toEqual([11, 22, 30]);
});
