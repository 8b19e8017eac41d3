import { type Logger, silentLogger } from '../../src/base/logger.ts';
import { supportedVersions } from '../../src/base/versions.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import type { NodeAddress } from '../../src/raft/state/types.ts';
import type { NodeReplica } from '../../src/replica/assembly/node-replica.ts';
import { openReplica } from '../../src/replica/assembly/open-replica.ts';
import type { AccessSource } from '../../src/replica/context.ts';
import type { ReplicaLimits } from '../../src/replica/limits.ts';
import type { ReplicaMetrics } from '../../src/replica/metrics.ts';
import { MESSAGE_KIND_CODES } from '../../src/replica/peers/wire.ts';
import type { Replica } from '../../src/replica/replica.ts';
import { attachTracers, type Tracers } from '../../src/server/feed/tracers.ts';
import type { WalLimits } from '../../src/storage/wal/wal.ts';
import { NO_PROBLEM, type PeerAddress, type Transport, type TransportEvents } from '../../src/transport/types.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { commandOf } from '../support/write-command.ts';
import { LIMITS, ManualClock, microtasks, Request, TIMING } from './support.ts';

export { TIMING };

/**
 * A deterministic cluster of complete replicas in one process. Nothing happens until a test advances time or drains
 * ready work. All nodes share one clock, connections deliver in order and can be partitioned, and each node runs the
 * real WAL on an in-memory disk.
 */

/** Small enough that a test log spans several segments and is cheap to zero-fill. */
const SMALL_WAL: Partial<WalLimits> = {
  walSegmentBytes: 256 * 1024,
  walBlockBytesMax: 64 * 1024,
  walEntryBytesMax: 128 * 1024,
  walFirstFillBytes: 16 * 1024,
  walFillAheadBytes: 64 * 1024,
  walFillStepBytes: 16 * 1024,
};

/** Longer than any election takes with `TIMING`, whichever node is partitioned. */
export const ELECTION_MS = 1500;

const DIRECTORY = '/data/node';

export function addressOf(id: number): NodeAddress {
  return { host: '127.0.0.1', clientPort: 11_000 + id, peerPort: 12_000 + id, adminPort: 13_000 + id };
}

/** The first byte of each kind of frame. */
export const FRAME_KIND = MESSAGE_KIND_CODES;

interface Frame {
  readonly parts: readonly Buffer[];
  readonly bytes: Buffer;
}

/** The peers that a node wants to connect to, and the nodes that it knows to be removed. */
interface Wanted {
  readonly ids: ReadonlySet<number>;
  readonly removed: ReadonlySet<number>;
}

/** How often a refused node retries its connection. */
const ASK_AGAIN_MS = 500;

/**
 * An in-memory network that delivers whole frames in order. A partition drops the frames in flight and notifies both
 * sides. Each main connection has a snapshot connection, which is lost with it and can also be partitioned separately.
 * Snapshot frames are delivered one at a time, when no other frames are pending.
 *
 * Two nodes are connected while both are running and list each other as peers. Changes made by `setPeers` take effect
 * once no frames are in flight.
 */
class MemoryNetwork {
  readonly handlers = new Map<number, TransportEvents>();
  /** Frames in these directions, written as "1>2", are held until released. */
  readonly held = new Set<string>();
  readonly heldBulk = new Set<string>();
  /** Called for every frame sent. Returning false drops the frame, as a full send buffer would. */
  admits: (from: number, to: number, bytes: Buffer) => boolean = () => true;
  admitsBulk: (from: number, to: number, bytes: Buffer) => boolean = () => true;
  private readonly queues = new Map<string, Frame[]>();
  private readonly bulkQueues = new Map<string, Frame[]>();
  private readonly links = new Set<string>();
  private readonly bulkLinks = new Set<string>();
  /** Connections that stay down until they are healed. */
  private readonly partitions = new Set<string>();
  private readonly bulkPartitions = new Set<string>();
  /** The peer list of each running node. */
  private readonly wanted = new Map<number, Wanted>();
  /** The "removed" and "unknown peer" refusals already delivered, as "sender>receiver". */
  private readonly told = new Set<string>();
  private peersChanged = false;
  private readonly clusterIds = new Map<number, string>();
  /**
   * The newest protocol version of each node that runs an older release, and the cluster level that each node has set.
   */
  readonly protocolMax = new Map<number, number>();
  readonly levels = new Map<number, number>();
  /** The reason that every node reports for a missing connection. */
  problem = NO_PROBLEM;
  /** Nodes that have received a cluster id and must reconnect. */
  private readonly remade = new Set<number>();

