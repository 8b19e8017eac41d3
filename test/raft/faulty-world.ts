import { isMember, members } from '../../src/raft/state/configuration.ts';
import type { Configuration, Message, NodeId } from '../../src/raft/state/types.ts';
import type { ClusterNode } from '../../src/scenario/cluster-node.ts';
import { configurationWith } from '../../src/scenario/configurations.ts';
import { type ClusterOptions, CoreCluster } from '../../src/scenario/core-cluster.ts';
import type { SimulatedDisk } from '../../src/scenario/simulated-disk.ts';
import { Random, seededRandom } from '../support/random.ts';
import { configurationsInForce, mayRemove, randomChange, survives } from './member-faults.ts';

/**
 * A cluster under random fault injection. It performs one random action at a time, with weights derived from the seed.
 * Some actions are disabled in each run, so that others can reach deeper states.
 *
 *   messages     dropped, duplicated, reordered or replayed much later; partitioned by direction, by node or in halves
 *   connections  break, losing their messages, and reconnect; each end notices at a different time
 *   processes    crash at any point, restart, or pause while their messages queue up
 *   disks        complete writes late or never, or fill up for a while; a crash tears the write in progress
 *   members      are added, removed and replaced; disks are wiped, and old disks come back sooner or later
 *   snapshots    are taken, and logs compacted, at any time; transfers fail or are overtaken by compaction; a crash
 *                can come between a durable write and its completion
 */
export const ELECTION_TIMEOUT_TICKS = 10;

const CONFIGURATIONS: readonly Configuration[] = [
  configurationWith({ voters: [1] }),
  configurationWith({ voters: [1, 2], learners: [3] }),
  configurationWith({ voters: [1, 2, 3] }),
  configurationWith({ voters: [1, 2, 3] }),
  configurationWith({ voters: [1, 2, 3], learners: [4] }),
  configurationWith({ voters: [1, 2, 3, 4, 5] }),
  configurationWith({ voters: [1, 2, 3, 4, 5] }),
  configurationWith({ voters: [1, 2, 3], votersOutgoing: [2, 3, 4] }),
  configurationWith({ voters: [1, 2, 3], votersOutgoing: [3, 4, 5], learners: [6], autoLeave: true }),
];

/** The maximum number of nodes that can join, in addition to the initial members. */
const NEWCOMERS_MAX = 3;
/** Messages in flight beyond this limit are dropped, as on a connection with a full buffer. */
const WIRE_MESSAGES_MAX = 300;
/** How many delivered messages are kept for replaying later. */
const PAST_MESSAGES_MAX = 100;

type Action = readonly [weight: number, act: () => void];

export class FaultyWorld {
  readonly random: Random;
  readonly cluster: CoreCluster;
  readonly configuration: Configuration;
  readonly ids: readonly NodeId[];
  readonly stalledDisks = new Set<NodeId>();
  /** Nodes paused as if by SIGSTOP: they get no ticks, and their messages wait. */
  readonly paused = new Set<NodeId>();
  readonly counts = {
    steps: 0,
    reads: 0,
    proposals: 0,
    readBacks: 0,
    compactions: 0,
    installs: 0,
    resets: 0,
    changes: 0,
    wipes: 0,
    putBack: 0,
    recovered: 0,
    removed: 0,
  };
  /** Reads started locally on a leader, which must complete unless that node crashes. */
  readonly pendingReads: {
    readonly id: NodeId;
    readonly node: ClusterNode;
    readonly raft: unknown;
    readonly read: number;
  }[] = [];
  private readonly trace: (line: string) => void;
  private readonly linksDown = new Set<string>();
  /** Connection events that have not been delivered to their node yet. */
  private notices: { readonly at: NodeId; readonly peer: NodeId; readonly kind: 'linkLost' | 'linkUp' }[] = [];
  private readonly pastMessages: Message[] = [];
  /** Whether messages are delivered in order, as over TCP, rather than reordered and duplicated. */
  private readonly inOrder: boolean;
  /** Whether this run includes membership changes and lost disks. */
  private readonly changesMembers: boolean;
  private readonly duplicateChance: number;
  private readonly tickRates: ReadonlyMap<NodeId, number>;
  private readonly actions: readonly Action[];
  private readonly weight: number;

