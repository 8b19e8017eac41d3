import { canCampaign, isIneligible, senderStatusOf } from './eligibility.ts';
import { appendLeaderEntry } from './local-log.ts';
import { followersOf, newProgress } from './progress-tracker.ts';
import { advanceCommit, broadcastAppends, broadcastHeartbeat } from './replication.ts';
import { findMemberDetail, NO_DIRECTORY } from './state/configuration.ts';
import {
  becomeFollower,
  type Core,
  hardStateIsPending,
  resetElectionTimer,
  send,
  sendAfterPersist,
} from './state/core.ts';
import { ENTRY_HEADER_BYTES } from './state/entry.ts';
import { jointVoteResult } from './state/quorum.ts';
import { NO_NODE, type NodeId, type PreVote, type PreVoteReply, type Vote, type VoteReply } from './state/types.ts';

/**
 * Leader election (§3.4), with PreVote (§9.6) and leader stickiness (§4.2.3) to avoid disrupting a healthy leader.
 *
 *   follower ─ timeout ─▶ preCandidate ─ quorum would vote ─▶ candidate ─ quorum voted, own vote on disk ─▶ leader
 *       ▲                      │                                  │                                           │
 *       └──────────────────────┴────────── a leader, or a higher term, is seen ───────────────────────────────┘
 */

/**
 * How many quick campaigns a follower may start after losing its leader connection, before using the normal timeout.
 */
const FAST_FAILOVER_CAMPAIGNS_MAX = 10;
/** The jitter before the first quick campaign, which keeps two followers from campaigning at the same moment. */
const FAST_FAILOVER_JITTER_TICKS = 2;
/** The delay between quick campaigns: long enough for the previous campaign to finish, plus jitter to avoid ties. */
const FAST_FAILOVER_RETRY_TICKS = 4;
const FAST_FAILOVER_RETRY_JITTER_TICKS = 6;

/** Handles a tick on a non-leader: starts a pre-vote if the election timeout has elapsed. */
export function tickElection(core: Core): void {
  const graceTicks = core.leader === NO_NODE ? 0 : core.graceTicks;
  if (core.now - core.timerStartedAt < core.electionTimeout + graceTicks) return;
  // No request can be sent until the term and vote are persisted, and a new campaign would only add disk writes.
  if (hardStateIsPending(core)) return;
  if (!canCampaign(core)) {
    // A learner must forget an unresponsive leader too, or it would keep rejecting pre-votes and forwarding reads to a
    // dead node.
    core.leader = NO_NODE;
    resetElectionTimer(core);
    return;
  }
  startPreVote(core);
}

/**
 * Fast failover: a lost connection usually means that the leader's process died, so this shortens the election timeout
 * to a few ticks. A false alarm is harmless, because nodes that are still in contact with the leader reject the
 * pre-vote.
 */
export function handleLeaderDisconnect(core: Core): void {
  core.leader = NO_NODE;
  core.fastFailoverCampaignsLeft = FAST_FAILOVER_CAMPAIGNS_MAX;
  core.timerStartedAt = core.now;
  core.electionTimeout = 1 + Math.floor(core.options.random() * FAST_FAILOVER_JITTER_TICKS);
}

/**
 * Asks the other voters whether this node could win an election, without incrementing the term. Otherwise a node
 * returning from a partition would depose a healthy leader with its higher term.
 */
function startPreVote(core: Core): void {
  // A campaigning node must forget the leader. Otherwise it would reject other nodes' pre-votes forever on behalf of a
  // dead leader (hashicorp/raft 605).
  forgetLeader(core, core.term);
  core.role = 'preCandidate';
  core.votes.set(core.id, core.eligibility.directoryId);
  if (tallyVotes(core) === 'won') {
    startElection(core, false);
    return;
  }
  const { lastIndex, lastTerm } = core.log;
  for (const to of otherVoters(core)) {
    send(core, { kind: 'preVote', from: core.id, to, term: core.term + 1, lastIndex, lastTerm });
  }
}

/**
 * Becomes a candidate in the next term. Vote requests are sent, and the node's own vote counts, only after the term and
 * vote are persisted.
 */
export function startElection(core: Core, transfer: boolean): void {
  forgetLeader(core, core.term + 1);
  core.role = 'candidate';
  core.vote = core.id;
  const { lastIndex, lastTerm } = core.log;
  for (const to of otherVoters(core)) {
    send(core, { kind: 'vote', from: core.id, to, term: core.term, lastIndex, lastTerm, transfer });
  }
}

/**
 * Becomes a follower with no known leader in `term`, before starting a campaign or after abandoning one. During fast
 * failover, also schedules the next quick campaign.
 */
