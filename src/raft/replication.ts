import { RaftkvError } from '../base/errors.ts';
import { commitTo } from './local-log.ts';
import { recordFollowerStatus } from './progress-tracker.ts';
import { type Core, type Leadership, send } from './state/core.ts';
import type { CoreView, LeadershipView } from './state/core-view.ts';
import type { Progress } from './state/progress.ts';
import { jointCommittedIndex } from './state/quorum.ts';
import { type AppendReply, type Entry, type HeartbeatReply, NO_NODE, type NodeId } from './state/types.ts';

/**
 * The leader's side of log replication (§3.5), with pipelining and flow control. The paper's AppendEntries is split
 * into three messages: `append` carries entries and is acknowledged once they are persisted, `heartbeat` asserts
 * leadership and is acknowledged immediately, and `commit` announces the commit index and has no response.
 *
 *   leader: append ──▶ followers: compare prev, truncate at a conflict, append ──▶ disk ──▶ reply
 *     └▶ own disk, at the same time (§10.2.1)                                               │
 *   commit ◀── a quorum holds an entry of the leader's own term (§3.6.2) ◀──────────────────┘
 */

/** Sends new entries to every follower, as far as flow control allows. Call after appending. */
export function broadcastAppends(core: Core): void {
  if (core.leading === null) return;
  for (const [peer, progress] of core.leading.progress) sendAppends(core, peer, progress);
}

/** Sends a follower its missing entries, as far as flow control allows. In `probe`, sends one append, even if empty. */
export function sendAppends(core: Core, peer: NodeId, progress: Progress): void {
  while (progress.canSend) {
    if (progress.state === 'replicate' && progress.nextIndex > core.log.lastIndex) return;
    if (!sendAppend(core, peer, progress)) return;
  }
}

/** Sends one append. Returns false if the entries must first be read from disk, or have been compacted. */
function sendAppend(core: Core, peer: NodeId, progress: Progress): boolean {
  const { log, options } = core;
  const { nextIndex } = progress;
  if (nextIndex < log.firstCachedIndex && nextIndex <= log.lastIndex) {
    if (nextIndex <= log.snapshotIndex) {
      offerSnapshot(core, peer, progress);
      return false;
    }
    progress.readingBack = true;
    core.effects.readBacks.push({ peer, fromIndex: nextIndex, bytesMax: options.appendBytesMax });
    return false;
  }
  sendEntries(core, peer, progress, log.slice(nextIndex, options.appendBytesMax));
  return true;
}

/** Sends an append message. It carries the commit index, so no separate `commit` message is needed. */
function sendEntries(core: Core, to: NodeId, progress: Progress, entries: readonly Entry[]): void {
  const { log, term } = core;
  const prevIndex = progress.nextIndex - 1;
  const prevTerm = log.termAt(prevIndex);
  let bytes = 0;
  for (const entry of entries) bytes += entry.bytes.length;
  const { commitIndex } = log;
  send(core, { kind: 'append', from: core.id, to, term, prevIndex, prevTerm, commitIndex, entries });
  progress.recordSent(prevIndex + entries.length, bytes);
}

/** Sends a follower the entries that were read from disk because they had been evicted from memory. */
export function sendEntriesReadFromDisk(core: Core, peer: NodeId, entries: readonly Entry[]): void {
  const progress = core.leading?.progress.get(peer);
  if (progress === undefined || !progress.readingBack) return;
  progress.readingBack = false;
  const fits = entries[0]?.index === progress.nextIndex && stillMatchesLog(core, entries);
  if (fits && progress.canSend) sendEntries(core, peer, progress, entries);
  sendAppends(core, peer, progress);
}

/**
 * Whether entries read from disk can still be sent. During the read, another leader may have truncated the log, or
 * compaction may have discarded the preceding entry's term, which the append needs as `prevTerm`.
 */
function stillMatchesLog({ log }: Core, entries: readonly Entry[]): boolean {
  return entries.every(({ index, term }) => index > log.snapshotIndex && log.termAt(index) === term);
}

