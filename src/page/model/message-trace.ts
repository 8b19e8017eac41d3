import { countText, listText, millisecondsText, nodesText } from '../../base/format.ts';
import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import { findLeader } from './history.ts';

/**
 * The path of one message through the cluster, modeled as a space-time diagram with one lane per node and time running
 * left to right. The message is the latest write, or a heartbeat if there has been no recent write.
 *
 *   leader     ●━━ disk ━━━━━━━━━●     │ committed
 *                ╲            ╱        │
 *   follower       ●━ disk ━●          │
 */
export interface MessageTrace {
  readonly kind: 'write' | 'heartbeat';
  /** Uniquely identifies the trace. */
  readonly key: string;
  readonly atMs: number;
  readonly leader: number;
  /** Time until the entry reached the leader's own disk; null if unknown, and for a heartbeat. */
  readonly leaderDiskMs: number | null;
  readonly trips: readonly FollowerRoundTrip[];
  readonly committedMs: number | null;
  readonly appliedMs: number | null;
  /** The end of the time axis, rounded up. The trip to a slow follower may extend beyond it. */
  readonly axisEndMs: number;
  readonly description: string;
}

/**
 * A round trip from the leader to a follower. Only `responseMs` is measured, by the leader's clock; the other times are
 * estimated from the heartbeat round-trip time.
 */
export interface FollowerRoundTrip {
  readonly node: number;
  readonly arrivedMs: number;
  readonly respondedMs: number;
  readonly responseMs: number;
}

type Write = NonNullable<NodeSample['lastWrite']>;
type Followers = NodeSample['followers'];

/** A write older than this is no longer shown, and a heartbeat is shown instead. */
const WRITE_SHOWN_MS = 60_000;
/**
 * The time axis spans at most this multiple of the time to commit and apply, so that a slow follower cannot squeeze the
 * rest.
 */
const AXIS_TO_COMMIT_RATIO_MAX = 3;
/** The one-way network time is estimated as at most this share of the time until the acknowledgment. */
const ONE_WAY_SHARE_MAX = 0.3;

/** Returns null if there is no reachable leader, or if there is neither a recent write nor a responding follower. */
export function buildMessageTrace(view: ClusterView): MessageTrace | null {
  const leader = findLeader(view);
  if (leader === null || leader.sample === null) return null;
  const { lastWrite, followers } = leader.sample;
  if (lastWrite !== null && view.atMs - lastWrite.atMs < WRITE_SHOWN_MS) {
    return writeTrace(leader.id, lastWrite, followers, view.voters.length);
  }
  return heartbeatTrace(leader.id, followers, view.atMs);
}

function writeTrace(leader: number, write: Write, followers: Followers, voters: number): MessageTrace {
  const { index, atMs, steps } = write;
  const timeOf = (what: Write['steps'][number]['what']) => steps.find((step) => step.what === what)?.afterMs ?? null;
  const trips = steps
    .filter(({ what }) => what === 'acknowledged')
    .map(({ node, afterMs }) =>
      estimateTrip(node, afterMs, followers.find(({ id }) => id === node)?.roundTripMs ?? null),
    );
  const leaderDiskMs = timeOf('persisted');
  const committedMs = timeOf('committed');
  const appliedMs = timeOf('applied');
  const doneMs = Math.max(committedMs ?? 0, appliedMs ?? 0);
  const lastMs = Math.max(doneMs, leaderDiskMs ?? 0, ...trips.map(({ responseMs }) => responseMs));
  return {
    kind: 'write',
    key: `${index} ${atMs}`,
    atMs,
    ...{ leader, leaderDiskMs, trips, committedMs, appliedMs },
    axisEndMs: roundUpAxisEnd(doneMs === 0 ? lastMs : Math.min(lastMs, doneMs * AXIS_TO_COMMIT_RATIO_MAX)),
    description: describeWrite(leader, write, voters, committedMs),
  };
}

/** Returns the followers known to have been sent the write. */
function recipientFollowerIds({ sentTo, steps }: Write): number[] {
  const acknowledged = steps.filter(({ what }) => what === 'acknowledged').map(({ node }) => node);
  return [...new Set([...sentTo, ...acknowledged])].sort((a, b) => a - b);
}

const isDurable = (what: Write['steps'][number]['what']) => what === 'persisted' || what === 'acknowledged';

export function estimateTrip(node: number, responseMs: number, roundTripMs: number | null): FollowerRoundTrip {
  const oneWayMs = Math.min(
    roundTripMs === null ? Number.POSITIVE_INFINITY : roundTripMs / 2,
    responseMs * ONE_WAY_SHARE_MAX,
  );
  return { node, arrivedMs: oneWayMs, respondedMs: responseMs - oneWayMs, responseMs };
}

function describeWrite(leader: number, write: Write, voters: number, committedMs: number | null): string {
  const others = recipientFollowerIds(write);
  const sent = others.length === 0 ? '' : ` and sent it to ${nodesText(others)}`;
  const received = `Node ${write.proposer} received ${write.writes === 1 ? 'a write' : `${countText(write.writes)} writes at once`}`;
  const who = write.proposer === leader ? `${received}, ` : `${received}. The leader, node ${leader}, `;
  const opening = `${who}appended ${write.writes === 1 ? 'it' : 'them'} to its log as entry ${countText(write.index)}${sent}.`;
  if (committedMs === null) return `${opening} It is not committed yet.`;
  if (voters === 1) return `${opening} After ${millisecondsText(committedMs)} it was on disk and therefore committed.`;
  const durable = write.steps
    .filter(({ what, afterMs }) => isDurable(what) && afterMs <= committedMs)
    .map(({ node }) => node)
    .sort((a, b) => a - b);
  const where = durable.length === 0 ? 'a majority of the disks' : `the disks of ${nodesText(durable)}, a majority`;
  return `${opening} After ${millisecondsText(committedMs)} it was on ${where}. The entry is now committed and will survive the failure of any single node.`;
}

function heartbeatTrace(leader: number, followers: Followers, atMs: number): MessageTrace | null {
  const responses = followers.flatMap(({ id, roundTripMs }) => (roundTripMs === null ? [] : [{ id, roundTripMs }]));
  if (responses.length === 0) return null;
  const lastMs = Math.max(...responses.map(({ roundTripMs }) => roundTripMs));
  const times = responses.map(({ id, roundTripMs }) => `${millisecondsText(roundTripMs)} from node ${id}`);
  return {
    kind: 'heartbeat',
    key: `heartbeat ${atMs}`,
    atMs,
    ...{ leader, leaderDiskMs: null, committedMs: null, appliedMs: null },
    trips: responses.map(({ id, roundTripMs }) => {
      const middleMs = roundTripMs / 2;
      return { node: id, arrivedMs: middleMs, respondedMs: middleMs, responseMs: roundTripMs };
    }),
    axisEndMs: roundUpAxisEnd(lastMs),
    description: `The leader sends heartbeats. As long as they arrive, the followers do not start an election. The last response took ${listText(times)}. The next write that commits will appear here.`,
  };
}

/** Candidate leading digits for the end of the axis, chosen so that the tick at each quarter is a round number too. */
const ROUND_MANTISSAS = [1, 1.2, 1.6, 2, 2.4, 3.2, 4, 6, 8, 10] as const;

/** Rounds up to a round number, so that the diagram's scale rarely changes. */
export function roundUpAxisEnd(ms: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(ms, 0.01)));
  const step = ROUND_MANTISSAS.find((candidate) => candidate * power >= ms) ?? 10;
  return Number((step * power).toPrecision(2));
}
