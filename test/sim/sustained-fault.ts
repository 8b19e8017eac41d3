import { proposalCapacityBytes } from '../../src/raft/local-log.ts';
import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import type { Faults } from './faults.ts';
import type { History } from './history.ts';
import type { Network } from './network.ts';
import type { SimNode } from './node.ts';
import type { Operator } from './operator.ts';
import type { Plan } from './plan.ts';
import { Probe } from './probe.ts';
import type { SustainedFaultKind } from './sustained-fault-kinds.ts';
import type { World } from './world.ts';

/**
 * A sustained fault is a single long-lasting failure, during which the rest of the cluster must keep serving. Most
 * availability guarantees can be tested only this way, because under random faults any outage might be legitimate.
 */

/**
 * The election timeouts allowed until the other nodes serve again: failure detection, an election, and another after a
 * split vote.
 */
const RECOVERY_TIMEOUTS_MAX = 15;
/** A duration that lasts until the sustained fault is explicitly ended. */
const FOREVER_MS = 1e9;
/** The healthy nodes may need one election, and a second if the first winner can't reach them. */
const ELECTIONS_MAX = 4;
/** One request per new node would suffice, but the leader may not be ready, or a change may still be in progress. */
const GROWTH_REQUESTS_MAX = 40;

/** Grows a cluster that one node bootstrapped alone by joining the other nodes to it. */
export function grow(
  world: World,
  plan: Plan,
  nodes: readonly SimNode[],
  operator: Operator,
  { members }: ClusterChecks,
): void {
  const { electionTimeoutMs } = plan.timing;
  const isGrown = () => {
    const newest = members.newestCommitted;
    return newest !== null && newest.voters.length === nodes.length && newest.votersOutgoing.length === 0;
  };
  for (let attempt = 0; attempt < GROWTH_REQUESTS_MAX && !isGrown() && world.violation === null; attempt++) {
    operator.addAll();
    world.run(world.nowMs + 5 * electionTimeoutMs, isGrown);
  }
  if (!isGrown()) world.fail('liveness', 'the cluster does not grow, although no fault was injected');
}

export function sustainFault(
  world: World,
  plan: Plan,
  random: Random,
  nodes: readonly SimNode[],
  network: Network,
  faults: Faults,
  checks: ClusterChecks,
  history: History,
  onInjected: () => void,
): void {
  const { electionTimeoutMs } = plan.timing;
  const kind = plan.sustainedFault;
  if (kind === null) return;
  network.lossy = false;
  world.run(world.nowMs + 60 * electionTimeoutMs, () => faults.leader() !== null);
  world.run(world.nowMs + random.between(1, 10) * electionTimeoutMs, () => false);
  const leader = faults.leader();
  if (world.violation !== null) return;
  if (leader === null) {
    world.fail('liveness', 'no leader, although no fault was injected');
    return;
  }
  const followers = nodes.filter((node) => node !== leader);
  const initialMember = nodes.find(({ id }) => id === 1) ?? leader;
  const victim = kind === 'oneWay' ? random.pick(followers) : kind === 'staleConfig' ? initialMember : leader;
  world.trace(() => `${victim.id}: sustained fault: ${kind}`);
  let wasHit = false;
  let isOver = false;
  const onHit = () => {
    wasHit = true;
  };
  const { starts } = victim;
  inject(kind, world, plan, random, network, leader, victim, nodes, onHit, () => !isOver);
  const electionsBefore = checks.elections;
  const isEverywhere = kind === 'allFull' || kind === 'disksChange';
  const others = isEverywhere ? nodes : nodes.filter((node) => node !== victim);
  const transfersBefore = checks.slowDiskTransfers;
  const mustServe = (what: 'read' | 'write', firstId: number) => {
    const probes = others.map((node, i) => new Probe(firstId + i, what, world, plan, node, history));
    for (const probe of probes) probe.begin();
    const { bulkFrames } = network;
    const wait = () =>
      world.run(world.nowMs + RECOVERY_TIMEOUTS_MAX * electionTimeoutMs, () => probes.every(({ done }) => done));
    wait();
    // On a slow network, a snapshot in tiny chunks takes several election timeouts, during which its node cannot serve.
    if (network.bulkFrames > bulkFrames) wait();
    const left = probes.filter(({ done }) => !done).map(({ node }) => node.id);
    // A node whose disk filled up first may lack entries that the others still had space for.
    if (left.length <= (kind === 'allFull' ? (nodes.length - 1) / 2 : 0) || world.violation !== null) return;
    world.fail(
      'availability',
      `a ${what} timed out on node ${left.join(', ')} during fault ${kind} on node ${victim.id}`,
    );
  };
  mustServe(kind === 'allFull' ? 'read' : 'write', 2000);
  if (world.violation !== null) return;
  world.run(world.nowMs + 30 * electionTimeoutMs, () => false);
  mustServe(kind === 'allFull' ? 'read' : 'write', 3000);
  isOver = true;
  if (kind === 'diskHangs' && faults.leader() === victim) {
    world.fail('availability', `node ${victim.id} is still the leader although its disk hangs`);
  }
  // On a slow network, the followers lag as much as the leader's disk does.
  const isNetworkFast = plan.network.delayMs.max < electionTimeoutMs / 10;
  if (kind === 'diskSlow' && wasHit && isNetworkFast && faults.leader() === victim) {
    world.fail('availability', `node ${victim.id} is still the leader although its disk is slower than the others`);
  }
  // With equally fast disks, each leader may wrongly transfer leadership once, while there are no writes.
  const slowDiskTransfers = checks.slowDiskTransfers - transfersBefore;
  if (kind === 'disksChange' && slowDiskTransfers > nodes.length)
    world.fail(
      'leader stability',
      `${slowDiskTransfers} leadership transfers for a slow disk, although all disks are equally fast`,
    );
  if (isInEffect(kind, network, victim, wasHit, victim.starts > starts)) onInjected();
  if (kind === 'staleConfig') victim.correctConfigFile(nodes.map(({ id }) => id));
  const elections = checks.elections - electionsBefore;
  // Each leader whose disk fills up transfers leadership to a node that may still have free space.
  if (elections > ELECTIONS_MAX + (kind === 'allFull' || kind === 'full' ? 2 * nodes.length : 0)) {
    world.fail('availability', `${elections} elections during fault ${kind} on node ${victim.id}`);
  }
}

