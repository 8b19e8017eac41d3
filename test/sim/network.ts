import { RaftkvError } from '../../src/base/errors.ts';
import { MESSAGE_KIND_CODES } from '../../src/replica/peers/wire.ts';
import type { Refusal } from '../../src/transport/handshake.ts';
import { NO_PROBLEM, type PeerAddress, type Transport, type TransportEvents } from '../../src/transport/types.ts';
import type { Random } from '../support/random.ts';
import { type Binary, older } from './binaries.ts';
import type { Incarnation } from './incarnation.ts';
import { CHANNELS, type ChannelName, type Chunk, PeerConnection, Port, type Side } from './peer-connections.ts';
import type { World } from './world.ts';

/**
 * Simulates peer connections with the guarantees of `Transport`: frames arrive complete, once and in order, or the
 * connection breaks. As with TCP, a partitioned direction holds the data until the partition heals or the connection
 * times out. On a lossy network, connections break often. Such a network also duplicates and reorders frames, because
 * Raft must tolerate that; proposals and the messages about access are exempt, because they rely on the guarantees.
 *
 *   send ─▶ chunk (what one callback sends) ─ delay ─▶ partitioned? held : onFrame … of the other side, in one callback
 *
 * Each pair of nodes has a main connection and a snapshot (`bulk`) connection, which is dialed once the main one is
 * established and can fail independently. Two nodes stay connected while each considers the other a peer. A node that
 * knows that the other was removed refuses the connection with that reason.
 */

/** Failure probabilities for each chunk that is sent. */
interface Losses {
  /** The probability that the connection breaks and loses the data in flight. */
  readonly breaks: number;
  readonly duplicated: number;
  readonly reordered: number;
}

export interface NetworkOptions extends Losses {
  readonly delayMs: { readonly min: number; readonly max: number };
  readonly redialMs: number;
  /** The idle time after which one end considers the connection lost. */
  readonly idleTimeoutMs: number;
  /** Frames are rejected while more than this many bytes are in flight in one direction. */
  readonly bufferBytesMax: number;
  readonly bulk: BulkOptions;
}

export interface BulkOptions extends Losses {
  /** How much slower the snapshot connection is than the main connection. */
  readonly slowness: number;
}

/** How soon a node redials after it was refused as unknown (`TransportLimits.refusedRedialMs`). */
const REFUSED_REDIAL_MS = 800;

const EXACTLY_ONCE_CODES = (['proposal', 'accessReport', 'accessAgreement'] as const).map(
  (kind) => MESSAGE_KIND_CODES[kind],
);

export class Network {
  lossy = true;
  delayFactor = 1;
  /** A steady one-way delay on top of the random one. */
  extraDelayMs: (from: number, to: number) => number = () => 0;
  readonly #world: World;
  readonly #random: Random;
  readonly #options: NetworkOptions;
  readonly #ports = new Map<number, Port>();
  /** Directions in which nothing gets through, as `from>to`. */
  readonly #partitions = new Set<string>();
  /** The number of snapshot frames delivered, and of snapshot connections deliberately broken with data in flight. */
  bulkFrames = 0;
  bulkBreaks = 0;
  /** Called for each new connection, before it is established. */
  onConnect: (one: Incarnation, other: Incarnation) => void = () => {};
  /** Called when a main connection is established at one end. */
  onUp: (incarnation: Incarnation, peer: number, binary: Binary) => void = () => {};
  /** Called for each delivered frame, for the trace. */
  onDelivery: (from: number, to: number, frame: Buffer, channel: ChannelName) => void = () => {};

  constructor(world: World, random: Random, options: NetworkOptions) {
    this.#world = world;
    this.#random = random;
    this.#options = options;
  }

