/**
 * Keeps a client with one cluster. Otherwise two applications could each use a different one, and hold the same lock.
 *
 * - Before the client adopts a cluster id, it requests the ids of all other nodes, and fails if they differ.
 * - From then on, or from the start if the application has named its cluster, it rejects every node with another name.
 * - Another id under the same name may be a restore. It is adopted only from a configured address, and only once every
 *   other node has had the node timeout to respond with the known id.
 */
import { RaftkvError } from '../../base/errors.ts';
import { type ClientSettings, Connection } from './connection.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { ClusterIdentity } from './greeting.ts';

/** How long the check may delay the first call. A node that is down may never respond. */
const FIRST_CHECK_TIMEOUT_MS = 100;

const SAME_NAME_REMEDY =
  'Both have the same name, so a node may have kept its old data after a restore. Run `raftkv status`, which names ' +
  'that node and the next step. If the clusters are meant to be separate, list the nodes of only one.';

interface CheckEvents {
  /** The configured nodes span several clusters. May be called when the client is already using one of them. */
  onMismatch(error: RaftkvError): void;
  /** An address leads to something other than a node of the client's cluster, and is skipped. */
  onForeign(message: string): void;
  onRestore(node: Endpoint, previousId: string, id: string): void;
}

/** A connection that waits for a verdict. */
interface Candidate {
  readonly node: Endpoint;
  readonly cluster: ClusterIdentity;
  accept(): void;
  /** `isForeign` is false for a node that may yet turn out to belong to the client's cluster. */
  reject(reason: string, isForeign: boolean): void;
}

export class ClusterCheck {
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #events: CheckEvents;
  /** The connections that request the ids of the other nodes. */
  readonly #connections = new Set<Connection<never>>();
  #known: ClusterIdentity;
  /** False until the ids have been compared, and again after a mismatch, so that calls keep failing while it lasts. */
  #isListChecked = false;
  /** All connections of a client wait for the same comparison. Empty if there is none to wait for. */
  #waiting: Candidate[] = [];
  #cancelTimeout = () => {};

  constructor(endpoints: Endpoints, settings: ClientSettings, events: CheckEvents) {
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#events = events;
    this.#known = { name: settings.clusterName ?? '', id: '' };
  }

  /** Empty until the client has adopted a cluster. */
  get clusterId(): string {
    return this.#known.id;
  }

  /** Decides at once, unless the other nodes have to be asked. */
  verify(candidate: Candidate): void {
    const known = this.#known;
    const { name, id } = candidate.cluster;
    const wrongName = describeWrongName(name, known.name);
    if (wrongName !== null) {
      candidate.reject(wrongName, true);
    } else if (id === known.id && (id === '' || this.#isListChecked)) {
      if (id !== '' && name !== '') this.#known = { name, id };
      candidate.accept();
    } else if (id === '') {
      candidate.reject('the node reports no cluster id, and may not have joined yet', false);
    } else if (this.#isAnotherId(id) && !candidate.node.isConfigured) {
      candidate.reject(`the node has the cluster id ${id}, not ${known.id}`, true);
    } else if (this.#waiting.push(candidate) === 1) {
      this.#compareWithOthers(candidate);
    }
  }

  stop(): void {
    this.#endWait();
    this.#closeConnections();
  }

  #isAnotherId(id: string): boolean {
    return this.#known.id !== '' && id !== this.#known.id;
  }

  #endWait(): Candidate[] {
    this.#cancelTimeout();
    return this.#waiting.splice(0);
  }

  #closeConnections(): void {
    for (const connection of this.#connections) connection.destroy();
    this.#connections.clear();
  }

  #compareWithOthers(candidate: Candidate): void {
    this.#closeConnections();
    for (const other of this.#endpoints.all) if (other !== candidate.node) this.#requestId(other, candidate);
    if (this.#connections.size === 0) this.#adopt(candidate);
    else if (!this.#isAnotherId(candidate.cluster.id))
      this.#cancelTimeout = this.#settings.clock.after(FIRST_CHECK_TIMEOUT_MS, () => this.#adopt(candidate));
  }

  #requestId(other: Endpoint, candidate: Candidate): void {
    const connection: Connection<never> = new Connection<never>(other, this.#settings, {
      onReady: ({ name, id }) => {
        connection.destroy();
        const wrongName = describeWrongName(name, this.#settings.clusterName ?? '');
        if (wrongName !== null) return this.#events.onForeign(`${other.label}: ${wrongName}`);
        if (id === '' || id === candidate.cluster.id) return;
        if (id === this.#known.id) this.#rejectRestore(candidate, `${other.label} still has ${id}`, true);
        else if (other.standing === 'configured') this.#failWithMismatch(candidate, other, { name, id });
      },
      onClosed: ({ cause, message }) => {
        if (!this.#connections.delete(connection)) return;
        if (cause === 'not-raftkv') this.#events.onForeign(message);
        // A member that refuses the connection is running, and may well have the known id.
        const isRefusing = (cause === 'rejected' || cause === 'login-refused') && other.standing !== 'removed';
        if (isRefusing && this.#isAnotherId(candidate.cluster.id))
          this.#rejectRestore(candidate, `${other.label} refuses to report its own`, false);
        else if (this.#connections.size === 0) this.#adopt(candidate);
      },
    });
    this.#connections.add(connection);
  }

  #adopt({ node, cluster: { name, id } }: Candidate): void {
    const previous = this.#known;
    const isRestore = this.#isAnotherId(id);
    const waiting = this.#endWait();
    this.#known = { name: name || previous.name, id };
    this.#isListChecked = true;
    if (isRestore) this.#events.onRestore(node, previous.id, id);
    for (const each of waiting) this.verify(each);
  }

  #rejectRestore({ cluster: { id } }: Candidate, objection: string, isForeign: boolean): void {
    const reason = `the node has the cluster id ${id}, while ${objection}`;
    this.#closeConnections();
    for (const each of this.#endWait()) {
      if (each.cluster.id === id) each.reject(reason, isForeign);
      else this.verify(each);
    }
  }

  #failWithMismatch({ node, cluster }: Candidate, other: Endpoint, otherCluster: ClusterIdentity): void {
    const reason = `the nodes of the client belong to different clusters: ${node.label} to ${cluster.id}, ${other.label} to ${otherCluster.id}`;
    const waiting = this.#endWait();
    this.#closeConnections();
    // Two foreign nodes that disagree are no reason to stop using the known cluster.
    const isForeign = this.#isAnotherId(cluster.id);
    if (!isForeign) {
      this.#isListChecked = false;
      const remedy = otherCluster.name === cluster.name ? SAME_NAME_REMEDY : 'List the nodes of one cluster.';
      this.#events.onMismatch(new RaftkvError('CONFIG_INVALID', reason, remedy));
    }
    for (const each of waiting) each.reject(reason, isForeign);
  }
}

/** Returns null if the names are the same, or if either is unknown. */
function describeWrongName(name: string, expected: string): string | null {
  return name === '' || expected === '' || name === expected
    ? null
    : `the node belongs to cluster ${name}, not ${expected}`;
}
