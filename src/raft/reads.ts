import { senderStatusOf } from './eligibility.ts';
import { broadcastHeartbeat } from './replication.ts';
import { NO_DIRECTORY } from './state/configuration.ts';
import { type Core, isQuorum, type Leadership, type PendingRead, respondToRead, send } from './state/core.ts';
import { NO_NODE, type ReadIndex, type ReadIndexReply } from './state/types.ts';

/**
 * Linearizable reads from any node without writing to the log (ReadIndex, §6.4).
 *
 *   reader ── readIndex ──▶ leader: commitIndex now ── round of heartbeats ──▶ quorum still follows
 *      ▲                                                                           │
 *      └── readIndexReply(index) ── serve once appliedIndex ≥ index ◀──────────────┘
 */

/**
 * Starts a read for a local client. A follower forwards it to the leader. If no leader is known, the read is rejected
 * and the caller retries later.
 */
export function startLocalRead(core: Core, id: number): void {
  if (core.role === 'leader') {
    readAsLeader(core, { id, from: core.id, directoryId: core.eligibility.directoryId, round: 0, index: 0 });
    return;
  }
  if (core.leader === NO_NODE) {
    core.effects.readsRejected.push(id);
    return;
  }
  const { id: from, leader: to, term } = core;
  const { directoryId, cannotVote } = senderStatusOf(core);
  send(core, { kind: 'readIndex', from, to, term, id, directoryId, cannotVote });
}

/** Handles a ReadIndex request from a follower in the current term. */
export function handleReadIndex(core: Core, message: ReadIndex): void {
  const { id, from } = message;
  const directoryId = message.cannotVote ? NO_DIRECTORY : message.directoryId;
  readAsLeader(core, { id, from, directoryId, round: 0, index: 0 });
}

/**
 * Starts a read on the leader, or holds it until `readBarrierIndex` is committed. Until the no-op commits, the leader's
 * commit index may be missing writes that an earlier leader acknowledged (etcd 7331). Entries proposed with
 * `isForReads`, and level entries, hold reads in the same way.
 */
function readAsLeader(core: Core, read: PendingRead): void {
  if (core.leading === null) {
    respondToRead(core, read, -1);
    return;
  }
  if (core.log.commitIndex < core.leading.readBarrierIndex) {
    core.leading.reads.push(read);
    return;
  }
  admitRead(core, core.leading, read);
}

/** Resumes held reads once `readBarrierIndex` is committed. */
export function releaseHeldReads(core: Core): void {
  const { leading } = core;
  if (leading === null || core.log.commitIndex < leading.readBarrierIndex) return;
  const held = leading.reads.findIndex(({ round }) => round === 0);
  if (held === -1) return;
  // These reads have all arrived already, so a single new heartbeat round confirms them all.
  const newest = leading.reads[held - 1];
  const roundInFlight = newest !== undefined && newest.round >= core.round;
  const round = core.round + 1;
  for (const read of leading.reads.splice(held)) respondOrEnqueue(core, leading, read, round);
  if (leading.reads.length > 0 && !roundInFlight) broadcastHeartbeat(core);
}

/**
 * Assigns the read index, then responds immediately if possible, or queues the read until a quorum confirms `round`.
 */
function respondOrEnqueue(core: Core, leading: Leadership, read: PendingRead, round: number): void {
  read.index = core.log.commitIndex;
  read.round = round;
  if (isConfirmedByRequest(core, leading, read)) respondToRead(core, read, read.index);
  else leading.reads.push(read);
}

function admitRead(core: Core, leading: Leadership, read: PendingRead): void {
  const newest = leading.reads.at(-1);
  // A heartbeat round in flight started before this read arrived, so it cannot confirm the read. Suppose node 2
  // responds to leader 1's round and then elects node 3, which acknowledges a write. A read that reaches node 1 now
  // would be confirmed by node 2's old response and miss that write. The next round starts when the current one
  // completes, and serves all reads that have arrived by then.
  const roundInFlight = newest !== undefined && newest.round >= core.round;
  respondOrEnqueue(core, leading, read, core.round + 1);
  const isWaiting = leading.reads.at(-1) === read;
  if (isWaiting && !roundInFlight) broadcastHeartbeat(core);
}

/**
 * Whether the leader and the requesting follower form a quorum, so that no heartbeat round is needed. The follower sent
 * its request in this term after the read arrived, so it had not voted in a later term by then, and the leader still
 * has not. If the two are a quorum, no later leader existed when the read arrived, and no write past this commit index
 * had been acknowledged. With five voters, two are not a quorum. A request from an ineligible follower proves nothing,
 * because that follower may have forgotten its votes.
 */
function isConfirmedByRequest(core: Core, leading: Leadership, read: PendingRead): boolean {
  const acknowledges = countsTowardQuorum(leading, read);
  return isQuorum(core, (id) => id === core.id || (acknowledges && id === read.from));
}

/** Whether the read request counts toward a quorum: its sender must be eligible under the current configuration. */
function countsTowardQuorum(leading: Leadership, { from, directoryId }: PendingRead): boolean {
  return directoryId !== NO_DIRECTORY && leading.progress.get(from)?.configuredDirectoryId === directoryId;
}

/**
 * Responds to the reads that a quorum has confirmed, and starts the next heartbeat round if reads are waiting for it.
 */
export function confirmReads(core: Core): void {
  const { leading } = core;
  if (leading === null) return;
  let confirmed = 0;
  while (confirmed < leading.reads.length) {
    const read = leading.reads[confirmed] as PendingRead;
    if (read.round === 0 || !isRoundConfirmed(core, leading, read)) break;
    respondToRead(core, read, read.index);
    confirmed++;
  }
  if (confirmed === 0) return;
  leading.reads.splice(0, confirmed);
  const next = leading.reads[0];
  if (next !== undefined && next.round > core.round) broadcastHeartbeat(core);
}

function isRoundConfirmed(core: Core, leading: Leadership, read: PendingRead): boolean {
  const acknowledges = countsTowardQuorum(leading, read);
  return isQuorum(core, (id) => {
    // The read request itself counts as its sender's acknowledgment.
    if (id === core.id || (acknowledges && id === read.from)) return true;
    const progress = leading.progress.get(id);
    return progress?.canVote === true && progress.ackedRound >= read.round;
  });
}

/**
 * Handles the leader's ReadIndex response. A response from an older term is valid: it was confirmed when it was sent.
 */
export function handleReadIndexReply(core: Core, message: ReadIndexReply): void {
  if (message.index < 0) core.effects.readsRejected.push(message.id);
  else core.effects.reads.push({ id: message.id, index: message.index });
}