/** Writers per node: enough to saturate a slow disk, but few enough that no request times out. */
const WRITERS = 4;

/** Writes through `nodes`, one request at a time on each connection, as long as `isActive` returns true. */
function keepWriting(world: World, plan: Plan, nodes: readonly SimNode[], isActive: () => boolean): void {
  const write = Buffer.from(`set load 0 0 300\r\n${'v'.repeat(300)}\r\n`);
  const pauseMs = plan.timing.electionTimeoutMs / 100;
  const begin = (node: SimNode) => {
    const socket = node.connect({
      onBytes: (bytes) => {
        if (isActive() && bytes.includes('\n')) world.after(pauseMs, () => socket?.send(write));
      },
      onClosed: () => {
        if (isActive()) world.after(pauseMs, () => begin(node));
      },
    });
    socket?.send(write);
  };
  for (const node of nodes) for (let i = 0; i < WRITERS; i++) begin(node);
}

/** Repeatedly sets all disks to the same new speed, or stalls them all for a while. Calls `onHit` when they stall. */
function changeDisks(
  world: World,
  plan: Plan,
  random: Random,
  nodes: readonly SimNode[],
  onHit: () => void,
  isActive: () => boolean,
): void {
  if (!isActive()) return;
  const { electionTimeoutMs } = plan.timing;
  const extraLatencyMs = random.pick([0.001, 0.01, 0.05]) * electionTimeoutMs;
  const stallMs = random.chance(0.3) ? random.between(0.5, 4) * electionTimeoutMs : 0;
  for (const { disk } of nodes) {
    disk.slowDown(extraLatencyMs);
    if (stallMs > 0) disk.stall(world, world.nowMs + stallMs, onHit);
  }
  const delayMs = stallMs + random.between(1, 5) * electionTimeoutMs;
  world.after(delayMs, () => changeDisks(world, plan, random, nodes, onHit, isActive));
}

function inject(
  kind: SustainedFaultKind,
  world: World,
  plan: Plan,
  random: Random,
  network: Network,
  leader: SimNode,
  victim: SimNode,
  nodes: readonly SimNode[],
  onHit: () => void,
  isActive: () => boolean,
): void {
  for (const { id } of nodes) {
    if (id === victim.id) continue;
    if (kind === 'inboundBlocked' || kind === 'partitioned') network.partition(id, victim.id);
    if (kind === 'outboundBlocked' || kind === 'partitioned') network.partition(victim.id, id);
  }
  switch (kind) {
    case 'diskHangs':
      victim.disk.stall(world, world.nowMs + FOREVER_MS, onHit);
      return;
    case 'diskSlow': {
      victim.disk.slowDown(plan.timing.electionTimeoutMs / 10);
      // The load continues after the leadership transfer. Otherwise, leader placement could move leadership back to
      // this disk.
      const targets = random.chance(0.5) ? nodes : nodes.map(() => victim);
      keepWriting(world, plan, targets, () => {
        const { core } = victim;
        if (core?.role === 'leader' && proposalCapacityBytes(core) <= 0) onHit();
        return isActive();
      });
      return;
    }
    case 'disksChange':
      changeDisks(world, plan, random, nodes, onHit, isActive);
      keepWriting(world, plan, nodes, isActive);
      return;
    case 'killed':
      victim.kill();
      return;
    case 'poweredOff':
      victim.powerLoss();
      return;
    case 'full':
      victim.disk.fillUp(onHit);
      return;
    case 'allFull':
      for (const { disk } of nodes) disk.fillUp(onHit);
      return;
    case 'wiped':
      victim.wipe();
      world.after(random.next() * FOREVER_MS * 1e-6, () => victim.start());
      return;
    case 'staleConfig':
      victim.loseData();
      victim.start();
      return;
    case 'frozen':
      victim.pause();
      return;
    case 'oneWay':
      if (random.chance(0.5)) network.partition(leader.id, victim.id);
      else network.partition(victim.id, leader.id);
      return;
    case 'inboundBlocked':
    case 'outboundBlocked':
    case 'partitioned':
      return;
  }
}

/** Whether the sustained fault is still active, and has affected the node or its disk. */
function isInEffect(
  kind: SustainedFaultKind,
  network: Network,
  victim: SimNode,
  wasHit: boolean,
  hasRestarted: boolean,
): boolean {
  switch (kind) {
    case 'diskHangs':
    case 'diskSlow':
    case 'disksChange':
    case 'full':
    case 'allFull':
      return wasHit;
    case 'killed':
    case 'poweredOff':
      return victim.incarnation === null;
    case 'frozen':
      return victim.incarnation?.paused === true;
    case 'wiped':
    case 'staleConfig':
      return victim.hasOldDisk && hasRestarted;
    case 'inboundBlocked':
    case 'outboundBlocked':
    case 'partitioned':
    case 'oneWay':
      return network.hasPartitions;
  }
}
