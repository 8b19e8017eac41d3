/** The promise that a rush costs only its excess: calls keep succeeding, and a lock that is held stays held. */
import { isFlawless, type Outcome } from './execute.ts';
import { type Program, RUSH_TIMEOUTS } from './program.ts';

/** Of the calls that succeed at the rate that is carried. */
const GOODPUT_SHARE_MIN = 1 / 2;
/** The longest time in which no call succeeds or gets its lock: five seconds by default. */
const GAP_SHARE_OF_TIMEOUT_MAX = 1 / 3;

export function findCollapse(program: Program, run: (program: Program) => Outcome): string | null {
  const { carriedShare, timeoutMs } = program;
  const [rush, ...others] = program.flows;
  if (carriedShare === null || !rush?.gapMs) return null;
  const carried = { ...rush, steps: Math.round(rush.steps * carriedShare), gapMs: rush.gapMs / carriedShare };
  const calm = run({ ...program, flows: [carried, ...others] });
  if (!isFlawless(calm)) return null;
  const endMs = RUSH_TIMEOUTS * timeoutMs;
  const successTimesOf = ({ flows }: Outcome) =>
    (flows[0]?.calls ?? []).flatMap(({ status, endedAtMs = Infinity }) =>
      status === 'done' && endedAtMs < endMs ? endedAtMs : [],
    );
  const outcome = run(program);
  const [successes, wanted] = [successTimesOf(outcome), successTimesOf(calm).length];
  if (successes.length < GOODPUT_SHARE_MIN * wanted)
    return `${successes.length} calls succeed in the rush, not ${wanted}`;
  const acquisitions = outcome.flows[0]?.calls.flatMap(({ keptFromMs }) => keptFromMs ?? []) ?? [];
  const times = [...successes, ...acquisitions].filter((ms) => ms < endMs).sort((a, b) => a - b);
  const gapMs = Math.max(...[...times, endMs].map((ms, i) => ms - (times[i - 1] ?? 0)));
  if (gapMs > GAP_SHARE_OF_TIMEOUT_MAX * timeoutMs) return `the rush makes no progress for ${Math.round(gapMs)} ms`;
  return outcome.flows.slice(1).find(({ failure }) => failure?.includes('LOCK_LOST'))?.failure ?? null;
}
