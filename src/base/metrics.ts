/**
 * A fixed-bucket histogram for `/metrics`. It stores only counters, so recording a value is cheap and allocates
 * nothing.
 */
export class Histogram {
  /** The inclusive upper bound of each bucket, in ascending order. The last one is Infinity. */
  readonly upperBounds: Float64Array;
  /** The number of values in each bucket. Unlike Prometheus buckets, these counts are not cumulative. */
  readonly counts: Float64Array;
  sum = 0;

  /** Adds an overflow bucket for values above the last of `upperBounds`. */
  constructor(upperBounds: readonly number[]) {
    this.upperBounds = Float64Array.of(...upperBounds, Number.POSITIVE_INFINITY);
    this.counts = new Float64Array(this.upperBounds.length);
  }

  get count(): number {
    return this.counts.reduce((sum, count) => sum + count, 0);
  }

  /** Records `times` observations of `value`, which must not be NaN. */
  record(value: number, times = 1): void {
    let bucket = 0;
    while (value > (this.upperBounds[bucket] ?? value)) bucket++;
    this.counts[bucket] = (this.counts[bucket] ?? 0) + times;
    this.sum += value * times;
  }
}

/** The default buckets, ranging from a write to a fast disk to a request delayed by an election. */
const DURATION_BOUNDS_SECONDS = [
  0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
];

/** A histogram of durations that are recorded in milliseconds and reported in seconds, as Prometheus expects. */
export class DurationHistogram extends Histogram {
  constructor(upperBoundsSeconds: readonly number[] = DURATION_BOUNDS_SECONDS) {
    super(upperBoundsSeconds);
  }

  recordMs(durationMs: number, times = 1): void {
    this.record(durationMs / 1000, times);
  }
}
