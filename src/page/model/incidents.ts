import { countText, millisecondsText, nodesText } from '../../base/format.ts';
import type { TransferReason } from '../../raft/state/types.ts';
import { explainStall } from '../../server/diagnostics/stall-detector.ts';
import type { MemberEvent } from '../../server/feed/incident-log.ts';
import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import type { Outage } from './history.ts';

/**
 * The incidents on the live page's timeline. Each node reports only what it saw, and forgets it on restart, so the page
 * accumulates the reports of all nodes and merges those that describe the same event.
 */

export interface Incident {
  /** By the watched node's clock. */
  readonly atMs: number;
  readonly kind: 'Outage' | 'Election' | 'Transfer' | 'Stall' | 'Flush' | 'Membership';
  readonly text: string;
}

type Election = NodeSample['elections'][number];
type TraceStep = NodeSample['electionSteps'][number]['steps'][number];
/** The step with which node `by` lost its leader. */
interface Cause extends Omit<TraceStep, 'afterMs'> {
  readonly by: number;
  /** When the step happened, and when the node noticed, by its own clock. */
  readonly atMs: number;
  readonly noticedAtMs: number;
  readonly voters: number;
}
/** The nodes whose stall explains an election better than any node's report. */
interface Stalled {
  readonly what: 'stalled';
  readonly nodes: readonly number[];
}
/** An incident as reported by node `by`, with `atMs` converted to the watched node's clock. */
type IncidentReport = NodeSample['incidents'][number] & { readonly by: number };

export interface IncidentReports {
  /** Keyed by the event, which several nodes may report. */
  readonly reports: ReadonlyMap<string, IncidentReport>;
  /** By term and then by reporting node, the step that started the election. */
  readonly causes: ReadonlyMap<number, ReadonlyMap<number, Cause>>;
  /** The terms whose election a node has reported taking part in. */
  readonly tracedTerms: ReadonlySet<number>;
}

export const NO_REPORTS: IncidentReports = { reports: new Map(), causes: new Map(), tracedTerms: new Set() };

/** Why an election started. If the nodes disagree, the earliest cause in this list is shown. */
const ELECTION_CAUSES_BY_PRIORITY: readonly TraceStep['what'][] = ['invited', 'linkLost', 'lastHeard', 'resigned'];

const priorityOf = ({ what }: Cause): number => ELECTION_CAUSES_BY_PRIORITY.indexOf(what);

/**
 * Chooses among all reports at once. Keeping the better of each pair would depend on their order, because a resignation
 * competes by time and the other causes by priority.
 */
function chooseCause(reported: readonly Cause[], freezes: readonly Outage[]): Cause | Stalled | undefined {
  // A node that missed a term names a leader that had already been replaced.
  const lastTerm = Math.max(...reported.map(({ term }) => term));
  const causes = reported
    .filter(({ term }) => term === lastTerm)
    .sort((a, b) => priorityOf(a) - priorityOf(b) || a.node - b.node);
  const [first] = causes;
  if (first?.what === 'invited') return first;
  // A leader may resign because its followers froze, or after it froze itself. The later event is only a consequence.
  const earliestMs = Math.min(...causes.map(({ noticedAtMs }) => noticedAtMs));
  const earliest = causes.filter(({ noticedAtMs }) => noticedAtMs === earliestMs);
  const resigned = earliest.find(({ what }) => what === 'resigned');
  if (resigned !== undefined || first === undefined) return resigned;
  // A leader forgets its resignation when it restarts. Its followers know only that they lost it, and would blame it.
  const nodes = [...new Set(earliest.flatMap((cause) => nodesFrozenAt(cause, freezes)))];
  const hadNoMajority = causes.some(({ voters }) => nodes.length * 2 >= voters);
  const hadNoWitness = causes.every(({ by }) => nodes.includes(by));
  return hadNoMajority || hadNoWitness ? { what: 'stalled', nodes } : first;
}

/** How long a node that resumes may take to process what happened during its freeze. */
const RESUME_MS = 1_000;

function nodesFrozenAt({ atMs, noticedAtMs }: Cause, freezes: readonly Outage[]): number[] {
  return freezes
    .filter(({ fromMs, toMs }) => fromMs <= noticedAtMs && atMs <= toMs + RESUME_MS)
    .flatMap(({ nodes }) => nodes);
}

/** Returns null if the node does not know why the election started. */
function causeOf(by: number, election: NodeSample['electionSteps'][number]): Cause | null {
  const { atMs, term, voters, steps, transferredBy } = election;
  const report = { by, atMs, noticedAtMs: atMs, voters };
  if (transferredBy !== undefined) return { ...report, what: 'invited', node: transferredBy, term: term - 1 };
  const [first, second] = steps;
  if (first === undefined || !ELECTION_CAUSES_BY_PRIORITY.includes(first.what)) return null;
  // The last heartbeat precedes even a resignation that caused the silence, which the node notices only on timeout.
  return { ...report, ...first, noticedAtMs: atMs + (first.what === 'lastHeard' ? (second?.afterMs ?? 0) : 0) };
}

