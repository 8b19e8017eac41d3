/**
 * A differential test: a generated program must get what the manual promises from the candidate, and whatever works
 * with a release must work with the candidate too.
 *
 * ```
 *  main.ts ─▶ releases.ts  bundles library.ts with the source of each client
 *             compare.ts ─▶ program.ts, calls.ts  what a seed generates
 *                           execute.ts, flow.ts, environment.ts, service.ts  one run, on simulated processes
 *                           promises.ts  what must hold in every run
 *                           recovery.ts  that an overload ends
 *                           goodput.ts  that a rush costs only its excess
 *                           rule.ts, schedules.ts  what counts as a regression, and how often it must recur
 *                           costs.ts  the mean costs of many programs
 * ```
 */
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { LAST_RELEASE } from '../../support/releases.ts';
import { emptyRun, type RunResult } from '../run-result.ts';
import { JOBS, type Library } from './calls.ts';
import { countCosts } from './costs.ts';
import { execute, isFlawless, type Outcome } from './execute.ts';
import { findCollapse } from './goodput.ts';
import { formatProgram, type Program, programOf } from './program.ts';
import { findLastingOverload } from './recovery.ts';
import { findRegressions, findRegressionsOrMoreFailures } from './rule.ts';
import { type Contest, confirmFindings, programUnder } from './schedules.ts';

/** If this release is among the references, it is every other client of a mixed fleet. */
const OLDER_CLIENT = LAST_RELEASE.version;
/** Leaves out the programs that are slow to simulate with both clients. */
const EVENTS_MAX = 30_000;
/** For a program that the other client has finished, and for one with jobs, which need thousands of locks. */
export const GENEROUS_EVENTS_MAX = 10 * EVENTS_MAX;
/** Clients share their schedules. But a client that is compared with itself would then prove nothing. */
const SELF_SCHEDULE_OFFSET = 500;
/** A bug that depends on timing may be missing from a program's first run, but rarely from all of these. */
const FIRST_SCHEDULES = [0, 1, 2, 3];

interface Runner {
  readonly name: string;
  run(schedule: number, eventsMax?: number): Outcome;
  /** Runs a variant of the program, which has been adapted to the schedule, to its end. */
  runVariant(variant: Program, schedule: number): Outcome;
}

interface Runners {
  readonly candidate: Runner;
  readonly references: readonly Runner[];
  readonly older: Runner | undefined;
}

/** `paths` are the bundles of the candidate, and then of the references. */
export function loadComparison(paths: readonly string[], onRun?: (name: string, outcome: Outcome) => void) {
  const load = createRequire(import.meta.url);

  function runnersOf(program: Program): Runners {
    const hasJobs = program.flows.some(({ kinds }) => kinds.some((kind) => kind in JOBS));
    const olderPaths = program.fleet === 'mixed' ? paths.filter((path) => basename(path, '.cjs') === OLDER_CLIENT) : [];
    const [candidate, ...references] = paths.map((path, position): Runner => {
      const name = basename(path, '.cjs');
      const offset = position > 0 && path === paths[0] ? SELF_SCHEDULE_OFFSET : 0;
      const libraries = [path, ...olderPaths].map((each): Library => load(each));
      const outcomes = new Map<string, Outcome>();
      const run = (schedule: number, eventsMax = hasJobs ? GENEROUS_EVENTS_MAX : EVENTS_MAX) => {
        const id = `${schedule} ${eventsMax}`;
        const outcome =
          outcomes.get(id) ?? execute(programUnder(schedule, program), libraries, offset + schedule, eventsMax);
        if (!outcomes.has(id)) onRun?.(name, outcome);
        outcomes.set(id, outcome);
        return outcome;
      };
      const runVariant = (variant: Program, schedule: number) =>
        execute(variant, libraries, schedule, GENEROUS_EVENTS_MAX);
      return { name, run, runVariant };
    });
    if (candidate === undefined) throw new Error('a comparison needs a candidate');
    return { candidate, references, older: references.find(({ name }) => name === OLDER_CLIENT) };
  }

  function runSeed(seed: number): RunResult {
    const program = programOf(seed);
    const runners = runnersOf(program);
    const first = runners.candidate.run(0);
    const counts = { finished: Number(first.isFinished), flawless: Number(isFlawless(first)) };
    for (const { name, run } of runners.references) Object.assign(counts, countCosts(name, first, run(0)));
    return { ...emptyRun(seed), counts, violation: findViolation(program, runners, 0) };
  }

  /**
   * Searches harder than `runSeed`, so that a change of timing does not pass for a fix.
   * @param baselines if given, only these references count, and no flow may fail more calls than with them
   */
  function replay(program: Program, baselines?: readonly string[]): RunResult['violation'] {
    const runners = runnersOf(program);
    const references = runners.references.filter(({ name }) => baselines?.includes(name) ?? true);
    const rule = baselines === undefined ? findRegressions : findRegressionsOrMoreFailures;
    for (const schedule of FIRST_SCHEDULES) {
      const violation = findViolation(program, { ...runners, references }, schedule, rule);
      if (violation !== null) return violation;
    }
    return null;
  }

  return { runSeed, replay };
}

/** Judges the run under `schedule`, and uses the following schedules to confirm a regression. */
function findViolation(
  program: Program,
  { candidate, references, older }: Runners,
  schedule: number,
  rule = findRegressions,
): RunResult['violation'] {
  const violationOf = (check: string, lines: readonly string[]) =>
    lines.length === 0 ? null : { check, message: [...lines, formatProgram(program)].join('\n') };
  // The older clients of a mixed fleet have bugs of their own.
  const isInherited = () =>
    program.fleet === 'mixed' &&
    program.clients > 1 &&
    FIRST_SCHEDULES.some((each) => older?.run(schedule + each).brokenPromise);
  const { brokenPromise } = candidate.run(schedule);
  if (brokenPromise !== null && !isInherited()) return violationOf('promises', [brokenPromise]);
  const runVariant = (variant: Program) => candidate.runVariant(variant, schedule);
  const collapse = findCollapse(programUnder(schedule, program), runVariant);
  if (collapse !== null) return violationOf('goodput', [collapse]);
  const overload = findLastingOverload(programUnder(schedule, program), runVariant);
  if (overload !== null) return violationOf('recovery', [overload]);
  const lines = references.flatMap((reference) => {
    const findings = confirmFindings(contestOf(program, candidate, reference, schedule, rule));
    return [...findings.values()].map((finding) => `against ${reference.name}, ${finding}`);
  });
  return violationOf('no regression', lines.sort());
}

function contestOf(
  program: Program,
  candidate: Runner,
  reference: Runner,
  firstSchedule: number,
  rule: typeof findRegressions,
): Contest {
  return (round) => {
    const schedule = firstSchedule + round;
    const finish = (one: Runner, other: Runner) => {
      const isBehind = !one.run(schedule).isFinished && other.run(schedule).isFinished;
      return one.run(schedule, isBehind ? GENEROUS_EVENTS_MAX : undefined);
    };
    const [ours, theirs] = [finish(candidate, reference), finish(reference, candidate)];
    return [rule(program, ours, theirs), rule(program, theirs, ours)];
  };
}
