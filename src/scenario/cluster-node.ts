import type { LeaderPlacement } from '../placement/leader-placement.ts';
import type { Raft } from '../raft/raft.ts';
import type { Core } from '../raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../raft/state/entry.ts';
import {
  type Configuration,
  type Message,
  NO_NODE,
  type NodeId,
  type ReadBack,
  type WantSnapshot,
} from '../raft/state/types.ts';
import type { CheckedNode } from './cluster-checks.ts';
import { SimulatedDisk, type StoredSnapshot } from './simulated-disk.ts';

/** One node of a `CoreCluster`: its core while it runs, its disk, and what is under way between the two. */
export interface ClusterNode extends CheckedNode {
  raft: Raft | null;
  /** Watches `raft`, as on a real node. */
  placement: LeaderPlacement | null;
  /** What it takes the cluster for while its log and snapshots say nothing. */
  initial: Configuration;
  /** It was told that it is no member any more. */
  isRemoved: boolean;
  readBacks: ReadBack[];
  /** A snapshot of its own state, which is not durable yet. */
  saving: StoredSnapshot | null;
  transfer: Transfer | null;
  /** It is to remember that it is a member now: that is on its way to the disk, or there and the core has not heard. */
  recoveryWrite: 'pending' | 'durable' | null;
  /** Reads that were answered, newest last: the index, or -1 for a refusal. */
  readonly readResults: Map<number, number>;
}

/** A snapshot on its way to a node. */
export interface Transfer extends WantSnapshot {
  /** What is fetched, once the sender has begun to give it. */
  source: StoredSnapshot | null;
  /** All of it is here and durable, but the core has not heard of it. */
  stored: boolean;
}

export function makeNode(id: NodeId, initial: Configuration): ClusterNode {
  return {
    id,
    initial,
    isRemoved: false,
    disk: new SimulatedDisk(),
    raft: null,
    placement: null,
    readBacks: [],
    saving: null,
    transfer: null,
    recoveryWrite: null,
    readResults: new Map(),
    get core() {
      return this.raft?.core ?? null;
    },
  };
}

/** A payload as a proposer hands it over: with room for the header. */
export function batchOf(payload: string): Buffer {
  const bytes = Buffer.alloc(ENTRY_HEADER_BYTES + payload.length);
  bytes.write(payload, ENTRY_HEADER_BYTES, 'latin1');
  return bytes;
}

const LEADER_MESSAGE_KINDS: ReadonlySet<Message['kind']> = new Set(['append', 'heartbeat', 'commit', 'snapshotOffer']);

/**
 * What the `PeerGuard` of a replica refuses before its core sees it: a node stays with the leader of its term that it
 * heard first. There is no second one, unless the code was changed.
 */
export function isFromSecondLeader({ term, leader }: Core, { kind, term: itsTerm, from }: Message): boolean {
  return LEADER_MESSAGE_KINDS.has(kind) && itsTerm === term && leader !== NO_NODE && leader !== from;
}
