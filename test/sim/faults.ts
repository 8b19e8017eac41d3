import type { Core } from '../../src/raft/state/core.ts';
import type { Effects, Input } from '../../src/raft/state/types.ts';
import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import type { FaultCounts } from './fault-counts.ts';
import { matchesTrigger, TRIGGERS, type Trigger, UPGRADE_TRIGGERS } from './fault-triggers.ts';
import type { Incarnation } from './incarnation.ts';
import type { IntactDirectories } from './intact-directories.ts';
import type { Network } from './network.ts';
import type { SimNode } from './node.ts';
import type { Operator } from './operator.ts';
import type { FaultKind, Plan } from './plan.ts';
import type { Upgrades } from './upgrades.ts';
import type { World } from './world.ts';

/**
 * Decides which faults are injected, when, and for how long. Some occur at random times. A targeted fault waits for a
 * vulnerable moment, such as just after an append, a vote or an election. Every fault schedules its own recovery, and
 * `end` reverts those that remain.
 */
const TARGETED_ACTIONS = [
  'kill',
  'killLeader',
  'powerLoss',
  'powerLossSoon',
  'powerLossAll',
  'isolate',
  'pause',
  'diskStall',
  'dieSoon',
  'partitionOneWay',
  'wipe',
] as const;
/** Targeted faults for mixed-version clusters: roll back this node, or all nodes, to the older version. */
const UPGRADE_ACTIONS = ['rollBack', 'rollBackAll'] as const;

/** How many targeted faults may be armed at once. */
const TARGETED_FAULTS_MAX = 4;

interface TargetedFault {
  readonly trigger: Trigger;
  readonly action: (typeof TARGETED_ACTIONS | typeof UPGRADE_ACTIONS)[number];
  /** How many matching steps to skip before injecting the fault. */
  skip: number;
  readonly onInjected: readonly (() => void)[];
}

export class Faults {
  readonly #counts: FaultCounts;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #network: Network;
  readonly #operator: Operator;
  readonly #directories: IntactDirectories;
  readonly #upgrades: Upgrades;
  #targetedFaults: TargetedFault[] = [];
  #isStopped = false;

  constructor(
    world: World,
    plan: Plan,
    random: Random,
    nodes: readonly SimNode[],
    network: Network,
    operator: Operator,
    directories: IntactDirectories,
    upgrades: Upgrades,
    checks: ClusterChecks,
    counts: FaultCounts,
  ) {
    this.#counts = counts;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#network = network;
    this.#operator = operator;
    this.#directories = directories;
    this.#upgrades = upgrades;
    checks.onStep = (incarnation, core, input, effects, truncated) =>
      this.#stepped(incarnation, core, input, effects, truncated);
  }

