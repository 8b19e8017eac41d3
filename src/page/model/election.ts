import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import { estimateTrip } from './message-trace.ts';

/**
 * The last election, modeled as a space-time diagram with one lane per node and time running left to right.
 *
 *   old leader
 *   candidate    ✕       ● pre-vote    ●━ own vote ━┐        │ elected ━ first entry ━●   committed
 *                          ╲  ╱                      ╲     ╱
 *   voter        ✕           ●                        ●━━━●
 *
 * Each node reports its steps by its own clock. The winner's clock is the reference, and the other clocks are aligned
 * to it using the messages that the nodes exchanged.
 */
export interface Election {
  /** Uniquely identifies the election. */
  readonly key: string;
  /** When the election started, by the winner's clock. All other times are relative to this. */
  readonly atMs: number;
  readonly leader: number;
  readonly term: number;
  /** The number of voters. */
  readonly voters: number;
  /** The number of nodes whose steps are included. Their reports arrive one by one, and a restart erases them. */
  readonly reporters: number;
  /** How and when each node lost the previous leader. Empty if there was no previous leader. */
  readonly causes: readonly LeaderLossCause[];
  readonly winner: Campaign;
  /** The unsuccessful campaigns that started before the winner was elected, in order of start time. */
  readonly otherCampaigns: readonly Campaign[];
  /** The number of even earlier campaigns that are left out of `otherCampaigns`. A long trace has lost some more. */
  readonly omittedCampaigns: number;
  /** When the first campaign started, even if it is left out. */
  readonly firstCampaignMs: number;
  /** When the winner became leader and appended its first entry. */
  readonly electedMs: number;
  /** When the first entry reached the leader's own disk; null if unknown. */
  readonly persistedMs: number | null;
  readonly appends: readonly RoundTrip[];
  readonly committedMs: number;
}

export interface LeaderLossCause {
  readonly node: number;
  readonly what: 'linkLost' | 'lastHeard' | 'resigned' | 'invited';
  /** The leader that was lost or that transferred leadership. */
  readonly leader: number;
  readonly atMs: number;
}

/** One attempt of one node to be elected. */
export interface Campaign {
  readonly node: number;
  readonly term: number;
  readonly startMs: number;
  /** The pre-vote exchanges; empty after a leadership transfer, which skips the pre-vote. */
  readonly preVotes: readonly RoundTrip[];
  /** When the node became a candidate and voted for itself; null if it did not get enough pre-votes. */
  readonly candidateMs: number | null;
  /** When the node's own vote was persisted and it sent its vote requests. */
  readonly requestedMs: number | null;
  readonly voteRequests: readonly RoundTrip[];
  /** The time of the campaign's last event. */
  readonly endedMs: number;
}

/** A request to `node` and its response. */
export interface RoundTrip {
  readonly node: number;
  readonly sentMs: number;
  readonly arrivedMs: number;
  readonly respondedMs: number;
  /** When the response arrived; null if it was lost or arrived after the election. */
  readonly responseMs: number | null;
  readonly isGranted: boolean;
}

type ReportedElection = NonNullable<NodeSample['electionSteps']>[number];
type StepKind = ReportedElection['steps'][number]['what'];

interface NodeTrace {
  readonly id: number;
  readonly reportedElection: ReportedElection;
}

/** An election step, with the node that recorded it (`reporterId`) and its time (`ms`) on the winner's clock. */
interface TimedStep {
  readonly reporterId: number;
  readonly what: StepKind;
  /** The peer involved in the step. */
  readonly node: number;
  readonly term: number;
  readonly ms: number;
}

/** Limit on the unsuccessful campaigns shown. Without a quorum, nodes campaign indefinitely. */
const OTHER_CAMPAIGNS_MAX = 4;

/** Returns the latest election for which the winner's trace is available; null if there is none. */
export function findLastElection({ nodes }: ClusterView): Election | null {
  const traces = nodes.flatMap(({ id, sample }) =>
    (sample?.electionSteps ?? []).map((traced): NodeTrace => ({ id, reportedElection: traced })),
  );
  const won = traces
    .filter(({ id, reportedElection }) => reportedElection.leader === id)
    .sort((a, b) => b.reportedElection.term - a.reportedElection.term);
  const [winner] = won;
  if (winner === undefined) return null;
  const { term } = winner.reportedElection;
  const others = traces.filter(
    ({ id, reportedElection }) =>
      id !== winner.id && reportedElection.term === term && reportedElection.leader === winner.id,
  );
  const events = [
    ...toTimedSteps(winner, 0),
    ...others.flatMap((other) => toTimedSteps(other, clockOffsetMs(winner, other))),
  ].sort((a, b) => a.ms - b.ms);
  return buildElection(events, winner);
}

