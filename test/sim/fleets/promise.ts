/** Which members of a fleet the manual promises turns to, and how soon (docs/guides/locks.md). */
import { RETRY_DELAY_MS } from '../../../src/coordination/held-items.ts';
import type { Fleet, Member } from './fleet.ts';

/** How long a client may wait beyond the time that the other clients need for their turns. */
const STARVATION_MS = 10_000;
/** A client may have to wait for this many turns of every other, because clients of different kinds alternate. */
const ROUNDS_MAX = 3;
/** A client needs this many round trips between two attempts of the polling clients, to win most of its turns. */
const ROUND_TRIPS_PER_POLL_MIN = 8;
/** A write on a cluster without distances. */
const COMMIT_MS = 5;

/** Members that must keep getting turns between them. */
export interface Party {
  /** Their positions in the fleet. */
  readonly indexes: readonly number[];
}

export function waitMsMaxOf(fleet: Fleet): number {
  const turnsMs = fleet.members.map((member) => member.holdMs + 2 * roundTripMsOf(fleet, member));
  return STARVATION_MS + ROUNDS_MAX * turnsMs.reduce((sum, ms) => sum + ms);
}

/** Each waiting client is a party. Clients that poll are one together, because nothing decides which of them wins. */
export function partiesOf(fleet: Fleet): Party[] {
  const { members } = fleet;
  const partyOf = (some: readonly Member[]) => ({ indexes: some.map((member) => members.indexOf(member)) });
  const queuers = members.filter(canQueue);
  const pollers = members.filter((member) => !canQueue(member));
  const pollsPerMs = pollers.reduce((sum, member) => sum + 1 / intervalMsOf(member), 0);
  // An `add` of a missing item must succeed, so nothing can keep a free lock from a client that polls quickly.
  const parties = queuers
    .filter((member) => ROUND_TRIPS_PER_POLL_MIN * roundTripMsOf(fleet, member) * pollsPerMs < 1)
    .map((member) => partyOf([member]));
  // Only a queue leaves the lock free for clients that poll.
  return pollers.length > 0 && queuers.length > 1 ? [...parties, partyOf(pollers)] : parties;
}

const canQueue = ({ kind }: Member) => kind === 'library' || kind === 'waiting add';
const intervalMsOf = (poller: Member) => ('intervalMs' in poller ? poller.intervalMs : RETRY_DELAY_MS);

/** From the member to the leader, with a commit. The leadership may move to the distant node. */
function roundTripMsOf({ distantNodeMs }: Fleet, { roundTripMs }: Member): number {
  return COMMIT_MS + roundTripMs + distantNodeMs;
}