  constructor(seed: number, trace?: (line: string) => void) {
    const random = new Random(seed);
    this.random = random;
    this.trace = trace ?? (() => {});
    this.configuration = random.pick(CONFIGURATIONS);
    const first = members(this.configuration);
    this.changesMembers =
      random.chance(0.7) && (this.configuration.autoLeave || this.configuration.votersOutgoing.length === 0);
    const newcomers = Array.from(
      { length: this.changesMembers ? 1 + random.below(NEWCOMERS_MAX) : 0 },
      (_, i) => i + 1,
    );
    const highest = Math.max(...first);
    this.ids = [...first, ...newcomers.map((i) => highest + i)];
    const options: ClusterOptions = {
      configuration: this.configuration,
      nonMemberIds: this.ids.slice(first.length),
      electionTimeoutTicks: ELECTION_TIMEOUT_TICKS,
      heartbeatIntervalTicks: 1 + random.below(3),
      appendBytesMax: random.pick([30, 80, 200, 4000]),
      flow: { inflightMessagesMax: 1 + random.below(5), inflightBytesMax: random.pick([60, 300, 100_000]) },
      cacheBytesMax: random.pick([0, 400, 1500, 1_000_000]),
      randomOf: (id) => seededRandom(seed * 16 + id),
      observe: (_core, _before, { install, recovered }) => {
        if (recovered) this.counts.recovered++;
        if (install === null) return;
        this.counts.installs++;
        if (install.resetLog) this.counts.resets++;
      },
      ...(trace === undefined ? {} : { trace }),
    };
    this.cluster = new CoreCluster(options);
    this.cluster.isDisconnected = (from, to) => this.linksDown.has(linkOf(from, to));
    this.inOrder = random.chance(0.4);
    this.duplicateChance = this.inOrder || random.chance(0.5) ? 0 : random.next() * 0.4;
    this.tickRates = new Map(this.ids.map((id) => [id, random.chance(0.7) ? 1 : 0.3 + random.next() * 2]));
    this.actions = this.generateActions();
    this.weight = this.actions.reduce((sum, [weight]) => sum + weight, 0);
  }

  act(): void {
    this.counts.steps++;
    let at = this.random.next() * this.weight;
    for (const [weight, act] of this.actions) {
      at -= weight;
      if (at >= 0) continue;
      act();
      this.stopRemoved();
      return;
    }
  }

  /** Stops the nodes that have learned of their removal, as a real process would exit. */
  stopRemoved(): void {
    for (const id of this.ids) {
      const { isRemoved, raft } = this.cluster.node(id);
      if (!isRemoved || raft === null) continue;
      this.counts.removed++;
      this.crash(id);
    }
  }

  /** Clears all faults, except that the nodes in `staysDown` remain down. */
  endFaults(staysDown: ReadonlySet<NodeId>): void {
    this.trace('--- the faults end');
    this.cluster.partitions.clear();
    this.stalledDisks.clear();
    this.paused.clear();
    const inForce = configurationsInForce(this.cluster);
    for (const id of this.ids) {
      const runs = this.cluster.node(id).raft !== null;
      if (staysDown.has(id) && runs) this.crash(id);
      if (staysDown.has(id)) continue;
      const isWanted = inForce.some((configuration) => isMember(configuration, id)) || this.random.chance(0.5);
      if (!runs && isWanted) this.cluster.start(id);
      this.findCluster(id);
      if (this.cluster.node(id).core?.diskFull === true) this.cluster.step(id, { kind: 'diskFull', full: false });
    }
    for (const link of [...this.linksDown]) {
      const [a = 0, b = 0] = endsOf(link);
      if (!staysDown.has(a) && !staysDown.has(b)) this.linkUp(a, b);
    }
    while (this.notices.length > 0) this.notice();
  }

