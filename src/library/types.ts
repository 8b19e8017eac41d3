/**
 * Public types of `startNode` and `startCluster`. They are separate from the implementation so that applications do not
 * have to load the server's type declarations.
 */
import type { Logger } from '../base/logger.ts';
import type { ConnectOptions, RaftkvClient } from '../client/api.ts';
import type { ClusterConfig } from '../config/cluster-config.ts';

export interface NodeOptions {
  /** The id of this node in the configuration. */
  readonly id: number;
  /** The path of cluster.json, or its contents as an object. Environment variables do not override it. */
  readonly config: string | ClusterConfig;
  /** Wait to be added to an existing cluster instead of bootstrapping a new one. */
  readonly join?: boolean | undefined;
  /** Receives the node's log messages. A pino logger works. By default, nothing is logged. */
  readonly logger?: Logger | undefined;
  /** Cancels startup; `startNode` then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** A node running in this process. */
export interface LocalNode {
  readonly id: number;
  /** The id of the current leader as known to this node, or null. */
  readonly leader: number | null;
  /**
   * Resolves when the node is ready: it is connected to a majority and has caught up. Rejects if it shuts down first.
   */
  readonly serving: Promise<void>;
  /**
   * Resolves when the node has shut down, after `close` or after its removal from the cluster. Rejects with a
   * RaftkvError on a fatal error, such as a failed disk write. Either way, its ports are closed and it can be started
   * again.
   */
  readonly ended: Promise<void>;
  /**
   * Transfers leadership, completes pending requests, and closes ports and files. Does not reject if the node has
   * already failed.
   */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface ClusterOptions {
  /** The number of nodes, from 1 to 7. Default: 3. */
  readonly nodes?: number | undefined;
  /** Settings for all nodes, as in cluster.json. */
  readonly settings?: Omit<ClusterConfig, 'cluster' | 'dataDir' | 'nodes' | 'tls' | 'authFile' | 'archive'> | undefined;
}

/** A cluster of local processes with temporary data, for tests. */
export interface LocalCluster {
  /**
   * Each node's client address, such as `127.0.0.1:20001`, in order of node id, starting at 1. Pass them to `connect`
   * or to any memcached client.
   */
  readonly addresses: readonly string[];
  /**
   * Each node's HTTP address, such as `127.0.0.1:20004`, in the same order. `startCluster` always sets it. It is
   * optional so that a test double can omit it.
   */
  readonly httpAddresses?: readonly string[];
  /** The path of its cluster.json, for `raftkv` commands. */
  readonly configFile: string;
  /** Returns a client that is closed together with the cluster. */
  connect(options?: Omit<ConnectOptions, 'nodes'>): RaftkvClient;
  /** Resolves with the leader's id once there is a leader. A paused node does not count. */
  leader(): Promise<number>;
  /** Kills a node with SIGKILL and resolves when it has exited. Its data is kept. */
  kill(id: number): Promise<void>;
  /**
   * Freezes a node, like a hung machine: its connections stay open, but it does not respond. A paused node
   * can still be killed or restarted. Does nothing if the node is already paused.
   * @throws RaftkvError NODE_ENDED if the node has exited
   */
  pause(id: number): Promise<void>;
  /**
   * Lets a paused node continue, without waiting for it to catch up. Does nothing if the node is not paused.
   * @throws RaftkvError NODE_ENDED if the node has exited
   */
  resume(id: number): Promise<void>;
  /** Restarts a node, killing it first if necessary. Resolves when it is ready, which requires a majority. */
  restart(id: number): Promise<void>;
  /** Returns the tail of each node's log. */
  log(): string;
  /** Kills all nodes and removes their data. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}