  isUp(a: number, b: number): boolean {
    return this.links.has(linkName(a, b));
  }

  isBulkUp(a: number, b: number): boolean {
    return this.bulkLinks.has(linkName(a, b));
  }

  /** Attaches a running node to the network. */
  attach(id: number, handler: TransportEvents, peers: readonly { readonly id: number }[], clusterId: string): void {
    this.handlers.set(id, handler);
    this.clusterIds.set(id, clusterId);
    this.wanted.set(id, { ids: new Set(peers.map((peer) => peer.id)), removed: new Set() });
    this.joinAll();
  }

  detach(id: number): void {
    this.handlers.delete(id);
    this.wanted.delete(id);
    for (const told of [...this.told]) if (told.split('>').map(Number).includes(id)) this.told.delete(told);
    for (const other of [...this.handlers.keys()]) this.lose(id, other);
  }

  setPeers(id: number, peers: readonly PeerAddress[], removedIds: readonly number[]): void {
    this.wanted.set(id, { ids: new Set(peers.map((peer) => peer.id)), removed: new Set(removedIds) });
    this.peersChanged = true;
  }

  setClusterId(id: number, clusterId: string): void {
    this.clusterIds.set(id, clusterId);
    this.remade.add(id);
    this.peersChanged = true;
  }

  /** Makes refused nodes retry their connections. */
  askAgain(): void {
    this.told.clear();
    this.joinAll();
  }

  partition(a: number, b: number): void {
    this.partitions.add(linkName(a, b));
    this.lose(a, b);
  }

  heal(a: number, b: number): void {
    this.partitions.delete(linkName(a, b));
    this.joinAll();
  }

  partitionBulk(a: number, b: number): void {
    this.bulkPartitions.add(linkName(a, b));
    this.loseBulk(a, b);
  }

  healBulk(a: number, b: number): void {
    this.bulkPartitions.delete(linkName(a, b));
    this.joinBulk(a, b);
  }

  send(from: number, to: number, parts: readonly Buffer[]): boolean {
    const bytes = Buffer.concat(parts);
    if (!this.isUp(from, to) || !this.wants(from, to) || !this.admits(from, to, bytes)) return false;
    enqueue(this.queues, from, to, { parts, bytes });
    return true;
  }

  sendSnapshotFrame(from: number, to: number, parts: readonly Buffer[]): boolean {
    const bytes = Buffer.concat(parts);
    if (!this.isBulkUp(from, to) || !this.wants(from, to) || !this.admitsBulk(from, to, bytes)) return false;
    enqueue(this.bulkQueues, from, to, { parts, bytes });
    return true;
  }

  /** Delivers the frames in flight. Returns whether there were any. */
  deliver(): boolean {
    return this.deliverMain() || this.deliverBulk() || this.applyPeers();
  }

  private deliverMain(): boolean {
    let delivered = false;
    for (const [direction, queue] of [...this.queues]) {
      if (this.held.has(direction) || queue.length === 0) continue;
      const [from, to] = endsOf(direction);
      for (const frame of queue.splice(0)) this.handlers.get(to)?.onFrame(from, arrived(direction, frame));
      delivered = true;
    }
    return delivered;
  }

  private deliverBulk(): boolean {
    let delivered = false;
    for (const [direction, queue] of [...this.bulkQueues]) {
      const frame = this.heldBulk.has(direction) ? undefined : queue.shift();
      if (frame === undefined) continue;
      const [from, to] = endsOf(direction);
      this.handlers.get(to)?.onSnapshotFrame(from, arrived(direction, frame));
      delivered = true;
    }
    return delivered;
  }

  private applyPeers(): boolean {
    if (!this.peersChanged) return false;
    this.peersChanged = false;
    for (const name of [...this.links]) {
      const [a, b] = endsOf(name);
      if (!this.wants(a, b) || !this.wants(b, a) || this.remade.has(a) || this.remade.has(b)) this.lose(a, b);
    }
    this.remade.clear();
    this.joinAll();
    return true;
  }

  private wants(a: number, b: number): boolean {
    return this.wanted.get(a)?.ids.has(b) ?? true;
  }

  private joinAll(): void {
    for (const a of [...this.handlers.keys()]) for (const b of [...this.handlers.keys()]) this.join(a, b);
  }

