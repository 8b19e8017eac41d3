/**
 * A differential test: a generated program must not be much worse off with the candidate than with any reference.
 *
 * ```
 *  main.ts ─▶ releases.ts  bundles library.ts with the source of each client
 *             compare.ts ─▶ program.ts, calls.ts  what a seed generates
 *                           execute.ts, environment.ts, service.ts  one run, on the application simulator's processes
 *                           margins.ts  what counts as much worse
 * ```
 */
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { emptyRun, type RunResult } from '../run-result.ts';
import type { Library } from './calls.ts';
import { execute, type Outcome, type Patience } from './execute.ts';
import { COMFORTABLE, type Findings, findRegressions, GENEROUS } from './margins.ts';
import { formatProgram, type Program, programOf } from './program.ts';

/** A finding must recur under this many schedules. Even if a coin decides each run, chance does that once in 4,096. */
const SCHEDULES = 6;

type RunUnder = (schedule: number, patience?: Patience) => Outcome;

/** `paths` are the bundles of the candidate, and then of the references. */
export function loadComparison(paths: readonly string[], onRun?: (name: string, outcome: Outcome) => void) {
  const load = createRequire(import.meta.url);
  const clients = paths.map((path) => ({ name: basename(path, '.cjs'), library: load(path) as Library }));
  function runSeed(seed: number): RunResult {
    const program = programOf(seed);
    const [candidate, ...references] = clients.map(({ name, library }, position) => {
      const outcomes = new Map<string, Outcome>();
      const run: RunUnder = (schedule, patience = COMFORTABLE) => {
        const id = `${schedule} ${patience.events}`;
        // No two clients share a schedule, so that comparing a client with itself tests the margins.
        const outcome = outcomes.get(id) ?? execute(program, library, position * SCHEDULES + schedule, patience);
        if (!outcomes.has(id)) onRun?.(name, outcome);
        outcomes.set(id, outcome);
        return outcome;
      };
      return { name, run };
    });
    if (candidate === undefined) throw new Error('a comparison needs a candidate');
    const lines = references.flatMap(({ name, run }) =>
      [...confirmRegressions(program, candidate.run, run).values()].map((finding) => `against ${name}, ${finding}`),
    );
    const message = `${lines.join('\n')}\n${formatProgram(program)}`;
    const violation = lines.length === 0 ? null : { check: 'no regression', message };
    return { ...emptyRun(seed), violation, counts: { completed: candidate.run(0).failure === null ? 1 : 0 } };
  }
  return { runSeed };
}

/** Leaves out every run whose result cannot matter. */
function confirmRegressions(program: Program, candidate: RunUnder, reference: RunUnder): Findings {
  const all: Findings = new Map();
  for (let schedule = 0; schedule < SCHEDULES; schedule++) {
    const quick = candidate(schedule);
    if (findRegressions(program, quick).size === 0 || reference(schedule).failure !== null) return new Map();
    const whole = quick.failure === null ? quick : candidate(schedule, GENEROUS);
    const found = findRegressions(program, whole, reference(schedule));
    if (found.size === 0) return found;
    for (const [name, finding] of found) all.set(name, finding);
  }
  return all;
}
