import { requestRecovery, senderStatusOf } from './eligibility.ts';
import { appendToLog, commitTo, truncateLog } from './local-log.ts';
import { becomeFollower, type Core, send, sendAfterPersist } from './state/core.ts';
import { digestBefore, digestOf, NO_DIGEST } from './state/entry.ts';
import {
  type Append,
  type AppendReply,
  type Commit,
  type Entry,
  type Heartbeat,
  NO_NODE,
  type NodeId,
} from './state/types.ts';

/**
 * The follower's side of log replication (§3.5): the AppendEntries receiver rules. `messages.ts` has already compared
 * terms, so every message here is from the leader of this node's current term.
 */

/**
 * Whether this node can follow the leader of its term. False if an AppendEntries message from that leader revealed a
 * Log Matching violation: the two logs have different entries with the same index and term. Unlike an ordinary log
 * conflict, this cannot be repaired by truncation. The node ignores that leader, because it would otherwise acknowledge
 * entries that it does not have.
 *
 * A single follower cannot tell which log is wrong (docs/internals/design/raft.md, "A follower with a diverged log
 * stops following"). If the leader's log is wrong, the leader loses its quorum and steps down, and the others elect a
 * new one. If this node's log is wrong, the others continue without it. The AppendEntries message may have been forged,
 * so this node resumes following in a later term, or when the connection that delivered the message closes.
 */
export function canFollow({ difference, term }: Core): boolean {
  return difference === null || difference.term !== term;
}

/** Accepts the sender of a leader's message as the leader, and resets the election timer. */
export function followLeader(core: Core, leader: NodeId): void {
  if (core.role !== 'follower' || core.leader !== leader) becomeFollower(core, core.term, leader);
  core.timerStartedAt = core.now;
  core.fastFailoverCampaignsLeft = 0;
  core.difference = null;
  if (senderStatusOf(core).cannotVote && core.now >= core.eligibility.nextRecoveryRequestAt) requestRecovery(core);
}

/**
 * Handles AppendEntries. A message without entries only checks whether the logs match at `prevIndex`.
 *
 * The consistency check is skipped below the commit index, because the leader has every committed entry (Leader
 * Completeness). It would also be impossible there, since the terms of compacted entries are unknown (openraft 511).
 * The term at the commit index itself is known and is checked, hence `<` rather than `<=`.
 *
 * For the same reason, the follower acknowledges at least its commit index. A leader that probes at entry 10 of a
 * follower with 50 committed entries continues at 51 instead of resending 40 entries.
 */
export function handleAppendEntries(core: Core, message: Append): void {
  const { log } = core;
  const { prevIndex, prevTerm, entries } = message;
  const matches = prevIndex < log.commitIndex || log.termAt(prevIndex) === prevTerm;
  if (!matches) {
    const possible = log.lastPossibleMatch(Math.min(prevIndex, log.lastIndex), prevTerm);
    const hintIndex = Math.max(possible, log.commitIndex);
    rejectAppend(core, message.from, prevIndex, hintIndex, log.termAt(hintIndex));
    return;
  }
  for (const entry of entries) {
    const index = findDivergence(core, entry);
    if (index > 0) {
      core.difference = { leader: message.from, term: core.term, index };
      core.effects.difference = core.difference;
      becomeFollower(core, core.term, NO_NODE);
      return;
    }
    acceptEntry(core, entry);
  }
  // Commit only what this message verified, because later entries may be from another leader (scylla 9965). If entry 5
  // is from this leader and 6 and 7 are left over from a deposed one, an append with entry 5 and commitIndex 7 must not
  // commit 6 and 7.
  const verified = prevIndex + entries.length;
  commitTo(core, Math.min(message.commitIndex, verified));
  acknowledge(core, message.from, Math.max(verified, log.commitIndex));
}

