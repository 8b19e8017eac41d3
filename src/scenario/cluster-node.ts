import type { LeaderPlacement } from '../placement/leader-placement.ts';
import type { Raft } from '../raft/raft.ts';
import type { Core } from '../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../raft/state/entry.ts';
import {
  type Configuration,
  type LogReadRequest,
  type Message,
  NO_NODE,
  type NodeId,
  type SnapshotToFetch,
} from '../raft/state/types.ts';
import type { CheckedNode } from './cluster-checks.ts';
import { SimulatedDisk, type StoredSnapshot } from './simulated-disk.ts';

/** One node of a `CoreCluster`: its Raft core (while running), its simulated disk, and its pending I/O. */
export interface ClusterNode extends CheckedNode {
  raft: Raft | null;
  /** The leader placement policy that observes `raft`, as on a real node. */
  placement: LeaderPlacement | null;
  /** The configuration to use if neither the log nor a snapshot has one. */
  initialConfiguration: Configuration;
  /** Whether the node has learned that it was removed from the cluster. */
  isRemoved: boolean;
  readBacks: LogReadRequest[];
  /** The local snapshot being written, if any. */
  snapshotBeingWritten: StoredSnapshot | null;
  transfer: IncomingSnapshotTransfer | null;
  /** Progress of persisting the `normal` status after recovery; 'durable' means the core has not been notified yet. */
  recoveryWrite: 'pending' | 'durable' | null;
  /** Completed reads by id: the read index, or -1 if the read was rejected. */
  readonly readResults: Map<number, number>;
}

/** A snapshot transfer to a node. */
export interface IncomingSnapshotTransfer extends SnapshotToFetch {
  /** The snapshot being fetched; null until the sender starts serving it. */
  source: StoredSnapshot | null;
  /** Whether the snapshot is durable on the receiver, whose core has not been notified yet. */
  stored: boolean;
}

export function makeNode(id: NodeId, initial: Configuration): ClusterNode {
  return {
    id,
    initialConfiguration: initial,
    isRemoved: false,
    disk: new SimulatedDisk(),
    raft: null,
    placement: null,
    readBacks: [],
    snapshotBeingWritten: null,
    transfer: null,
    recoveryWrite: null,
    readResults: new Map(),
    get core() {
      return this.raft?.core ?? null;
    },
  };
}

/** Builds a proposal buffer from a text payload, leaving space for the entry header. */
export function createProposal(payload: string): Buffer {
  const bytes = Buffer.alloc(ENTRY_HEADER_BYTES + Buffer.byteLength(payload));
  bytes.write(payload, ENTRY_HEADER_BYTES);
  return bytes;
}

const LEADER_MESSAGE_KINDS: ReadonlySet<Message['kind']> = new Set(['append', 'heartbeat', 'commit', 'snapshotOffer']);

/**
 * Whether a message is from a second leader in the receiver's term, which a real replica's `PeerGuard` would reject.
 * This can only happen if the Raft code has been modified, as in the lessons.
 */
export function isFromSecondLeader({ term, leader }: Core, { kind, term: itsTerm, from }: Message): boolean {
  return LEADER_MESSAGE_KINDS.has(kind) && itsTerm === term && leader !== NO_NODE && leader !== from;
}
