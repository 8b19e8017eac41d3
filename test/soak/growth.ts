/**
 * Decides whether a resource grows over the last third of a run.
 *
 * Garbage collection and log compaction make a sawtooth, so the slope of a line through the samples depends on where
 * the run happens to end. Instead, this compares the last third with the middle third at their low, middle and high
 * levels. A sawtooth keeps returning to the same levels, and a leak lifts all three. The resource must also rise
 * within the last third, so that one earlier step to a new plateau does not count.
 */

export type Point = readonly [seconds: number, value: number];

export interface Growth {
  readonly verdict: 'grows' | 'steady' | 'too short to judge';
  /** The least of the three levels' rises from the middle third to the last. */
  readonly rise: number;
}

/** Not the extremes, which a single snapshot or reconnection would set. */
const LEVELS = [0.1, 0.5, 0.9];
const SAMPLES_PER_SIXTH_MIN = 5;
/**
 * A leak that just reaches the tolerance between two thirds has half of it between two sixths. Half again is for noise.
 */
const SIXTH_SHARE = 1 / 4;

export function quantile(values: readonly number[], fraction: number): number {
  return values.toSorted((a, b) => a - b)[Math.round(fraction * (values.length - 1))] ?? Number.NaN;
}

/** The first third is ignored, and has to cover the warm-up, in which heaps and caches reach their size. */
export function judgeGrowth(
  points: readonly Point[],
  seconds: number,
  warmUpSeconds: number,
  tolerance: number,
): Growth {
  const between = (fromSixth: number, toSixth: number) =>
    points.filter(([at]) => at > (seconds * fromSixth) / 6 && at <= (seconds * toSixth) / 6).map(([, value]) => value);
  const rises = (before: number[], after: number[]) =>
    LEVELS.map((level) => quantile(after, level) - quantile(before, level));
  const hasSamples = [2, 3, 4, 5].every((sixth) => between(sixth, sixth + 1).length >= SAMPLES_PER_SIXTH_MIN);
  if (seconds / 3 < warmUpSeconds || !hasSamples) return { verdict: 'too short to judge', rise: 0 };
  const rise = Math.min(...rises(between(2, 4), between(4, 6)));
  const isStillRising = Math.max(...rises(between(4, 5), between(5, 6))) > tolerance * SIXTH_SHARE;
  return { verdict: rise > tolerance && isStillRising ? 'grows' : 'steady', rise };
}