  /**
   * Connects two nodes if both accept. Otherwise notifies `b` that it was removed, or `a` that an unknown node tried to
   * connect.
   */
  private join(a: number, b: number): void {
    const handlerA = this.handlers.get(a);
    const handlerB = this.handlers.get(b);
    if (a === b || handlerA === undefined || handlerB === undefined) return;
    if (this.isUp(a, b) || this.partitions.has(linkName(a, b)) || !this.wants(b, a)) return;
    if (!this.wants(a, b)) {
      const told = `${a}>${b}`;
      if (this.told.has(told)) return;
      this.told.add(told);
      if (this.wanted.get(a)?.removed.has(b) === true) handlerB.onRemovalNotice(a);
      else handlerA.onUnknownPeer(b, this.clusterIdOf(b));
      return;
    }
    const [idA, idB] = [this.clusterIdOf(a), this.clusterIdOf(b)];
    if (idA !== '' && idB !== '' && idA !== idB) {
      handlerA.onForeignPeer(b, `cluster id ${idA} here, ${idB} there`);
      return;
    }
    this.links.add(linkName(a, b));
    handlerA.onPeerConnected(b, idB, this.protocolMax.get(b) ?? supportedVersions.protocolMax);
    handlerB.onPeerConnected(a, idA, this.protocolMax.get(a) ?? supportedVersions.protocolMax);
    this.joinBulk(a, b);
  }

  private clusterIdOf(id: number): string {
    return this.clusterIds.get(id) ?? '';
  }

  private joinBulk(a: number, b: number): void {
    const name = linkName(a, b);
    if (!this.isUp(a, b) || this.isBulkUp(a, b) || this.bulkPartitions.has(name)) return;
    this.bulkLinks.add(name);
    this.handlers.get(a)?.onSnapshotConnectionUp(b);
    this.handlers.get(b)?.onSnapshotConnectionUp(a);
  }

  private lose(a: number, b: number): void {
    this.loseBulk(a, b);
    this.queues.delete(`${a}>${b}`);
    this.queues.delete(`${b}>${a}`);
    if (!this.links.delete(linkName(a, b))) return;
    this.handlers.get(a)?.onPeerDisconnected(b);
    this.handlers.get(b)?.onPeerDisconnected(a);
  }

  private loseBulk(a: number, b: number): void {
    this.bulkQueues.delete(`${a}>${b}`);
    this.bulkQueues.delete(`${b}>${a}`);
    this.bulkLinks.delete(linkName(a, b));
  }
}

function enqueue(queues: Map<string, Frame[]>, from: number, to: number, frame: Frame): void {
  const queue = queues.get(`${from}>${to}`) ?? [];
  queues.set(`${from}>${to}`, queue);
  queue.push(frame);
}

function arrived(direction: string, { parts, bytes }: Frame): Buffer {
  // A real connection may still be reading the sender's buffers at this point.
  if (!Buffer.concat(parts).equals(bytes)) throw new Error(`a frame ${direction} changed on its way`);
  return bytes;
}

function linkName(a: number, b: number): string {
  return `${Math.min(a, b)}-${Math.max(a, b)}`;
}

/** Returns the two node ids in the name of a direction or a connection. */
function endsOf(name: string): [number, number] {
  return name.split(/[>-]/).map(Number) as [number, number];
}

interface Proposer {
  readonly proposeOn: (op: Op, key: string, value: string, exptimeSeconds: number, arg: number) => Request;
}

function proposer(propose: Replica['propose']): Proposer {
  return {
    proposeOn(op, key, value, exptimeSeconds, arg) {
      const request = new Request();
      const command = commandOf(op, key, value, { exptimeSeconds, low: arg });
      propose(command, request);
      // Overwrite the input, as a client connection does when it reuses its buffer.
      command.source.fill(0xff);
      return request;
    },
  };
}

export interface ClusterOptions {
  readonly nodes?: number;
  readonly hasFreshAddresses?: boolean;
  readonly limits?: Partial<ReplicaLimits>;
  /** The logger shared by all nodes. */
  readonly logger?: Logger;
  /** Called at each start of a node. */
  readonly accessOf?: (id: number) => AccessSource | undefined;
}

/** A disk whose operations can be stalled. */
class StallingDisk extends MemoryDisk {
  private readonly valve: { stalled: boolean; waiting: (() => void)[] };

  constructor() {
    const valve = { stalled: false, waiting: [] as (() => void)[] };
    super({
      schedule: (_, complete) => {
        if (valve.stalled) valve.waiting.push(complete);
        else queueMicrotask(complete);
      },
    });
    this.valve = valve;
  }