  deliverOne(): void {
    const { cluster, random } = this;
    if (cluster.wire.length === 0) return;
    let place = random.below(cluster.wire.length);
    const message = cluster.wire[place];
    if (message === undefined || this.paused.has(message.to)) return;
    if (this.inOrder) place = cluster.wire.findIndex(({ from, to }) => from === message.from && to === message.to);
    if (random.chance(this.duplicateChance)) cluster.wire.push(message);
    this.pastMessages.push(message);
    if (this.pastMessages.length > PAST_MESSAGES_MAX) this.pastMessages.splice(random.below(PAST_MESSAGES_MAX), 1);
    cluster.deliver(place);
    if (cluster.wire.length > WIRE_MESSAGES_MAX) cluster.wire.splice(0, WIRE_MESSAGES_MAX / 2);
  }

  /** Restarts nodes that exited after their removal and have since been added back, as an operator would. */
  restartReadded(): void {
    const configuration = this.cluster.leader()?.configurations.current;
    for (const id of this.ids) {
      const { isRemoved, raft } = this.cluster.node(id);
      if (isRemoved && raft === null && configuration !== undefined && isMember(configuration, id)) this.start(id);
    }
  }

  /** Lets an uninitialized node discover that the cluster exists. */
  private findCluster(id: NodeId): void {
    const { core, disk } = this.cluster.node(id);
    if (core?.eligibility.lifecycle !== 'uninitialized') return;
    this.cluster.step(id, { kind: 'lifecycle', lifecycle: 'recovering', directoryId: disk.directoryId });
  }

  private changeMembers(): void {
    const leader = this.someLeader();
    if (leader === undefined || this.paused.has(leader)) return;
    const { cluster, random } = this;
    const change = randomChange(cluster, leader, random);
    if (change.op === 'remove' && !mayRemove(cluster, leader, change.id)) return;
    if (change.op === 'add' && cluster.node(change.id).raft === null) {
      if (random.chance(0.3)) this.loseDisk(change.id);
      this.start(change.id);
    }
    if (cluster.change(leader, change)?.refusal === null) this.counts.changes++;
  }

  /** Wipes a node's disk, unless that would leave no quorum of intact directories. */
  private loseDisk(id: NodeId): void {
    const { cluster, random } = this;
    if (!survives(cluster, (other) => other !== id)) return;
    this.crash(id);
    cluster.wipe(id, random.chance(0.5) ? 'uninitialized' : 'recovering');
    this.dropPastMessages(id);
    this.counts.wipes++;
    if (random.chance(0.7)) this.start(id);
  }

  /** Replaces a node's disk with one that it lost earlier, as if a missing volume had been mounted again. */
  private putBackDisk(id: NodeId, lostDisk: SimulatedDisk | undefined, starts = this.random.chance(0.8)): void {
    const { cluster } = this;
    if (lostDisk === undefined || !survives(cluster, (other) => other !== id)) return;
    this.crash(id);
    cluster.restoreDisk(id, lostDisk);
    this.dropPastMessages(id);
    this.counts.putBack++;
    if (starts) this.start(id);
  }

  private swapDisks(id: NodeId): void {
    const { lostDisks } = this.cluster.node(id).disk;
    if (lostDisks.length > 0) this.putBackDisk(id, this.random.pick(lostDisks));
  }

  /** Drops a node's replayable messages, because real messages never carry over to a different directory. */
  private dropPastMessages(id: NodeId): void {
    const kept = this.pastMessages.filter(({ from, to }) => from !== id && to !== id);
    this.pastMessages.splice(0, this.pastMessages.length, ...kept);
  }