/** Handles an AppendEntries response. */
export function handleAppendReply(core: Core, message: AppendReply): void {
  const { leading, log } = core;
  if (leading === null) return;
  const { from, success, index } = message;
  const before = leading.progress.get(from);
  const progress = recordFollowerStatus(core, leading, from, message);
  if (progress === undefined) return;
  if (progress !== before) sendAppends(core, from, progress);
  if (!success) {
    // The follower's hint skips the terms that cannot match. Doing the same on this log lets each rejection skip a
    // whole term, however many entries it has (§3.5).
    const possibleMatch = log.lastPossibleMatch(message.hintIndex, message.hintTerm);
    if (!progress.recordRejection(index, possibleMatch)) return;
    reportLostEntries(core, from, progress);
    sendAppends(core, from, progress);
    return;
  }
  const wasReplicating = progress.state === 'replicate';
  const hasAdvanced = progress.recordAck(index, log.snapshotIndex);
  if (hasAdvanced) advanceCommit(core);
  sendAppends(core, from, progress);
  // `advanceCommit` does not notify followers in `probe`. Without this message, the follower would not apply committed
  // entries until the next append or heartbeat.
  if (!wasReplicating) sendCommit(core, from, progress);
}

/**
 * Tells the operator, once, if a rejection has moved `nextIndex` back to an entry that the follower had acknowledged.
 * The repair needs nothing special: the follower is treated like any other that lags.
 */
function reportLostEntries(core: Core, peer: NodeId, progress: Progress): void {
  if (progress.nextIndex > progress.earlierMatchIndex) return;
  core.effects.lostEntries = { peer, acknowledgedIndex: progress.earlierMatchIndex };
  progress.earlierMatchIndex = 0;
}

/**
 * Advances the commit index to the highest entry that a quorum has persisted, if that entry is from the current term
 * (§3.6.2, Figure 8). An entry from an earlier term can still be overwritten even when a majority has it. The leader
 * counts only what it has persisted itself, and followers can form a quorum without it.
 *
 * Ineligible followers do not count. Otherwise node 3 could count twice: its old data directory acknowledges entry 9 to
 * this leader, while its new directory, which lacks entry 9, votes for the next leader.
 */
export function advanceCommit(core: Core): void {
  const { leading, log, configurations } = core;
  if (leading === null) return;
  const { voters, votersOutgoing } = configurations.current;
  const held = jointCommittedIndex(voters, votersOutgoing, (id) => {
    if (id === core.id) return log.persistedIndex;
    const progress = leading.progress.get(id);
    return progress?.canVote === true ? progress.matchIndex : 0;
  });
  if (held <= log.commitIndex) return;
  // The Figure 8 rule (docs/internals/raft-lessons.md, lesson 4).
  if (log.termAt(held) !== core.term) return;
  commitTo(core, held);
  // A quorum shares this log, so any divergence recorded earlier was the other leader's error.
  core.difference = null;
  for (const [peer, progress] of leading.progress) sendCommit(core, peer, progress);
}

/** The lowest match index among connected followers; Infinity if there are none or this node is not the leader. */
export function minMatchIndex({ leading }: Core): number {
  let index = Number.POSITIVE_INFINITY;
  if (leading === null) return index;
  for (const { isConnected, matchIndex } of leading.progress.values())
    if (isConnected) index = Math.min(index, matchIndex);
  return index;
}

/** Sends the commit index to a follower in the `replicate` state. */
function sendCommit(core: Core, to: NodeId, progress: Progress): void {
  const { log, term } = core;
  if (progress.state !== 'replicate') return;
  // The last entry sent. It may have been lost, so the follower checks that it has this entry before committing.
  const index = progress.nextIndex - 1;
  // If that entry has been compacted, the leader no longer knows the term that the follower would check.
  if (index < log.snapshotIndex) return;
  const indexTerm = log.termAt(index);
  send(core, { kind: 'commit', from: core.id, to, term, index, indexTerm, commitIndex: log.commitIndex });
}

