/**
 * Helpers for the latency histograms in the cluster feed. `counts[i]` is the number of durations above the previous
 * bound and up to `boundsMs[i]`. The last bucket has no upper bound.
 */

export function sumHistograms(histograms: readonly (readonly number[])[]): number[] {
  const sums: number[] = [];
  for (const counts of histograms) {
    counts.forEach((count, i) => {
      sums[i] = (sums[i] ?? 0) + count;
    });
  }
  return sums;
}

/**
 * Estimates a quantile the way Prometheus does, assuming that durations are evenly distributed within each bucket.
 * Returns milliseconds, capped at the last bound, or null if the histogram is empty.
 * @param quantile 0.5 for the median
 */
export function quantileMs(boundsMs: readonly number[], counts: readonly number[], quantile: number): number | null {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  let rank = total * quantile;
  for (const [i, count] of counts.entries()) {
    const lowerMs = boundsMs[i - 1] ?? 0;
    const upperMs = boundsMs[i];
    if (upperMs === undefined) return lowerMs;
    if (count > 0 && rank <= count) return lowerMs + ((upperMs - lowerMs) * rank) / count;
    rank -= count;
  }
  return boundsMs.at(-1) ?? null;
}