  /**
   * A voter loses its disk, recovers with a new one, and helps commit entries that most nodes lack. Then its old disk
   * comes back. Whether or not the leader changes, the old disk must not count toward a quorum.
   */
  private restoreOldDisk(): void {
    const { cluster, random } = this;
    const leader = this.someLeader();
    const voters = leader === undefined ? [] : (cluster.node(leader).core?.configurations.current.voters ?? []);
    const others = voters.filter((id) => id !== leader && cluster.node(id).raft !== null && !this.paused.has(id));
    if (leader === undefined || others.length < 2 || this.paused.has(leader)) return;
    const swapped = random.pick(others);
    const lost = cluster.node(swapped).disk.lostDisks.length;
    cluster.partitions.clear();
    this.loseDisk(swapped);
    if (cluster.node(swapped).disk.lostDisks.length === lost) return;
    if (cluster.node(swapped).raft === null) this.start(swapped);
    this.findCluster(swapped);
    this.runAmong(this.ids, 40);
    // Split the other nodes into two groups that each form a quorum only together with the swapped node.
    const helpers = others.filter((id) => id !== swapped).slice(0, Math.max(0, Math.ceil((voters.length - 3) / 2)));
    const rest = this.ids.filter((id) => id !== leader && id !== swapped && !helpers.includes(id));
    const [old, lostDisk] = [[leader, ...helpers], cluster.node(swapped).disk.lostDisks[lost]];
    if (random.chance(0.5)) {
      this.decideWith(swapped, old, rest);
      this.putBackDisk(swapped, lostDisk, true);
      this.separate(old, [swapped, ...rest]);
      this.elect([swapped, ...rest], random.pick([swapped, ...rest]));
    } else {
      this.separate(old, [swapped, ...rest]);
      this.elect([swapped, ...rest], random.pick(rest));
      this.putBackDisk(swapped, lostDisk, true);
      this.decideWith(swapped, old, rest);
    }
    this.read(swapped);
    this.read(leader);
    this.moveAmong([swapped, ...old], 20);
  }

  /** Lets the leader, the first of `old`, continue with `id` and its old followers, partitioned from the rest. */
  private decideWith(id: NodeId, old: readonly NodeId[], rest: readonly NodeId[]): void {
    const { cluster } = this;
    const [leader = 0] = old;
    this.separate([id, ...old], rest);
    cluster.propose(leader, `w${++this.counts.proposals}`);
    for (let i = 0; i < ELECTION_TIMEOUT_TICKS / 2; i++) {
      cluster.step(leader, { kind: 'tick' });
      this.moveAmong([id, ...old], 6 * old.length);
      if (this.random.chance(0.2)) this.read(this.random.pick([id, leader]));
    }
  }

  /** Expires the election timers on `side` so that `candidate` campaigns, and proposes a write if it wins. */
  private elect(side: readonly NodeId[], candidate: NodeId): void {
    const { cluster } = this;
    for (const id of side) {
      const patience = id === candidate ? 2 * ELECTION_TIMEOUT_TICKS : ELECTION_TIMEOUT_TICKS;
      for (let i = 0; i < patience && !this.paused.has(id); i++) cluster.step(id, { kind: 'tick' });
    }
    this.moveAmong(side, 60);
    if (cluster.node(candidate).core?.role === 'leader') cluster.propose(candidate, `w${++this.counts.proposals}`);
    this.moveAmong(side, 40);
  }

  /** Runs the nodes of `side` for some ticks, delivering their messages and completing their disk work. */
  private runAmong(side: readonly NodeId[], ticks: number): void {
    for (let i = 0; i < ticks; i++) {
      for (const id of side) this.tick(id);
      this.moveAmong(side, 5 * side.length);
      for (const id of side) {
        if (this.paused.has(id) || this.stalledDisks.has(id)) continue;
        this.serveReadBack(id);
        this.advanceTransfer(id);
        this.cluster.apply(id);
        this.cluster.advanceRecovery(id);
      }
    }
  }