  stall(): void {
    this.valve.stalled = true;
  }

  resume(): void {
    this.valve.stalled = false;
    for (const complete of this.valve.waiting.splice(0)) complete();
  }
}

/** The parts of a node that survive when its process exits. */
interface Machine {
  readonly id: number;
  readonly disk: StallingDisk;
  incarnations: number;
  alive: boolean;
  removed: boolean;
  readonly fatal: unknown[];
}

export interface ClusterNode extends Machine {
  readonly replica: NodeReplica;
  readonly metrics: ReplicaMetrics;
  readonly tracers: Tracers;
  readonly close: () => Promise<void>;
}

/**
 * A test cluster. Election timeouts increase with the node id, so node 1 is the first leader and, when a leader is
 * lost, the follower with the lowest id campaigns first.
 */
export class Cluster {
  readonly clock = new ManualClock();
  readonly network = new MemoryNetwork();
  private readonly nodes = new Map<number, ClusterNode>();
  private readonly newcomers: number[] = [];
  /** The nodes listed in each node's configuration file, where that differs from the initial members. */
  private readonly files = new Map<number, readonly number[]>();
  private boots = 0;
  private readonly options: Required<ClusterOptions>;

  private constructor(options: ClusterOptions) {
    this.options = {
      nodes: 3,
      hasFreshAddresses: false,
      limits: {},
      logger: silentLogger,
      accessOf: () => undefined,
      ...options,
    };
  }

  /** Creates a cluster without starting any node. */
  static empty(options: ClusterOptions = {}): Cluster {
    return new Cluster(options);
  }

