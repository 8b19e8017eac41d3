/** Decides whether a run is much worse than another client's run of the same program. */
import { LOCKS } from './calls.ts';
import { ELECTION_MS } from './environment.ts';
import type { Outcome } from './execute.ts';
import type { FlowOutcome } from './flow.ts';
import { extraRoundTripMsOf, type Flow, isOrdered, type Program } from './program.ts';
import { groupByKey } from './promises.ts';

/** A cost may be this many times the reference's, or this many times its allowance if that is higher. */
export const COST_FACTOR_MAX = 2;
/** A reference whose slowest call takes more of the timeout than this has succeeded only by luck. */
const SHARE_OF_TIMEOUT_MAX = 0.8;
/** A call may wait for the read and the write of an earlier update, and then need both itself. */
const ALLOWED_ROUND_TRIPS = 4;
/** The simulated cluster's own share of a round trip, rounded up. */
const CLUSTER_MS = 2;
/** A command line with a guard's digest, and its response. */
const ALLOWED_BYTES_PER_CALL = 200;
/** Greetings, logins and probes. */
const ALLOWED_BYTES_PER_CLIENT = 2_000;
/** If signals or an overload let fewer calls than this complete, their number is a matter of chance. */
const COMPARABLE_CALLS_MIN = 10;
/** If an overload fails some of the reference's calls too, it hits this many of another flow's by chance. */
const CHANCE_FAILURES_MAX = 2;
/** Between versions, a shared lock can stay free this long for a client that no longer wants it. */
const OPEN_TURN_MS = 250;

/** Describes each way in which a run is worse, by its name. */
export type Findings = Map<string, string>;

export const isFlawless = ({ isFinished, flows }: Outcome) => isFinished && flows.every((f) => f.failure === null);
export const meanMsOf = ({ totalMs, calls }: FlowOutcome) => totalMs / calls.length;
export const completedOf = ({ calls }: FlowOutcome) =>
  calls.filter(({ status }) => status === 'done' || status === 'refused').length;

export function findRegressions(program: Program, candidate: Outcome, reference: Outcome, factor: number): Findings {
  // A client that breaks a promise may save time by that.
  if (!reference.isFinished || reference.brokenPromise !== null) return new Map();
  if (!candidate.isFinished) return new Map([['progress', 'the program does not finish']]);
  const areFlawless = isFlawless(candidate) && isFlawless(reference);
  const findings = areFlawless ? compareCosts(program, candidate, reference, factor) : new Map();
  for (const [index, flow] of program.flows.entries()) {
    const [ours, theirs] = [candidate.flows[index], reference.flows[index]] as [FlowOutcome, FlowOutcome];
    const of = `of flow ${flow.name}`;
    const isComfortable = theirs.slowestMs - flow.keepMs <= SHARE_OF_TIMEOUT_MAX * program.timeoutMs;
    const failureCount = ours.calls.filter(({ status }) => status === 'failed').length;
    const isChance = !isFlawless(reference) && failureCount <= CHANCE_FAILURES_MAX;
    if (ours.failure !== null && theirs.failure === null && isComfortable && !isChance)
      findings.set(`failure ${of}`, ours.failure);
    if (completedOf(theirs) > factor * Math.max(COMPARABLE_CALLS_MIN, completedOf(ours)))
      findings.set(`goodput ${of}`, `${completedOf(ours)} calls ${of} complete instead of ${completedOf(theirs)}`);
    const refusal = isOrdered(program, flow) && findExtraRefusal(ours, theirs);
    if (refusal) findings.set(`refusals ${of}`, refusal);
  }
  return findings;
}

/** The allowances are what a program needs by nature, so that the ratio of two small costs raises no alarm. */
function compareCosts(program: Program, candidate: Outcome, reference: Outcome, factor: number): Findings {
  const { flows, clients, link, syncMs, fault } = program;
  const findings: Findings = new Map();
  const compare = (name: string, allowance: number, cost: number, referenceCost: number, excused = 0) => {
    if (cost - excused > factor * Math.max(allowance, referenceCost))
      findings.set(name, `${name}: ${Math.round(cost)} instead of ${Math.round(referenceCost)}`);
  };
  const sumOf = (of: (flow: Flow) => number) => flows.reduce((sum, flow) => sum + flow.kinds.length * of(flow), 0);
  const bytesOf = (flow: Flow) => flow.valueBytes + flow.paddingBytesMax + ALLOWED_BYTES_PER_CALL;
  const allowedBytes = clients * (ALLOWED_BYTES_PER_CLIENT + sumOf((flow) => flow.steps * bytesOf(flow)));
  const sharesLocks =
    program.fleet !== 'uniform' && flows.some((flow) => flow.isShared && flow.kinds.some((kind) => kind in LOCKS));
  // Without a queue in the nodes, every waiter races at every handover.
  const racers = sharesLocks && program.fleet === 'older nodes' ? clients : 1;
  compare('bytes', racers * allowedBytes, candidate.bytes, reference.bytes);
  // The calls of a burst share the event loop and the link, so any call may have to wait for all of them once.
  const functionMsOf = (flow: Flow) => (reference.flows[flows.indexOf(flow)]?.functionRuns ? flow.functionMs : 0);
  const burstMs = sumOf((flow) => flow.burst * (functionMsOf(flow) + bytesOf(flow) / link.bytesPerMs));
  // A node that turns slow magnifies a few extra round trips, if the reference has finished by then.
  const allowedMs = ALLOWED_ROUND_TRIPS * (link.roundTripMs + extraRoundTripMsOf(fault) + syncMs + CLUSTER_MS);
  const waitMs = burstMs + standstillMsOf(program) + (sharesLocks ? OPEN_TURN_MS : 0);
  for (const [index, { name, keepMs }] of flows.entries()) {
    const [ours, theirs] = [candidate.flows[index], reference.flows[index]] as [FlowOutcome, FlowOutcome];
    // A call's time includes keeping its lock, so one that gets the lock would seem slower than one that does not.
    const excusedMs = waitMs + (ours.locksTaken > theirs.locksTaken ? keepMs : 0);
    compare(`mean ms of flow ${name}`, allowedMs, meanMsOf(ours), meanMsOf(theirs), excusedMs);
    compare(`slowest ms of flow ${name}`, 2 * allowedMs, ours.slowestMs, theirs.slowestMs, excusedMs);
    compare(`function runs of flow ${name}`, ours.calls.length, ours.functionRuns, theirs.functionRuns);
  }
  return findings;
}

/** A call that is only slightly slower than the reference's may be caught by a time in which no client is served. */
function standstillMsOf({ pause, fault }: Program): number {
  const isOutage = fault !== null && ['stall', 'lose majority', 'kill all nodes'].includes(fault.kind);
  return (pause?.forMs ?? 0) + (isOutage ? fault.forMs : 0) + (fault?.kind.startsWith('kill') ? ELECTION_MS : 0);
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
