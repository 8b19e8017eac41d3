/** Judges slowdowns that are too small for `rule.ts`, by the geometric mean of the cost ratios over many programs. */
import { isFlawless, type Outcome } from './execute.ts';

/** Between releases, the means of 200 programs differ by a few percent. Without update pipelines, time is 1.14. */
export const MEAN_COST_RATIO_MAX = 1.1;

type Counts = Readonly<Record<string, number>>;

/** Returns one program's cost ratios as logarithms, so that they can be summed like the other counts of a run. */
export function countCosts(reference: string, ours: Outcome, theirs: Outcome): Counts {
  if (!isFlawless(ours) || !isFlawless(theirs)) return {};
  const msOf = ({ flows }: Outcome) => flows.reduce((sum, { totalMs }) => sum + totalMs, 0);
  return {
    [`programs ${reference}`]: 1,
    [`time ${reference}`]: Math.log1p(msOf(ours)) - Math.log1p(msOf(theirs)),
    [`bytes ${reference}`]: Math.log1p(ours.bytes) - Math.log1p(theirs.bytes),
  };
}

/** Takes the sums of `countCosts`. Both ratios are 1 if no program could be compared. */
export function meanCostRatios(reference: string, totals: Counts): { time: number; bytes: number } {
  const meanOf = (cost: string) =>
    Math.exp((totals[`${cost} ${reference}`] ?? 0) / (totals[`programs ${reference}`] ?? 1));
  return { time: meanOf('time'), bytes: meanOf('bytes') };
}
