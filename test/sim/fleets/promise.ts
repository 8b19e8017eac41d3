/** Which members of a fleet the manual promises turns to, and how soon (docs/reference/older-releases.md, Locks). */
import {
  CANDIDATE,
  type Fleet,
  type Member,
  NODE_RELEASES,
  QUEUE_RELEASE,
  STABLE_RELEASES,
  TICKET_RELEASE,
} from './fleet.ts';

/** How long a client may wait beyond the time that the other clients need for their turns. */
const STARVATION_MS = 10_000;
/** A client may have to wait for this many turns of every other, because clients of different kinds alternate. */
const ROUNDS_MAX = 3;
/** A client needs this many round trips between two attempts of the polling clients, to win most of its turns. */
const ROUND_TRIPS_PER_POLL_MIN = 8;
/** This release skips any number of tickets after a fixed time, so to the others it is a client that polls. */
const OLDEST_RELEASE = '0.3.0';
const OLDEST_SKIP_MS = 100;
/** A write on a cluster without distances. */
const COMMIT_MS = 5;
/** Older code may starve a client under only some schedules, so one run in which it does not is no proof. */
const BASELINE_SCHEDULES = 8;

/** Members that must keep getting turns between them. */
export interface Party {
  /** Their positions in the fleet. */
  readonly indexes: readonly number[];
  /** False if code from before 1.0.0 has a say in their turns. They are then owed only what they had before the upgrade. */
  readonly isUnconditional: boolean;
}

export function waitMsMaxOf(fleet: Fleet): number {
  const turnsMs = fleet.members.map((member) => member.holdMs + 2 * roundTripMsOf(fleet, member));
  return STARVATION_MS + ROUNDS_MAX * turnsMs.reduce((sum, ms) => sum + ms);
}

/** Each waiting client is a party. Clients that poll are one together, because nothing decides which of them wins. */
export function partiesOf(fleet: Fleet): Party[] {
  const { members } = fleet;
  const nodes = finalNodesOf(fleet);
  const isUpgraded = nodes.every(isStable);
  const partyOf = (some: readonly Member[], isUnconditional: boolean) => ({
    indexes: some.map((member) => members.indexOf(member)),
    isUnconditional,
  });
  // The candidate takes no part in such a fleet.
  if (!members.some(canQueue)) return [];
  const pollers = members.filter((member) => 'intervalMs' in member);
  const hasOldest = members.some((member) => releaseOf(member) === OLDEST_RELEASE);
  // The clients of that release delete the tickets that are still waiting.
  const respectsTickets = !hasOldest && !members.some((member) => releaseOf(member) === QUEUE_RELEASE);
  const intervalsMs = [...pollers.map(({ intervalMs }) => intervalMs), ...(hasOldest ? [OLDEST_SKIP_MS] : [])];
  const pollsPerMs = intervalsMs.reduce((sum, ms) => sum + 1 / ms, 0);
  // Clients with tickets wait for each other.
  const mayTakeTickets = (member: Member) => (isUpgraded ? takesTickets(member) : member.kind === 'library');
  const reactionMsOf = (member: Member) =>
    Math.max(
      ...(mayTakeTickets(member) ? members.filter(mayTakeTickets) : [member]).map((m) => roundTripMsOf(fleet, m)),
    );
  // That release's client misses its turn for good if its node is upgraded while it waits.
  const mayHang = (member: Member) => releaseOf(member) === QUEUE_RELEASE && fleet.nodes.includes(TICKET_RELEASE);
  // An `add` of a missing item must succeed, so nothing can keep a free lock from a client that polls quickly.
  const waiters = members
    .filter((member) => canQueue(member) || (takesTickets(member) && respectsTickets))
    .filter((member) => ROUND_TRIPS_PER_POLL_MIN * reactionMsOf(member) * pollsPerMs < 1)
    .filter((member) => !mayHang(member));
  if (isUpgraded) {
    // Only a queue leaves the lock free for clients that poll, and those with tickets would be quicker to take it.
    const queuers = members.filter((member) => canQueue(member) && !mayHang(member));
    const servesPollers = pollers.length > 0 && queuers.length > 1 && !members.some(takesTickets);
    // Older code has no say if no other such client can skip its ticket, and it needs no extra time.
    const isOnlyOlder = (member: Member) =>
      members.filter(takesTickets).length === 1 && reactionMsOf(member) < OLDEST_SKIP_MS / 2;
    const parties = waiters.map((member) => partyOf([member], canQueue(member) || isOnlyOlder(member)));
    return servesPollers ? [...parties, partyOf(pollers, true)] : parties;
  }
  // On older nodes, these clients take a free lock whoever has a ticket, or can block the head of the queue.
  if (members.some((member) => canQueue(member) && !isStable(releaseOf(member)))) return [];
  const isTicketCluster = nodes.every((node) => node === TICKET_RELEASE);
  return waiters
    .filter((member) => isTicketCluster || isStable(releaseOf(member)))
    .map((member) => partyOf([member], false));
}

