/**
 * Histograms as the feed sends them: `counts[i]` counts the durations up to `boundsMs[i]` and above the bound before.
 * The last count has no bound.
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
 * Estimates a quantile as Prometheus does: durations are taken to be spread evenly within their bucket. Returns
 * milliseconds, at most the last bound, or null if nothing was counted.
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