  /**
   * A voter helps elect a new leader and commit an entry, loses its disk, and restarts on the old leader's side of a
   * partition. Its responses must not count toward the old leader's quorum.
   */
  private forget(): void {
    const { cluster, random } = this;
    const leader = this.someLeader();
    const voters = leader === undefined ? [] : (cluster.node(leader).core?.configurations.current.voters ?? []);
    const others = voters.filter((id) => id !== leader && cluster.node(id).raft !== null && !this.paused.has(id));
    if (leader === undefined || others.length < 2 || this.paused.has(leader)) return;
    const forgetful = random.pick(others);
    const candidate = random.pick(others.filter((id) => id !== forgetful));
    this.separate([leader], others);
    for (const id of others) {
      const patience = id === candidate ? 2 * ELECTION_TIMEOUT_TICKS : ELECTION_TIMEOUT_TICKS;
      for (let i = 0; i < patience; i++) cluster.step(id, { kind: 'tick' });
    }
    this.moveAmong(others, 60);
    if (cluster.node(candidate).core?.role === 'leader') cluster.propose(candidate, `w${++this.counts.proposals}`);
    this.moveAmong(others, 30);
    this.loseDisk(forgetful);
    if (cluster.node(forgetful).raft === null) this.start(forgetful);
    const rest = this.ids.filter((id) => id !== leader && id !== forgetful);
    this.separate([leader, forgetful], rest);
    for (let i = 0; i < ELECTION_TIMEOUT_TICKS / 2; i++) {
      cluster.step(leader, { kind: 'tick' });
      this.moveAmong([leader, forgetful], 4);
    }
    if (random.chance(0.3)) cluster.propose(leader, `w${++this.counts.proposals}`);
    this.read(forgetful);
    this.read(leader);
    this.moveAmong([leader, forgetful], 20);
  }

  /** Replaces all partitions with one between the two groups. */
  private separate(some: readonly NodeId[], others: readonly NodeId[]): void {
    const { partitions } = this.cluster;
    partitions.clear();
    for (const a of some) for (const b of others) partitions.add(`${a}->${b}`).add(`${b}->${a}`);
  }

  private fillDisk(id: NodeId): void {
    const { core } = this.cluster.node(id);
    if (core !== null) this.cluster.step(id, { kind: 'diskFull', full: !core.diskFull });
  }

  serveReadBack(id: NodeId): boolean {
    const served = this.cluster.serveReadBack(id);
    if (served) this.counts.readBacks++;
    return served;
  }

  read(id: NodeId): number {
    const node = this.cluster.node(id);
    const { raft } = node;
    if (raft === null) return 0;
    const leads = raft.core.role === 'leader';
    const read = this.cluster.read(id);
    this.counts.reads++;
    if (leads) this.pendingReads.push({ id, node, raft, read });
    return read;
  }

  private generateActions(): Action[] {
    const { random } = this;
    const sometimes = (probability: number, weight: number) =>
      random.chance(probability) ? weight * (0.3 + random.next()) : 0;
    return [
      [50 + random.below(60), () => this.deliverOne()],
      [5 + random.below(40), () => this.tickSome()],
      [15 + random.below(30), () => this.diskWork(this.randomNode())],
      [3 + random.below(5), () => this.applySome()],
      [3, () => this.notice()],
      [sometimes(0.9, 6), () => this.propose()],
      [sometimes(0.8, 5), () => this.readSomewhere()],
      [sometimes(0.4, 4), () => this.drop()],
      [this.inOrder ? 0 : sometimes(0.6, 3), () => this.replay()],
      [sometimes(0.6, 0.5), () => this.crash(this.randomNode())],
      [sometimes(0.9, 1.5), () => this.restart()],
      [sometimes(0.5, 0.4), () => this.isolate(this.randomNode(), 0.8)],
      [sometimes(0.5, 0.4), () => this.split()],
      [sometimes(0.5, 0.4), () => this.isolateLeader()],
      [sometimes(0.95, 2), () => this.heal()],
      [sometimes(0.5, 0.8), () => this.breakLink()],
      [sometimes(0.95, 3), () => this.repairLink()],
      [sometimes(0.4, 0.3), () => this.stalledDisks.add(this.randomNode())],
      [sometimes(0.95, 0.5), () => this.repairDisk()],
      [sometimes(0.5, 0.6), () => this.pause()],
      [sometimes(0.95, 0.6), () => this.resume()],
      [sometimes(0.4, 0.8), () => this.transfer()],
      [sometimes(0.3, 0.4), () => this.loseAllMessages()],
      [sometimes(0.5, 0.6), () => this.race()],
      [sometimes(0.35, 4), () => this.electRivalLeader()],
      [this.changesMembers ? sometimes(0.8, 6) : 0, () => this.changeMembers()],
      [this.changesMembers ? sometimes(0.6, 1) : 0, () => this.loseDisk(this.randomNode())],
      [this.changesMembers ? sometimes(0.5, 1) : 0, () => this.forget()],
      [this.changesMembers ? sometimes(0.5, 1) : 0, () => this.swapDisks(this.randomNode())],
      [this.changesMembers ? sometimes(0.5, 4) : 0, () => this.restoreOldDisk()],
      [this.changesMembers ? 1 : 0, () => this.findCluster(this.randomNode())],
      [2, () => this.advanceSomeRecovery()],
      [sometimes(0.2, 0.5), () => this.fillDisk(this.randomNode())],
      [sometimes(0.75, 4), () => this.snapshotWork(this.randomNode())],
      [sometimes(0.75, 4), () => this.compact(this.randomNode())],
      [sometimes(0.6, 3), () => this.overtake()],
      [1 + random.below(20), () => this.advanceTransfer(this.randomNode())],
      [sometimes(0.5, 2), () => this.loseTransfer(this.randomNode())],
    ];
  }

