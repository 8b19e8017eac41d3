/**
 * A differential test: a generated program must get what the manual promises from the candidate, and must not be much
 * worse off than with any reference.
 *
 * ```
 *  main.ts ─▶ releases.ts  bundles library.ts with the source of each client
 *             compare.ts ─▶ program.ts, calls.ts  what a seed generates
 *                           execute.ts, flow.ts, environment.ts, service.ts  one run, on simulated processes
 *                           promises.ts  what must hold in every run
 *                           margins.ts, schedules.ts  what counts as much worse, and how often it must recur
 * ```
 */
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { emptyRun, type RunResult } from '../run-result.ts';
import type { Library } from './calls.ts';
import { execute, type Outcome } from './execute.ts';
import { COST_FACTOR_MAX, findRegressions, isFlawless } from './margins.ts';
import { formatProgram, type Program, programOf } from './program.ts';
import { type Contest, confirmFindings } from './schedules.ts';

/** If this release is among the references, the regressions that it has against earlier ones are accepted. */
const BASELINE = '1.0.0-rc.1';
/** The baseline has a regression too, unless the candidate is worse than it by this factor. */
const BASELINE_FACTOR_MAX = 1.25;
/** Leaves out the programs that are slow to simulate with both clients. */
const EVENTS_MAX = 30_000;
/** For a program that the other client has finished. */
export const GENEROUS_EVENTS_MAX = 10 * EVENTS_MAX;
/** Clients share their schedules. But a client that is compared with itself would then prove nothing. */
const SELF_SCHEDULE_OFFSET = 500;
/** A fault of the baseline may depend on timing, and so be missing from its first run. */
const INHERITED_FAULT_SCHEDULES = [0, 1, 2, 3];

interface Runner {
  readonly name: string;
  run(schedule: number, eventsMax?: number): Outcome;
}

/** `paths` are the bundles of the candidate, and then of the references. */
export function loadComparison(paths: readonly string[], onRun?: (name: string, outcome: Outcome) => void) {
  const load = createRequire(import.meta.url);
  function runSeed(seed: number): RunResult {
    const program = programOf(seed);
    const baselinePaths = program.fleet === 'mixed' ? paths.filter((path) => basename(path, '.cjs') === BASELINE) : [];
    const [candidate, ...references] = paths.map((path, position): Runner => {
      const name = basename(path, '.cjs');
      const offset = position > 0 && path === paths[0] ? SELF_SCHEDULE_OFFSET : 0;
      const libraries = [path, ...baselinePaths].map((each): Library => load(each));
      const outcomes = new Map<string, Outcome>();
      const run = (schedule: number, eventsMax = EVENTS_MAX) => {
        const id = `${schedule} ${eventsMax}`;
        const outcome = outcomes.get(id) ?? execute(program, libraries, offset + schedule, eventsMax);
        if (!outcomes.has(id)) onRun?.(name, outcome);
        outcomes.set(id, outcome);
        return outcome;
      };
      return { name, run };
    });
    if (candidate === undefined) throw new Error('a comparison needs a candidate');
    return { ...emptyRun(seed), ...compare(program, candidate, references) };
  }
  return { runSeed };
}

function compare(program: Program, candidate: Runner, references: Runner[]): Pick<RunResult, 'violation' | 'counts'> {
  const first = candidate.run(0);
  const counts = { finished: Number(first.isFinished), flawless: Number(isFlawless(first)) };
  const violationOf = (check: string, lines: readonly string[]) =>
    lines.length === 0 ? null : { check, message: [...lines, formatProgram(program)].join('\n') };
  // The released clients of a mixed fleet have faults of their own.
  const baseline = references.find(({ name }) => name === BASELINE);
  const isInherited = () =>
    program.fleet === 'mixed' &&
    program.clients > 1 &&
    INHERITED_FAULT_SCHEDULES.some((each) => baseline?.run(each).brokenPromise);
  if (first.brokenPromise !== null && !isInherited())
    return { counts, violation: violationOf('promises', [first.brokenPromise]) };
  const lines = references.flatMap((reference) => {
    const excuse = reference.name.startsWith('0.') ? baseline : undefined;
    if (excuse === undefined) Object.assign(counts, costRatiosOf(reference.name, first, reference.run(0)));
    const findings = findConfirmed(program, candidate, reference, excuse);
    return findings.map((finding) => `against ${reference.name}, ${finding}`);
  });
  return { counts, violation: violationOf('no regression', lines.sort()) };
}

/** Leaves out the findings that `baseline` has too, and the runs whose results cannot matter. */
function findConfirmed(program: Program, candidate: Runner, reference: Runner, baseline?: Runner): string[] {
  const withBaseline = baseline && contestOf(program, candidate, baseline, BASELINE_FACTOR_MAX);
  if (withBaseline?.(0)[0].size === 0) return [];
  const findings = [...confirmFindings(contestOf(program, candidate, reference, COST_FACTOR_MAX))];
  const isNew = (name: string) => withBaseline === undefined || confirmFindings(withBaseline).has(name);
  return findings.filter(([name]) => isNew(name)).map(([, finding]) => finding);
}

function contestOf(program: Program, candidate: Runner, reference: Runner, factor: number): Contest {
  return (schedule) => {
    const finish = (one: Runner, other: Runner) => {
      const isBehind = !one.run(schedule).isFinished && other.run(schedule).isFinished;
      return one.run(schedule, isBehind ? GENEROUS_EVENTS_MAX : EVENTS_MAX);
    };
    const [ours, theirs] = [finish(candidate, reference), finish(reference, candidate)];
    return [findRegressions(program, ours, theirs, factor), findRegressions(program, theirs, ours, factor)];
  };
}

/** Logarithms, so that their sum over all seeds gives a geometric mean. */
function costRatiosOf(name: string, ours: Outcome, theirs: Outcome): Record<string, number> {
  if (!isFlawless(ours) || !isFlawless(theirs)) return {};
  const msOf = ({ flows }: Outcome) => flows.reduce((sum, { totalMs }) => sum + totalMs, 0);
  return {
    [`programs ${name}`]: 1,
    [`time ${name}`]: Math.log1p(msOf(ours)) - Math.log1p(msOf(theirs)),
    [`bytes ${name}`]: Math.log1p(ours.bytes) - Math.log1p(theirs.bytes),
  };
}