  /** The transport of one incarnation of a node. */
  transportOf(incarnation: Incarnation, peers: readonly number[], clusterId: string): Transport {
    const port = new Port(incarnation, peers, clusterId);
    return {
      start: async (events: TransportEvents) => {
        // The process may have died in the same callback that continues its startup.
        if (!incarnation.alive) return;
        port.events = events;
        this.#ports.set(incarnation.nodeId, port);
        this.#dialAll(port);
      },
      send: (peer, parts) => this.#send(port, 'main', peer, parts),
      isUp: (peer) => port.isUp('main', peer),
      problemOf: (peer) => {
        const refusal = port.isUp('main', peer) ? undefined : port.refusals.get(peer);
        return refusal === undefined ? NO_PROBLEM : { refused: true, problem: refusal.text };
      },
      sendSnapshotFrame: (peer, parts) => this.#send(port, 'bulk', peer, parts),
      setPeers: (now, removedIds) => this.#setPeers(port, now, removedIds),
      setClusterId: (now) => this.#setClusterId(port, now),
      setLevel: (level) => this.#setLevel(port, level),
      stop: async () => this.#closePort(port, true),
    };
  }

  /** Called when a process has died. With `quietly`, its machine died too, so its peers are not notified. */
  processExited(incarnation: Incarnation, quietly: boolean): void {
    const port = this.#ports.get(incarnation.nodeId);
    if (port?.incarnation === incarnation) this.#closePort(port, !quietly);
  }

  #closePort(port: Port, notifiesPeers: boolean): void {
    port.events = null;
    if (this.#ports.get(port.id) === port) this.#ports.delete(port.id);
    for (const name of CHANNELS) {
      const { connections } = port[name];
      for (const connection of connections.values()) {
        if (notifiesPeers) this.#closeRemoteEnd(connection, port);
        else this.#disconnectAfter(connection, connection.remoteSideOf(port), this.#idleTimeout());
      }
      connections.clear();
    }
  }