  begin(): void {
    if (this.#plan.sustainedFault !== null) return;
    this.#planNext();
  }

  /** Ends the fault phase, and reverts all remaining faults. */
  end(): void {
    this.#isStopped = true;
    this.#targetedFaults = [];
    this.#network.clearFaults();
    for (const node of this.#nodes) {
      node.disk.resume();
      node.disk.freeSpace();
      node.disk.memory.fault = () => null;
      if (node.incarnation !== null) node.incarnation.scheduledCrash = null;
      node.resume();
      if (!node.isRemoved) node.start();
    }
  }

  #planNext(): void {
    const delayMs = this.#random.skewed(0, this.#plan.faultIntervalMs * 4);
    this.#world.after(delayMs, () => {
      if (this.#isStopped) return;
      this.#inject(this.#random.pick(this.#plan.faults));
      this.#planNext();
    });
  }

  /**
   * Schedules the end of a fault or a follow-up action. It is skipped after the fault phase, because `end` has reverted
   * all faults.
   */
  #later(delayMs: number, action: () => void): void {
    this.#world.after(delayMs, () => {
      if (!this.#isStopped) action();
    });
  }

  /**
   * Picks a fault's duration, from very brief to several elections. It is short if no quorum is left, because a stalled
   * cluster exercises nothing new.
   */
  #pickDurationMs(): number {
    const { electionTimeoutMs } = this.#plan.timing;
    const runningCount = this.#nodes.filter(
      ({ running, incarnation }) => running !== null && incarnation?.paused === false,
    ).length;
    const quorum = runningCount > this.#nodes.length / 2 && !this.#network.hasPartitions;
    return electionTimeoutMs * this.#random.skewed(0.05, quorum ? 10 : 1.5);
  }

  /** Picks a duration long enough for the other nodes to elect a new leader, and for that leader to make progress. */
  #pickLongDurationMs(): number {
    return this.#plan.timing.electionTimeoutMs * this.#random.between(1.5, 8);
  }

  /** Picks a node to fail, with a bias toward the leader, where the most can go wrong. */
  #pickVictim(): SimNode {
    const leader = this.leader();
    if (leader !== null && this.#random.chance(0.5)) return leader;
    return this.#random.pick(this.#nodes.filter(({ isProvisioned, isRemoved }) => isProvisioned && !isRemoved));
  }

  leader(): SimNode | null {
    let found: SimNode | null = null;
    let term = -1;
    for (const node of this.#nodes) {
      const core = node.running?.replica.core;
      if (core === undefined || core.role !== 'leader' || core.term <= term) continue;
      found = node;
      term = core.term;
    }
    return found;
  }

  #inject(kind: FaultKind): void {
    const onInjected = this.#counts.plan(kind);
    const victim = this.#pickVictim();
    switch (kind) {
      case 'kill':
        this.#takeDown(victim, () => victim.kill(), onInjected);
        return;
      case 'powerLoss':
        this.#takeDown(victim, () => victim.powerLoss(), onInjected);
        return;
      case 'killAll':
        this.#takeAllDown((node) => node.kill(), onInjected);
        return;
      case 'powerLossAll':
        this.#takeAllDown((node) => node.powerLoss(), onInjected);
        return;
      case 'dieAtEffect':
        this.#dieSoon(victim, this.#random.below(60), onInjected);
        return;
      case 'stop':
        victim.stop(onInjected);
        return;
      case 'pause':
        this.#pause(victim, onInjected);
        return;
      case 'partitionOneWay':
        this.#partitionOneWay(victim, onInjected);
        return;
      case 'isolate':
        this.#isolate(victim, onInjected);
        return;
      case 'isolateLeader':
        this.#isolate(this.leader() ?? victim, onInjected, this.#pickLongDurationMs());
        return;
      case 'partition':
        this.#partition(onInjected);
        return;
      case 'reset':
        if (this.#network.reset('main', victim.id, this.#random.pick(this.#nodes).id)) onInjected();
        return;
      case 'resetBulk':
        if (this.#network.reset('bulk', victim.id, this.#random.pick(this.#nodes).id)) onInjected();
        return;
      case 'slowNode':
        this.#slowNode(victim, onInjected);
        return;
      case 'slowNetwork':
        this.#slowNetwork(onInjected);
        return;
      case 'diskStall':
        this.#stall(victim, onInjected);
        return;
      case 'diskFails':
        // Startup may truncate a torn block (`storage/wal/log-scan.ts`). If the disk loses the truncation, a later
        // power loss brings the rest of the block back. That is corruption, and a cluster tolerates only a limited
        // amount of it.
        victim.disk.failNext(
          'EIO',
          this.#random.pick([['write'], ['sync'], ['syncDirectory', 'rename']]),
          () => victim.running !== null,
          onInjected,
        );
        return;
      case 'diskFull':
        victim.disk.fillUp(onInjected);
        this.#later(this.#pickDurationMs(), () => victim.disk.freeSpace());
        return;
      case 'clockJump':
        victim.jumpWallTime(this.#random.between(-1, 1) * this.#random.pick([10, 1000, 100_000]));
        onInjected();
        return;
      case 'transfer':
        this.#transfer(onInjected);
        return;
      case 'backup':
        this.#operator.backup(onInjected);
        return;
      case 'wipe':
        this.#wipe(victim, onInjected);
        return;
      case 'corruptDisk':
        this.#corruptDisk(victim, onInjected);
        return;
      case 'restoreOldDisk':
        this.#restoreOldDisk(victim, onInjected);
        return;
      case 'addMember':
        this.#operator.add(onInjected);
        return;
      case 'removeMember':
        this.#operator.remove(onInjected);
        return;
      case 'replaceMember':
        this.#operator.replace(onInjected);
        return;
      case 'promoteMember':
        this.#operator.promote(onInjected);
        return;
      case 'startRemoved':
        this.#operator.startRemoved(onInjected);
        return;
      case 'upgrade':
        this.#upgrades.upgradeOne(onInjected);
        return;
      case 'rollBack':
        this.#upgrades.rollBackOne(onInjected);
        return;
      case 'raiseLevel':
        this.#armTargetedFault(this.#counts.plan('targetedFault'), UPGRADE_TRIGGERS, [
          ...TARGETED_ACTIONS,
          ...UPGRADE_ACTIONS,
        ]);
        this.#upgrades.raise(onInjected);
        return;
      case 'targetedFault':
        this.#armTargetedFault(onInjected);
        return;
    }
  }

  /** Delays all of a node's peer connections, until another node becomes the slow one. */
  #slowNode({ id }: SimNode, onInjected: () => void): void {
    const delayMs = this.#plan.timing.electionTimeoutMs * this.#random.between(0.05, 0.5);
    this.#network.extraDelayMs = (from, to) => (from === id || to === id ? delayMs : 0);
    onInjected();
  }

  #takeDown(node: SimNode, end: () => void, onInjected: () => void): void {
    if (node.incarnation === null) return;
    end();
    onInjected();
    this.#restartAfter(node, this.#pickDurationMs());
  }

  #restartAfter(node: SimNode, delayMs: number): void {
    this.#later(delayMs, () => {
      if (!node.isRemoved) node.start();
    });
  }

  /** Takes all nodes down, at once or sometimes one by one. They restart independently. */
  #takeAllDown(end: (node: SimNode) => void, onInjected: () => void): void {
    const spreadMs = this.#random.pick([0, 0, this.#plan.timing.electionTimeoutMs]);
    for (const node of this.#nodes) {
      if (spreadMs === 0) this.#takeDown(node, () => end(node), onInjected);
      else this.#later(this.#random.next() * spreadMs, () => this.#takeDown(node, () => end(node), onInjected));
    }
  }

  #dieSoon(node: SimNode, effects: number, onInjected: () => void): void {
    const { incarnation } = node;
    if (incarnation === null) return;
    const losesPower = this.#random.chance(0.5);
    incarnation.scheduledCrash = {
      effectsLeft: effects,
      die: () => this.#takeDown(node, () => (losesPower ? node.powerLoss() : node.kill()), onInjected),
    };
  }

  #pause(node: SimNode, onInjected: () => void): void {
    const { incarnation } = node;
    if (incarnation === null) return;
    const durationMs = this.#pickDurationMs();
    if (!incarnation.paused) onInjected();
    node.pause();
    this.#later(durationMs, () => {
      if (node.incarnation === incarnation) node.resume();
    });
    const { idleTimeoutMs } = this.#plan.network;
    if (durationMs > idleTimeoutMs) this.#later(idleTimeoutMs, () => this.#network.timeOutConnections(node.id));
  }

  #partitionOneWay(node: SimNode, onInjected: () => void): void {
    const other = this.#random.pick(this.#nodes);
    if (other === node) return;
    const [from, to] = this.#random.chance(0.5) ? [node.id, other.id] : [other.id, node.id];
    this.#network.partition(from, to);
    onInjected();
    this.#later(this.#pickDurationMs(), () => this.#network.heal(from, to));
  }

  #isolate(node: SimNode, onInjected: () => void, durationMs = this.#pickDurationMs()): void {
    this.#partitionBy((id) => id === node.id, onInjected, durationMs);
  }

  #partition(onInjected: () => void): void {
    const side = new Set(this.#nodes.filter(() => this.#random.chance(0.5)).map(({ id }) => id));
    this.#partitionBy((id) => side.has(id), onInjected, this.#pickDurationMs());
  }

  /** Partitions the nodes that satisfy `isInside` from the others, in both directions or in only one. */
  #partitionBy(isInside: (id: number) => boolean, onInjected: () => void, durationMs: number): void {
    const directions = this.#random.pick(['both', 'both', 'both', 'in', 'out'] as const);
    for (const { id: a } of this.#nodes) {
      for (const { id: b } of this.#nodes) {
        if (isInside(a) === isInside(b)) continue;
        if (directions !== 'both' && isInside(a) !== (directions === 'out')) continue;
        this.#network.partition(a, b);
        onInjected();
        this.#later(durationMs, () => this.#network.heal(a, b));
      }
    }
  }

  #slowNetwork(onInjected: () => void): void {
    this.#network.delayFactor = this.#random.pick([3, 10, 50]);
    onInjected();
    this.#later(this.#pickDurationMs(), () => {
      this.#network.delayFactor = 1;
    });
  }

  #stall(node: SimNode, onInjected: () => void): void {
    node.disk.stall(this.#world, this.#world.nowMs + this.#pickDurationMs() * 2, onInjected);
  }

  #transfer(onInjected: () => void): void {
    const leader = this.leader();
    const { incarnation, running } = leader ?? { incarnation: null, running: null };
    if (incarnation === null || running === null) return;
    onInjected();
    incarnation.call(() => void running.replica.transferLeadership());
  }

  #corruptDisk(node: SimNode, onInjected: () => void): void {
    // A single-node cluster has no peer to recover from, so the node would fail to start.
    if (this.#plan.nodeIds.length === 1 || !this.#directories.mayLoseData(node)) return;
    if (node.corruptDisk()) onInjected();
    this.#restartAfter(node, this.#pickDurationMs());
  }

  #wipe(node: SimNode, onInjected: () => void): void {
    if (!this.#directories.mayLoseData(node)) return;
    onInjected();
    const others = node.core?.configurations.current.details.map(({ id }) => id) ?? [];
    node.wipe(others);
    this.#restartAfter(node, this.#pickDurationMs());
  }

  /** Reinstalls a node's old disk while a leader that knows of the disk's loss is unavailable. */
  #restoreOldDisk(victim: SimNode, onInjected: () => void): void {
    const old = this.#nodes.filter(({ hasOldDisk, isRemoved }) => hasOldDisk && !isRemoved);
    const node = old.length > 0 ? this.#random.pick(old) : victim;
    if (!node.hasOldDisk) {
      this.#wipe(node, this.#counts.plan('wipe'));
      return;
    }
    if (!this.#directories.mayLoseData(node)) return;
    onInjected();
    node.restoreOldDisk();
    const leader = this.leader();
    if (leader !== null && leader !== node && this.#random.chance(0.5)) {
      this.#isolate(leader, this.#counts.plan('isolate'), this.#pickLongDurationMs());
    }
    this.#restartAfter(node, this.#plan.timing.electionTimeoutMs * this.#random.skewed(0.05, 3));
  }

  #armTargetedFault(
    onInjected: () => void,
    triggers: readonly Trigger[] = TRIGGERS,
    actions: readonly TargetedFault['action'][] = TARGETED_ACTIONS,
  ): void {
    const trigger = this.#random.pick(triggers);
    const action = this.#random.pick(actions);
    const skip = this.#random.pick([0, 0, 1, 5]);
    this.#targetedFaults.push({
      trigger,
      action,
      skip,
      onInjected: [onInjected, this.#counts.plan(`trigger: ${trigger}`)],
    });
    if (this.#targetedFaults.length > TARGETED_FAULTS_MAX) this.#targetedFaults.shift();
  }

  #stepped(incarnation: Incarnation, core: Core, input: Input, effects: Effects, truncated: boolean): void {
    const targeted = this.#targetedFaults.find(({ trigger }) =>
      matchesTrigger(trigger, core, input, effects, truncated),
    );
    if (targeted === undefined || targeted.skip-- > 0) return;
    this.#targetedFaults.splice(this.#targetedFaults.indexOf(targeted), 1);
    const node = this.#nodes.find(({ id }) => id === incarnation.nodeId);
    if (node === undefined || node.incarnation !== incarnation) return;
    for (const onInjected of targeted.onInjected) onInjected();
    this.#world.trace(() => `${node.id}: targeted fault on trigger ${targeted.trigger}: ${targeted.action}`);
    this.#injectTargeted(node, targeted.action, this.#counts.plan(`targeted: ${targeted.action}`));
  }

  #injectTargeted(node: SimNode, action: TargetedFault['action'], onInjected: () => void): void {
    switch (action) {
      case 'kill':
        this.#dieSoon(node, 0, onInjected);
        return;
      case 'powerLoss':
        this.#takeDown(node, () => node.powerLoss(), onInjected);
        return;
      case 'killLeader':
        this.#dieSoon(this.leader() ?? node, 0, onInjected);
        return;
      case 'powerLossSoon':
        // Cut the power while this step's write is in flight.
        this.#later(this.#random.next() * this.#plan.disk.latencyMs.max, () =>
          this.#takeDown(node, () => node.powerLoss(), onInjected),
        );
        return;
      case 'powerLossAll':
        // Wait briefly, so that the step's messages have been sent and acted on.
        this.#later(this.#random.skewed(0, 20), () => this.#takeAllDown((each) => each.powerLoss(), onInjected));
        return;
      case 'isolate':
        this.#isolate(node, onInjected, this.#pickLongDurationMs());
        return;
      case 'pause':
        this.#pause(node, onInjected);
        return;
      case 'diskStall':
        this.#stall(node, onInjected);
        return;
      case 'dieSoon':
        this.#dieSoon(node, 1 + this.#random.below(8), onInjected);
        return;
      case 'partitionOneWay':
        this.#partitionOneWay(node, onInjected);
        return;
      case 'rollBack':
        this.#later(0, () => this.#upgrades.rollBack([node], onInjected));
        return;
      case 'rollBackAll':
        this.#later(this.#random.skewed(0, 20), () => this.#upgrades.rollBack(this.#nodes, onInjected));
        return;
      case 'wipe':
        if (this.#plan.faults.includes('wipe')) this.#later(0, () => this.#wipe(node, onInjected));
        return;
    }
  }
}
