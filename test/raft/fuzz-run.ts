import type { Core } from '../../src/raft/state/core.ts';
import type { NodeId } from '../../src/raft/state/types.ts';
import { describeConfiguration } from '../../src/scenario/describe.ts';
import { ELECTION_TIMEOUT_TICKS, FaultyWorld } from './faulty-world.ts';
import { activeOf, decide, survives, whyUnsettled } from './member-faults.ts';

/**
 * One fuzz run, fully determined by its seed. Random faults are injected and then cleared, except that a minority of
 * nodes may stay down. Within a bounded time, all nodes must follow one leader, have identical logs, apply writes and
 * serve reads. A final trial injects a single fault and checks the cluster's liveness under it.
 */
export interface FuzzReport {
  readonly steps: number;
  readonly committed: number;
  readonly terms: number;
  /** Ticks from clearing the faults until the cluster recovered. */
  readonly recoveryTicks: number;
  readonly reads: number;
  readonly readBacks: number;
  readonly compactions: number;
  readonly installs: number;
  /** Snapshot installs that reset the log. */
  readonly resets: number;
  /** Accepted membership changes. */
  readonly changes: number;
  readonly wipes: number;
  /** Lost disks that were restored. */
  readonly putBack: number;
  readonly recovered: number;
  readonly removed: number;
}

/**
 * Generous, because elections can fail, membership changes run one at a time, and a long log may have to be replicated
 * in small appends.
 */
const RECOVERY_TICKS_MAX = 120 * ELECTION_TIMEOUT_TICKS;
/** CheckQuorum runs once per election timeout, and still counts responses that were already in flight. */
const STEP_DOWN_TICKS_MAX = 3 * ELECTION_TIMEOUT_TICKS;
const TRIAL_TICKS = 5 * ELECTION_TIMEOUT_TICKS;

/** @throws Error describing the violation; the same seed reproduces it. */
export function runSeed(seed: number, trace?: (line: string) => void): FuzzReport {
  const world = new FaultyWorld(seed, trace);
  const length = 300 + world.random.below(3000);
  for (let i = 0; i < length; i++) world.act();
  const calm = new HealedCluster(world);
  const recoveryTicks = calm.recover();
  calm.trial(trace ?? (() => {}));
  calm.checkPendingReads();
  const terms = Math.max(...calm.alive.map((id) => world.cluster.node(id).core?.term ?? 0));
  return { ...world.counts, committed: world.cluster.checks.committed.length, terms, recoveryTicks };
}

/** Drives the cluster after random fault injection has stopped. */
class HealedCluster {
  readonly alive: readonly NodeId[];
  private readonly world: FaultyWorld;
  private readonly dead: ReadonlySet<NodeId>;

  constructor(world: FaultyWorld) {
    this.world = world;
    this.dead = this.chooseDead();
    this.alive = world.ids.filter((id) => !this.dead.has(id));
  }

  recover(): number {
    this.world.endFaults(this.dead);
    // Start without writes, which could mask a failure to converge through heartbeats and reads alone.
    const ticks = this.untilStable('all logs are the same, with reads but without writes');
    return ticks + this.untilWritten();
  }

  trial(trace: (line: string) => void): void {
    const { random } = this.world;
    const trials = [
      this.partitionOneWay,
      this.isolateFollower,
      this.isolateLeader,
      this.stallLeadersDisk,
      this.transferLeadership,
      this.leaveBehind,
    ];
    const trial = random.pick(trials);
    trace(`--- trial: ${trial.name}`);
    trial.call(this);
    this.world.endFaults(this.dead);
    this.untilWritten();
  }

  checkPendingReads(): void {
    for (let i = 0; i < ELECTION_TIMEOUT_TICKS; i++) this.tick();
    for (const { id, node, raft, read } of this.world.pendingReads) {
      if (node.raft === raft && !node.readResults.has(read)) throw new Error(`node ${id} never completed read ${read}`);
    }
  }