  /** Starts the nodes and lets them elect node 1. */
  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    const cluster = new Cluster(options);
    for (const id of cluster.ids) {
      // Start the last node late, so that node 1's election timeout is the first to expire after the listening period.
      if (id > 1 && id === cluster.ids.length) await cluster.run(200);
      await cluster.startEmpty(id);
    }
    await cluster.run(ELECTION_MS);
    if (cluster.leader() !== 1) throw new Error(`node ${cluster.leader()} was elected at the start`);
    return cluster;
  }

  get ids(): number[] {
    return [...Array.from({ length: this.options.nodes }, (_, i) => i + 1), ...this.newcomers];
  }

  node(id: number): ClusterNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  replica(id: number): NodeReplica {
    return this.node(id).replica;
  }

  tracers(id: number): Tracers {
    return this.node(id).tracers;
  }

  metrics(id: number): ReplicaMetrics {
    return this.node(id).metrics;
  }

  /** Returns the leader with the highest term among the running nodes, or 0 if there is none. */
  leader(): number {
    const leaders = this.ids
      .filter((id) => this.nodes.get(id)?.alive === true && this.replica(id).status().role === 'leader')
      .sort((a, b) => this.replica(b).status().term - this.replica(a).status().term);
    return leaders[0] ?? 0;
  }

  set(id: number, key: string, value: string, exptimeSeconds = 0): Request {
    return this.proposer(id).proposeOn(Op.set, key, value, exptimeSeconds, 0);
  }

  incr(id: number, key: string): Request {
    return this.proposer(id).proposeOn(Op.incr, key, '', 0, 1);
  }

  append(id: number, key: string, value: string): Request {
    return this.proposer(id).proposeOn(Op.append, key, value, 0, 0);
  }

  /** Starts a linearizable read of `key` on node `id`. Its outcome is the value, or `none`. */
  read(id: number, key: string): Request {
    const { replica } = this.node(id);
    const request = new Request(() => replica.get(key)?.value ?? 'none');
    replica.read(request);
    return request;
  }

  /** Returns the value of `key` in node `id`'s local state, without a linearizability check. */
  value(id: number, key: string): string | undefined {
    return this.replica(id).get(key)?.value;
  }

  private proposer(id: number): Proposer {
    const { replica } = this.node(id);
    return proposer((...args) => replica.propose(...args));
  }

  /** Advances time by `durationMs` and runs everything that becomes due. */
  async run(durationMs: number): Promise<void> {
    const endMs = this.clock.nowMs + durationMs;
    let lastRequestMs = this.clock.nowMs;
    this.network.askAgain();
    await this.waitUntilIdle();
    for (let nextMs = this.clock.nextTimerMs(); nextMs <= endMs; nextMs = this.clock.nextTimerMs()) {
      this.clock.moveTo(nextMs);
      if (nextMs - lastRequestMs >= ASK_AGAIN_MS) {
        lastRequestMs = nextMs;
        this.network.askAgain();
      }
      await this.waitUntilIdle();
    }
    this.clock.moveTo(endMs);
    await this.waitUntilIdle();
  }

  /** Runs all work that is ready, without advancing time. */
  async waitUntilIdle(): Promise<void> {
    do await microtasks();
    while (this.clock.endTurns() || this.network.deliver());
  }

  partition(a: number, b: number): void {
    this.network.partition(a, b);
  }

  heal(a: number, b: number): void {
    this.network.heal(a, b);
  }

  isolate(id: number): void {
    for (const other of this.ids) if (other !== id) this.partition(id, other);
  }

  rejoin(id: number): void {
    for (const other of this.ids) if (other !== id) this.heal(id, other);
  }

  /** Terminates a node as `kill -9` does. */
  kill(id: number): void {
    const node = this.node(id);
    node.alive = false;
    node.disk.kill(() => 0);
    this.network.detach(id);
  }

  /** Stops a node gracefully. */
  async stop(id: number): Promise<void> {
    const node = this.node(id);
    await node.close();
    node.alive = false;
    this.network.detach(id);
  }

  /** Restarts a node on its existing disk. */
  async restart(id: number): Promise<void> {
    await this.boot(this.node(id));
  }

  /** Starts a node on an empty disk, under a new or previously used id. */
  async startEmpty(id: number): Promise<void> {
    if (!this.ids.includes(id)) this.newcomers.push(id);
    await this.boot({ id, disk: new StallingDisk(), incarnations: 0, alive: false, fatal: [], removed: false });
  }

  /** Sets the nodes that node `id`'s configuration file lists from its next start. */
  list(id: number, ids: readonly number[]): void {
    this.files.set(id, ids);
  }

  private async boot(machine: Machine): Promise<void> {
    const { id, disk, fatal } = machine;
    const incarnation = ++machine.incarnations;
    const clock = this.clock.forProcess(() => machine.alive && machine.incarnations === incarnation);
    const { nodes } = this.options;
    const isInitialMember = id <= nodes;
    // Nodes added later get the longest election timeouts.
    const place = isInitialMember ? (id - 1) / nodes : 1 - 0.5 / nodes + (id - nodes) / 100;
    // Vary the random value per boot, so that each directory gets a different id.
    const share = place + ++this.boots / 1e6;
    machine.alive = true;
    const { replica, metrics, close } = await openReplica({
      nodeId: id,
      clusterName: 'test',
      directory: DIRECTORY,
      initial: {
        kind: isInitialMember ? 'bootstrap' : 'join',
        nodes: this.listedBy(id),
        hasFreshAddresses: this.options.hasFreshAddresses,
      },
      timing: TIMING,
      limits: { ...LIMITS, ...SMALL_WAL, ...this.options.limits },
      disk,
      clock,
      mayAct: () => true,
      access: this.options.accessOf(id),
      random: () => share,
      logger: this.options.logger,
      createTransport: (_incarnation, clusterId) => this.transportOf(id, clusterId),
      onFatal: (error) => fatal.push(error),
      onLeaderChanged: () => {},
      onLeaving() {},
      onRemoved: () => {
        machine.removed = true;
      },
    });
    this.nodes.set(id, Object.assign(machine, { replica, metrics, close, tracers: attachTracers(replica, clock) }));
  }

  private listedBy(node: number): { id: number; address: NodeAddress }[] {
    const ids = this.files.get(node) ?? Array.from({ length: this.options.nodes }, (_, i) => i + 1);
    return ids.map((id) => ({ id, address: addressOf(id) }));
  }

  private transportOf(id: number, clusterId: string): Transport {
    return {
      start: async (events) => this.network.attach(id, events, this.listedBy(id), clusterId),
      send: (to, parts) => this.network.send(id, to, parts),
      isUp: (to) => this.network.isUp(id, to),
      problemOf: () => this.network.problem,
      sendSnapshotFrame: (to, parts) => this.network.sendSnapshotFrame(id, to, parts),
      setPeers: (peers, removedIds) => this.network.setPeers(id, peers, removedIds),
      setClusterId: (now) => this.network.setClusterId(id, now),
      setLevel: (level) => this.network.levels.set(id, level),
      stop: async () => this.network.detach(id),
    };
  }
}