/**
 * Compares this node's log with the leader's by digest, up to the entry before `entry`, and including `entry` if this
 * node has the same index and term. Returns the first index before which the logs are known to differ, or 0.
 *
 * Terms and indexes already match, so only a rolled-back disk, a memory error or a bug can cause a difference. Entries
 * evicted from memory are not compared, except the last entry of the log, whose digest covers all earlier entries.
 */
function findDivergence({ log }: Core, entry: Entry): number {
  const { index, term } = entry;
  if (digestsDiffer(log.digestAt(index - 1), digestBefore(entry))) return index;
  return log.termAt(index) === term && digestsDiffer(log.digestAt(index), digestOf(entry)) ? index + 1 : 0;
}

function digestsDiffer(own: number, leaders: number): boolean {
  return own !== leaders && own !== NO_DIGEST && leaders !== NO_DIGEST;
}

/**
 * Appends an entry unless the log already has it, truncating only at a conflict (§3.5). A delayed append can be shorter
 * than the log: truncating after an append of entries 5 and 6 would remove 7 and 8, which this node has since
 * acknowledged and which may be committed.
 */
function acceptEntry(core: Core, entry: Entry): void {
  const { log } = core;
  if (entry.index <= log.commitIndex) return;
  if (entry.index <= log.lastIndex) {
    if (log.termAt(entry.index) === entry.term) return;
    truncateLog(core, entry.index);
  }
  appendToLog(core, entry);
}

/**
 * Acknowledges the leader's log up to `index`, after all pending writes are persisted. Acknowledging earlier loses
 * data: node 2 acknowledges entry 9, node 1 commits it and responds to its client, and both crash. Node 2 restarts
 * without entry 9 and elects a leader together with node 3, which never had it.
 */
export function acknowledge(core: Core, leader: NodeId, index: number): void {
  sendAfterPersist(core, appendReply(core, leader, { success: true, index, hintIndex: 0, hintTerm: 0 }));
}

/**
 * Rejects an append whose `prevIndex` was `index`, with a hint about where the logs may match. Also sent, with zeros,
 * to a leader from an older term: the response carries this node's term, which makes that leader step down.
 */
export function rejectAppend(core: Core, leader: NodeId, index: number, hintIndex: number, hintTerm: number): void {
  send(core, appendReply(core, leader, { success: false, index, hintIndex, hintTerm }));
}

type AppendResult = Pick<AppendReply, 'success' | 'index' | 'hintIndex' | 'hintTerm'>;

function appendReply(core: Core, to: NodeId, { success, index, hintIndex, hintTerm }: AppendResult): AppendReply {
  const { id: from, term, diskFull } = core;
  const { directoryId, cannotVote } = senderStatusOf(core);
  return {
    kind: 'appendReply',
    from,
    to,
    term,
    success,
    index,
    hintIndex,
    hintTerm,
    diskFull,
    directoryId,
    cannotVote,
  };
}

/**
 * Handles a commit notification. If this node has the leader's entry at `index`, the logs match up to there (§3.5, Log
 * Matching). The check is essential: if the append that replaces a deposed leader's entry 7 is lost but the
 * notification that 7 is committed arrives, this node would apply the wrong entry.
 */
export function handleCommit(core: Core, message: Commit): void {
  if (core.log.termAt(message.index) !== message.indexTerm) return;
  commitTo(core, Math.min(message.commitIndex, message.index));
}

/** Handles a heartbeat, and responds without waiting for log writes. */
export function handleHeartbeat(core: Core, message: Heartbeat): void {
  const { directoryId, cannotVote } = senderStatusOf(core);
  // The leader capped the commit index at the match index of one data directory, so it is not valid for any other.
  const isForThisDirectory = message.directoryId === directoryId && !cannotVote;
  if (isForThisDirectory) commitTo(core, Math.min(message.commitIndex, core.log.lastIndex));
  core.clusterFull = message.clusterFull;
  const { id: from, term, diskFull } = core;
  const { from: to, round } = message;
  send(core, { kind: 'heartbeatReply', from, to, term, round, diskFull, directoryId, cannotVote });
}