function toTimedSteps({ id, reportedElection }: NodeTrace, clockOffsetMs: number): TimedStep[] {
  return reportedElection.steps.map((step) => ({ ...step, reporterId: id, ms: step.afterMs - clockOffsetMs }));
}

/**
 * Estimates how far the clock of `other` is ahead of the winner's. Neither the vote request nor its response can arrive
 * before it was sent, which bounds the offset from both sides. The midpoint is off by at most half the network round
 * trip. Falls back to wall-clock times if the nodes exchanged no vote messages.
 */
function clockOffsetMs(winner: NodeTrace, other: NodeTrace): number {
  const { term } = winner.reportedElection;
  const timeOf = ({ reportedElection }: NodeTrace, node: number, ...what: StepKind[]) =>
    reportedElection.steps.find((step) => step.term === term && step.node === node && what.includes(step.what))
      ?.afterMs;
  const sent = timeOf(winner, winner.id, 'requested');
  const arrived = timeOf(other, winner.id, 'chosen', 'rejected');
  if (sent === undefined || arrived === undefined) return winner.reportedElection.atMs - other.reportedElection.atMs;
  const left = timeOf(other, winner.id, 'voted', 'rejected');
  const back = timeOf(winner, other.id, 'granted', 'refused');
  const offsetMax = arrived - sent;
  return left === undefined || back === undefined ? offsetMax : (offsetMax + left - back) / 2;
}

function buildElection(all: readonly TimedStep[], { id, reportedElection }: NodeTrace): Election | null {
  const { term } = reportedElection;
  const own = all.filter((event) => event.reporterId === id && event.term === term);
  const led = own.find(({ what }) => what === 'led');
  const committed = own.find(({ what }) => what === 'committed');
  if (led === undefined || committed === undefined) return null;
  const before = all.filter(({ ms }) => ms <= led.ms);
  const startMs = Math.min(
    led.ms,
    ...before.filter(({ what }) => isLeaderLossStep(what) || isCampaignStartStep(what)).map(({ ms }) => ms),
  );
  const events = all.map((event): TimedStep => ({ ...event, ms: event.ms - startMs }));
  const electedMs = led.ms - startMs;
  const campaigns = findCampaigns(events).filter((campaign) => campaign.startMs <= electedMs);
  const winner = campaigns.findLast((campaign) => campaign.node === id && campaign.term === term);
  if (winner === undefined) return null;
  const others = campaigns.filter((campaign) => campaign !== winner);
  const first = events.filter((event) => event.reporterId === id && event.term === term && event.ms >= electedMs);
  return {
    key: `${id} ${term} ${reportedElection.atMs}`,
    atMs: reportedElection.atMs + startMs,
    leader: id,
    term,
    electedMs,
    winner,
    voters: reportedElection.voters,
    reporters: new Set(all.map(({ reporterId }) => reporterId)).size,
    causes: events.flatMap(({ reporterId, what, node, ms }) =>
      isLeaderLossStep(what) && ms <= electedMs ? [{ node: reporterId, what, leader: node, atMs: ms }] : [],
    ),
    otherCampaigns: others.slice(-OTHER_CAMPAIGNS_MAX),
    omittedCampaigns: Math.max(0, others.length - OTHER_CAMPAIGNS_MAX),
    firstCampaignMs: Math.min(...campaigns.map((campaign) => campaign.startMs)),
    persistedMs: first.find(({ what }) => what === 'persisted')?.ms ?? null,
    appends: first
      .filter(({ what }) => what === 'acknowledged')
      .map(({ node, ms }) => appendRoundTrip(node, electedMs, ms)),
    committedMs: committed.ms - startMs,
  };
}

const isLeaderLossStep = (what: StepKind): what is LeaderLossCause['what'] =>
  what === 'linkLost' || what === 'lastHeard' || what === 'resigned' || what === 'invited';
const isCampaignStartStep = (what: StepKind): boolean => what === 'asked' || what === 'stood';

/**
 * Builds the round trip of the leader's first entry. Only the response time is measured; the other times are estimated.
 */
function appendRoundTrip(node: number, sentMs: number, responseMs: number): RoundTrip {
  const { arrivedMs, respondedMs } = estimateTrip(node, responseMs - sentMs, null);
  return {
    node,
    sentMs,
    arrivedMs: sentMs + arrivedMs,
    respondedMs: sentMs + respondedMs,
    responseMs,
    isGranted: true,
  };
}

/**
 * Groups steps into campaigns. A campaign starts when a node requests pre-votes, or becomes a candidate without a
 * pre-vote, and lasts until that node's next campaign.
 */