  /** A leader with a quorum survives a one-way partition between any two nodes. */
  private partitionOneWay(): void {
    const { random, ids, cluster } = this.world;
    const from = random.pick(ids);
    const to = random.pick(ids);
    const leader = this.leader();
    const other = from === leader.id ? to : from;
    if ((from === leader.id || to === leader.id) && !this.isQuorum((id) => id !== other && !this.dead.has(id))) return;
    cluster.partitions.add(`${from}->${to}`);
    this.checkLeaderIsStable(leader);
  }

  /** A leader is not disrupted by a follower that is partitioned and then returns. */
  private isolateFollower(): void {
    const leader = this.leader();
    const follower = this.world.random.pick(this.alive);
    if (follower === leader.id || !this.isQuorum((id) => id !== follower && !this.dead.has(id))) return;
    this.isolate(follower);
    this.checkLeaderIsStable(leader);
    this.world.cluster.partitions.clear();
    this.checkLeaderIsStable(leader);
  }

  /** An isolated leader steps down, and the others elect a new one. */
  private isolateLeader(): void {
    const leader = this.leader();
    this.isolate(leader.id);
    const mayLeadAlone = this.isQuorum((id) => id === leader.id);
    for (let i = 0; i < STEP_DOWN_TICKS_MAX; i++) this.tick();
    if (!mayLeadAlone && leader.role === 'leader')
      throw new Error(`node ${leader.id} is still the leader although it is isolated`);
    if (!this.isQuorum((id) => id !== leader.id && !this.dead.has(id))) return;
    const isReplaced = () =>
      this.alive.some((id) => this.world.cluster.node(id).core?.role === 'leader' && id !== leader.id);
    this.until('a partitioned leader is replaced', isReplaced);
  }

  /** A leader with a stalled disk transfers leadership to a node with a healthy disk. */
  private stallLeadersDisk(): void {
    const leader = this.leader();
    if (!this.isQuorum((id) => id !== leader.id && !this.dead.has(id))) return;
    this.world.stalledDisks.add(leader.id);
    this.world.cluster.propose(leader.id, 'stalled');
    this.until('a leader with a stalled disk steps down', () => leader.role !== 'leader');
  }

  /** A requested transfer succeeds if any node can take over, and writes resume either way. */
  private transferLeadership(): void {
    const leader = this.leader();
    this.world.cluster.step(leader.id, { kind: 'transferLeadership', to: 0, reason: 'requested' });
    const others = (id: NodeId) => id !== leader.id && !this.dead.has(id) && this.isVoter(id);
    if (!this.alive.some(others)) return;
    this.until('leadership is transferred', () => leader.role !== 'leader');
  }

  /** A follower returns after the others have compacted the entries it lacks, while writes and snapshots continue. */
  private leaveBehind(): void {
    const { world } = this;
    const { cluster, random } = world;
    const follower = random.pick(this.alive);
    if (follower === this.leader().id || !this.isQuorum((id) => id !== follower && !this.dead.has(id))) return;
    const crashes = random.chance(0.5);
    if (crashes) world.crash(follower);
    else this.isolate(follower);
    const writeAndCompact = () => {
      cluster.propose(this.leader().id, `w${++world.counts.proposals}`);
      for (let i = 0; i < 5; i++) this.tick();
      for (const id of this.alive) if (random.chance(0.8)) cluster.snapshot(id, random.below(1000));
    };
    for (let i = 0; i < 4; i++) writeAndCompact();
    world.endFaults(this.dead);
    for (let i = 0; i < 4; i++) writeAndCompact();
  }

  private checkLeaderIsStable(leader: Core): void {
    const { term } = leader;
    for (let i = 0; i < TRIAL_TICKS; i++) {
      this.tick();
      if (leader.role === 'leader' && leader.term === term) continue;
      throw new Error(`node ${leader.id} was deposed although it had a quorum\n${this.describe()}`);
    }
  }

  private isolate(isolated: NodeId): void {
    for (const id of this.world.ids) {
      if (id === isolated) continue;
      this.world.cluster.partitions.add(`${id}->${isolated}`).add(`${isolated}->${id}`);
    }
  }

  private leader(): Core {
    const leader = this.world.cluster.leader();
    if (leader === undefined) throw new Error(`no leader\n${this.describe()}`);
    return leader;
  }

