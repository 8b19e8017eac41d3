// The set of current peers, each with its main connection and its snapshot connection.

import { describeRefusal, type Refusal, removedRefusal } from './handshake.ts';
import {
  type ConnectionStats,
  PeerConnection,
  type PeerConnectionContext,
  type PeerConnectionOwner,
} from './peer-connection.ts';
import type { PeerSocket } from './peer-socket.ts';
import type { PeerAddress, TransportEvents } from './types.ts';

/** Statistics of a peer's main connection, with those of its snapshot connection in `bulk`. */
export interface PeerStats extends ConnectionStats {
  readonly peer: number;
  /** The peer's incarnation on its most recent main connection, or 0 if it has never connected. */
  readonly incarnation: number;
  readonly bulk: ConnectionStats;
}

interface PeerContext extends PeerConnectionContext {
  readonly events: TransportEvents;
}

/**
 * A peer with its main connection and its snapshot connection (`bulk`). The snapshot connection is dialed by the same
 * side once the main connection is up, and is closed when the main connection is lost.
 */
export class Peer {
  readonly main: PeerConnection;
  readonly bulk: PeerConnection;
  #address: PeerAddress;
  /** Whether the next dial uses the fallback address, because the last dial to the primary address failed. */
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
        events.onPeerConnected(id, socket.peerClusterId, socket.protocolMax);
        if (this.main.isUp) this.bulk.open();
      },
      onLost: () => {
        this.bulk.drop(new Error('the main connection was lost'));
        events.onPeerDisconnected(id);
      },
      onFrame: (frame) => events.onFrame(id, frame),
      onRefused({ code, text }) {
        if (code === 'removed') events.onRemovalNotice(id);
        else if (code === 'history' || code === 'cloned') events.onForeignPeer(id, describeRefusal({ code, text }));
      },
    };
    const bulkOwner: PeerConnectionOwner = {
      address: () => this.#dialAddress,
      // The main connection is up, so the address is correct and there is no need to switch to the fallback.
      onDialFailed() {},
      onUp: () => events.onSnapshotConnectionUp(id),
      onLost() {},
      onFrame: (frame) => events.onSnapshotFrame(id, frame),
      onRefused() {},
    };
    this.main = new PeerConnection(id, 'main', mainOwner, context);
    this.bulk = new PeerConnection(id, 'bulk', bulkOwner, context);
  }

  get #dialAddress(): PeerAddress {
    const { fallback } = this.#address;
    return this.#usesFallback && fallback !== undefined ? { ...this.#address, ...fallback } : this.#address;
  }

  /** Closes both connections and reconnects. */
  reconnect(cause: Error): void {
    this.bulk.drop(cause);
    this.main.reconnect(cause);
  }

  /**
   * Adopts an incoming socket as the main or snapshot connection. Returns false if the caller must close it instead.
   */
  adopt(socket: PeerSocket): boolean {
    // A snapshot connection requires the main connection, which may have been lost in the meantime.
    if (socket.channel === 'bulk' && !this.main.isUp) return false;
    this[socket.channel].adopt(socket);
    return true;
  }

  /** Sets the address for future dials. Established connections stay up, since they already reach the right node. */
  updateAddress(address: PeerAddress): void {
    if (addressKey(address) === addressKey(this.#address)) return;
    this.#address = address;
    this.#usesFallback = false;
    if (!this.main.isUp) this.main.reconnect(new Error('the address of the peer has changed'));
  }

  /** Closes both connections after flushing their queued frames, and sends `reason` on the main connection. */
  async release(reason: Refusal | null): Promise<void> {
    await Promise.all([this.bulk.release(null), this.main.release(reason)]);
  }

  stats(): PeerStats {
    const { main, bulk } = this;
    return { peer: this.#address.id, incarnation: main.incarnation, ...main.stats(), bulk: bulk.stats() };
  }
}

/** The current peers and their connections. */
export class PeerSet {
  readonly #context: PeerContext;
  readonly #peers = new Map<number, Peer>();
  /** One promise per released peer whose last frames are still being flushed. */
  readonly #closesInFlight = new Set<Promise<void>>();
  /** Peers whose main connection has been released but whose disconnect has not been reported yet, oldest first. */
  #unreportedDisconnects: number[] = [];
  #isStopped = false;

  constructor(base: Omit<PeerContext, 'flushDisconnectEvents'>) {
    this.#context = { ...base, flushDisconnectEvents: () => this.#reportPendingDisconnects() };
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
   * Disconnects the peers that the handshake would now refuse, and tells them why. Otherwise a main connection could
   * stay up while its snapshot connection is refused on every reconnect, leaving the peer waiting forever for a
   * snapshot.
   */
  disconnectRefusedPeers(): void {
    for (const [id, peer] of this.#peers) {
      const { recheckedRefusal: currentRefusal } = peer.main;
      if (currentRefusal === null) continue;
      this.#releasePeer(id, peer, currentRefusal);
      peer.main.open();
    }
  }

  /** Closes all connections immediately and reconnects. */
  reconnect(cause: Error): void {
    for (const peer of [...this.#peers.values()]) peer.reconnect(cause);
  }

  /** Closes all connections after flushing their queued frames. No further disconnects are reported. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#unreportedDisconnects = [];
    for (const [id, peer] of this.#peers) this.#releasePeer(id, peer, null);
    await Promise.all(this.#closesInFlight);
  }

  stats(): PeerStats[] {
    return [...this.#peers.values()].map((peer) => peer.stats());
  }

  /** Reports pending disconnects. Peers are dequeued one at a time, because a handler may release more peers. */
  #reportPendingDisconnects(): void {
    for (let lost = this.#unreportedDisconnects.shift(); lost !== undefined; lost = this.#unreportedDisconnects.shift())
      this.#context.events.onPeerDisconnected(lost);
  }

  /** Closes both connections to a peer. If it was connected, the disconnect is reported asynchronously. */
  #releasePeer(id: number, peer: Peer, reason: Refusal | null): void {
    if (peer.main.isUp && !this.#isStopped) {
      if (this.#unreportedDisconnects.length === 0)
        this.#context.clock.endOfIteration(() => this.#reportPendingDisconnects());
      this.#unreportedDisconnects.push(id);
    }
    const closed = peer.release(reason);
    this.#closesInFlight.add(closed);
    void closed.then(() => this.#closesInFlight.delete(closed));
  }
}

function addressKey({ host, port, fallback }: PeerAddress): string {
  return `${host} ${port} ${fallback?.host} ${fallback?.port}`;
}