function findCampaigns(events: readonly TimedStep[]): Campaign[] {
  const nodes = [...new Set(events.map(({ reporterId }) => reporterId))];
  const campaigns = nodes.flatMap((node) => {
    const own = events.filter(({ reporterId }) => reporterId === node);
    const starts = own.filter(
      ({ what }, i) =>
        what === 'asked' || (what === 'stood' && !own.slice(0, i).some((step) => isPreVoteFor(step, own[i]))),
    );
    return starts.map((start, i) => {
      const untilMs = starts[i + 1]?.ms ?? Number.POSITIVE_INFINITY;
      const belongs = ({ ms, term }: TimedStep) => ms >= start.ms && ms < untilMs && term === start.term;
      return buildCampaign(start, events.filter(belongs));
    });
  });
  return campaigns.sort((a, b) => a.startMs - b.startMs);
}

const isPreVoteFor = (step: TimedStep, stood: TimedStep | undefined): boolean =>
  step.what === 'asked' && step.term === stood?.term;

/** @param events the steps of all nodes that fall within the campaign's time span and term */
function buildCampaign(
  { reporterId: node, ms: startMs, what, term }: TimedStep,
  events: readonly TimedStep[],
): Campaign {
  const timeOf = (step: StepKind) =>
    events.find((event) => event.reporterId === node && event.what === step)?.ms ?? null;
  const requestedMs = timeOf('requested');
  const preVotes = findRoundTrips(node, what === 'asked' ? startMs : null, events, PRE_VOTE_STEPS);
  const voteRequests = findRoundTrips(node, requestedMs, events, VOTE_STEPS);
  const candidateMs = timeOf('stood');
  const times = [...preVotes, ...voteRequests].map(({ respondedMs, responseMs }) => responseMs ?? respondedMs);
  const endedMs = Math.max(startMs, candidateMs ?? 0, requestedMs ?? 0, ...times);
  return { node, term, startMs, preVotes, candidateMs, requestedMs, voteRequests, endedMs };
}

/** The step kinds that the sender and the receiver record for one type of request. */
interface ExchangeSteps {
  readonly grantReceived: StepKind;
  readonly denialReceived: StepKind;
  /** The receiver's steps: the request arrived and was granted, the grant was sent, or the request was denied. */
  readonly requestGranted: StepKind;
  readonly grantSent: StepKind;
  readonly requestDenied: StepKind;
}

const PRE_VOTE_STEPS: ExchangeSteps = {
  ...{ grantReceived: 'agreed', denialReceived: 'declined' },
  ...{ requestGranted: 'wouldVote', grantSent: 'wouldVote', requestDenied: 'wouldNotVote' },
};
const VOTE_STEPS: ExchangeSteps = {
  ...{ grantReceived: 'granted', denialReceived: 'refused' },
  ...{ requestGranted: 'chosen', grantSent: 'voted', requestDenied: 'rejected' },
};

/**
 * Returns a round trip for each peer whose exchange was recorded by either side. If only the response was recorded, the
 * request is assumed to have arrived halfway through.
 */
function findRoundTrips(
  from: number,
  sentMs: number | null,
  events: readonly TimedStep[],
  names: ExchangeSteps,
): RoundTrip[] {
  if (sentMs === null) return [];
  const responses = events.filter(
    ({ reporterId, what }) => reporterId === from && (what === names.grantReceived || what === names.denialReceived),
  );
  const received = events.filter(
    ({ reporterId, node, what }) => reporterId !== from && node === from && isReceiverStep(what, names),
  );
  const nodes = new Set([...responses.map(({ node }) => node), ...received.map(({ reporterId }) => reporterId)]);
  return [...nodes].map((node): RoundTrip => {
    // The rejection of an earlier request can arrive before the grant of this one.
    const ofNode = responses.filter((event) => event.node === node);
    const response = ofNode.find(({ what }) => what === names.grantReceived) ?? ofNode[0];
    const receiverSteps = received.filter(({ reporterId }) => reporterId === node);
    const responseMs = response?.ms ?? null;
    const middleMs = (sentMs + (responseMs ?? sentMs)) / 2;
    const clamp = (ms: number) => Math.min(Math.max(ms, sentMs), responseMs ?? Number.POSITIVE_INFINITY);
    const isGranted =
      response === undefined
        ? receiverSteps.every(({ what }) => what !== names.requestDenied)
        : response.what === names.grantReceived;
    const arrivedMs = clamp(receiverSteps[0]?.ms ?? middleMs);
    const left = receiverSteps.find(({ what }) => what === names.grantSent)?.ms ?? receiverSteps[0]?.ms ?? middleMs;
    return { node, sentMs, arrivedMs, respondedMs: clamp(left), responseMs, isGranted };
  });
}

const isReceiverStep = (what: StepKind, { requestGranted, grantSent, requestDenied }: ExchangeSteps): boolean =>
  what === requestGranted || what === grantSent || what === requestDenied;