/** The fleets of older releases that show what `party` had before. If it starves in one of them, it is owed nothing. */
export function baselinesOf(fleet: Fleet, { indexes: [index = 0] }: Party): Fleet[] {
  const before = beforeUpgrade(fleet);
  const own = fleet.members[index] as Member;
  const isSkipped = fleet.members.some((other) => takesTickets(other) && other.roundTripMs < own.roundTripMs);
  // Where the manual warns that older code is unfair, the candidate must only not make that worse.
  const withLastRelease = withStandIn(fleet, STABLE_RELEASES.at(-1));
  if (finalNodesOf(fleet).includes(QUEUE_RELEASE) && fleet.members.some(takesTickets))
    return [before, ...withLastRelease];
  if (!takesTickets(own) || !isSkipped) return [before];
  // Whether a nearer older client skips it every time depends on how their cycles line up, so one distance is no proof.
  const movedBy = (factor: number) => ({
    ...before,
    members: fleet.members.map((member, i) => {
      if (member === own) return { ...own, roundTripMs: factor * own.roundTripMs };
      return member.kind === 'waiting add' ? member : (before.members[i] as Member);
    }),
  });
  return [before, movedBy(0.8), movedBy(0.9), ...withLastRelease];
}

/** The fleets that show whether `party` starves with `release` too. For stable clients and nodes, that is no excuse. */
export function inheritedBaselinesOf(fleet: Fleet, { indexes }: Party, release: string | undefined): Fleet[] {
  const standIn = NODE_RELEASES.find((name) => name === release);
  const starving = fleet.members.filter((_, index) => indexes.includes(index));
  const releases = [...finalNodesOf(fleet), ...starving.flatMap((member) => releaseOf(member) ?? [])];
  return standIn === undefined || releases.every(isStable) ? [] : withStandIn(fleet, standIn);
}

function withStandIn(fleet: Fleet, standIn: Fleet['standIn']): Fleet[] {
  return Array.from({ length: BASELINE_SCHEDULES }, (_, i) => ({ ...fleet, standIn, seed: fleet.seed + i }));
}

/** The same fleet when nothing could queue yet. */
function beforeUpgrade(fleet: Fleet): Fleet {
  const members = fleet.members.map((member): Member => {
    const { node, roundTripMs, holdMs, pauseMs, startMs } = member;
    const place = { node, roundTripMs, holdMs, pauseMs, startMs };
    return canQueue(member) ? { kind: 'library', release: TICKET_RELEASE, ...place } : member;
  });
  return {
    ...fleet,
    nodes: fleet.nodes.map(() => TICKET_RELEASE),
    upgradeAtMs: null,
    rollbackAfterMs: undefined,
    members,
  };
}

function finalNodesOf({ nodes, upgradeAtMs, rollbackAfterMs }: Fleet): Fleet['nodes'] {
  return upgradeAtMs !== null && rollbackAfterMs === undefined ? nodes.map(() => CANDIDATE) : nodes;
}

const releaseOf = (member: Member) => (member.kind === 'library' ? member.release : null);
/** The manual makes the same promises for every stable release as for the candidate. */
const isStable = (release: string | null) => [CANDIDATE, ...STABLE_RELEASES].some((name) => name === release);
const canQueue = (member: Member) =>
  member.kind === 'waiting add' || isStable(releaseOf(member)) || releaseOf(member) === QUEUE_RELEASE;
const takesTickets = (member: Member) => member.kind === 'library' && !canQueue(member);

/** From the member to the leader, with a commit. The leadership may move to the distant node. */
function roundTripMsOf({ distantNodeMs }: Fleet, { roundTripMs }: Member): number {
  return COMMIT_MS + roundTripMs + distantNodeMs;
}
