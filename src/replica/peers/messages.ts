import { RaftkvError } from '../../base/errors.ts';
import type { LatencyReport } from '../../placement/slow-nodes.ts';
import type { Configuration, HeartbeatReply, LifecycleStatus, Message, NodeId } from '../../raft/state/types.ts';
import type { ReferenceNodes } from '../../storage/meta.ts';
import type { Rights } from '../rights.ts';

/**
 * The messages exchanged between peers; `wire.ts` defines their encoding. Sender and receiver are implied by the
 * connection.
 */

/** A write batch forwarded by its proposer to the leader of `term`. */
export interface Proposal {
  readonly kind: 'proposal';
  readonly term: number;
  /** The encoded batch, preceded by space reserved for the log entry header. */
  readonly bytes: Buffer;
}

/**
 * The sender's lifecycle status. Sent on every new connection, on every change, and periodically while no leader is
 * known.
 */
export interface LifecycleMessage {
  readonly kind: 'lifecycle';
  readonly lifecycle: LifecycleStatus;
  readonly directoryId: number;
  /** The sender's initial members and the unknown nodes that have contacted it, sorted by id; see `Bootstrap`. */
  readonly nodes: readonly NodeId[];
  /**
   * The first configuration of the sender's cluster. Included only while the sender is in term 0 with an empty log, or
   * is a restored node that waits for its members.
   */
  readonly first: Configuration | null;
}

/**
 * The sender's newest committed configuration and its log index, sent in response to a `lifecycle` message. It lets a
 * node that missed membership changes connect to a leader that it would otherwise refuse as unknown.
 */
export interface MembersUpdate {
  readonly kind: 'membersNews';
  readonly index: number;
  readonly configuration: Configuration;
}

/** The digest of the sender's state at the checkpoint entry `index`, broadcast to all members. */
export interface StateDigestMessage {
  readonly kind: 'stateDigest';
  readonly index: number;
  /** 16 hexadecimal digits, or empty if the sender could not compute a digest. */
  readonly digest: string;
}

/** The core's heartbeat response, extended with two fields that the replica layer adds. */
export interface TimedHeartbeatReply extends HeartbeatReply {
  /** The sender's wall clock time in milliseconds since the Unix epoch; see `ClusterClock`. */
  readonly wallMs: number;
  /** Whether the sender wants immediate notice of every commit because it has subscribers; see `CommitNotifier`. */
  readonly wantsCommits: boolean;
}

/**
 * Maximum size of a status sample. It is many times the size of a leader's sample with `MEMBERS_MAX` members, yet
 * parses in under a millisecond.
 */
export const SAMPLE_BYTES_MAX = 64 * 1024;

/** Requests the receiver's *sample*: its status and counters, for the live page. See `PeerMonitor`. */
export interface SampleRequest {
  readonly kind: 'sampleRequest';
}

/** The response to a `SampleRequest`. */
export interface SampleReply {
  readonly kind: 'sampleReply';
  /** The encoded sample, at most `SAMPLE_BYTES_MAX` long. */
  readonly bytes: Buffer;
}

/** Measures a round trip; see `LatencyProber`. The reply echoes `sentAtMs`, the sender's monotonic time. */
export interface LatencyProbe {
  readonly kind: 'latencyProbe';
  readonly sentAtMs: number;
}

export interface LatencyReply extends LatencyReport {
  readonly kind: 'latencyReply';
  readonly sentAtMs: number;
}

export const LOCK_STEPS = [
  // To the leader. A node reports all its waiters between `reset` and `synced`.
  'join',
  'leave',
  'attempt',
  'reset',
  'synced',
  // From the leader, which requests that report with `resync`.
  'turn',
  'length',
  'resync',
] as const;

/** Concerns the lock queues; see `locks/`. The fields that a step does not use are empty or 0. */
export interface LockMessage {
  readonly kind: 'lock';
  readonly step: (typeof LOCK_STEPS)[number];
  readonly key: string;
  /** Identifies a waiter on its node. */
  readonly id: number;
  readonly waitedMs: number;
  readonly turnMs: number;
  /** See `Waiter`. */
  readonly hasLostTurn: boolean;
  /** The number of waiters in the key's queue. */
  readonly length: number;
}

export function lockMessage(step: LockMessage['step'], fields: Partial<LockMessage> = {}): LockMessage {
  const { key = '', id = 0, waitedMs = 0, turnMs = 0, hasLostTurn = false, length = 0 } = fields;
  return { kind: 'lock', step, key, id, waitedMs, turnMs, hasLostTurn, length };
}

/**
 * What the sender's files allow or, from the leader, what no majority has withdrawn; see `AccessAgreement`. Both have
 * the newest reference nodes that the sender knows.
 */
interface AccessMessageOf<Kind> {
  readonly kind: Kind;
  readonly term: number;
  readonly rights: Rights;
  readonly reference: ReferenceNodes;
}

export type AccessMessage = AccessMessageOf<'accessReport'> | AccessMessageOf<'accessAgreement'>;

/** The messages that the Raft core handles. */
export type CoreMessage = Exclude<Message, HeartbeatReply> | TimedHeartbeatReply;

export type PeerMessage =
  | CoreMessage
  | Proposal
  | LifecycleMessage
  | MembersUpdate
  | StateDigestMessage
  | LatencyProbe
  | LatencyReply
  | LockMessage
  | AccessMessage
  | SampleRequest
  | SampleReply;

/**
 * Creates the error for a malformed or unacceptable message from a peer. Its only effect is to close the connection.
 */
export function invalidMessageError(from: NodeId, what: string): RaftkvError {
  return new RaftkvError(
    'MESSAGE_INVALID',
    `a message from node ${from} ${what}`,
    'Run the same version of raftkv on all nodes, and let only them reach the peer ports (docs/guides/security.md).',
  );
}
