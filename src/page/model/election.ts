import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import { estimateTrip } from './message-trace.ts';

/**
 * The last election as a space-time diagram shows it: a lane for each node, time to the right, as in `Journey`.
 *
 *   old leader
 *   candidate    ✕       ● asks        ●━ own vote ━┐        │ leads ━ first entry ━●   committed
 *                          ╲  ╱                      ╲     ╱
 *   voter        ✕           ●                        ●━━━●
 *
 * Each node tells what it did, by its own clock. That of the winner
 * counts, and the others are put right by the messages between them.
 */
export interface Election {
  /** Tells elections apart. */
  readonly key: string;
  /** When it began, by the clock of the winner. All other times count from here. */
  readonly atMs: number;
  readonly leader: number;
  readonly term: number;
  /** How many nodes had a vote. */
  readonly voters: number;
  /** Why, and who noticed when. Empty if there was no leader before. */
  readonly causes: readonly Cause[];
  readonly winner: Campaign;
  /** Other attempts before the winner led, in the order of their beginning. */
  readonly otherCampaigns: readonly Campaign[];
  /** Further ones before those, which are not shown. */
  readonly omittedCampaigns: number;
  /** The winner had a majority, and appended its first entry. */
  readonly electedMs: number;
  /** That was on its own disk; null if that is not known. */
  readonly persistedMs: number | null;
  readonly appends: readonly RoundTrip[];
  readonly committedMs: number;
}

export interface Cause {
  readonly node: number;
  readonly what: 'linkLost' | 'lastHeard' | 'resigned' | 'invited';
  /** The leader that was lost, or that hands over. */
  readonly leader: number;
  readonly atMs: number;
}

/** One attempt of one node to be elected. */
export interface Campaign {
  readonly node: number;
  readonly term: number;
  readonly startMs: number;
  /** It asked who would vote for it; empty if a leader had invited it, so that it did not ask. */
  readonly preVotes: readonly RoundTrip[];
  /** It opened the term and voted for itself; null if too few would have voted for it. */
  readonly candidateMs: number | null;
  /** Its own vote was on its disk, and it asked for votes. */
  readonly requestedMs: number | null;
  readonly voteRequests: readonly RoundTrip[];
  /** When the last of this was over. */
  readonly endedMs: number;
}

/** A message to another node, and its answer. */
export interface RoundTrip {
  readonly node: number;
  readonly sentMs: number;
  readonly arrivedMs: number;
  readonly respondedMs: number;
  /** Null if the answer was lost, or came after the election. */
  readonly responseMs: number | null;
  readonly isGranted: boolean;
}

type Traced = NonNullable<NodeSample['electionSteps']>[number];
type StepKind = Traced['steps'][number]['what'];

interface NodeTrace {
  readonly id: number;
  readonly traced: Traced;
}

/** A step, with the node that took it and its time by the clock of the winner. */
interface TimedStep {
  readonly by: number;
  readonly what: StepKind;
  /** The other node. */
  readonly node: number;
  readonly term: number;
  readonly ms: number;
}

/** Without a majority, nodes campaign again and again. */
const OTHER_CAMPAIGNS_MAX = 4;

/** The newest one of which the winner tells; null if there is none. */
export function findLastElection({ nodes }: ClusterView): Election | null {
  const traces = nodes.flatMap(({ id, sample }) =>
    (sample?.electionSteps ?? []).map((traced): NodeTrace => ({ id, traced })),
  );
  const won = traces.filter(({ id, traced }) => traced.leader === id).sort((a, b) => b.traced.term - a.traced.term);
  const [winner] = won;
  if (winner === undefined) return null;
  const { term } = winner.traced;
  const others = traces.filter(
    ({ id, traced }) => id !== winner.id && traced.term === term && traced.leader === winner.id,
  );
  const events = [
    ...eventsOf(winner, 0),
    ...others.flatMap((other) => eventsOf(other, clockOffsetMs(winner, other))),
  ].sort((a, b) => a.ms - b.ms);
  return buildElection(events, winner);
}

function eventsOf({ id, traced }: NodeTrace, clockOffsetMs: number): TimedStep[] {
  return traced.steps.map(({ what, node, term, afterMs }) => ({
    by: id,
    what,
    node,
    term,
    ms: afterMs - clockOffsetMs,
  }));
}

/**
 * By how much the clock of `other` is ahead of that of the winner. The request for its vote did not arrive before it
 * was sent, nor did the answer: the middle between the two limits is wrong by half of their way at most. Without these
 * messages, the times of day must do.
 */
function clockOffsetMs(winner: NodeTrace, other: NodeTrace): number {
  const { term } = winner.traced;
  const timeOf = ({ traced }: NodeTrace, node: number, ...what: StepKind[]) =>
    traced.steps.find((step) => step.term === term && step.node === node && what.includes(step.what))?.afterMs;
  const sent = timeOf(winner, winner.id, 'requested');
  const arrived = timeOf(other, winner.id, 'chosen', 'rejected');
  if (sent === undefined || arrived === undefined) return winner.traced.atMs - other.traced.atMs;
  const left = timeOf(other, winner.id, 'voted', 'rejected');
  const back = timeOf(winner, other.id, 'granted', 'refused');
  const offsetMax = arrived - sent;
  return left === undefined || back === undefined ? offsetMax : (offsetMax + left - back) / 2;
}

