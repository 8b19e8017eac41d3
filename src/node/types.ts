import type { Logger } from '../base/logger.ts';
import type { Config } from '../config/schema.ts';

/**
 * The interface of a node, independent of the process that hosts it: how it starts, reports its state and stops.
 * `run-node.ts` has the implementation. Nothing in this directory handles signals, exits the process or writes to
 * standard output.
 */

/** The cluster as a node knows it. Both lists are empty until the node has joined one. */
export interface Membership {
  readonly voters: readonly number[];
  /** The voters and the learners. */
  readonly members: readonly number[];
}

export type NodeEvent =
  /** All ports are open, except for an optional HTTP port that was taken. */
  | ({ readonly kind: 'listening'; readonly skipsHttpPort?: boolean } & Partial<Membership>)
  /** The leader known to this node has changed. `leader` is 0 if none is known. */
  | { readonly kind: 'leaderChanged'; readonly leader: number; readonly term: number }
  /** The node can serve requests: it has applied the log up to a commit index confirmed since it started. */
  | ({ readonly kind: 'serving' } & Partial<Membership>)
  /** The node has been removed from the cluster and should stop. */
  | { readonly kind: 'removed' }
  /**
   * The node cannot continue, for example after a failed fsync, and sends nothing more to its peers. The host must exit
   * or call `abandon`.
   */
  | { readonly kind: 'fatal'; readonly error: unknown };

export interface NodeContext {
  /** Whether the node waits to be added to an existing cluster instead of bootstrapping a new one. */
  readonly join: boolean;
  /** Whether `raftkv node` was run directly, rather than by `spawn` or an application. */
  readonly isStandalone?: boolean;
  /** Whether no existing cluster can know this node, which lets it bootstrap without waiting; see `InitialCluster`. */
  readonly hasFreshAddresses?: boolean;
  readonly logger: Logger;
  /** Aborted to cancel startup, so that the node stops waiting for DNS or for its data directory. */
  readonly interrupted: AbortSignal;
  onEvent(event: NodeEvent): void;
}

export interface RunningNode {
  /** Reloads passwords and certificates. On an error, logs it and keeps using the previous ones. */
  reload(): void;
  /** Shuts down gracefully: transfers leadership, stops accepting clients, drains requests and closes files. */
  stop(): Promise<void>;
  /** Replaces `stop` after a fatal event: closes ports, connections and files without answering pending requests. */
  abandon(): Promise<void>;
}

/** Starts a node. Resolves once all ports are open; if startup fails, closes everything and rejects. */
export type RunNode = (config: Config, nodeId: number, context: NodeContext) => Promise<RunningNode>;
