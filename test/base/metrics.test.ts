import { describe, expect, it } from 'vitest';
import { DurationHistogram, Histogram } from '../../src/base/metrics.ts';

describe('a histogram', () => {
  it('counts a value in the first bucket whose bound is not below it', () => {
    const histogram = new Histogram([1, 10]);
    for (const value of [0, 1, 1.5, 10, 11, 1e9]) histogram.record(value);
    expect([...histogram.upperBounds]).toEqual([1, 10, Number.POSITIVE_INFINITY]);
    expect([...histogram.counts]).toEqual([2, 2, 2]);
    expect([histogram.count, histogram.sum]).toEqual([6, 1e9 + 23.5]);
  });

  it('records a value a given number of times', () => {
    const histogram = new Histogram([10]);
    histogram.record(3, 4);
    expect([histogram.count, histogram.sum]).toEqual([4, 12]);
  });

  it('records durations in milliseconds and stores seconds', () => {
    const histogram = new DurationHistogram([0.5, 2]);
    histogram.recordMs(1500);
    expect([[...histogram.counts], histogram.sum]).toEqual([[0, 1, 0], 1.5]);
  });
});
