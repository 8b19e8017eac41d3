/**
 * Detects a node list that spans different clusters. Two applications with such a list could each use a different
 * cluster, and hold the same lock. Whenever the client sees a new cluster id, it requests the ids of all other nodes.
 */
import { RaftkvError } from '../../base/errors.ts';
import { type ClientSettings, Connection } from './connection.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';

/** How long the check may delay the first call. A node that is down may never respond. */
const CHECK_TIMEOUT_MS = 100;

export class ClusterCheck {
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #onMismatch: (error: RaftkvError) => void;
  readonly #connections = new Set<Connection<never>>();
  /** Changes when the cluster is restored or recovered. */
  #clusterId = '';
  /** All connections of a client wait for the same check. */
  #verifiedCallbacks: (() => void)[] = [];
  /** Null unless connections have to wait. */
  #cancelWait: (() => void) | null = null;

  /** `onMismatch` may be called after the wait is over, when the client is already using a node. */
  constructor(endpoints: Endpoints, settings: ClientSettings, onMismatch: (error: RaftkvError) => void) {
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#onMismatch = onMismatch;
  }

  /** Calls back when the client may use `node`: immediately if its cluster id has already been checked. */
  verify(node: Endpoint, clusterId: string, onVerified: () => void): void {
    if (clusterId !== '' && clusterId !== this.#clusterId) {
      this.stop();
      this.#clusterId = clusterId;
      for (const other of this.#endpoints.all) if (other !== node) this.#compareClusterIds(node, other);
      if (this.#connections.size > 0)
        this.#cancelWait = this.#settings.clock.after(CHECK_TIMEOUT_MS, () => this.#runVerifiedCallbacks());
    }
    this.#verifiedCallbacks.push(onVerified);
    if (this.#cancelWait === null) this.#runVerifiedCallbacks();
  }

  stop(): void {
    this.#endWait();
    for (const connection of this.#connections) connection.destroy();
    this.#connections.clear();
  }

  #endWait(): void {
    this.#cancelWait?.();
    this.#cancelWait = null;
  }

  #runVerifiedCallbacks(): void {
    this.#endWait();
    for (const onVerified of this.#verifiedCallbacks.splice(0)) onVerified();
  }

  #compareClusterIds(node: Endpoint, other: Endpoint): void {
    const connection: Connection<never> = new Connection<never>(other, this.#settings, {
      onReady: (otherId) => {
        connection.destroy();
        if (otherId === '' || otherId === this.#clusterId) return;
        const error = new RaftkvError(
          'CONFIG_INVALID',
          `the nodes of the client belong to different clusters: ${node.label} to ${this.#clusterId}, ${other.label} to ${otherId}`,
          'List the nodes of one cluster.',
        );
        this.#clusterId = '';
        this.#verifiedCallbacks = [];
        this.stop();
        this.#onMismatch(error);
      },
      onClosed: () => {
        if (this.#connections.delete(connection) && this.#connections.size === 0) this.#runVerifiedCallbacks();
      },
    });
    this.#connections.add(connection);
  }
}
