import type { Configuration, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import { SAMPLE_BYTES_MAX, type SampleReply, type SampleRequest } from './messages.ts';
import { sendMessage } from './wire.ts';

/** Implemented by the server of the live page, which alone knows what a sample contains. */
export interface SampleHandler {
  /** Returns this node's sample, for a peer that asks: at most `SAMPLE_BYTES_MAX`. */
  describe(): Buffer;
  /** `peer` has answered `ask`. Its bytes are unchecked. */
  receive(peer: NodeId, sample: Buffer): void;
  /** The leader (0: none is known), the term or a link has changed. */
  changed(leader: NodeId, term: number): void;
}

/** A peer gets one answer in this time. Those that a watched node asks for are at least twice as far apart. */
const RESPONSE_INTERVAL_MS_MIN = 50;

/**
 * For a node at which somebody watches the whole cluster: asks its peers what they say of themselves, and answers
 * theirs. Such a sample goes over the links that exist, so it needs neither an address nor a password of its own.
 *
 *   watched node ── sampleRequest ──▶ peer
 *                ◀── sampleReply ───
 */
export class PeerMonitor extends Component {
  /** Null until the ports above are assembled: then nothing is answered. */
  handler: SampleHandler | null = null;
  /**
   * Peers that were asked and have not answered. Only they may answer, so that no peer can have this node read samples
   * at will.
   */
  readonly #awaitedPeers = new Set<NodeId>();
  readonly #respondedAtMs = new Map<NodeId, number>();

  /** The members as this node knows them, with their addresses. */
  get configuration(): Configuration {
    return this.core.configurations.current;
  }

  isLinked(peer: NodeId): boolean {
    return this.parts.transport.isUp(peer);
  }

  /** Why there is no link to `peer`; may be empty. */
  problemOf(peer: NodeId): string {
    return this.parts.transport.problemOf(peer).problem;
  }

  /** Asks for the samples of `peers`. Returns those that were asked: to the others there is no link, or it is full. */
  ask(peers: readonly NodeId[]): readonly NodeId[] {
    const requested: NodeId[] = [];
    this.loop.run(() => {
      for (const peer of peers)
        if (this.isLinked(peer) && sendMessage(this.parts, peer, { kind: 'sampleRequest' })) requested.push(peer);
    });
    for (const peer of requested) this.#awaitedPeers.add(peer);
    return requested;
  }

  #notifyChange(): void {
    this.handler?.changed(this.core.leader, this.core.term);
  }

  override leaderChanged(): void {
    this.#notifyChange();
  }

  override linkUp(): void {
    this.#notifyChange();
  }

  override peerDisconnected(): void {
    this.#notifyChange();
  }

  receive(peer: NodeId, message: SampleRequest | SampleReply): void {
    if (message.kind === 'sampleRequest') this.#sendSample(peer);
    else if (this.#awaitedPeers.delete(peer)) this.handler?.receive(peer, message.bytes);
  }

  #sendSample(peer: NodeId): void {
    const nowMs = this.parts.clock.monotonicMs();
    const lastMs = this.#respondedAtMs.get(peer) ?? Number.NEGATIVE_INFINITY;
    if (this.handler === null || nowMs - lastMs < RESPONSE_INTERVAL_MS_MIN) return;
    this.#respondedAtMs.set(peer, nowMs);
    const bytes = this.handler.describe();
    // The peer would close the link if the sample were longer.
    if (bytes.length <= SAMPLE_BYTES_MAX) sendMessage(this.parts, peer, { kind: 'sampleReply', bytes });
  }
}
