// Exchanges status samples between peers, so that the live page on one node can show the whole cluster.

import type { Configuration, NodeId } from '../../raft/state/types.ts';
import type { ConnectionProblem } from '../../transport/types.ts';
import { Component } from '../component.ts';
import { SAMPLE_BYTES_MAX, type SampleReply, type SampleRequest } from './messages.ts';
import { sendMessage } from './wire.ts';

/** Produces and consumes status samples. Implemented by the live page's server, which defines the sample format. */
export interface SampleHandler {
  /** Returns this node's sample for a requesting peer. It must not exceed `SAMPLE_BYTES_MAX`. */
  encodeOwnSample(): Buffer;
  /** Called with the sample that `peer` sent in response to a request. The bytes have not been validated. */
  receive(peer: NodeId, sample: Buffer): void;
  /** Called when the leader (0 if unknown), the term or the state of a peer connection has changed. */
  onClusterChange(leader: NodeId, term: number): void;
}

/** Minimum interval between sample responses to one peer. Legitimate requests are at least twice as far apart. */
const RESPONSE_INTERVAL_MS_MIN = 50;

/**
 * Requests status samples from peers while someone is viewing this node's live page, and responds to their requests.
 * Samples use the existing peer connections, so they need no separate address or credentials.
 */
export class PeerMonitor extends Component {
  /** Null until the server layer has started. Sample requests are ignored until then. */
  handler: SampleHandler | null = null;
  /**
   * Peers with an outstanding sample request. Unsolicited samples are dropped, so that a peer cannot make this node
   * parse them at will.
   */
  readonly #awaitedPeers = new Set<NodeId>();
  readonly #respondedAtMs = new Map<NodeId, number>();

  /** The current cluster configuration as known to this node, including member addresses. */
  get configuration(): Configuration {
    return this.core.configurations.current;
  }

  isConnected(peer: NodeId): boolean {
    return this.context.transport.isUp(peer);
  }

  problemOf(peer: NodeId): ConnectionProblem {
    return this.context.transport.problemOf(peer);
  }

  /**
   * Requests samples from `peers`. Returns those to which a request was sent; the others are disconnected or have a
   * full send buffer.
   */
  requestSamples(peers: readonly NodeId[]): readonly NodeId[] {
    const requested: NodeId[] = [];
    this.loop.run(() => {
      for (const peer of peers)
        if (this.isConnected(peer) && sendMessage(this.context, peer, { kind: 'sampleRequest' })) requested.push(peer);
    });
    for (const peer of requested) this.#awaitedPeers.add(peer);
    return requested;
  }

  #notifyChange(): void {
    this.handler?.onClusterChange(this.core.leader, this.core.term);
  }

  override onLeaderChanged(): void {
    this.#notifyChange();
  }

  override onPeerConnected(): void {
    this.#notifyChange();
  }

  override onPeerDisconnected(): void {
    this.#notifyChange();
  }

  receive(peer: NodeId, message: SampleRequest | SampleReply): void {
    if (message.kind === 'sampleRequest') this.#sendSample(peer);
    else if (this.#awaitedPeers.delete(peer)) this.handler?.receive(peer, message.bytes);
  }

  #sendSample(peer: NodeId): void {
    const nowMs = this.context.clock.monotonicMs();
    const lastMs = this.#respondedAtMs.get(peer) ?? Number.NEGATIVE_INFINITY;
    if (this.handler === null || nowMs - lastMs < RESPONSE_INTERVAL_MS_MIN) return;
    this.#respondedAtMs.set(peer, nowMs);
    const bytes = this.handler.encodeOwnSample();
    // An oversized sample would make the peer close the connection.
    if (bytes.length <= SAMPLE_BYTES_MAX) sendMessage(this.context, peer, { kind: 'sampleReply', bytes });
  }
}
