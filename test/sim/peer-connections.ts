import { FIRST_LEVEL } from '../../src/base/versions.ts';
import type { LocalIdentity, Refusal } from '../../src/transport/handshake.ts';
import type { TransportEvents } from '../../src/transport/types.ts';
import type { Incarnation } from './incarnation.ts';

/** The building blocks of the simulated network: each node's port, and the peer connections between ports. */

/** `bulk` is the snapshot connection, which carries large, low-priority transfers between two nodes. */
export type ChannelName = 'main' | 'bulk';

interface Frame {
  readonly bytes: Buffer;
  /** The sender's buffers, which it must not modify. */
  readonly parts: readonly Buffer[];
}

export interface Chunk {
  readonly frames: Frame[];
  readonly bytes: number;
  /** Whether the receiver relies on exactly-once, in-order delivery of this frame. */
  readonly needsExactlyOnce: boolean;
}

/** The receiving state of one end of a peer connection. */
export interface Side {
  readonly port: Port;
  up: boolean;
  /** The arrival time of the last data in flight to this end. Data sent later arrives after it. */
  lastArrivalMs: number;
  bytesInFlight: number;
  readonly held: Chunk[];
}

export class PeerConnection {
  readonly channel: ChannelName;
  readonly sides: readonly [Side, Side];
  broken = false;

  constructor(channel: ChannelName, sides: readonly [Side, Side]) {
    this.channel = channel;
    this.sides = sides;
  }

  sideOf(port: Port): Side {
    return this.sides[0].port === port ? this.sides[0] : this.sides[1];
  }

  remoteSideOf(port: Port): Side {
    return this.sides[0].port === port ? this.sides[1] : this.sides[0];
  }
}

interface Channel {
  readonly connections: Map<number, PeerConnection>;
  /** The frames that the current callback has sent so far, by peer. */
  readonly open: Map<number, { readonly event: number; readonly chunk: Chunk & { bytes: number } }>;
}

/** The network as one incarnation of one node sees it. */
export class Port {
  readonly incarnation: Incarnation;
  events: TransportEvents | null = null;
  /** The peers that this node connects to, and the nodes that it knows to be removed. */
  peers: ReadonlySet<number>;
  removed: ReadonlySet<number> = new Set();
  /** The cluster id in the node's data directory; empty if it has none yet. */
  clusterId: string;
  /** The cluster level, as reported by the node. */
  level = FIRST_LEVEL;
  /** Whether the node has closed a connection because of an entry that it does not support. */
  isBehindLevel = false;
  /** Why the last connection attempt was refused by either end, by peer. */
  readonly refusals = new Map<number, Refusal>();
  readonly main: Channel = { connections: new Map(), open: new Map() };
  readonly bulk: Channel = { connections: new Map(), open: new Map() };

  constructor(incarnation: Incarnation, peers: readonly number[], clusterId: string) {
    this.incarnation = incarnation;
    this.clusterId = clusterId;
    this.peers = new Set(peers);
  }

  get id(): number {
    return this.incarnation.nodeId;
  }

  /**
   * Returns why this end refuses a connection with `other`, or null if it accepts. Each end runs the handshake code of
   * its own version. The node with the higher id dials.
   */
  refusalOf(other: Port, channel: ChannelName): Refusal | null {
    const { checkHello, decodeHello } = this.incarnation.binary;
    const hello = decodeHello(other.incarnation.binary.encodeHello(other.#identity(), this.id, channel));
    return checkHello(hello, this.#identity(), this.id > other.id ? { id: other.id, channel } : null);
  }

  #identity(): LocalIdentity {
    return {
      selfId: this.id,
      clusterName: 'simulated',
      clusterId: this.clusterId,
      incarnation: 1,
      level: this.level,
      isPeer: (id) => this.peers.has(id),
      isRemoved: (id) => this.removed.has(id),
      isIdInUse: () => false,
    };
  }

  /** Whether this end considers the connection to `peer` established. */
  isUp(channel: ChannelName, peer: number): boolean {
    return this[channel].connections.get(peer)?.sideOf(this).up === true;
  }
}

export const CHANNELS: readonly ChannelName[] = ['main', 'bulk'];
