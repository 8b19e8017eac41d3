/** Arithmetic on the cumulative counters in node samples, which count from the start of the node. */

/**
 * Returns how much each counter increased between two samples. A counter that decreased was reset to 0 in between, by a
 * restart or by `stats reset`, so its current value is the increase.
 */
export function counterDeltas(counts: readonly number[], earlier: readonly number[]): number[] {
  return counts.map((count, i) => counterDelta(count, earlier[i] ?? 0));
}

export const counterDelta = (count: number, earlier: number): number => (count >= earlier ? count - earlier : count);