/** Adds the reports in `view`, and drops those from before `sinceMs` and the elections before `oldestTerm`. */
export function recordIncidents(
  known: IncidentReports,
  view: ClusterView,
  sinceMs: number,
  oldestTerm: number,
): IncidentReports {
  const reports = new Map(known.reports);
  const causes = new Map(known.causes);
  const tracedTerms = new Set(known.tracedTerms);
  for (const { id, sample, silentMs } of view.nodes) {
    for (const incident of sample?.incidents ?? []) {
      const { kind, index, node } = incident;
      const key = kind === 'membership' ? `${kind} ${index} ${node}` : `${kind} ${id} ${incident.atMs}`;
      const atMs = view.atMs - silentMs - incident.ageMs;
      const earlier = reports.get(key);
      // A node that was down learns of a membership change late, so the earliest report has the right time.
      if (earlier === undefined || (earlier.by !== id && atMs < earlier.atMs))
        reports.set(key, { ...incident, by: id, atMs });
    }
    for (const election of sample?.electionSteps ?? []) {
      const { term, leader } = election;
      if (leader === null) continue;
      tracedTerms.add(term);
      const cause = causeOf(id, election);
      if (cause !== null) causes.set(term, new Map(causes.get(term)).set(id, cause));
    }
  }
  return {
    reports: new Map([...reports].filter(([, { atMs, durationMs = 0 }]) => atMs + durationMs >= sinceMs)),
    causes: new Map([...causes].filter(([term]) => term >= oldestTerm)),
    tracedTerms: new Set([...tracedTerms].filter((term) => term >= oldestTerm)),
  };
}

/** Shorter stalls and elections are routine on a busy machine, and do not count as outages. */
const OUTAGE_MS_MIN = 1_000;

/** Whether the incident is a stall that was long enough to count as an outage of its node. */
export const isFreeze = ({ kind, durationMs = 0 }: NodeSample['incidents'][number]): boolean =>
  kind === 'stall' && durationMs >= OUTAGE_MS_MIN;

export function listFreezes({ reports }: IncidentReports): Outage[] {
  return [...reports.values()]
    .filter(isFreeze)
    .map(({ by, atMs, durationMs = 0 }) => ({ fromMs: atMs, toMs: atMs + durationMs, nodes: [by] }));
}

/** Returns the incidents since `sinceMs`, oldest first. A successful transfer and its election are one incident. */
export function listIncidents(known: IncidentReports, elections: readonly Election[], sinceMs: number): Incident[] {
  const reports = new Set(known.reports.values());
  const incidents: Incident[] = [];
  let lastTerm = 0;
  for (const { atMs, term, leader } of elections) {
    // A node that reconnects to the same leader reports a leader change, although there was no election.
    if (leader === null || term === lastTerm) continue;
    // After a rolling restart, the oldest record shows when a node started, and not when its leader was elected.
    const mayBeRestart = lastTerm === 0 && !known.tracedTerms.has(term);
    lastTerm = term;
    if (mayBeRestart) continue;
    const cause = chooseCause([...(known.causes.get(term)?.values() ?? [])], listFreezes(known));
    const isItsTransfer = (each: IncidentReport) =>
      each.kind === 'transfer' && each.node === leader && each.term === term - 1;
    const transfer = cause?.what === 'invited' ? [...reports].findLast(isItsTransfer) : undefined;
    if (transfer !== undefined) reports.delete(transfer);
    incidents.push({ atMs, ...describeLeaderChange(leader, term, cause, transfer) });
  }
  for (const report of reports) {
    const description = describeReport(report);
    if (description !== null) incidents.push({ atMs: report.atMs, ...description });
  }
  return incidents.filter(({ atMs }) => atMs >= sinceMs).sort((a, b) => a.atMs - b.atMs);
}

/**
 * Returns the periods without a leader. One that has ended counts only if it outlasted an ordinary election.
 * @param noticedAtMs since when the headline has shown no leader, which `elections` may not record; otherwise null
 */
export function listLeaderless(
  elections: readonly Election[],
  sinceMs: number,
  noticedAtMs: number | null,
): Incident[] {
  const outages = elections.flatMap(({ atMs, leader }, i) => {
    const endMs = elections[i + 1]?.atMs ?? atMs;
    if (leader !== null || endMs < sinceMs || endMs - atMs < OUTAGE_MS_MIN) return [];
    return { atMs, text: `There was no leader for ${millisecondsText(endMs - atMs)}, so requests waited or failed.` };
  });
  const last = elections.at(-1);
  if (noticedAtMs !== null)
    outages.push({
      atMs: last?.leader === null ? last.atMs : noticedAtMs,
      text: 'Requests wait or fail until there is a leader.',
    });
  return outages.map((outage) => ({ ...outage, kind: 'Outage' }));
}

