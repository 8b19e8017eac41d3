import type { PeerSocket } from './connection.ts';
import { type Refusal, removedRefusal } from './handshake.ts';
import {
  type ConnectionStats,
  PeerConnection,
  type PeerConnectionContext,
  type PeerConnectionOwner,
} from './peer-connection.ts';
import type { PeerAddress, TransportEvents } from './types.ts';

/** The statistics of the main link and, in `bulk`, those of the bulk link. */
export interface PeerStats extends ConnectionStats {
  readonly peer: number;
  /** The peer's incarnation on its last main link; 0 before the first. */
  readonly incarnation: number;
  readonly bulk: ConnectionStats;
}

interface PeerContext extends PeerConnectionContext {
  readonly events: TransportEvents;
}

/**
 * A peer and its two links. The bulk link is only up while the main link is: the same end dials it when the main link
 * is up, and it is closed when the main link is lost.
 */
export class Peer {
  readonly main: PeerConnection;
  readonly bulk: PeerConnection;
  #address: PeerAddress;
  /** The last dial at the first address has failed, so the other one is next. */
  #usesFallback = false;

  constructor(address: PeerAddress, context: PeerContext) {
    const { id } = address;
    const { events } = context;
    this.#address = address;
    const mainOwner: PeerConnectionOwner = {
      address: () => this.#dialAddress,
      onDialFailed: () => {
        this.#usesFallback = !this.#usesFallback;
      },
      onUp: (socket) => {
        events.onLinkUp(id, socket.peerClusterId, socket.newestSpoken);
        if (this.main.isUp) this.bulk.open();
      },
      onLost: () => {
        this.bulk.drop(new Error('the main link was lost'));
        events.onLinkLost(id);
      },
      onFrame: (frame) => events.onFrame(id, frame),
      onRefused({ code, text }) {
        if (code === 'removed') events.onSaysRemoved(id);
        else if (code === 'history' || code === 'cloned') events.onForeignPeer(id, text);
      },
    };
    const bulkOwner: PeerConnectionOwner = {
      address: () => this.#dialAddress,
      // The main link stands, so its address is right.
      onDialFailed() {},
      onUp: () => events.onBulkUp(id),
      onLost() {},
      onFrame: (frame) => events.onBulkFrame(id, frame),
      onRefused() {},
    };
    this.main = new PeerConnection(id, 'main', mainOwner, context);
    this.bulk = new PeerConnection(id, 'bulk', bulkOwner, context);
  }

  get #dialAddress(): PeerAddress {
    const { fallback } = this.#address;
    return this.#usesFallback && fallback !== undefined ? { ...this.#address, ...fallback } : this.#address;
  }

  /** Closes both links and makes them again. */
  reconnect(cause: Error): void {
    this.bulk.drop(cause);
    this.main.reconnect(cause);
  }

  /** Makes an accepted connection of this peer one of its links. Returns false if it must be closed instead. */
  adopt(socket: PeerSocket): boolean {
    if (socket.channel === 'main') {
      this.main.adopt(socket);
      return true;
    }
    // A bulk connection belongs to a main link, which may have been lost.
    if (!this.main.isUp) return false;
    this.bulk.adopt(socket);
    return true;
  }

  /** From now on the peer is dialed at `address`. Links that stand lead to the same node, wherever it is, and stay. */
  updateAddress(address: PeerAddress): void {
    if (addressKey(address) === addressKey(this.#address)) return;
    this.#address = address;
    this.#usesFallback = false;
    if (!this.main.isUp) this.main.reconnect(new Error('the peer has another address'));
  }

  /** Closes both links after the sent frames, and `reason` on the main link, were written. */
  async release(reason: Refusal | null): Promise<void> {
    await Promise.all([this.bulk.release(null), this.main.release(reason)]);
  }

  stats(): PeerStats {
    const { main, bulk } = this;
    return { peer: this.#address.id, incarnation: main.incarnation, ...main.stats(), bulk: bulk.stats() };
  }
}

/** The present peers and their links. */
export class PeerSet {
  readonly #context: PeerContext;
  readonly #peers = new Map<number, Peer>();
  /** The released links whose last frames are still being written. */
  readonly #closing = new Set<Promise<void>>();
  /** The peers whose main link was released and not reported as lost yet, in this order. */
  #released: number[] = [];
  #isStopped = false;

  constructor(base: Omit<PeerContext, 'beforeUp'>) {
    this.#context = { ...base, beforeUp: () => this.#reportReleased() };
  }

  get(id: number): Peer | undefined {
    return this.#peers.get(id);
  }

  /** See `Transport.setPeers`. */
  set(wanted: readonly PeerAddress[], removedIds: ReadonlySet<number>): void {
    if (this.#isStopped) return;
    const { selfId } = this.#context.local;
    const addresses = new Map(wanted.filter(({ id }) => id !== selfId).map((address) => [address.id, address]));
    for (const [id, peer] of [...this.#peers]) {
      if (addresses.has(id)) continue;
      this.#peers.delete(id);
      this.#releasePeer(id, peer, removedIds.has(id) ? removedRefusal(id) : null);
    }
    for (const [id, address] of addresses) {
      const known = this.#peers.get(id);
      if (known === undefined) {
        const peer = new Peer(address, this.#context);
        this.#peers.set(id, peer);
        peer.main.open();
      } else known.updateAddress(address);
    }
  }

  /**
   * Closes the links of the peers that would be refused by now, and tells them why. Otherwise a main link could outlive
   * its bulk link, which is refused when it is made again, and the peer would wait for a snapshot for ever.
   */
  recheck(): void {
    for (const [id, peer] of this.#peers) {
      const { currentRefusal } = peer.main;
      if (currentRefusal === null) continue;
      this.#releasePeer(id, peer, currentRefusal);
      peer.main.open();
    }
  }

  /** Closes all links at once and makes them again. */
  reconnect(cause: Error): void {
    for (const peer of [...this.#peers.values()]) peer.reconnect(cause);
  }

  /** Closes all links after the sent frames were written. Reports no further losses. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#released = [];
    for (const [id, peer] of this.#peers) this.#releasePeer(id, peer, null);
    await Promise.all(this.#closing);
  }

  stats(): PeerStats[] {
    return [...this.#peers.values()].map((peer) => peer.stats());
  }

  /** Takes the peers from the list one by one, because a report may release further links. */
  #reportReleased(): void {
    for (let lost = this.#released.shift(); lost !== undefined; lost = this.#released.shift())
      this.#context.events.onLinkLost(lost);
  }

  /** Closes both links of a peer. If it was up, its loss is reported, but only after this callback has returned. */
  #releasePeer(id: number, peer: Peer, reason: Refusal | null): void {
    if (peer.main.isUp && !this.#isStopped) {
      if (this.#released.length === 0) this.#context.clock.endOfTurn(() => this.#reportReleased());
      this.#released.push(id);
    }
    const closed = peer.release(reason);
    this.#closing.add(closed);
    void closed.then(() => this.#closing.delete(closed));
  }
}

function addressKey({ host, port, fallback }: PeerAddress): string {
  return `${host} ${port} ${fallback?.host} ${fallback?.port}`;
}