  private randomNode(): NodeId {
    return this.random.pick(this.ids);
  }

  /** A random node that believes it is the leader, even if it has been deposed. */
  private someLeader(): NodeId | undefined {
    const leaders = this.ids.filter((id) => this.cluster.node(id).core?.role === 'leader');
    return leaders.length === 0 ? undefined : this.random.pick(leaders);
  }

  private tickSome(): void {
    if (this.random.chance(0.5)) this.tick(this.randomNode());
    else for (const id of this.ids) this.tick(id);
  }

  private tick(id: NodeId): void {
    if (this.paused.has(id)) return;
    const rate = this.tickRates.get(id) ?? 1;
    const times = Math.floor(rate) + (this.random.chance(rate % 1) ? 1 : 0);
    for (let i = 0; i < times; i++) this.cluster.step(id, { kind: 'tick' });
  }

  private diskWork(id: NodeId): void {
    if (this.stalledDisks.has(id)) return;
    switch (this.random.below(this.paused.has(id) ? 1 : 4)) {
      case 0:
        this.cluster.persist(id);
        return;
      case 1:
        this.cluster.notifyOldestDurableWrite(id);
        return;
      case 2:
        this.cluster.flushDisk(id);
        return;
      default:
        this.serveReadBack(id);
    }
  }

  private snapshotWork(id: NodeId): void {
    if (this.paused.has(id)) return;
    if (this.random.chance(0.5)) {
      this.cluster.startSnapshot(id);
      return;
    }
    if (this.stalledDisks.has(id)) return;
    const notifiesCore = this.random.chance(0.9);
    if (this.cluster.finishSnapshot(id, notifiesCore) && !notifiesCore) this.crash(id);
  }

  private compact(id: NodeId): void {
    const log = this.cluster.node(id).core?.log;
    if (log === undefined || this.paused.has(id)) return;
    const before = log.snapshotIndex;
    // Any index is valid: the core must keep the entries that are still needed.
    this.cluster.compact(id, this.random.below(log.lastIndex + 5));
    if (log.snapshotIndex > before) this.counts.compactions++;
  }

  advanceTransfer(id: NodeId): boolean {
    if (this.paused.has(id) || this.stalledDisks.has(id)) return false;
    return this.cluster.advanceTransfer(id);
  }

  /** Makes a leader write, take a snapshot and compact its log, possibly past a lagging follower. */
  private overtake(): void {
    const leader = this.someLeader();
    if (leader === undefined || this.paused.has(leader)) return;
    if (this.random.chance(0.5)) this.propose();
    this.cluster.apply(leader);
    this.cluster.snapshot(leader);
    this.compact(leader);
  }