/** Starts a heartbeat round. Responses prove that this node is still the leader, for reads and for CheckQuorum. */
export function broadcastHeartbeat(core: Core): void {
  const { leading, log, term, id: from, clusterFull } = core;
  if (leading === null) return;
  const round = ++core.round;
  for (const [to, { canVote, isConnected, matchIndex, directoryId }] of leading.progress) {
    // Cap the commit index at `matchIndex`, up to which the logs are known to match. If node 3 still has 7@2 from a
    // deposed leader while 7@3 is committed, a commit index of 7 would make it apply the wrong entry. For an ineligible
    // follower, `matchIndex` may describe a different data directory, so it learns the commit index only from appends,
    // which check the log. The same goes for a disconnected follower: a tick can come just before `linkUp`, so this
    // heartbeat may travel on a new connection, to a disk that was rolled back and has 7@2 again.
    const commitIndex = canVote && isConnected ? Math.min(matchIndex, log.commitIndex) : 0;
    send(core, { kind: 'heartbeat', from, to, term, commitIndex, directoryId, round, clusterFull });
  }
}

/** Handles a heartbeat response. */
export function handleHeartbeatReply(core: Core, message: HeartbeatReply): void {
  const { leading } = core;
  if (leading === null) return;
  const before = leading.progress.get(message.from);
  const progress = recordFollowerStatus(core, leading, message.from, message);
  if (progress === undefined) return;
  if (progress !== before) sendAppends(core, message.from, progress);
  progress.ackedRound = Math.max(progress.ackedRound, message.round);
  progress.recordHeartbeatReply();
}

/**
 * Recovers from appends or responses that were lost while the connection stayed up. On each periodic heartbeat, a
 * lagging follower is sent an append at its `nextIndex`, which it rejects if it is missing earlier entries.
 */
export function probeLaggingFollowers(core: Core, leading: Leadership): void {
  for (const [peer, progress] of leading.progress) {
    // An ineligible follower learns the commit index only from appends (see `broadcastHeartbeat`).
    if (progress.readingBack || (progress.matchIndex === core.log.lastIndex && progress.canVote)) continue;
    const needsSnapshot = progress.state === 'snapshot' || progress.nextIndex <= core.log.snapshotIndex;
    if (needsSnapshot) offerSnapshot(core, peer, progress);
    else if (progress.state === 'replicate') sendEntries(core, peer, progress, []);
    else sendAppends(core, peer, progress);
  }
}

/**
 * Offers the follower its pending snapshot, or the latest snapshot if it has none. Repeated on every periodic
 * heartbeat, so that a lost offer or failed transfer does not leave the follower stuck (dgraph 2707).
 */
function offerSnapshot(core: Core, to: NodeId, progress: Progress): void {
  if (progress.state !== 'snapshot') {
    const newest = core.snapshot?.index ?? 0;
    if (newest < core.log.snapshotIndex) {
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `the log begins after entry ${core.log.snapshotIndex}, but the newest snapshot ends at ${newest}`,
      );
    }
    progress.becomeSnapshot(newest, core.now);
  }
  const snapshotIndex = progress.pendingSnapshot;
  const snapshotTerm = core.log.termAt(snapshotIndex);
  send(core, { kind: 'snapshotOffer', from: core.id, to, term: core.term, snapshotIndex, snapshotTerm });
}

/** The best target for a leadership transfer: preferably a reachable voter, with the longest log; NO_NODE if none. */
export function mostAdvancedVoter(core: CoreView, leading: LeadershipView): NodeId {
  let best: [NodeId, Readonly<Progress>] | undefined;
  for (const [id, progress] of leading.progress) {
    if (!progress.canVote || !core.configurations.current.voters.includes(id)) continue;
    if (best === undefined || isBetterSuccessor(core, progress, best[1])) best = [id, progress];
  }
  return best?.[0] ?? NO_NODE;
}

function isBetterSuccessor({ now, options }: CoreView, a: Readonly<Progress>, b: Readonly<Progress>): boolean {
  if (a.isConnected !== b.isConnected) return a.isConnected;
  if (a.diskFull !== b.diskFull) return b.diskFull;
  const answers = a.hasRespondedWithin(options.electionTimeoutTicks, now);
  if (answers !== b.hasRespondedWithin(options.electionTimeoutTicks, now)) return answers;
  return a.matchIndex > b.matchIndex;
}
