import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import { leaderOf } from './history.ts';
import { countText, listText, millisecondsText, nodesText } from './text.ts';

/**
 * The way of one message through the cluster, as a space-time diagram shows it: a lane for each node, time to the
 * right. It is the newest write, or a heartbeat if there was none.
 *
 *   leader     ●━━ disk ━━━━━━━━━●     │ committed
 *                ╲            ╱        │
 *   follower       ●━ disk ━●          │
 */
export interface Journey {
  readonly kind: 'write' | 'heartbeat';
  /** Tells journeys apart. */
  readonly key: string;
  readonly atMs: number;
  readonly leader: number;
  /** Until the entry was on the leader's own disk; null if that is not known, or of a heartbeat. */
  readonly leaderDiskMs: number | null;
  readonly trips: readonly Trip[];
  readonly committedMs: number | null;
  readonly appliedMs: number | null;
  /** The right end of the diagram: a round number. A trip may take longer. */
  readonly endMs: number;
  readonly story: string;
}

/**
 * From the leader to a follower and back. Only `backMs` is measured,
 * by the leader's clock; the rest follows from the heartbeats.
 */
export interface Trip {
  readonly node: number;
  readonly arrivedMs: number;
  readonly leftMs: number;
  readonly backMs: number;
}

type Write = NonNullable<NodeSample['lastWrite']>;
type Followers = NodeSample['followers'];

/** After that time without a write, heartbeats are shown. */
const WRITE_SHOWN_MS = 60_000;
/** A slow follower may take any time, but the diagram is for the way to the commit. */
const END_TO_COMMIT_MAX = 3;
/** Where no round trip is known, so much of the time until the acknowledgement is taken to be the way there. */
const WAY_THERE_MAX = 0.3;

/** Null without a leader that answers, and of a cluster of one node that is not written to. */
export function journeyOf(view: ClusterView): Journey | null {
  const leader = leaderOf(view);
  if (leader === null || leader.sample === null) return null;
  const { lastWrite, followers } = leader.sample;
  if (lastWrite !== null && view.atMs - lastWrite.atMs < WRITE_SHOWN_MS) {
    return writeJourney(leader.id, lastWrite, followers, view.voters.length);
  }
  return heartbeatJourney(leader.id, followers, view.atMs);
}

function writeJourney(leader: number, write: Write, followers: Followers, voters: number): Journey {
  const { index, atMs, steps } = write;
  const timeOf = (what: Write['steps'][number]['what']) => steps.find((step) => step.what === what)?.afterMs ?? null;
  const trips = steps
    .filter(({ what }) => what === 'acknowledged')
    .map(({ node, afterMs }) => tripOf(node, afterMs, followers.find(({ id }) => id === node)?.roundTripMs ?? null));
  const leaderDiskMs = timeOf('persisted');
  const committedMs = timeOf('committed');
  const appliedMs = timeOf('applied');
  const doneMs = Math.max(committedMs ?? 0, appliedMs ?? 0);
  const lastMs = Math.max(doneMs, leaderDiskMs ?? 0, ...trips.map(({ backMs }) => backMs));
  return {
    kind: 'write',
    key: `${index} ${atMs}`,
    atMs,
    ...{ leader, leaderDiskMs, trips, committedMs, appliedMs },
    endMs: roundedUp(doneMs === 0 ? lastMs : Math.min(lastMs, doneMs * END_TO_COMMIT_MAX)),
    story: writeStory(leader, write, followers, voters, committedMs),
  };
}

/**
 * Those of which it is known. A leader of 0.1.0 does not say to whom it sent a write: then those that it reaches now.
 */
function receiversOf({ sentTo, steps }: Write, followers: Followers): number[] {
  const sent = sentTo ?? followers.flatMap(({ id, roundTripMs }) => (roundTripMs === null ? [] : [id]));
  const answered = steps.filter(({ what }) => what === 'acknowledged').map(({ node }) => node);
  return [...new Set([...sent, ...answered])].sort((a, b) => a - b);
}

const isDurable = (what: Write['steps'][number]['what']) => what === 'persisted' || what === 'acknowledged';

export function tripOf(node: number, backMs: number, roundTripMs: number | null): Trip {
  const wayMs = Math.min(roundTripMs === null ? Number.POSITIVE_INFINITY : roundTripMs / 2, backMs * WAY_THERE_MAX);
  return { node, arrivedMs: wayMs, leftMs: backMs - wayMs, backMs };
}

function writeStory(
  leader: number,
  write: Write,
  followers: Followers,
  voters: number,
  committedMs: number | null,
): string {
  const others = receiversOf(write, followers);
  const sent = others.length === 0 ? '' : ` and sent it to ${nodesText(others)}`;
  const received = `Node ${write.proposer} received ${write.writes === 1 ? 'a write' : `${countText(write.writes)} writes at once`}`;
  const who = write.proposer === leader ? `${received}, ` : `${received}. The leader, node ${leader}, `;
  const begin = `${who}appended ${write.writes === 1 ? 'it' : 'them'} to its log as entry ${countText(write.index)}${sent}.`;
  if (committedMs === null) return `${begin} It is not committed yet.`;
  if (voters === 1) return `${begin} After ${millisecondsText(committedMs)} it was on disk, and so committed.`;
  const durable = write.steps
    .filter(({ what, afterMs }) => isDurable(what) && afterMs <= committedMs)
    .map(({ node }) => node)
    .sort((a, b) => a - b);
  const where = durable.length === 0 ? 'a majority of the disks' : `the disks of ${nodesText(durable)}, a majority`;
  return `${begin} After ${millisecondsText(committedMs)} it was on ${where}. That commits it: no failure of a single node can undo it now.`;
}

function heartbeatJourney(leader: number, followers: Followers, atMs: number): Journey | null {
  const answers = followers.flatMap(({ id, roundTripMs }) => (roundTripMs === null ? [] : [{ id, roundTripMs }]));
  if (answers.length === 0) return null;
  const lastMs = Math.max(...answers.map(({ roundTripMs }) => roundTripMs));
  const times = answers.map(({ id, roundTripMs }) => `${millisecondsText(roundTripMs)} from node ${id}`);
  return {
    kind: 'heartbeat',
    key: `heartbeat ${atMs}`,
    atMs,
    ...{ leader, leaderDiskMs: null, committedMs: null, appliedMs: null },
    trips: answers.map(({ id, roundTripMs }) => {
      const middleMs = roundTripMs / 2;
      return { node: id, arrivedMs: middleMs, leftMs: middleMs, backMs: roundTripMs };
    }),
    endMs: roundedUp(lastMs),
    story: `The leader sends heartbeats. As long as they arrive, the others elect no other leader. The last answer took ${listText(times)}. Write something, and its way appears here.`,
  };
}

/** A quarter of each is a round number, too. */
const STEPS = [1, 1.2, 1.6, 2, 2.4, 3.2, 4, 6, 8, 10] as const;

/** The next round number, so that the scale of the diagram seldom changes. */
export function roundedUp(ms: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(ms, 0.01)));
  const step = STEPS.find((candidate) => candidate * power >= ms) ?? 10;
  return Number((step * power).toPrecision(2));
}
