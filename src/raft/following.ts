import { appendToLog, commitTo, truncateLog } from './own-log.ts';
import { requestRecovery, senderStatusOf } from './rights.ts';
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
 * Replication, the follower's side (§3.5): the receiver rules of the paper's AppendEntries. `messages.ts` has dealt
 * with terms before: here the message is of this node's own term, and its sender is the leader of that term.
 */

/**
 * Whether this node may follow the leader of its term. If their logs differ, it ignores that leader, because it would
 * acknowledge entries that it does not have. One follower cannot know which of the two logs is wrong (docs/why/raft.md,
 * "A node whose log differs only stops following"). If it is the leader's, no quorum answers the leader; it steps down,
 * and the others elect one of themselves. If it is this node's, a quorum of the others goes on with the leader. The
 * sender may be forged, so this node follows again in a later term, or when the link over which the difference came is
 * lost.
 */
export function canFollow({ difference, term }: Core): boolean {
  return difference === null || difference.term !== term;
}

/** A leader spoke: follow it, and start the election timer again. */
export function followLeader(core: Core, leader: NodeId): void {
  if (core.role !== 'follower' || core.leader !== leader) becomeFollower(core, core.term, leader);
  core.timerStartedAt = core.now;
  core.quickCampaignsLeft = 0;
  core.difference = null;
  if (senderStatusOf(core).withoutRights && core.now >= core.rights.nextRecoveryRequestAt) requestRecovery(core);
}

/**
 * Entries from the leader, or none, to find out where the logs agree.
 *
 * Why `<` in `matches`, and not `<=`? Below the commit index no comparison is needed: the leader of this term has every
 * committed entry (leader completeness). It is not possible either, since terms below the snapshot are not known any
 * more (openraft 511). At the commit index the term is known, so it is compared.
 *
 * Why acknowledge `max(verified, commitIndex)`? For the same reason everything committed here is in the leader's log. A
 * leader that probes at entry 10 of a follower with 50 committed entries goes on at 51, and does not send 40 again.
 */
export function handleAppend(core: Core, message: Append): void {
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
  // Commit only what this very message verified: a longer tail may be another leader's
  // (scylla 9965). Here entry 5 is the leader's, and 6 and 7 are left over from a
  // deposed one. An append that carries entry 5 and commitIndex 7 must not commit them.
  const verified = prevIndex + entries.length;
  commitTo(core, Math.min(message.commitIndex, verified));
  acknowledge(core, message.from, Math.max(verified, log.commitIndex));
}

/**
 * Compares the log of this node with that of the leader, from which `entry` comes: up to the entry before it, and if
 * this node has an entry of that index and term, up to there. Returns the first index before which they are known to
 * differ; 0 if there is none. There is none unless a disk was put back, memory failed, or the code is wrong, because
 * terms and indexes have been compared. Entries that have left the memory of this node are not compared. The digest of
 * the last one is known, and stands for all before it.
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
 * Keeps entries that agree and truncates at the first conflict only: a late append may be shorter than the log (§3.5).
 * If an append of entries 5 to 6 cut the log after 6, it would remove 7 and 8, which this node has acknowledged by then
 * and which may be committed.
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
 * Tells the leader that this node holds its log up to `index`, once everything that was emitted so far is on disk. If
 * it did not wait: node 2 acknowledges entry 9, node 1 commits it and answers its client, and both crash. Node 2 comes
 * back without entry 9 and elects a leader together with node 3, which never had it. The client's write is lost.
 */
export function acknowledge(core: Core, leader: NodeId, index: number): void {
  sendAfterPersist(core, appendReply(core, leader, { success: true, index, hintIndex: 0, hintTerm: 0 }));
}

/**
 * Refuses an append after `index`, with a hint how far the logs may agree. Sent to a leader of an older term too, with
 * zeros: the reply carries this node's term, which makes that leader step down.
 */
export function rejectAppend(core: Core, leader: NodeId, index: number, hintIndex: number, hintTerm: number): void {
  send(core, appendReply(core, leader, { success: false, index, hintIndex, hintTerm }));
}

type AppendResult = Pick<AppendReply, 'success' | 'index' | 'hintIndex' | 'hintTerm'>;

function appendReply(core: Core, to: NodeId, { success, index, hintIndex, hintTerm }: AppendResult): AppendReply {
  const { id: from, term, diskFull } = core;
  const { directoryId, withoutRights } = senderStatusOf(core);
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
    withoutRights,
  };
}

/**
 * News of commitment. If the entry at `index` is the leader's, the logs agree up to there (§3.5, log matching). If it
 * is not compared: the append that replaces a deposed leader's entry 7 is lost, the news that 7 is committed arrives,
 * and this node applies the wrong entry 7.
 */
export function handleCommit(core: Core, message: Commit): void {
  if (core.log.termAt(message.index) !== message.indexTerm) return;
  commitTo(core, Math.min(message.commitIndex, message.index));
}

/** A sign of life, answered at once. */
export function handleHeartbeat(core: Core, message: Heartbeat): void {
  const { directoryId, withoutRights } = senderStatusOf(core);
  // The commit index was capped at what the leader knows of one directory; it says nothing about another one's log.
  const isMeant = message.directoryId === directoryId && !withoutRights;
  if (isMeant) commitTo(core, Math.min(message.commitIndex, core.log.lastIndex));
  core.clusterFull = message.clusterFull;
  const { id: from, term, diskFull } = core;
  const { from: to, round } = message;
  send(core, { kind: 'heartbeatReply', from, to, term, round, diskFull, directoryId, withoutRights });
}