type Description = Omit<Incident, 'atMs'>;

function describeLeaderChange(
  leader: number,
  term: number,
  cause?: Cause | Stalled,
  transfer?: IncidentReport,
): Description {
  const transferred = (from: number) => `Node ${from} transferred leadership to node ${leader}`;
  if (transfer !== undefined) return { kind: 'Transfer', text: `${transferred(transfer.by)}${reasonText(transfer)}.` };
  if (cause?.what === 'invited')
    return { kind: 'Transfer', text: `${transferred(cause.node)}. See the log of node ${cause.node} for the reason.` };
  return { kind: 'Election', text: `Node ${leader} was elected leader for term ${term}${causeText(cause)}.` };
}

function causeText(cause: Cause | Stalled | undefined): string {
  if (cause === undefined) return '';
  if (cause.what === 'stalled') return `, after ${nodesText(cause.nodes)} stalled`;
  if (cause.what === 'linkLost') return `, because the connection to node ${cause.node} was lost`;
  if (cause.what === 'lastHeard') return `, because node ${cause.node} stopped sending heartbeats`;
  return `, because node ${cause.node} lost contact with a majority and stepped down`;
}

function reasonText({ by, node, reason }: IncidentReport): string {
  const reasons: Record<TransferReason, string> = {
    slowDisk: `the disk of node ${by} was slow`,
    fullDisk: `the disk of node ${by} was full`,
    slowNode: `node ${by} was slow to reach a majority`,
    writes: `node ${node} was receiving nearly all writes`,
    shutdown: `node ${by} was shutting down`,
    removed: `node ${by} was being removed`,
    requested: 'an operator requested it',
  };
  const text = lookUp(reasons, reason);
  return text === undefined ? '' : `, because ${text}`;
}

const MEMBER_EVENTS: Record<MemberEvent, string> = {
  added: 'was added to the cluster',
  promoted: 'was promoted to voter',
  demoted: 'was demoted to learner',
  removed: 'was removed from the cluster',
  moved: 'moved to a new address',
};

/** Looks up a name from a sample, which may be unknown if the node runs a later version. */
const lookUp = (texts: Readonly<Record<string, string>>, name: string | undefined): string | undefined =>
  Object.entries(texts).find(([key]) => key === name)?.[1];

/** Returns null for a kind that only a later version knows. */
function describeReport(report: IncidentReport): Description | null {
  const { kind, by, node, change, count = 1, durationMs = 0, cpuMs = 0 } = report;
  const times = count === 1 ? '' : ` ${countText(count)} times`;
  switch (kind) {
    case 'transfer':
      return {
        kind: 'Transfer',
        text: `Node ${by} tried to transfer leadership to node ${node}${reasonText(report)}.`,
      };
    case 'membership':
      return { kind: 'Membership', text: `Node ${node} ${lookUp(MEMBER_EVENTS, change) ?? 'was reconfigured'}.` };
    case 'flush':
      return { kind: 'Flush', text: `A client of node ${by} sent flush_all${times}, which deletes all items.` };
    case 'stall': {
      const cause = explainStall({ durationMs, cpuMs });
      return { kind: 'Stall', text: `Node ${by} stalled for ${millisecondsText(durationMs)}: ${cause}.` };
    }
    default:
      return null;
  }
}

/** A label on the time axis for one or more nearby incidents of the same kind. */
export interface Marker {
  readonly atMs: number;
  readonly kind: Incident['kind'];
  readonly incidents: Incident[];
  /** The row of the label, from 0. */
  readonly row: number;
  /** Whether the label is drawn to the left of its time, because it would not fit on the right. */
  readonly isFlipped: boolean;
}

/**
 * Lays out labels for `incidents` (oldest first) so that none overlap. Each label is as wide as `labelMs` on the time
 * axis, which ends at `toMs`.
 */
export function layOutMarkers(incidents: readonly Incident[], labelMs: number, toMs: number): Marker[] {
  const markers: Marker[] = [];
  const startOf = ({ atMs, isFlipped }: Pick<Marker, 'atMs' | 'isFlipped'>) => (isFlipped ? atMs - labelMs : atMs);
  for (const incident of incidents) {
    const { atMs, kind } = incident;
    const nearby = markers.find((marker) => marker.kind === kind && atMs - marker.atMs < labelMs);
    if (nearby !== undefined) {
      nearby.incidents.push(incident);
      continue;
    }
    const isFlipped = atMs + labelMs > toMs;
    const overlapping = markers.filter((marker) => Math.abs(startOf(marker) - startOf({ atMs, isFlipped })) < labelMs);
    const takenRows = new Set(overlapping.map(({ row }) => row));
    let row = 0;
    while (takenRows.has(row)) row++;
    markers.push({ atMs, kind, incidents: [incident], row, isFlipped });
  }
  return markers;
}
