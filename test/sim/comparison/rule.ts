/**
 * The rule of the comparison: a flow that works with a release must work with the candidate, also under a careful user's
 * timeout. Smaller slowdowns show only in the mean over many programs (`costs.ts`).
 */
import type { Outcome } from './execute.ts';
import type { FlowOutcome } from './flow.ts';
import { isOrdered, type Program } from './program.ts';
import { type CallRecord, groupByKey } from './promises.ts';

/** A flow whose slowest call takes more of the timeout than this has worked only by luck. */
const SHARE_OF_TIMEOUT_MAX = 0.8;
/** A careful user's timeout is this many times the program's slowest call with the release. */
const CAREFUL_TIMEOUT_FACTOR = 2;
/** The shortest timeout that is generated. To protect shorter deadlines, generate shorter timeouts. */
const CAREFUL_TIMEOUT_MS_MIN = 500;

/** Describes how the candidate breaks the rule, by the name of each affected flow. */
export type Findings = Map<string, string>;

export function findRegressions(program: Program, candidate: Outcome, reference: Outcome): Findings {
  // A client that breaks a promise may save time by that.
  if (!reference.isFinished || reference.brokenPromise !== null) return new Map();
  if (!candidate.isFinished) return new Map([['all flows', 'the program does not finish']]);
  // The time for which a call keeps its lock or subscription does not count toward a timeout.
  const slowestMsOf = ({ flows }: Outcome) =>
    program.flows.map(({ keepMs }, i) => (flows[i] as FlowOutcome).slowestMs - keepMs);
  const [ourSlowestMs, theirSlowestMs] = [slowestMsOf(candidate), slowestMsOf(reference)];
  const carefulTimeoutMs = carefulTimeoutMsOf(program, Math.max(...theirSlowestMs));

  const findings: Findings = new Map();
  for (const [i, flow] of program.flows.entries()) {
    const [ours, theirs] = [candidate.flows[i], reference.flows[i]] as [FlowOutcome, FlowOutcome];
    const [ourMs, theirMs] = [ourSlowestMs[i], theirSlowestMs[i]] as [number, number];
    const refusal = isOrdered(program, flow) && findExtraRefusal(ours, theirs);
    if (refusal) findings.set(flow.name, refusal);
    if (theirs.failure !== null || !theirs.calls.some(({ status }) => status === 'done')) continue;
    const failure = failedCallsOf(ours, theirs)[0]?.failure;
    if (failure !== undefined && theirMs <= SHARE_OF_TIMEOUT_MAX * program.timeoutMs) findings.set(flow.name, failure);
    else if (ourMs > carefulTimeoutMs)
      findings.set(flow.name, `flow ${flow.name} needs ${Math.round(ourMs)} ms instead of ${Math.round(theirMs)}`);
  }
  return findings;
}

/**
 * `findRegressions` skips a flow that fails with the reference too, so it cannot show that a weakness is no worse. This
 * rule can, but is too strict for older references: in an overload, clients differ in which flows they favor.
 */
export function findRegressionsOrMoreFailures(program: Program, candidate: Outcome, reference: Outcome): Findings {
  const findings = findRegressions(program, candidate, reference);
  if (!candidate.isFinished || !reference.isFinished || reference.brokenPromise !== null) return findings;
  for (const [i, { name }] of program.flows.entries()) {
    const [ours, theirs] = [candidate.flows[i], reference.flows[i]] as [FlowOutcome, FlowOutcome];
    const [ourCount, theirCount] = [failedCallsOf(ours, theirs).length, failedCallsOf(theirs, ours).length];
    if (theirs.failure !== null && ourCount > theirCount)
      findings.set(name, `flow ${name} has ${ourCount} failed calls instead of ${theirCount}`);
  }
  return findings;
}

/** An application that blocks delays whichever calls are pending. With the release, there may happen to be none. */
function carefulTimeoutMsOf({ pause }: Program, slowestMs: number): number {
  const missedPauseMs = pause !== null && slowestMs < pause.forMs ? pause.forMs : 0;
  return missedPauseMs + Math.max(CAREFUL_TIMEOUT_MS_MIN, CAREFUL_TIMEOUT_FACTOR * slowestMs);
}

/** A call that is aborted with the other client has not worked either, so it may be rejected before its signal. */
function failedCallsOf(outcome: FlowOutcome, other: FlowOutcome): CallRecord[] {
  const aborted = new Set(other.calls.filter(({ status }) => status === 'aborted').map(({ own }) => own));
  return outcome.calls.filter(({ status, own }) => status === 'failed' && !aborted.has(own));
}

/** Only the first difference on a key counts, because the later calls have seen different values. */
function findExtraRefusal(candidate: FlowOutcome, reference: FlowOutcome): string | null {
  const referenceCalls = groupByKey(reference.calls);
  for (const [key, ours] of groupByKey(candidate.calls)) {
    const theirs = referenceCalls.get(key) ?? [];
    const first = ours.findIndex(
      (call, i) => call.status !== theirs[i]?.status || call.isInDoubt || theirs[i].isInDoubt,
    );
    if (ours[first]?.status === 'refused' && theirs[first]?.status === 'done')
      return `call ${first + 1} on the key ${key} is refused, although it fits`;
  }
  return null;
}
