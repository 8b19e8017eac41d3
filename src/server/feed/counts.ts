/** Counters, as samples have them: they count since the start of the node. */

/**
 * What was counted between two samples. A count that fell was set to 0 in between, by a restart or by `stats reset`.
 */
export function counterDeltas(counts: readonly number[], earlier: readonly number[]): number[] {
  return counts.map((count, i) => increase(count, earlier[i] ?? 0));
}

export const increase = (count: number, earlier: number): number => (count >= earlier ? count - earlier : count);
