import { expect, it } from 'vitest';
import { countCosts, meanCostRatios } from './costs.ts';
import type { Outcome } from './execute.ts';
import { emptyFlowOutcome, type FlowOutcome } from './flow.ts';
import { type Flow, programOf } from './program.ts';
import type { CallRecord } from './promises.ts';
import { findRegressions, findRegressionsOrMoreFailures } from './rule.ts';

const generated = programOf(1);
const flow: Flow = { ...(generated.flows[0] as Flow), name: 'a', kinds: ['set'], isShared: false, keepMs: 0 };
const program = { ...generated, timeoutMs: 10_000, wrapper: null, pause: null, flows: [flow] };

function runOf(slowestMs: number, ...statuses: CallRecord['status'][]): Outcome {
  const failureOf = (status: string) => (status === 'failed' ? { failure: 'set failed' } : {});
  const calls = (statuses.length > 0 ? statuses : (['done'] as const)).map(
    (status, own): CallRecord => ({
      flow,
      kind: 'set',
      key: 'k',
      own,
      status,
      madeAtMs: 0,
      isInDoubt: false,
      ...failureOf(status),
    }),
  );
  const failure = calls.find((call) => call.failure)?.failure ?? null;
  const outcome: FlowOutcome = { ...emptyFlowOutcome(), calls, failure, slowestMs, totalMs: slowestMs };
  return { isFinished: true, brokenPromise: null, bytes: 1_000, flows: [outcome] };
}

it.each([
  ['fails a call that worked', runOf(10, 'failed'), runOf(7_000), 'set failed'],
  ['fails the call that was not aborted', runOf(10, 'failed', 'done'), runOf(10, 'done', 'aborted'), 'set failed'],
  ['refuses a call that fits', runOf(10, 'refused'), runOf(10), 'call 1 on the key k is refused, although it fits'],
  ["exceeds a careful user's timeout", runOf(2_100), runOf(1_000), 'flow a needs 2100 ms instead of 1000'],
  ['exceeds the shortest timeout', runOf(600), runOf(10), 'flow a needs 600 ms instead of 10'],
  ['does not finish', { ...runOf(10), isFinished: false }, runOf(10), 'the program does not finish'],
])('reports a candidate that %s', (_, candidate, release, finding) => {
  expect([...findRegressions(program, candidate, release).values()]).toEqual([finding]);
});

it.each([
  ['is slower, but within the shortest timeout', runOf(400), runOf(10)],
  ['needs less than twice the time', runOf(1_900), runOf(1_000)],
  ['fails where the release almost does', runOf(10_000, 'failed'), runOf(9_000)],
  ['fails where the release fails', runOf(10_000, 'failed'), runOf(10, 'failed')],
  ['fails where the release completes no call', runOf(10_000, 'failed'), runOf(10, 'aborted')],
  ['fails a call that is aborted with the release', runOf(10, 'done', 'failed'), runOf(10, 'done', 'aborted')],
  ['is slower than a release that breaks a promise', runOf(5_000), { ...runOf(10), brokenPromise: 'a lost write' }],
])('accepts a candidate that %s', (_, candidate, release) => {
  expect(findRegressions(program, candidate, release).size).toBe(0);
});

it.each([
  [
    'more calls',
    runOf(10, 'failed', 'failed'),
    runOf(10, 'failed', 'done'),
    ['flow a has 2 failed calls instead of 1'],
  ],
  ['other calls', runOf(10, 'done', 'failed'), runOf(10, 'failed', 'done'), []],
  ['a call that was aborted', runOf(10, 'failed', 'failed'), runOf(10, 'failed', 'aborted'), []],
])('counts the failures of a known weakness, if the candidate fails %s', (_, candidate, release, findings) => {
  expect([...findRegressionsOrMoreFailures(program, candidate, release).values()]).toEqual(findings);
});

it('does not count the time for which a lock is kept', () => {
  const keeping = { ...program, flows: [{ ...flow, keepMs: 5_000 }] };
  expect(findRegressions(keeping, runOf(5_400), runOf(10)).size).toBe(0);
  expect(findRegressions(keeping, runOf(6_000), runOf(5_010)).size).toBe(1);
});

it("allows for the application's own pause once, whether or not it has delayed a call with the release", () => {
  const pausing = { ...program, pause: { atMs: 300, forMs: 2_000 } };
  const isReported = (ours: number, theirs: number) => findRegressions(pausing, runOf(ours), runOf(theirs)).size > 0;
  expect([isReported(2_400, 10), isReported(2_600, 10), isReported(4_300, 2_100)]).toEqual([false, true, true]);
});

it('takes the geometric mean of the costs, over the programs without a failed call', () => {
  const totals: Record<string, number> = {};
  for (const candidate of [runOf(8_000), runOf(500), runOf(1, 'failed')])
    for (const [name, count] of Object.entries(countCosts('release', candidate, runOf(1_000))))
      totals[name] = (totals[name] ?? 0) + count;
  expect(meanCostRatios('release', totals)).toEqual({ time: expect.closeTo(2), bytes: 1 });
});
