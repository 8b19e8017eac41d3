import { handlePreVote, handlePreVoteReply, handleRequestVote, handleVoteReply, shouldIgnoreVote } from './election.ts';
import {
  canFollow,
  followLeader,
  handleAppendEntries,
  handleCommit,
  handleHeartbeat,
  rejectAppend,
} from './follower.ts';
import { handleRecoveryRequest } from './membership.ts';
import { confirmReads, handleReadIndex, handleReadIndexReply, releaseHeldReads } from './reads.ts';
import { handleAppendReply, handleHeartbeatReply } from './replication.ts';
import { handleSnapshotOffer } from './snapshot.ts';
import { becomeFollower, type Core, send } from './state/core.ts';
import { type Message, NO_NODE, type ReadIndex } from './state/types.ts';
import { continueTransfer, handleTimeoutNow } from './transfer.ts';

/**
 * Message dispatch: for each kind of message, what to do if its term is lower than, higher than or equal to this node's
 * (§3.3). In the paper, a higher term always means "convert to follower". `MESSAGE_RULES` has three exceptions.
 */
interface MessageRule<M> {
  /** Only a leader sends this kind of message. `PeerGuard` has already rejected any second leader in the same term. */
  readonly isFromLeader?: true;
  /** Handles a message from an older term. Most are ignored; some get a response so that the sender learns the term. */
  readonly onOlderTerm: (core: Core, message: M) => void;
  /** Runs first for a message from a higher term. Returns false if the message must be ignored. */
  readonly acceptHigherTerm: (core: Core, message: M) => boolean;
  /** Handles a message from the current term, which `acceptHigherTerm` may have just adopted. */
  readonly handle: (core: Core, message: M) => void;
}

/** Adopts a leader's higher term and follows that leader. */
const followSender = (core: Core, { term, from }: Message): boolean => {
  becomeFollower(core, term, from);
  return true;
};

/** Adopts a higher term whose leader is not known yet. */
const adoptTerm = (core: Core, { term }: Message): boolean => {
  becomeFollower(core, term, NO_NODE);
  return true;
};

const ignore = (): void => {};

/** Tells a stale leader about the newer term that its followers entered while it was partitioned (etcd 8243). */
const rejectStaleLeader = (core: Core, { from }: Message): void => rejectAppend(core, from, 0, 0, 0);

const MESSAGE_RULES: { readonly [K in Message['kind']]: MessageRule<Extract<Message, { kind: K }>> } = {
  preVote: {
    onOlderTerm: handlePreVote,
    // A pre-vote only proposes a term, so the receiver does not adopt it.
    acceptHigherTerm: () => true,
    handle: handlePreVote,
  },
  preVoteReply: {
    onOlderTerm: ignore,
    // A grant echoes the proposed term. A rejection carries the sender's current term, which must be adopted.
    acceptHigherTerm: (core, message) => message.granted || adoptTerm(core, message),
    handle: handlePreVoteReply,
  },
  vote: {
    // Rejected with this node's term, so that the candidate learns it is stale.
    onOlderTerm: handleRequestVote,
    // Unlike in Figure 2, a node with an active leader ignores the request and its term (§4.2.3). If node 3 returns
    // from a partition as a candidate in term 9, adopting that term would depose a healthy leader.
    acceptHigherTerm: (core, message) => !shouldIgnoreVote(core, message) && adoptTerm(core, message),
    handle: handleRequestVote,
  },
  // Suppose node 1 lost term 5 and campaigns in term 6. Node 2's delayed vote from term 5 must not count, because node
  // 2 may have voted for node 3 in term 6.
  voteReply: { onOlderTerm: ignore, acceptHigherTerm: adoptTerm, handle: handleVoteReply },
  append: {
    onOlderTerm: rejectStaleLeader,
    acceptHigherTerm: followSender,
    handle: handleAppendEntries,
    isFromLeader: true,
  },
  appendReply: {
    // Suppose node 1 led term 4, node 2 led term 5 and truncated node 3's log, and node 1 now leads term 6. A delayed
    // acknowledgment from term 4 refers to entries that node 3 no longer has.
    onOlderTerm: ignore,
    acceptHigherTerm: adoptTerm,
    handle: (core, message) => {
      handleAppendReply(core, message);
      releaseHeldReads(core);
      continueTransfer(core);
    },
  },
  heartbeat: {
    onOlderTerm: rejectStaleLeader,
    acceptHigherTerm: followSender,
    handle: handleHeartbeat,
    isFromLeader: true,
  },
  heartbeatReply: {
    onOlderTerm: ignore,
    acceptHigherTerm: adoptTerm,
    handle: (core, message) => {
      handleHeartbeatReply(core, message);
      confirmReads(core);
    },
  },
  // Commit notifications have no response. A stale leader learns the new term from its next append or heartbeat.
  commit: { onOlderTerm: ignore, acceptHigherTerm: followSender, handle: handleCommit, isFromLeader: true },
  snapshotOffer: {
    onOlderTerm: rejectStaleLeader,
    acceptHigherTerm: followSender,
    handle: handleSnapshotOffer,
    isFromLeader: true,
  },
  // Ignored if from an older term: the sender has been replaced, and a campaign would depose the current leader.
  timeoutNow: { onOlderTerm: ignore, acceptHigherTerm: adoptTerm, handle: handleTimeoutNow },
  readIndex: { onOlderTerm: rejectRead, acceptHigherTerm: adoptTerm, handle: handleReadIndex },
  readIndexReply: {
    // Still valid: the read was requested, and confirmed by that term's leader, before the term ended.
    onOlderTerm: handleReadIndexReply,
    acceptHigherTerm: adoptTerm,
    handle: handleReadIndexReply,
  },
  recovering: { onOlderTerm: ignore, acceptHigherTerm: adoptTerm, handle: handleRecoveryRequest },
};

/** Rejects a ReadIndex request from an older term, which proves nothing about this term. The sender retries. */
function rejectRead(core: Core, { from: to, id }: ReadIndex): void {
  send(core, { kind: 'readIndexReply', from: core.id, to, term: core.term, id, index: -1 });
}

/**
 * Handles a message from a peer, ignoring messages addressed to other nodes. The core trusts every message; the
 * replica's `PeerGuard` has already rejected those that no correct node could have sent.
 */
export function receive(core: Core, message: Message): void {
  if (message.to !== core.id) return;
  const rule = MESSAGE_RULES[message.kind] as MessageRule<Message>;
  if (message.term > core.term && !rule.acceptHigherTerm(core, message)) return;
  if (message.term < core.term) rule.onOlderTerm(core, message);
  else if (rule.isFromLeader !== true || tryFollowLeader(core, message.from)) rule.handle(core, message);
}

/** Follows the leader of the current term. Returns false if this node's log has diverged from that leader's. */
function tryFollowLeader(core: Core, leader: number): boolean {
  if (!canFollow(core)) return false;
  followLeader(core, leader);
  return true;
}

/** Whether this kind of message is sent only by a leader. */
export function comesFromLeader({ kind }: Message): boolean {
  return MESSAGE_RULES[kind].isFromLeader === true;
}
