import { RaftkvError } from '../../src/base/errors.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { Core } from '../../src/raft/state/core.ts';
import type { NodeAddress, NodeId } from '../../src/raft/state/types.ts';
import type { NodeReplica } from '../../src/replica/assembly/node-replica.ts';
import type { InitialCluster } from '../../src/replica/context.ts';
import type { ReplicaView } from '../../src/replica/observer.ts';
import type { ClusterAccess } from '../../src/server/access/cluster-access.ts';
import { flipBitOfValue } from '../support/corrupted-item.ts';
import type { MemoryDisk } from '../support/memory-disk.ts';
import type { Random } from '../support/random.ts';
import { type Binary, newer, older } from './binaries.ts';
import { CheckedReads } from './checked-reads.ts';
import type { ClusterChecks } from './checks.ts';
import type { SimClientPort } from './client-port.ts';
import { SimDisk } from './disk.ts';
import { isCorruption, isDiskFailure, isFull } from './fatal-errors.ts';
import { describe, Incarnation } from './incarnation.ts';
import type { Network } from './network.ts';
import { ObservedReplica } from './observed-replica.ts';
import type { Plan } from './plan.ts';
import { type ClientSide, NodeSocket } from './socket.ts';
import { type Access, LOGINS, loginOf, skippingLoginReply, toAccessFiles, userOf } from './users.ts';
import type { World } from './world.ts';

/**
 * A simulated machine with its disk and the incarnations of its node. A node starts through `openReplica`, as in
 * production; only the disk, clock, peer connections and sockets are simulated.
 */

/** 2026-01-01, so that Unix times exceed memcached's 30-day limit for relative expiration times. */
export const WALL_START_MS = 1_767_225_600_000;

interface Running {
  readonly replica: NodeReplica;
  readonly view: ReplicaView;
  readonly clientPort: SimClientPort;
  readonly access: ClusterAccess;
  readonly close: () => Promise<void>;
}

export class SimNode {
  readonly id: number;
  readonly disk: SimDisk;
  readonly isSpare: boolean;
  incarnation: Incarnation | null = null;
  running: Running | null = null;
  /** The version that the node runs from its next start on. */
  binary: Binary;
  /**
   * The core of the latest incarnation; null if the disk has since been tampered with, so that its contents are
   * unknown.
   */
  core: Core | null = null;
  /** Whether the disk has ever been deliberately corrupted. */
  isDiskCorrupted = false;
  /** False for a spare machine that is not set up yet. */
  isProvisioned: boolean;
  /** Whether the node has exited after reporting its removal from the cluster. */
  isRemoved = false;
  starts = 0;
  /** Simulated work takes no time, so a test decides whether the node considers itself busy. */
  isBusy = false;
  /** Whether the invariants are checked after each of its steps. */
  isObserved = true;
  /** Whether it has an HTTP port from its next start on. */
  hasHttp = false;
  /** Whether the data directory belongs to a different cluster, or may hold data from corrupted memory. */
  #isForeign = false;
  /** Whether a bit was flipped in the node's memory. */
  #isMemoryCorrupted = false;
  #observer: ObservedReplica | null = null;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #network: Network;
  readonly #checks: ClusterChecks;
  /**
   * Removed disks, by directory id, each as its process left it. Only the latest state of each is kept, because no
   * cluster could survive a disk that silently lost later votes or acknowledged entries.
   */
  readonly #oldDisks = new Map<number, MemoryDisk>();
  /** The contents of the disk when the older version started. */
  #diskAtStartup: MemoryDisk | null = null;
  #initial: InitialCluster;
  #wallOffsetMs = WALL_START_MS;
  #sockets: NodeSocket[] = [];
  #nextPort = 1;
  /** Null if the node has no `authFile`. */
  #files: Access | null;
  /** Whether `connect` logs the client in. */
  #logsClientsIn: boolean;