function forgetLeader(core: Core, term: number): void {
  const quickLeft = core.fastFailoverCampaignsLeft;
  becomeFollower(core, term, NO_NODE);
  if (quickLeft === 0) return;
  core.fastFailoverCampaignsLeft = quickLeft - 1;
  core.electionTimeout =
    FAST_FAILOVER_RETRY_TICKS + Math.floor(core.options.random() * FAST_FAILOVER_RETRY_JITTER_TICKS);
}

/**
 * Counts the candidate's own vote once its term and vote are persisted. Counting it earlier is unsafe: node 1 wins term
 * 5 with its own vote and node 2's, crashes, restarts without its vote, and votes for node 3, which then also wins term
 * 5.
 */
export function handleOwnVotePersisted(core: Core): void {
  if (core.role !== 'candidate' || hardStateIsPending(core)) return;
  // The vote requests are only sent now, so restart the timer to give the responses a full election timeout.
  core.timerStartedAt = core.now;
  core.votes.set(core.id, core.eligibility.directoryId);
  concludeElectionIfDecided(core);
}

/**
 * Tells the sender whether this node would vote for it in `message.term`. That can be this node's current term: node 1,
 * in term 4, asks about term 5, which this node already entered for a candidate that lost. The pre-vote is then granted
 * only if this node's vote in term 5 is still available.
 *
 * A node with an active leader always rejects. Suppose node 1 leads nodes 2 and 3, and only the connection between 1
 * and 3 is down. Node 3 times out and asks node 2. If node 2 agreed, node 3 would win a higher term and depose node 1,
 * which would then time out, ask node 2 and depose node 3, and so on. One bad connection would leave the whole cluster
 * without a stable leader.
 */
export function handlePreVote(core: Core, message: PreVote): void {
  const granted =
    !isIneligible(core) &&
    !hasActiveLeader(core) &&
    (message.term > core.term || (message.term === core.term && canVoteFor(core, message.from))) &&
    core.log.isUpToDate(message.lastIndex, message.lastTerm);
  // A rejection carries this node's term so that a stale candidate can catch up. Otherwise a node with a longer log but
  // an older term, and a node with a shorter log but a newer term, would reject each other forever (openraft 1796).
  const term = granted ? message.term : core.term;
  send(core, { kind: 'preVoteReply', from: core.id, to: message.from, term, granted, ...senderStatusOf(core) });
  if (granted && shouldYieldToPreCandidate(core, message)) forgetLeader(core, core.term);
}

/**
 * Breaks the tie between two simultaneous pre-candidates, which would otherwise split the vote. The node with the less
 * up-to-date log yields; with equal logs, the node with the higher id does. This node has just granted the pre-vote, so
 * any difference between the logs favors the sender.
 */
function shouldYieldToPreCandidate(core: Core, message: PreVote): boolean {
  if (core.role !== 'preCandidate') return false;
  const differs = message.lastTerm !== core.log.lastTerm || message.lastIndex !== core.log.lastIndex;
  return differs || message.from < core.id;
}

/** Handles a pre-vote response. A grant carries the proposed term; a rejection carries the sender's current term. */
export function handlePreVoteReply(core: Core, message: PreVoteReply): void {
  if (core.role !== 'preCandidate') return;
  if (message.granted ? message.term !== core.term + 1 : message.term !== core.term) return;
  recordVote(core, message);
  const result = tallyVotes(core);
  if (result === 'won') startElection(core, false);
  else if (result === 'lost') forgetLeader(core, core.term);
}

/**
 * Leader stickiness (§4.2.3): a node with an active leader ignores vote requests, even from a higher term. Otherwise a
 * removed node, which no longer receives heartbeats, would depose one leader after another.
 */
export function shouldIgnoreVote(core: Core, message: Vote): boolean {
  return !message.transfer && hasActiveLeader(core);
}

/**
 * The RequestVote receiver rules of Figure 2. Learners vote too: the candidate may know that the learner was promoted,
 * and without its vote there might never be a leader to tell it so (etcd 10998). The candidate counts only the voters
 * of its own configuration.
 *
 * The candidate's log must be up to date (§3.6.1). Suppose nodes 1 and 2 have committed entry 7, and node 3's log ends
 * at 6. If node 2 voted for node 3, a leader without entry 7 would overwrite it everywhere.
 *
 * The vote is persisted before the response is sent. Otherwise node 2 could vote for node 1 in term 5, crash, restart
 * without that vote, and vote for node 3, giving term 5 two leaders. Rejections need not wait for the disk, but the
 * delay is harmless and a single code path is easier to verify.
 */
