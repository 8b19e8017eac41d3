/** Decides whether a run is much worse than a reference's run of the same program. */
import { COMPOSED_CALLS } from './calls.ts';
import { ELECTION_MS } from './environment.ts';
import type { FlowOutcome, Outcome, Patience } from './execute.ts';
import { extraRoundTripMsOf, type Flow, type Program } from './program.ts';

/** A reference must finish within these limits. The one on events leaves out the programs that are slow to simulate. */
export const COMFORTABLE: Patience = { timeouts: 1 / 2, events: 25_000 };
/** Locks and retried calls may outlast the timeout, but by then they are far slower than a comfortable reference. */
export const GENEROUS: Patience = { timeouts: 3, events: 10 * COMFORTABLE.events };
/** A cost may be this many times the reference's, or this many times its allowance if that is higher. */
const COST_FACTOR_MAX = 4;
/** A call may wait for the read and the write of an earlier update, and then need both itself. */
const ALLOWED_ROUND_TRIPS = 4;
/** The simulated cluster's own share of a round trip, rounded up. */
const CLUSTER_MS = 2;
/** A command line with a guard's digest, and its response. */
const ALLOWED_BYTES_PER_CALL = 200;
/** Greetings, logins and probes. */
const ALLOWED_BYTES_PER_CLIENT = 2_000;

/** Describes each way in which a run is worse, by its name. */
export type Findings = Map<string, string>;

/**
 * The allowances are what a program needs by nature, so that the ratio of two small costs raises no alarm. Without a
 * reference, the findings are those that any reference could cause.
 */
export function findRegressions(program: Program, candidate: Outcome, reference?: Outcome): Findings {
  if (candidate.failure !== null) return new Map([['failure', candidate.failure]]);
  const { flows, clients, link, syncMs, fault } = program;
  const findings: Findings = new Map();
  const compare = (name: string, allowance: number, cost: number, referenceCost = 0, excused = 0) => {
    if (cost - excused > COST_FACTOR_MAX * Math.max(allowance, referenceCost))
      findings.set(name, `${name}: ${Math.round(cost)} instead of ${Math.round(referenceCost)}`);
  };
  const sumOf = (of: (flow: Flow) => number) => flows.reduce((sum, flow) => sum + flow.kinds.length * of(flow), 0);
  const bytesOf = (flow: Flow) => flow.valueBytes + flow.paddingBytesMax + ALLOWED_BYTES_PER_CALL;
  const allowedBytes = clients * (ALLOWED_BYTES_PER_CLIENT + sumOf((flow) => flow.steps * bytesOf(flow)));
  compare('bytes', allowedBytes, candidate.bytes, reference?.bytes);
  // The calls of a burst share the event loop and the link, so any call may have to wait for all of them once.
  const burstMs = sumOf((flow) => flow.burst * (flow.functionMs + bytesOf(flow) / link.bytesPerMs));
  // A node that turns slow magnifies a few extra round trips, if the reference has finished by then.
  const allowedMs = ALLOWED_ROUND_TRIPS * (link.roundTripMs + extraRoundTripMsOf(fault) + syncMs + CLUSTER_MS);
  const excusedMs = burstMs + standstillMsOf(program);
  for (const [index, flow] of flows.entries()) {
    const [ours, theirs] = [candidate.flows[index] as FlowOutcome, reference?.flows[index]];
    const of = `of flow ${flow.name}`;
    compare(`mean ms ${of}`, allowedMs, ours.totalMs / ours.calls, theirs && theirs.totalMs / theirs.calls, excusedMs);
    compare(`slowest ms ${of}`, 2 * allowedMs, ours.slowestMs, theirs?.slowestMs, excusedMs);
    compare(`function runs ${of}`, ours.calls, ours.functionRuns, theirs?.functionRuns);
    const refusal = hasFixedResults(program, flow) && findExtraRefusal(ours, theirs);
    if (refusal) findings.set(`refusals ${of}`, refusal);
  }
  return findings;
}

/** A call that is only slightly slower than the reference's may be caught by a time in which no client is served. */
function standstillMsOf({ pause, fault }: Program): number {
  const isOutage = fault !== null && ['stall', 'lose majority', 'kill all nodes'].includes(fault.kind);
  return (pause?.forMs ?? 0) + (isOutage ? fault.forMs : 0) + (fault?.kind.startsWith('kill') ? ELECTION_MS : 0);
}

function hasFixedResults({ clients, writer }: Program, { isShared, kinds }: Flow): boolean {
  return (!isShared || (clients === 1 && writer === null)) && !kinds.some((kind) => kind in COMPOSED_CALLS);
}

/** Only the first difference on a key counts, because the later calls have seen different values. */
function findExtraRefusal(candidate: FlowOutcome, reference?: FlowOutcome): string | null {
  for (const [key, refusals] of candidate.refusals) {
    const first = refusals.findIndex((isRefused, i) => isRefused !== (reference?.refusals.get(key)?.[i] ?? false));
    if (refusals[first]) return `call ${first + 1} on the key ${key} is refused, although it fits`;
  }
  return null;
}