  constructor(id: number, world: World, plan: Plan, random: Random, network: Network, checks: ClusterChecks) {
    this.id = id;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#network = network;
    this.#checks = checks;
    this.#wallOffsetMs += random.between(-plan.clockSkewMs, plan.clockSkewMs);
    this.disk = new SimDisk(random.fork(2), plan.disk);
    this.#files = plan.hasLogins ? { logins: LOGINS, permissions: null } : null;
    this.#logsClientsIn = plan.hasLogins;
    this.isSpare = plan.spareIds.includes(id);
    this.isProvisioned = !this.isSpare;
    this.binary = older !== null && plan.upgrade?.older.includes(id) === true ? older : newer;
    this.#initial = {
      kind: 'bootstrap',
      nodes: addressesOf(plan.misconfiguration?.node === id ? plan.misconfiguration.lists : plan.nodeIds),
    };
  }

  /**
   * Returns a function that reports whether any request that this incarnation accepted before this call has yet to be
   * applied.
   */
  watchAccepted(): () => boolean {
    const batches = this.running?.view.batches;
    const newest = batches?.at(batches.length - 1);
    return () => {
      if (batches === undefined || this.running?.view.batches !== batches) return false;
      return Array.from({ length: batches.length }).some((_, position) => batches.at(position) === newest);
    };
  }

  /** Configures the node to join a cluster with these members, and starts it. */
  join(members: readonly NodeId[]): void {
    if (this.incarnation !== null) return;
    this.#initial = { kind: 'join', nodes: addressesOf(members) };
    this.isProvisioned = true;
    this.isRemoved = false;
    this.start();
  }

  /** `rm -rf` of its data directory. */
  loseData(): void {
    this.#terminate('is wiped', false);
    this.disk.processExited();
    this.#keepDisk();
    this.disk.wipe();
    this.core = null;
    this.#isForeign = false;
    this.#isMemoryCorrupted = false;
  }

  /**
   * Deletes the data directory and sets the node up again. `members` is needed if the node could otherwise mistake
   * itself for the whole cluster.
   */
  wipe(members: readonly NodeId[] = []): void {
    this.loseData();
    if (this.#initial.nodes.length === 1) this.#initial = { kind: 'join', nodes: addressesOf(members) };
  }

  get hasOldDisk(): boolean {
    this.#forgetCurrent();
    return this.#oldDisks.size > 0;
  }

  /** Discards the saved copy of a directory that a later incarnation has continued to use. */
  #forgetCurrent(): void {
    if (this.core !== null && this.core.eligibility.lifecycle !== 'uninitialized')
      this.#oldDisks.delete(this.core.eligibility.directoryId);
  }

  /** Replaces the node's disk with one from an earlier incarnation. */
  restoreOldDisk(): void {
    this.#terminate('has an old disk reinstalled', false);
    this.disk.processExited();
    const directoryId = this.#random.pick([...this.#oldDisks.keys()]);
    const old = this.#oldDisks.get(directoryId);
    if (old === undefined) return;
    this.#keepDisk();
    this.#oldDisks.delete(directoryId);
    this.#world.trace(() => `${this.id}: the old disk holds directory ${directoryId}`);
    this.disk.exchange(old);
    this.core = null;
  }

  /** Puts back an earlier copy of the current data directory. Unlike an old disk, it has the current directory id. */
  rollBackDisk(copy: MemoryDisk): void {
    this.kill();
    this.#world.trace(() => `${this.id}: its disk is rolled back`);
    if (this.core !== null) this.#checks.durability.rolledBack(this.core);
    this.#checks.rolledBackNode = this.id;
    this.disk.exchange(copy);
    this.core = null;
  }

  /** Replaces the data directory with one from a different cluster, until the node is wiped. */
  mountForeign(foreign: MemoryDisk): void {
    this.#terminate('gets a data directory from another cluster', false);
    this.disk.processExited();
    this.#keepDisk();
    this.disk.exchange(foreign);
    this.core = null;
    this.#isForeign = true;
  }

  /**
   * Flips a bit in the replica's memory. Returns a function that reports whether the corruption still exists (it ends
   * with the process), or null if there was nothing to flip.
   */
  flipBit(key: string): (() => boolean) | null {
    const { incarnation, running } = this;
    const item = running?.replica.get(key);
    if (item === undefined || item.value === '') return null;
    flipBitOfValue(item);
    this.#corrupted();
    return () => this.incarnation === incarnation;
  }

  /** Like `flipBit`, but in the last log entry, which has been applied. The entry on disk stays intact. */
  flipEntry(): (() => boolean) | null {
    const { incarnation, running } = this;
    const log = running?.view.core.log;
    const entry = log?.cachedEntryAt(log.lastIndex);
    if (log === undefined || entry === undefined || log.appliedIndex < entry.index) return null;
    const bytes = Buffer.from(entry.bytes);
    bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1);
    Object.assign(entry, { bytes });
    this.#corrupted();
    // Entries are evicted from memory as the log grows.
    return () => this.incarnation === incarnation && log.cachedEntryAt(entry.index) === entry;
  }

  /**
   * Excludes this replica's state from checks until it is wiped, because its snapshots may contain the corruption too.
   */
  #corrupted(): void {
    this.#isMemoryCorrupted = true;
    if (this.#observer !== null) this.#observer.isStateChecked = false;
  }

  /** Must be called while the process is down. */
  #keepDisk(): void {
    if (
      this.#isForeign ||
      this.#isMemoryCorrupted ||
      this.core === null ||
      this.core.eligibility.lifecycle === 'uninitialized'
    )
      return;
    this.#oldDisks.set(this.core.eligibility.directoryId, this.disk.memory.clone());
  }

  /** The nodes that its configuration file lists. */
  get listed(): readonly NodeId[] {
    return this.#initial.nodes.map(({ id }) => id);
  }

  /** Corrects the node's configuration file and restarts it. */
  correctConfigFile(lists: readonly NodeId[]): void {
    this.#world.trace(() => `${this.id}: configuration file corrected to list ${lists.join(', ')}`);
    this.#initial = { kind: this.#initial.kind, nodes: addressesOf(lists) };
    this.kill();
    this.start();
  }

  /** Corrupts the disk while the process is down. Returns false if there is nothing to corrupt. */
  corruptDisk(): boolean {
    this.kill();
    this.#keepDisk();
    if (!this.disk.corrupt((what) => this.#world.trace(() => `${this.id}: ${what}`))) return false;
    this.isDiskCorrupted = true;
    this.core = null;
    return true;
  }

  start(): void {
    if (this.incarnation !== null || !this.isProvisioned) return;
    const { drifts, iterationMs } = this.#plan;
    const options = { drift: drifts[this.id - 1] ?? 0, random: this.#random.fork(3), iterationMs };
    const incarnation = new Incarnation(this.#world, this.id, this.binary, this.#wallOffsetMs, options);
    this.incarnation = incarnation;
    this.starts++;
    this.#diskAtStartup = this.binary === older ? this.disk.memory.clone() : null;
    this.#world.trace(() => `${this.id}: starts${this.binary === older ? ' the older version' : ''}`);
    this.#world.hash(this.id);
    const files = this.#files;
    incarnation.call(() => {
      this.#assemble(incarnation).then(
        (running) => this.#started(incarnation, running, files),
        (error: unknown) => this.#fatal(incarnation, error),
      );
    });
  }

  /** Kills the process immediately. The machine and its page cache survive. */
  kill(): void {
    if (this.#terminate('is killed', false)) this.disk.processExited();
  }

  /** Kills the process and the machine immediately, losing everything that was only in memory. */
  powerLoss(): void {
    if (this.#terminate('loses power', true)) this.disk.powerLoss();
  }

  pause(): void {
    if (this.incarnation === null || this.incarnation.paused) return;
    this.#world.trace(() => `${this.id}: is paused`);
    this.incarnation.pause();
  }

  resume(): void {
    if (this.incarnation?.paused !== true) return;
    this.#world.trace(() => `${this.id}: resumes`);
    this.incarnation.resume();
  }

  jumpWallTime(byMs: number): void {
    const { incarnation } = this;
    this.#wallOffsetMs += byMs;
    if (incarnation !== null) {
      this.#checks.time.observe(incarnation);
      incarnation.wallOffsetMs += byMs;
      this.#checks.time.observe(incarnation);
    }
    this.#world.trace(() => `${this.id}: wall time jumps by ${Math.round(byMs)} ms`);
  }

  /**
   * Shuts down as on SIGTERM: transfers leadership, replies to requests in flight, and closes the layers from the
   * client port down. `onStarted` is called if the shutdown can start.
   */
  stop(onStarted: () => void): void {
    const { incarnation, running } = this;
    if (incarnation === null || running === null || incarnation.paused) return;
    onStarted();
    this.#world.trace(() => `${this.id}: stops`);
    const { replica, clientPort, close } = running;
    const stop = async () => {
      await replica.transferLeadership();
      await clientPort.stop(() => replica.stop());
      await close();
    };
    incarnation.call(() => {
      stop().then(
        () => {
          this.kill();
          this.#world.after(this.#plan.timing.electionTimeoutMs, () => this.start());
        },
        (error: unknown) => this.#fatal(incarnation, error),
      );
    });
  }

  /** Like `replaceFiles`, for a run whose clients log in by themselves. */
  setAccess(files: Access): void {
    this.#logsClientsIn = false;
    this.replaceFiles(files);
  }

  /** Replaces the node's `authFile` and `permissionsFile`, and makes it reload them. */
  replaceFiles(files: Access): void {
    this.#files = files;
    this.incarnation?.post(0, () => this.#reloadFiles());
  }

  /** Turning passwords on needs a restart. */
  #reloadFiles(): void {
    const access = this.running?.access;
    if (access?.credentials && this.#files !== null) access.reload(toAccessFiles(this.#files));
  }

  /** A client's connection; null if the port is closed. With logins, it is logged in as the user of `clientId`. */
  connect(client: ClientSide, clientId = 0): NodeSocket | null {
    if (!this.#logsClientsIn) return this.connectWithoutLogin(client);
    const socket = this.connectWithoutLogin(skippingLoginReply(client));
    socket?.send(loginOf(userOf(clientId)));
    return socket;
  }

  connectWithoutLogin(client: ClientSide): NodeSocket | null {
    const { incarnation, running } = this;
    if (incarnation === null || running === null) return null;
    const socket = new NodeSocket(incarnation, this.#random, this.#plan.sockets, client, this.#nextPort++);
    this.#sockets.push(socket);
    incarnation.post(0, () => running.clientPort.accept(socket));
    return socket;
  }

  /** A connection to the HTTP port; null if it is closed. */
  connectHttp(client: ClientSide): NodeSocket | null {
    const { incarnation, running } = this;
    if (incarnation === null || running === null) return null;
    const socket = new NodeSocket(incarnation, this.#random, this.#plan.sockets, client, this.#nextPort++);
    this.#sockets.push(socket);
    incarnation.post(0, () => running.clientPort.acceptHttp(socket));
    return socket;
  }

  /** Puts connections that send nothing into the HTTP port's listen backlog, and replaces them for `durationMs`. */
  floodBacklog(count: number, durationMs = 0): void {
    const endMs = this.#world.nowMs + durationMs;
    const connect = () => this.running?.clientPort.acceptHttp(() => this.#world.nowMs < endMs && connect());
    for (let i = 0; i < count; i++) this.incarnation?.post(0, connect);
  }

  async #assemble(incarnation: Incarnation): Promise<Running> {
    const { seed, timing, limits, levelDelayMs, smallWriteBytesMax, inParts } = this.#plan;
    const random = this.#random.fork(incarnation.nodeId);
    const initial = this.#initial;
    const peers = initial.nodes.map(({ id }) => id);
    const checks = this.#isForeign || !this.isObserved ? null : this.#checks;
    const observer = new ObservedReplica(incarnation, this.disk, checks, ({ core }) => {
      this.core = core;
      this.#checkNoFalseCorruption();
    });
    observer.isStateChecked = !this.#isMemoryCorrupted;
    this.#observer = observer;
    const { openReplica, openSimClientPort, attachTracers, ClusterAccess, StallDetector } = incarnation.binary;
    const access = new ClusterAccess(this.id, this.#files && toAccessFiles(this.#files), silentLogger);
    const stalls = new StallDetector({ clock: incarnation.clock, logger: silentLogger, cpuMs: () => 0 });
    const { replica, close } = await openReplica({
      nodeId: this.id,
      clusterName: `sim-${seed}`,
      directory: '/data/node',
      initial,
      timing,
      limits: { ...limits, levelDelayMs },
      disk: this.disk.openFor(incarnation),
      clock: incarnation.clock,
      wasBusy: () => this.isBusy,
      isLagging: () => stalls.isLagging,
      access,
      mayAct: () => true,
      random: () => random.next(),
      logger: silentLogger,
      createTransport: (_number, clusterId) => this.#network.transportOf(incarnation, peers, clusterId),
      observer,
      onFatal: (error) => this.#fatal(incarnation, error),
      onLeaving: (isLeaving) => this.running?.clientPort.setLeaving(isLeaving),
      onRemoved: () => this.#removed(incarnation),
      onLeaderChanged: (leader, term) => this.#world.trace(() => `${this.id}: sees leader ${leader} of term ${term}`),
    });
    access.replica = replica.access;
    attachTracers(replica, incarnation.clock);
    const { itemBytesMax } = limits;
    const drainMsMax = timing.electionTimeoutMs * 4;
    const clientLimits = { itemBytesMax, smallWriteBytesMax, ...inParts, ...this.#plan.window, drainMsMax };
    const reads = new CheckedReads(replica, incarnation, this.#world, () => this.#checks.lastCommitted);
    const portAccess = { ...this.#files?.notice, credentials: access.credentials, access };
    const activeMs = () => incarnation.pausedMs;
    const clientPort = openSimClientPort(incarnation.clock, reads, clientLimits, portAccess, activeMs, this.hasHttp);
    stalls.start();
    return { replica, view: observer.view, clientPort, access, close };
  }

  /** Checks that, however a node died, its next start does not report corruption on an intact disk. */
  #checkNoFalseCorruption(): void {
    if (this.isDiskCorrupted) return;
    const quarantined = this.disk.memory.paths().filter((path) => path.includes('/damaged/'));
    if (quarantined.length === 0) return;
    const message = `node ${this.id} quarantined intact files: ${quarantined.join(', ')}`;
    this.#world.fail('no false corruption reports', message);
  }

  #started(incarnation: Incarnation, running: Running, filesAtStartup: Access | null): void {
    if (this.incarnation !== incarnation) return;
    this.running = running;
    if (this.#files !== filesAtStartup) this.#reloadFiles();
    this.#world.trace(() => {
      const { term, log, eligibility } = running.replica.core;
      const { lifecycle, directoryId } = eligibility;
      return `${this.id}: runs, ${lifecycle} ${directoryId}, term ${term}, log to ${log.lastIndex}, committed ${log.commitIndex}`;
    });
  }

  /**
   * Handles a fatal error, which is legitimate only after a disk failure. The node is then restarted, as by a
   * supervisor.
   */
  #fatal(incarnation: Incarnation, error: unknown): void {
    if (!incarnation.alive) return;
    this.#world.trace(() => `${this.id}: fatal error: ${error instanceof Error ? error.message : String(error)}`);
    const isExpected = this.#isTooOld(incarnation, error) || (this.isDiskCorrupted && isCorruption(error));
    if (!isExpected && (this.disk.failuresHit === 0 || !isDiskFailure(error))) {
      this.#world.fail('no unexpected fatal error', `node ${this.id}: ${describe(error)}`);
    }
    if (this.running !== null && isFull(error)) {
      this.#world.fail('full disk tolerance', `node ${this.id}: ${describe(error)}`);
    }
    this.kill();
    this.#world.after(this.#plan.timing.electionTimeoutMs, () => this.start());
  }

  /**
   * Handles the older version finding data on disk that only the newer version supports. The operator restarts the
   * newer version.
   */
  #isTooOld(incarnation: Incarnation, error: unknown): boolean {
    const isRefusal = error instanceof RaftkvError && error.code === 'FORMAT_UNSUPPORTED';
    const { levels } = this.#checks;
    if (!isRefusal || this.running !== null || !levels.mayRefuse(incarnation)) return false;
    // Corruption is repaired before the log's contents are inspected.
    if (this.#diskAtStartup !== null && !this.isDiskCorrupted)
      levels.checkUnchanged(incarnation, this.#diskAtStartup, this.disk.memory);
    this.binary = newer;
    return true;
  }

  /** Handles a node reporting its removal: the process exits and is not restarted. */
  #removed(incarnation: Incarnation): void {
    if (!incarnation.alive) return;
    this.#checks.members.checkRemoved(this.id);
    this.kill();
    this.isRemoved = true;
  }

  #terminate(how: string, quietly: boolean): boolean {
    const { incarnation } = this;
    if (incarnation === null) return false;
    this.#world.trace(() => `${this.id}: ${how}`);
    this.#world.hash(-this.id);
    incarnation.alive = false;
    this.incarnation = null;
    this.running = null;
    this.#network.processExited(incarnation, quietly);
    for (const socket of this.#sockets) socket.nodeDied();
    this.#sockets = [];
    return true;
  }
}

export function addressOf(id: NodeId): NodeAddress {
  return { host: `node-${id}`, clientPort: 11211, peerPort: 12211, adminPort: 13211 };
}

function addressesOf(ids: readonly NodeId[]): InitialCluster['nodes'] {
  return ids.map((id) => ({ id, address: addressOf(id) }));
}