  /** Aborts a snapshot transfer on the receiver, reports it as stalled on the leader, or both. */
  private loseTransfer(id: NodeId): void {
    const { cluster, random } = this;
    if (random.chance(0.7)) cluster.node(id).transfer = null;
    const leader = this.someLeader();
    if (leader !== undefined && random.chance(0.5)) cluster.step(leader, { kind: 'snapshotStalled', peer: id });
  }

  private applySome(): void {
    const id = this.randomNode();
    if (!this.paused.has(id)) this.cluster.apply(id);
  }

  private advanceSomeRecovery(): void {
    const id = this.randomNode();
    if (!this.paused.has(id) && !this.stalledDisks.has(id)) this.cluster.advanceRecovery(id);
  }

  private propose(): void {
    const leader = this.someLeader();
    if (leader === undefined || this.paused.has(leader)) return;
    const payloads = Array.from({ length: 1 + this.random.below(3) }, () => `w${++this.counts.proposals}`);
    this.cluster.propose(leader, ...payloads);
  }

  private readSomewhere(): void {
    const id = this.random.chance(0.4) ? this.someLeader() : this.randomNode();
    if (id !== undefined && !this.paused.has(id)) this.read(id);
  }

  private drop(): void {
    const { wire } = this.cluster;
    if (wire.length > 0) wire.splice(this.random.below(wire.length), 1);
  }

  private replay(): void {
    if (this.pastMessages.length > 0) this.cluster.wire.push(this.random.pick(this.pastMessages));
  }

  private loseAllMessages(): void {
    this.cluster.wire = [];
  }

  /** Expires the election timers of several nodes at once. */
  private race(): void {
    const racers = this.ids.filter((id) => this.random.chance(0.5) && !this.paused.has(id));
    for (let i = 0; i < 2 * ELECTION_TIMEOUT_TICKS; i++) {
      for (const id of racers) this.cluster.step(id, { kind: 'tick' });
    }
  }

  /**
   * One side of a partition elects a new leader while the other keeps its old one. The new leader's write may or may
   * not be replicated. A few of these in a row produce the paper's Figure 8.
   */
  private electRivalLeader(): void {
    const { cluster, random } = this;
    this.restart();
    const candidate = this.randomNode();
    const side = this.ids.filter((id) => id === candidate || random.chance(0.6));
    cluster.partitions.clear();
    for (const a of side) {
      for (const b of this.ids) if (!side.includes(b)) cluster.partitions.add(`${a}->${b}`).add(`${b}->${a}`);
    }
    // Long enough for the whole side to time out on its leader, and for the candidate to campaign.
    for (const id of side) {
      const patience = id === candidate ? 2 * ELECTION_TIMEOUT_TICKS : ELECTION_TIMEOUT_TICKS;
      for (let i = 0; i < patience; i++) cluster.step(id, { kind: 'tick' });
    }
    this.moveAmong(side, 20 + random.below(60));
    if (cluster.node(candidate).core?.role === 'leader') cluster.propose(candidate, `w${++this.counts.proposals}`);
    this.moveAmong(side, random.below(20));
    if (random.chance(0.5)) this.crash(candidate);
  }

  private moveAmong(side: readonly NodeId[], steps: number): void {
    const { cluster, random } = this;
    for (let i = 0; i < steps; i++) {
      const id = random.pick(side);
      if (random.chance(0.4) && !this.stalledDisks.has(id)) cluster.flushDisk(id);
      const near = cluster.wire.filter(({ from, to }) => side.includes(from) && side.includes(to));
      if (near.length > 0) cluster.deliver(cluster.wire.indexOf(random.pick(near)));
    }
  }

  private pause(): void {
    const id = this.random.chance(0.6) ? this.someLeader() : this.randomNode();
    if (id !== undefined) this.paused.add(id);
  }

  /** Resumes a paused node, and may start a read on it before it processes its queued messages. */
  private resume(): void {
    if (this.paused.size === 0) return;
    const id = this.random.pick([...this.paused]);
    this.paused.delete(id);
    if (this.random.chance(0.7)) this.read(id);
  }