function buildElection(all: readonly TimedStep[], { id, traced }: NodeTrace): Election | null {
  const { term } = traced;
  const led = all.find(({ by, what, term: at }) => by === id && what === 'led' && at === term);
  const committed = all.find(({ by, what, term: at }) => by === id && what === 'committed' && at === term);
  if (led === undefined || committed === undefined) return null;
  const before = all.filter(({ ms }) => ms <= led.ms);
  const startMs = Math.min(led.ms, ...before.filter(({ what }) => isCause(what) || isStart(what)).map(({ ms }) => ms));
  const events = all.map((event) => ({ ...event, ms: event.ms - startMs }));
  const electedMs = led.ms - startMs;
  const campaigns = findCampaigns(events).filter((campaign) => campaign.startMs <= electedMs);
  const winner = campaigns.findLast((campaign) => campaign.node === id && campaign.term === term);
  if (winner === undefined) return null;
  const others = campaigns.filter((campaign) => campaign !== winner);
  const first = events.filter((event) => event.by === id && event.term === term && event.ms >= electedMs);
  return {
    ...{ key: `${id} ${term} ${traced.atMs}`, atMs: traced.atMs + startMs, leader: id, term, electedMs, winner },
    voters: traced.voters,
    causes: events.flatMap(({ by, what, node, ms }) =>
      isCause(what) && ms <= electedMs ? [{ node: by, what, leader: node, atMs: ms }] : [],
    ),
    otherCampaigns: others.slice(-OTHER_CAMPAIGNS_MAX),
    omittedCampaigns: Math.max(0, others.length - OTHER_CAMPAIGNS_MAX),
    persistedMs: first.find(({ what }) => what === 'persisted')?.ms ?? null,
    appends: first
      .filter(({ what }) => what === 'acknowledged')
      .map(({ node, ms }) => appendRoundTrip(node, electedMs, ms)),
    committedMs: committed.ms - startMs,
  };
}

const isCause = (what: StepKind): what is Cause['what'] =>
  what === 'linkLost' || what === 'lastHeard' || what === 'resigned' || what === 'invited';
const isStart = (what: StepKind): boolean => what === 'asked' || what === 'stood';

/** Only when the answer came is known of it, as of a write. */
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
 * A node begins one when it asks, or when it stands without having
 * asked. What follows belongs to it until the next one.
 */
function findCampaigns(events: readonly TimedStep[]): Campaign[] {
  const nodes = [...new Set(events.map(({ by }) => by))];
  const campaigns = nodes.flatMap((node) => {
    const own = events.filter(({ by }) => by === node);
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

/** @param events those of its time and its term, of all nodes */
function buildCampaign({ by: node, ms: startMs, what, term }: TimedStep, events: readonly TimedStep[]): Campaign {
  const timeOf = (step: StepKind) => events.find((event) => event.by === node && event.what === step)?.ms ?? null;
  const requestedMs = timeOf('requested');
  const preVotes = findRoundTrips(node, what === 'asked' ? startMs : null, events, PRE_VOTE_STEPS);
  const voteRequests = findRoundTrips(node, requestedMs, events, VOTE_STEPS);
  const candidateMs = timeOf('stood');
  const times = [...preVotes, ...voteRequests].map(({ respondedMs, responseMs }) => responseMs ?? respondedMs);
  const endedMs = Math.max(startMs, candidateMs ?? 0, requestedMs ?? 0, ...times);
  return { node, term, startMs, preVotes, candidateMs, requestedMs, voteRequests, endedMs };
}

/** How the steps of the two ends of a message are called. */
interface ExchangeSteps {
  readonly yes: StepKind;
  readonly no: StepKind;
  /** At the other end: arrived and answered with yes, or with no. */
  readonly arrived: StepKind;
  readonly left: StepKind;
  readonly denied: StepKind;
}

const PRE_VOTE_STEPS: ExchangeSteps = {
  ...{ yes: 'agreed', no: 'declined' },
  ...{ arrived: 'wouldVote', left: 'wouldVote', denied: 'wouldNotVote' },
};
const VOTE_STEPS: ExchangeSteps = {
  ...{ yes: 'granted', no: 'refused' },
  ...{ arrived: 'chosen', left: 'voted', denied: 'rejected' },
};

/**
 * One for each node of which either end tells. A message of which only
 * the answer is known was on its way for half of the time.
 */
function findRoundTrips(
  from: number,
  sentMs: number | null,
  events: readonly TimedStep[],
  names: ExchangeSteps,
): RoundTrip[] {
  if (sentMs === null) return [];
  const responses = events.filter(({ by, what }) => by === from && (what === names.yes || what === names.no));
  const received = events.filter(({ by, node, what }) => by !== from && node === from && isReceiverStep(what, names));
  const nodes = new Set([...responses.map(({ node }) => node), ...received.map(({ by }) => by)]);
  return [...nodes].map((node): RoundTrip => {
    const response = responses.find((event) => event.node === node);
    const receiverSteps = received.filter(({ by }) => by === node);
    const responseMs = response?.ms ?? null;
    const middleMs = (sentMs + (responseMs ?? sentMs)) / 2;
    const clamp = (ms: number) => Math.min(Math.max(ms, sentMs), responseMs ?? Number.POSITIVE_INFINITY);
    const isGranted =
      response === undefined ? receiverSteps.every(({ what }) => what !== names.denied) : response.what === names.yes;
    const arrivedMs = clamp(receiverSteps[0]?.ms ?? middleMs);
    const left = receiverSteps.find(({ what }) => what === names.left)?.ms ?? receiverSteps[0]?.ms ?? middleMs;
    return { node, sentMs, arrivedMs, respondedMs: clamp(left), responseMs, isGranted };
  });
}

const isReceiverStep = (what: StepKind, { arrived, left, denied }: ExchangeSteps): boolean =>
  what === arrived || what === left || what === denied;
