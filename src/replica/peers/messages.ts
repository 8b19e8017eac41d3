import { RaftkvError } from '../../base/errors.ts';
import type { Configuration, HeartbeatReply, LifecycleStatus, Message, NodeId } from '../../raft/state/types.ts';

/** What peers say to each other. `wire.ts` has the bytes; who sends and who receives is known from the link. */

/** A batch on its way from its proposer to the leader of `term`. */
export interface Proposal {
  readonly kind: 'proposal';
  readonly term: number;
  /** The batch, with room for the entry's header in front. */
  readonly bytes: Buffer;
}

/** The lifecycle of the sender. Sent over each new link, when it changes, and now and then while no leader is known. */
export interface LifecycleMessage {
  readonly kind: 'lifecycle';
  readonly lifecycle: LifecycleStatus;
  readonly directoryId: number;
  /** All nodes of the cluster that the sender knows of or would begin, ascending; see `Bootstrap`. */
  readonly nodes: readonly NodeId[];
  /** The first configuration of the sender's cluster, while nothing else has happened in it. */
  readonly first: Configuration | null;
}

/**
 * The newest configuration that the sender knows to be committed, and the entry it is from; in answer to a `lifecycle`
 * message. So a node that was away while members changed learns where the leader is, which it does not know and so
 * refuses.
 */
export interface MembersUpdate {
  readonly kind: 'membersNews';
  readonly index: number;
  readonly configuration: Configuration;
}

/**
 * To all members: the digest of the sender's state as of the checkpoint entry at `index`; empty if it could not compute
 * it.
 */
export interface StateDigestMessage {
  readonly kind: 'stateDigest';
  readonly index: number;
  /** 16 hexadecimal digits. */
  readonly digest: string;
}

/** The core's answer to a heartbeat, with what the core does not know. */
export interface TimedHeartbeatReply extends HeartbeatReply {
  /** What the sender's clock shows, since the Unix epoch; see `ClusterClock`. */
  readonly wallMs: number;
  /** The sender asks to be told of each commit at once, because its clients watch for changes; see `CommitNews`. */
  readonly wantsCommits: boolean;
}

/**
 * Many times what a node says of itself, also as the leader of `MEMBERS_MAX` members. Reading it takes less than a
 * millisecond.
 */
export const SAMPLE_BYTES_MAX = 64 * 1024;

/** Asks for the receiver's *sample*: its status and counters, for the live page. See `PeerMonitor`. */
export interface SampleRequest {
  readonly kind: 'sampleRequest';
}

/** The answer to a `SampleRequest`. */
export interface SampleReply {
  readonly kind: 'sampleReply';
  /** At most `SAMPLE_BYTES_MAX`. */
  readonly bytes: Buffer;
}

/** The messages of Raft. */
export type CoreMessage = Exclude<Message, HeartbeatReply> | TimedHeartbeatReply;

export type PeerMessage =
  | CoreMessage
  | Proposal
  | LifecycleMessage
  | MembersUpdate
  | StateDigestMessage
  | SampleRequest
  | SampleReply;

/** What `from` has sent is no message, or none that this node may take. It closes the link, and does nothing else. */
export function invalidMessageError(from: NodeId, what: string): RaftkvError {
  return new RaftkvError(
    'MESSAGE_INVALID',
    `a message from node ${from} ${what}`,
    'Run the same version of raftkv on all nodes, and let only them reach the peer ports (docs/security.md).',
  );
}
