import type { NodeId } from '../raft/state/types.ts';
import type { CoreCluster } from './core-cluster.ts';

export type RequestStatus = 'waiting' | 'answered' | 'responseLost' | 'refused' | 'timedOut';

/** A write as its client sees it. The node responds when it commits the entry, provided that it still leads. */
export class ClientRequest {
  readonly to: NodeId;
  readonly payload: string;
  status: RequestStatus = 'waiting';
  /** Empty until the node has responded. */
  response = '';
  readonly #cluster: CoreCluster;
  readonly #losesResponse: boolean;
  /** The index of the request's entry; 0 if the node appended none. */
  readonly #index: number;

  constructor(cluster: CoreCluster, to: NodeId, payload: string, losesResponse: boolean) {
    this.to = to;
    this.payload = payload;
    this.#cluster = cluster;
    this.#losesResponse = losesResponse;
    const { core } = cluster.node(to);
    this.#index = cluster.propose(to, payload) ? (core?.log.lastIndex ?? 0) : 0;
    if (this.#index === 0) this.status = core === null ? 'timedOut' : 'refused';
  }

  /** Call after each step of a core, and after a crash. Returns whether the request has just finished. */
  update(): boolean {
    if (this.status !== 'waiting') return false;
    const node = this.#cluster.node(this.to);
    if (node.core?.role !== 'leader') {
      this.status = 'timedOut';
      return true;
    }
    if (node.core.log.commitIndex < this.#index) return false;
    this.response = this.#cluster.registerAt(node, this.#index).outcomes.get(this.#index)?.response ?? 'ok';
    this.status = this.#losesResponse ? 'responseLost' : 'answered';
    return true;
  }

  describeOutcome(): string {
    switch (this.status) {
      case 'waiting':
        return 'waiting';
      case 'answered':
        return `response: ${this.response}`;
      case 'responseLost':
        return `response: ${this.response} (lost)`;
      case 'refused':
        return 'refused';
      case 'timedOut':
        return 'no response';
    }
  }
}