export function handleRequestVote(core: Core, message: Vote): void {
  const granted =
    !isIneligible(core) &&
    message.term === core.term &&
    canVoteFor(core, message.from) &&
    core.log.isUpToDate(message.lastIndex, message.lastTerm);
  if (granted) {
    // After granting its vote, a node abandons its own pre-vote and waits for the outcome.
    if (core.role === 'preCandidate') core.role = 'follower';
    core.vote = message.from;
    resetElectionTimer(core);
  }
  const { id: from, term } = core;
  sendAfterPersist(core, { kind: 'voteReply', from, to: message.from, term, granted, ...senderStatusOf(core) });
}

/** Handles a RequestVote response. */
export function handleVoteReply(core: Core, message: VoteReply): void {
  if (core.role !== 'candidate' || message.term !== core.term) return;
  recordVote(core, message);
  concludeElectionIfDecided(core);
}

/**
 * Records votes by node id so that duplicate responses do not count twice. With five voters, the candidate's own vote
 * plus node 2's vote delivered twice would otherwise look like a majority.
 */
function recordVote(core: Core, { from, granted, cannotVote, directoryId }: PreVoteReply | VoteReply): void {
  core.votes.set(from, granted && !cannotVote ? directoryId : NO_DIRECTORY);
}

/**
 * Becomes leader once a quorum has voted. Gives up as soon as a quorum is impossible, without waiting for the timeout.
 */
function concludeElectionIfDecided(core: Core): void {
  const result = tallyVotes(core);
  if (result === 'won') becomeLeader(core);
  else if (result === 'lost') forgetLeader(core, core.term);
}

/**
 * Takes over as leader after winning an election. The new leader has every committed entry (§3.6.1), but does not know
 * the commit index until its no-op entry commits.
 */
function becomeLeader(core: Core): void {
  const { log, now } = core;
  const { electionTimeoutTicks, heartbeatIntervalTicks } = core.options;
  core.role = 'leader';
  core.leader = core.id;
  core.fastFailoverCampaignsLeft = 0;
  core.leading = {
    progress: new Map([...followersOf(core)].map((id) => [id, newProgress(core, id)])),
    firstIndex: log.lastIndex + 1,
    readBarrierIndex: log.lastIndex + 1,
    reads: [],
    transfer: null,
    heartbeatDueAt: now + heartbeatIntervalTicks,
    // Followers get one election timeout to respond for the first time, before the first CheckQuorum period starts.
    quorumCheckDueAt: now + 2 * electionTimeoutTicks,
    jointCommittedTick: null,
  };
  // The no-op commits entries from earlier terms, which must not be committed by counting replicas (§3.6.2).
  appendLeaderEntry(core, Buffer.alloc(ENTRY_HEADER_BYTES), 'noop');
  broadcastAppends(core);
  broadcastHeartbeat(core);
  advanceCommit(core);
}

/**
 * Whether this node is the leader, or has heard from the leader within the minimum election timeout. No node times out
 * sooner than that, so by the time one campaigns to replace a dead leader, most others will accept its request.
 */
function hasActiveLeader(core: Core): boolean {
  if (core.leader === NO_NODE) return false;
  return core.role === 'leader' || core.now - core.timerStartedAt < core.options.electionTimeoutTicks;
}

/**
 * Whether this node's vote in the current term is available to `candidate`.
 *
 * If the leader is known, this term's election is already decided. Suppose node 3 was partitioned while node 1 won term
 * 5, and entered term 5 through node 1's append, without voting. Node 2's vote request for term 5 then arrives late.
 * Granting it could not elect anyone, but would cost a disk write and reset node 3's election timer.
 */
function canVoteFor(core: Core, candidate: NodeId): boolean {
  return core.vote === candidate || (core.vote === NO_NODE && core.leader === NO_NODE);
}

/** Computes the election result. A vote counts only if it came from the data directory in the current configuration. */
function tallyVotes({ configurations, votes }: Core): 'won' | 'lost' | 'pending' {
  const { current } = configurations;
  const counted = new Map<NodeId, boolean>();
  for (const [id, directoryId] of votes) counted.set(id, findMemberDetail(current, id)?.directoryId === directoryId);
  return jointVoteResult(current.voters, current.votersOutgoing, counted);
}

/** The other voters, from both halves if the configuration is joint: a candidate needs a majority of each half. */
function otherVoters(core: Core): NodeId[] {
  const { voters, votersOutgoing } = core.configurations.current;
  return [...new Set([...voters, ...votersOutgoing])].filter((id) => id !== core.id);
}
