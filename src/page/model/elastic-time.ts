/**
 * A nonlinear time scale for showing 0.3 ms and 300 ms intervals in the same diagram. The distance between consecutive
 * events grows with the logarithm of the time between them, so long waits are compressed and short steps stay visible.
 */

/** Intervals shorter than this get almost no width. */
const RESOLUTION_MS = 0.2;

/** Returns a function that maps a time to a position, from 0 for the earliest of `moments` to 1 for the latest. */
export function nonlinearTimeScale(moments: readonly number[]): (ms: number) => number {
  const sorted = [...new Set(moments)].sort((a, b) => a - b);
  const offsets = [0];
  for (const [i, ms] of sorted.entries()) {
    const before = sorted[i - 1];
    if (before !== undefined) offsets.push((offsets[i - 1] ?? 0) + Math.log2(1 + (ms - before) / RESOLUTION_MS));
  }
  const totalWidth = offsets.at(-1) || 1;
  return (ms) => {
    const i = sorted.findIndex((moment) => moment >= ms);
    if (i === 0) return 0;
    if (i < 0) return 1;
    const [from = 0, to = 0] = [sorted[i - 1], sorted[i]];
    const [start = 0, end = 0] = [offsets[i - 1], offsets[i]];
    return (start + ((end - start) * (ms - from)) / (to - from)) / totalWidth;
  };
}