  private isVoter(id: NodeId): boolean {
    return this.leader().configurations.current.voters.includes(id);
  }

  private isQuorum(agrees: (id: NodeId) => boolean): boolean {
    return decide(this.world.cluster, agrees);
  }

  private chooseDead(): ReadonlySet<NodeId> {
    const { ids, random } = this.world;
    const dead = new Set(ids.filter(() => random.chance(0.3)));
    return survives(this.world.cluster, (id) => !dead.has(id)) ? dead : new Set();
  }

  private untilWritten(): number {
    const { cluster, counts } = this.world;
    const before = cluster.checks.committed.length;
    let isAccepted = false;
    return this.untilStable('a write is applied everywhere', () => {
      const leader = cluster.leader();
      // The proposal is rejected while a leadership transfer is in progress.
      if (!isAccepted && leader !== undefined) isAccepted = cluster.propose(leader.id, `w${++counts.proposals}`);
      return isAccepted && cluster.checks.committed.length > before;
    });
  }

  private untilStable(what: string, also: () => boolean = () => true): number {
    const asked = new Map(this.alive.map((id) => [id, [] as number[]]));
    const isServed = (id: NodeId, read: number) => (this.world.cluster.node(id).readResults.get(read) ?? -1) >= 0;
    const active = () => activeOf(this.world.cluster, this.alive);
    const allServed = () => active().every((id) => asked.get(id)?.some((read) => isServed(id, read)));
    const readEverywhere = () => {
      for (const id of active()) asked.get(id)?.push(this.world.read(id));
    };
    return this.until(what, () => also() && this.isStable() && allServed(), readEverywhere);
  }

  private until(what: string, isDone: () => boolean, beforeTick: () => void = () => {}): number {
    for (let ticks = 0; ticks < RECOVERY_TICKS_MAX; ticks++) {
      if (isDone()) return ticks;
      beforeTick();
      this.tick();
    }
    throw new Error(`liveness: not within ${RECOVERY_TICKS_MAX} ticks: ${what}\n${this.describe()}`);
  }

  /** Runs one tick without random faults, though messages and disk writes still complete in random order. */
  private tick(): void {
    const { world } = this;
    const { cluster, random } = world;
    for (const id of this.alive) cluster.step(id, { kind: 'tick' });
    world.stopRemoved();
    world.restartReadded();
    for (let turn = 0; turn < 3; turn++) {
      for (let left = cluster.wire.length; left > 0; left--) world.deliverOne();
      for (const id of this.alive) {
        const isStalled = world.stalledDisks.has(id);
        if (random.chance(0.7) && !isStalled) cluster.flushDisk(id);
        while (!isStalled && world.serveReadBack(id));
        while (world.advanceTransfer(id));
        cluster.apply(id);
        while (cluster.advanceRecovery(id));
      }
    }
  }

  private isStable(): boolean {
    const leader = this.world.cluster.leader();
    if (leader === undefined) return false;
    if (whyUnsettled(this.world.cluster, (id) => this.alive.includes(id)) !== null) return false;
    const { lastIndex, lastTerm } = leader.log;
    return activeOf(this.world.cluster, this.alive).every((id) => {
      const core = this.world.cluster.node(id).core;
      if (core?.leader !== leader.id || core.term !== leader.term || core.log.lastTerm !== lastTerm) return false;
      const { log } = core;
      return log.lastIndex === lastIndex && log.appliedIndex === lastIndex && log.persistedIndex === lastIndex;
    });
  }

  private describe(): string {
    const line = (id: NodeId) => {
      const core = this.world.cluster.node(id).core;
      if (core === null) return `${id} is down`;
      const { log } = core;
      return (
        `${id} ${core.eligibility.lifecycle} ${core.role} of term ${core.term}, leader ${core.leader}, ` +
        `${describeConfiguration(core.configurations.current)}, committed ${log.commitIndex}, ` +
        `persisted ${log.persistedIndex}, log ends at ${log.lastIndex}@${log.lastTerm}`
      );
    };
    const what = whyUnsettled(this.world.cluster, (id) => this.alive.includes(id)) ?? 'membership has settled';
    return [what, ...this.world.ids.map(line)].join('\n');
  }
}
