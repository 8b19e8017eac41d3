import type { ReplicaStatus } from '../replica/replica.ts';
import type { LogFrame } from '../server/admin/log-frames.ts';

/** The archiver's view of a cluster. The CLI implements it over the nodes' admin ports. */
export interface Source {
  /** Requests the status of every node. Never rejects. */
  survey(): Promise<Survey>;
}

export interface Survey {
  /** Empty if no node responded with one. */
  readonly clusterId: string;
  /** The nodes that responded and have this cluster id. */
  readonly nodes: readonly SourceNode[];
  /** One line for each of the other nodes, with the reason. */
  readonly failures: readonly string[];
  /** Why no node sent its status, unless that is just an outage. */
  readonly mistake?: 'WRONG_CLUSTER' | 'TLS_REFUSED' | 'ACCESS_REFUSED' | 'certificateDenied' | undefined;
  /** The leader's wall clock, rounded down to seconds; 0 if no leader responded. */
  readonly leaderTimeMs: number;
}

export const NO_SURVEY: Survey = { clusterId: '', nodes: [], failures: [], leaderTimeMs: 0 };

/** A node as of a survey. Its methods reject with `SourceError` for any failure of the node or the network. */
export interface SourceNode
  extends Pick<ReplicaStatus, 'commitIndex' | 'appliedIndex' | 'firstLogIndex' | 'lastLogIndex' | 'snapshotIndex'> {
  readonly id: number;
  readonly isLeader: boolean;
  /** Streams the log until `signal` is aborted. */
  streamLog(fromIndex: number, signal: AbortSignal): AsyncIterable<LogFrame>;
  /** Downloads the snapshot that the node has on disk, or has it take a new one. */
  downloadSnapshot(which: 'stored' | 'new', signal: AbortSignal): AsyncIterable<Buffer>;
}

export class SourceError extends Error {}

/** The highest index that any surveyed node knows to be committed. */
export function commitIndexOf({ nodes }: Pick<Survey, 'nodes'>): number {
  return Math.max(0, ...nodes.map(({ commitIndex }) => commitIndex));
}
