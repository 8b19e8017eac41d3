import { type Plan, planOf } from './plan.ts';
import { runSeed } from './run.ts';
import type { RunResult } from './run-result.ts';

/** A fault must occur in at least one of this many seeds that plan it. The rarest fault occurs in about one in five. */
const TRIES_MAX = 40;

/** Runs one seed. Throws if an invariant was violated, or if the linearizability check reached no verdict. */
export async function runChecked(seed: number, simulate = runSeed): Promise<RunResult> {
  const result = await outsideMicrotask(() => simulate(seed));
  if (result.violation !== null) throw new Error(`seed ${seed}: ${result.violation.message}`);
  if (result.undecided) throw new Error(`seed ${seed}: the linearizability check was inconclusive`);
  return result;
}

/**
 * Runs seeds whose plan `has` a fault until the fault occurs with the effect that the test `wants`. Which seed that is
 * changes with the source. Throws if the fault never occurs, or if an invariant is violated.
 */
export async function runUntilInjected(
  fault: string,
  has: (plan: Plan) => boolean,
  wants: (result: RunResult) => boolean = () => true,
): Promise<RunResult> {
  let tries = 0;
  for (let seed = 1; tries < TRIES_MAX; seed++) {
    const plan = planOf(seed);
    // Use only small clusters, which are cheaper to simulate.
    if (plan.clients > 6 || plan.nodeIds.length > 3 || !has(plan)) continue;
    tries++;
    const result = await runChecked(seed);
    if ((result.faults[fault]?.injected ?? 0) > 0 && wants(result)) return result;
  }
  throw new Error(`${fault} was not injected in any of ${TRIES_MAX} seeds that plan it`);
}

/** The simulation drains microtasks itself, so it must not run inside a microtask. */
export function outsideMicrotask<T>(simulate: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    setImmediate(() => {
      try {
        resolve(simulate());
      } catch (error) {
        reject(error);
      }
    });
  });
}