  /** Data that was already sent is still delivered, followed by the close. */
  #closeRemoteEnd(connection: PeerConnection, port: Port): void {
    const other = connection.remoteSideOf(port);
    this.#disconnectAfter(connection, other, Math.max(0, other.lastArrivalMs - this.#world.nowMs) + this.#delay());
  }

  #setPeers(port: Port, peers: readonly PeerAddress[], removedIds: readonly number[]): void {
    port.peers = new Set(peers.map(({ id }) => id).filter((id) => id !== port.id));
    port.removed = new Set(removedIds);
    if (port.events === null) return;
    this.#world.trace(() => `${port.id}: peers ${[...port.peers].join(' ')}, removed ${removedIds.join(' ')}`);
    for (const name of CHANNELS) {
      for (const [peer, connection] of [...port[name].connections]) {
        if (port.peers.has(peer)) continue;
        this.#close(connection, port);
        if (name === 'main' && port.removed.has(peer))
          this.#notifyRemoved(connection.remoteSideOf(port).port, port.id, connection);
      }
    }
    this.#dialAll(port);
  }

  /** Closes all connections of this port, and redials them with the new cluster id. */
  #setClusterId(port: Port, clusterId: string): void {
    port.clusterId = clusterId;
    if (port.events === null) return;
    this.#world.trace(() => `${port.id}: adopts cluster id ${clusterId}`);
    for (const name of CHANNELS)
      for (const connection of port[name].connections.values()) this.#close(connection, port);
  }

  /** Closes the connections to versions that don't support the level. The next handshake gives them the reason. */
  #setLevel(port: Port, level: number): void {
    port.level = level;
    for (const connection of port.main.connections.values())
      if (port.refusalOf(connection.remoteSideOf(port).port, 'main') !== null) this.#close(connection, port);
  }

  /** Closes the connection from this end. */
  #close(connection: PeerConnection, port: Port): void {
    this.#closeRemoteEnd(connection, port);
    // Deferred, so that the caller is not reentered.
    this.#disconnectAfter(connection, connection.sideOf(port), 0);
  }

  /** The version at the other end of the connection from `from` to `to`; null if there is no connection. */
  binaryAt(from: number, to: number): Binary | null {
    const port = this.#ports.get(from);
    if (port?.isUp('main', to) !== true) return null;
    return port.main.connections.get(to)?.remoteSideOf(port).port.incarnation.binary ?? null;
  }

  /** The main connection, as far as `from` knows. */
  connectionOf(from: number, to: number): PeerConnection | undefined {
    return this.#ports.get(from)?.main.connections.get(to);
  }

  /** When the last frame that is in flight on a main connection is due. */
  get lastArrivalMs(): number {
    const connections = [...this.#ports.values()].flatMap(({ main }) => [...main.connections.values()]);
    return Math.max(0, ...connections.flatMap(({ sides }) => sides.map(({ lastArrivalMs }) => lastArrivalMs)));
  }

  /** Whether `from` has a new connection to `to` whose handshake it has yet to complete. */
  isConnecting(from: number, to: number): boolean {
    const port = this.#ports.get(from);
    return port?.main.connections.has(to) === true && !port.isUp('main', to);
  }

  /** Whether a peer has refused a connection with this node because one of the two versions is too old. */
  isTooOld(id: number): boolean {
    const port = this.#ports.get(id);
    if (port?.incarnation.binary !== older) return false;
    return [...port.refusals].some(([peer, { code }]) => code === 'version' && !port.isUp('main', peer));
  }

  /** Whether this node has closed a connection because of an entry that it does not support. */
  isBehindLevel(id: number): boolean {
    return this.#ports.get(id)?.isBehindLevel === true;
  }

  get hasPartitions(): boolean {
    return this.#partitions.size > 0;
  }

  isPartitioned(from: number, to: number): boolean {
    return this.#partitions.has(`${from}>${to}`);
  }

  /** Blocks all traffic from `from` to `to`. */
  partition(from: number, to: number): void {
    if (this.isPartitioned(from, to)) return;
    this.#partitions.add(`${from}>${to}`);
    const port = this.#ports.get(to);
    if (port === undefined) return;
    for (const name of CHANNELS) {
      const connection = port[name].connections.get(from);
      if (connection === undefined) continue;
      this.#world.after(this.#idleTimeout(), () => {
        if (this.isPartitioned(from, to) && port[name].connections.get(from) === connection)
          this.#break(connection, connection.sideOf(port));
      });
    }
  }

  heal(from: number, to: number): void {
    if (!this.#partitions.delete(`${from}>${to}`)) return;
    const receiver = this.#ports.get(to);
    for (const name of CHANNELS) {
      const connection = receiver?.[name].connections.get(from);
      if (receiver !== undefined && connection !== undefined) {
        this.#release(connection, connection.sideOf(receiver));
      }
      this.#dial(name, from, to);
    }
  }

  healAll(): void {
    for (const partition of [...this.#partitions]) {
      const [from = 0, to = 0] = partition.split('>').map(Number);
      this.heal(from, to);
    }
  }

  /**
   * Ends all partitions, delays and losses. Data already in flight keeps its delay, unless the connection times out
   * first.
   */
  clearFaults(): void {
    this.healAll();
    this.lossy = false;
    this.delayFactor = 1;
    this.extraDelayMs = () => 0;
    for (const port of this.#ports.values()) {
      for (const name of CHANNELS) {
        for (const connection of port[name].connections.values())
          this.#timeOutIfIdle(connection, connection.sideOf(port));
      }
    }
  }

  /** Times out a connection on which delayed data would not arrive within the idle timeout. */
  #timeOutIfIdle(connection: PeerConnection, side: Side): void {
    const { lastArrivalMs } = side;
    if (lastArrivalMs - this.#world.nowMs <= this.#options.idleTimeoutMs) return;
    this.#world.after(this.#idleTimeout(), () => {
      if (lastArrivalMs > this.#world.nowMs && !connection.broken) this.#break(connection, side);
    });
  }

  /**
   * Breaks the connection between two nodes. Each notices independently and redials. Returns false if there is no
   * connection.
   */
  reset(channel: ChannelName, a: number, b: number): boolean {
    const port = this.#ports.get(a);
    const connection = port?.[channel].connections.get(b);
    if (port === undefined || connection === undefined) return false;
    this.#break(connection, connection.sideOf(port));
    return true;
  }

  /** Drops the connections of a process that has been unresponsive for longer than the idle timeout. */
  timeOutConnections(nodeId: number): void {
    const port = this.#ports.get(nodeId);
    if (port === undefined) return;
    for (const name of CHANNELS) {
      for (const connection of [...port[name].connections.values()])
        this.#break(connection, connection.remoteSideOf(port));
    }
  }

  #delay(channel: ChannelName = 'main'): number {
    const { delayMs, bulk } = this.#options;
    const factor = channel === 'bulk' && this.lossy ? bulk.slowness : 1;
    return this.#random.skewed(delayMs.min, delayMs.max) * this.delayFactor * factor;
  }

  #idleTimeout(): number {
    return this.#options.idleTimeoutMs * this.#random.between(1, 1.3);
  }

  #send(from: Port, channel: ChannelName, peer: number, parts: readonly Buffer[]): boolean {
    const { connections, open } = from[channel];
    const connection = connections.get(peer);
    if (connection === undefined || !connection.sideOf(from).up || !from.incarnation.effect()) return false;
    const bytes = Buffer.concat(parts);
    const side = connection.remoteSideOf(from);
    if (side.bytesInFlight > this.#options.bufferBytesMax) return false;
    side.bytesInFlight += bytes.length;
    const frame = { bytes, parts };
    const needsExactlyOnce = channel === 'main' && EXACTLY_ONCE_CODES.includes(bytes.readUInt8(0));
    const last = open.get(peer);
    if (last !== undefined && last.event === this.#world.events && last.chunk.needsExactlyOnce === needsExactlyOnce) {
      last.chunk.frames.push(frame);
      last.chunk.bytes += bytes.length;
      return true;
    }
    const chunk = { frames: [frame], bytes: bytes.length, needsExactlyOnce };
    open.set(peer, { event: this.#world.events, chunk });
    this.#transmit(connection, side, chunk);
    return true;
  }

  #transmit(connection: PeerConnection, side: Side, chunk: Chunk): void {
    const { channel } = connection;
    const { breaks, duplicated, reordered } = channel === 'bulk' ? this.#options.bulk : this.#options;
    const extraMs = this.extraDelayMs(connection.remoteSideOf(side.port).port.id, side.port.id);
    // A frame never overtakes the handshake or earlier frames.
    const atMs = Math.max(this.#world.nowMs + this.#delay(channel) + extraMs, side.lastArrivalMs);
    if (this.lossy && breaks > 0 && this.#random.chance(breaks)) {
      if (channel === 'bulk') this.bulkBreaks++;
      this.#world.after(this.#delay(), () => this.#break(connection, connection.sides[this.#random.below(2)] as Side));
    }
    if (this.lossy && !chunk.needsExactlyOnce && duplicated + reordered > 0) {
      const roll = this.#random.next();
      if (roll < duplicated) this.#scheduleArrival(connection, side, { ...chunk, bytes: 0 }, atMs + this.#delay() * 5);
      else if (roll < duplicated + reordered) {
        this.#scheduleArrival(connection, side, chunk, atMs + this.#delay() * 5);
        return;
      }
    }
    side.lastArrivalMs = atMs;
    this.#scheduleArrival(connection, side, chunk, atMs);
  }

  #scheduleArrival(connection: PeerConnection, side: Side, chunk: Chunk, atMs: number): void {
    side.port.incarnation.post(atMs - this.#world.nowMs, () => {
      const { port } = side;
      const from = connection.remoteSideOf(port).port.id;
      if (port[connection.channel].connections.get(from) !== connection) return;
      if (this.isPartitioned(from, port.id) || side.held.length > 0) side.held.push(chunk);
      else this.#deliver(connection, side, chunk, from);
    });
  }

  /** Delivers the data held by a partition before any later data, even if the process is currently paused. */
  #release(connection: PeerConnection, side: Side): void {
    const { port } = side;
    const from = connection.remoteSideOf(port).port.id;
    port.incarnation.post(0, () => {
      if (this.isPartitioned(from, port.id)) return;
      for (const chunk of side.held.splice(0)) this.#deliver(connection, side, chunk, from);
    });
  }

  #deliver(connection: PeerConnection, side: Side, chunk: Chunk, from: number): void {
    const { port } = side;
    const { channel } = connection;
    const to = port.id;
    side.bytesInFlight -= chunk.bytes;
    for (const { bytes, parts } of chunk.frames) {
      if (!isUnchanged(bytes, parts)) {
        this.#world.fail('sent frames are immutable', `node ${from} changed a frame to node ${to} after sending it`);
      }
      if (port.events === null || port[channel].connections.get(from) !== connection) return;
      this.#world.hash(bytes.length * 64 + from * 8 + to);
      this.onDelivery(from, to, bytes, channel);
      try {
        // Copy the frame, so that receivers never share a buffer.
        if (channel === 'main') port.events.onFrame(from, Buffer.from(bytes));
        else {
          this.bulkFrames++;
          port.events.onSnapshotFrame(from, Buffer.from(bytes));
        }
      } catch (error) {
        if (!(error instanceof RaftkvError)) throw error;
        if (error.code === 'FORMAT_UNSUPPORTED' && port.incarnation.binary === older) {
          this.#world.trace(() => `${to}: closes the connection to ${from}: ${error.message}`);
          port.isBehindLevel = true;
          this.#break(connection, side);
          return;
        }
        if (error.code !== 'MESSAGE_INVALID' && error.code !== 'FORMAT_UNSUPPORTED') throw error;
        this.#world.fail('valid peer messages', `node ${to} rejects a message from node ${from}: ${error.message}`);
      }
    }
  }

  #dialAll(port: Port): void {
    for (const [id, { peers }] of this.#ports) {
      if (id !== port.id && (peers.has(port.id) || port.peers.has(id))) this.#dial('main', port.id, id);
    }
  }

  /**
   * Tries to connect two nodes after a delay. If something prevents the connection, removing that obstacle triggers
   * another attempt.
   */
  #dial(channel: ChannelName, a: number, b: number, inMs = this.#random.next() * this.#options.redialMs): void {
    this.#world.after(inMs + this.#delay(), () => {
      const [one, other] = [this.#ports.get(a), this.#ports.get(b)];
      if (one === undefined || other === undefined || this.isPartitioned(a, b) || this.isPartitioned(b, a)) return;
      if (one.incarnation.paused || other.incarnation.paused) {
        this.#dial(channel, a, b);
        return;
      }
      const [ofOne, ofOther] = [other.refusalOf(one, channel), one.refusalOf(other, channel)];
      if (ofOne !== null || ofOther !== null) {
        if (channel === 'main') this.#refused(one, other, ofOne, ofOther);
        return;
      }
      // The snapshot connection is dialed once the main connection is established.
      if (channel === 'bulk' && !(one.isUp('main', b) && other.isUp('main', a))) return;
      for (const [port, peer] of [
        [one, b],
        [other, a],
      ] as const) {
        const old = port[channel].connections.get(peer);
        if (old === undefined) continue;
        // Keep a working connection that both ends still hold. Replace a connection that only this end holds.
        if (!old.broken && old.remoteSideOf(port).port[channel].connections.get(port.id) === old) return;
        port.incarnation.call(() => this.#disconnect(old, old.sideOf(port)));
      }
      // A process may die while it handles the loss of its old connection. Its next incarnation redials.
      if (this.#ports.get(a) === one && this.#ports.get(b) === other) this.#connect(channel, one, other);
    });
  }

  /**
   * Handles a handshake that at least one end refuses. The other end learns the reason, and a node that wants the
   * connection retries after a delay.
   */
  #refused(one: Port, other: Port, ofOne: Refusal | null, ofOther: Refusal | null): void {
    let retryMs = Infinity;
    for (const [port, refuser, refusal] of [
      [one, other, ofOne],
      [other, one, ofOther],
    ] as const) {
      if (refusal === null || !port.peers.has(refuser.id)) continue;
      port.refusals.set(refuser.id, refusal);
      refuser.refusals.set(port.id, refusal);
      this.#world.trace(() => `${refuser.id}: refuses a connection to ${port.id} (${refusal.code}): ${refusal.text}`);
      if (refusal.code === 'removed') this.#notifyRemoved(port, refuser.id);
      else
        refuser.incarnation.post(0, () => {
          if (refusal.code === 'unknownPeer') refuser.events?.onUnknownPeer(port.id, port.clusterId);
          else if (refusal.code === 'history') refuser.events?.onForeignPeer(port.id, refusal.text);
        });
      retryMs = Math.min(retryMs, refusal.code === 'unknownPeer' ? REFUSED_REDIAL_MS : this.#options.idleTimeoutMs);
    }
    if (retryMs < Infinity) this.#dial('main', one.id, other.id, retryMs);
  }

  /** Notifies a node of its removal, in a refused handshake or as the last message before its connection closes. */
  #notifyRemoved(port: Port, by: number, connection?: PeerConnection): void {
    const arrivalMs =
      connection === undefined ? 0 : Math.max(0, connection.sideOf(port).lastArrivalMs - this.#world.nowMs);
    port.incarnation.post(arrivalMs, () => {
      if (port.events === null || this.isPartitioned(by, port.id)) return;
      this.#world.trace(() => `${port.id}: receives a removal notice from ${by}`);
      port.events.onRemovalNotice(by);
    });
  }

  #connect(channel: ChannelName, one: Port, other: Port): void {
    this.onConnect(one.incarnation, other.incarnation);
    const sideOf = (port: Port): Side => ({
      port,
      up: false,
      lastArrivalMs: this.#world.nowMs + this.#delay(),
      bytesInFlight: 0,
      held: [],
    });
    const connection = new PeerConnection(channel, [sideOf(one), sideOf(other)]);
    one[channel].connections.set(other.id, connection);
    other[channel].connections.set(one.id, connection);
    for (const side of connection.sides) {
      const { port } = side;
      const peer = connection.remoteSideOf(port).port.id;
      port.incarnation.post(side.lastArrivalMs - this.#world.nowMs, () => {
        if (port[channel].connections.get(peer) !== connection || port.events === null) return;
        side.up = true;
        this.#world.trace(() => `${port.id}: ${channel} connection to ${peer} up`);
        if (channel === 'bulk') {
          port.events.onSnapshotConnectionUp(peer);
          return;
        }
        this.#dial('bulk', port.id, peer);
        const { clusterId, incarnation } = connection.remoteSideOf(port).port;
        this.onUp(port.incarnation, peer, incarnation.binary);
        port.events.onPeerConnected(peer, clusterId, incarnation.binary.supportedVersions.protocolMax);
      });
    }
  }

  /** Breaks a connection. `first` notices immediately, and the other end when it is notified or times out. */
  #break(connection: PeerConnection, first: Side): void {
    connection.broken = true;
    const other = connection.remoteSideOf(first.port);
    const isNotified = !this.isPartitioned(first.port.id, other.port.id);
    this.#disconnectAfter(connection, first, 0);
    this.#disconnectAfter(connection, other, isNotified ? this.#delay() : this.#idleTimeout());
  }

  #disconnectAfter(connection: PeerConnection, side: Side, delayMs: number): void {
    side.port.incarnation.post(delayMs, () => this.#disconnect(connection, side));
  }

  #disconnect(connection: PeerConnection, { port }: Side): void {
    const { channel } = connection;
    const peer = connection.remoteSideOf(port).port.id;
    const { connections } = port[channel];
    if (connections.get(peer) !== connection) return;
    connections.delete(peer);
    this.#dial(channel, port.id, peer);
    // The snapshot connection exists only as long as the main connection.
    const bulk = channel === 'main' ? port.bulk.connections.get(peer) : undefined;
    if (bulk !== undefined) {
      bulk.broken = true;
      this.#disconnect(bulk, bulk.sideOf(port));
    }
    if (port.events === null || !connection.sideOf(port).up) return;
    this.#world.trace(() => `${port.id}: ${channel} connection to ${peer} lost`);
    if (channel === 'main') port.events.onPeerDisconnected(peer);
  }
}

function isUnchanged(bytes: Buffer, parts: readonly Buffer[]): boolean {
  let at = 0;
  for (const part of parts) {
    if (bytes.compare(part, 0, part.length, at, at + part.length) !== 0) return false;
    at += part.length;
  }
  return true;
}
