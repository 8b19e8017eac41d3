import type { Logger } from '../base/logger.ts';
import type { Config } from '../config/schema.ts';

/**
 * One node, without the process around it: how to start it, how it reports its state, how to stop it. `run-node.ts`
 * builds the real one. Nothing in this folder handles signals, ends the process or writes to its output.
 */

export type NodeEvent =
  /** All ports are open. */
  | { readonly kind: 'listening' }
  /** This node learned of another leader; 0 if it knows none. */
  | { readonly kind: 'leaderChanged'; readonly leader: number; readonly term: number }
  /** This node can serve: it has applied up to a commit index confirmed since its start. */
  | { readonly kind: 'serving' }
  /** The cluster has removed this node: its work is done, and it should stop. */
  | { readonly kind: 'removed' }
  /**
   * This node can't go on, for example after a failed sync. It sends
   * nothing more to other nodes. Its process ends, or abandons it.
   */
  | { readonly kind: 'fatal'; readonly error: unknown };

export interface NodeContext {
  /** A newcomer: it waits to be added to the cluster of the other nodes, and never forms one. */
  readonly join: boolean;
  /** See `InitialCluster`: a new cluster begins sooner. */
  readonly isUnknown?: boolean;
  readonly logger: Logger;
  /** Aborted if the node is to stop before it has started: it need not wait for a name or a data directory. */
  readonly interrupted: AbortSignal;
  onEvent(event: NodeEvent): void;
}

export interface RunningNode {
  /** Reads passwords and certificates again. What is wrong is logged, and the old stays in force. */
  reload(): void;
  /** Hands over leadership, stops accepting, answers pending requests, closes the files. */
  stop(): Promise<void>;
  /** After a fatal event, instead of `stop`: closes ports, links and files, and answers no pending request. */
  abandon(): Promise<void>;
}

/** Resolves once all ports are open; rejects, with everything closed again, if the node can't start. */
export type RunNode = (config: Config, nodeId: number, context: NodeContext) => Promise<RunningNode>;