  crash(id: NodeId): void {
    if (this.cluster.node(id).raft === null) return;
    this.cluster.crash(id, this.random.below(4));
    for (const { transfer } of this.cluster.nodes.values()) {
      // Incomplete transfers from the crashed node cannot finish.
      if (transfer?.from === id && !transfer.stored) transfer.source = null;
    }
    this.paused.delete(id);
    for (const peer of this.ids) if (peer !== id) this.linkDown(id, peer);
    this.notices = this.notices.filter(({ at }) => at !== id);
  }

  private restart(): void {
    const down = this.ids.filter((id) => this.cluster.node(id).raft === null);
    if (down.length === 0) return;
    this.start(this.random.pick(down));
  }

  private start(id: NodeId): void {
    this.cluster.start(id);
    for (const peer of this.ids) {
      if (peer !== id && this.cluster.node(peer).raft !== null) this.linkUp(id, peer);
    }
  }

  /** Partitions one node from all or some of the others, in one or both directions. */
  private isolate(isolated: NodeId, eachWay: number): void {
    const { partitions } = this.cluster;
    const towards = this.random.chance(eachWay);
    const away = this.random.chance(eachWay);
    const all = this.random.chance(0.5);
    for (const peer of this.ids) {
      if (peer === isolated || (!all && this.random.chance(0.5))) continue;
      if (towards) partitions.add(`${peer}->${isolated}`);
      if (away) partitions.add(`${isolated}->${peer}`);
    }
  }

  /** Isolates a leader, and has it append entries that the other nodes may never receive. */
  private isolateLeader(): void {
    const leader = this.someLeader();
    if (leader === undefined) return;
    this.isolate(leader, 0.9);
    this.propose();
  }

  private split(): void {
    const side = new Set(this.ids.filter(() => this.random.chance(0.5)));
    for (const from of this.ids) {
      for (const to of this.ids) if (side.has(from) !== side.has(to)) this.cluster.partitions.add(`${from}->${to}`);
    }
  }

  private heal(): void {
    const { partitions } = this.cluster;
    if (this.random.chance(0.5)) partitions.clear();
    else if (partitions.size > 0) partitions.delete(this.random.pick([...partitions]));
  }

  private breakLink(): void {
    const a = this.randomNode();
    const b = this.randomNode();
    if (a !== b) this.linkDown(a, b);
  }

  private repairLink(): void {
    if (this.linksDown.size === 0) return;
    const [a = 0, b = 0] = endsOf(this.random.pick([...this.linksDown]));
    if (this.cluster.node(a).raft !== null && this.cluster.node(b).raft !== null) this.linkUp(a, b);
  }

  private linkDown(a: NodeId, b: NodeId): void {
    if (this.linksDown.has(linkOf(a, b))) return;
    this.linksDown.add(linkOf(a, b));
    this.cluster.wire = this.cluster.wire.filter(({ from, to }) => linkOf(from, to) !== linkOf(a, b));
    this.notices.push({ at: a, peer: b, kind: 'linkLost' }, { at: b, peer: a, kind: 'linkLost' });
  }

  private linkUp(a: NodeId, b: NodeId): void {
    if (!this.linksDown.delete(linkOf(a, b))) return;
    this.notices.push({ at: a, peer: b, kind: 'linkUp' }, { at: b, peer: a, kind: 'linkUp' });
  }

  private notice(): void {
    const notice = this.notices.shift();
    if (notice !== undefined) this.cluster.step(notice.at, { kind: notice.kind, peer: notice.peer });
  }

  private repairDisk(): void {
    if (this.stalledDisks.size > 0) this.stalledDisks.delete(this.random.pick([...this.stalledDisks]));
  }

  private transfer(): void {
    const leader = this.someLeader();
    if (leader === undefined) return;
    this.cluster.step(leader, {
      kind: 'transferLeadership',
      to: this.random.chance(0.5) ? 0 : this.randomNode(),
      reason: 'requested',
    });
  }
}

function linkOf(a: NodeId, b: NodeId): string {
  return a < b ? `${a}-${b}` : `${b}-${a}`;
}

function endsOf(link: string): number[] {
  return link.split('-').map(Number);
}
