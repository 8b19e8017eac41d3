import { systemClock } from '../../src/base/clock.ts';
import { createRegistrationBatch, REGISTRATION_SEQUENCE } from '../../src/kv/operations/batch.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { buildDataDirectory } from '../../src/offline/bootstrap.ts';
import { createVoterConfiguration } from '../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/state/entry.ts';
import { newClusterId } from '../../src/replica/membership/new-ids.ts';
import { encodeMessage } from '../../src/replica/peers/wire.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { addressOf, type SimNode } from './node.ts';
import { request } from './requests.ts';
import type { ScenarioKind } from './scenario-kinds.ts';
import {
  FILLER_WRITES_MAX,
  fillerWrite,
  isLogWrite,
  isolate,
  KEY,
  pickOtherNode,
  reconnect,
  type ScenarioContext,
  send,
  startAndWait,
  wait,
  waitForReplies,
  writeUntil,
} from './scenario-steps.ts';
import { drainMicrotasks } from './world.ts';

/**
 * Scenarios are sequences of events that are individually possible but very unlikely to occur in order by chance. Some
 * runs end with a scenario once the cluster is healthy. Each step waits for its precondition, and the scenario stops if
 * that never holds (the run's limits may prevent it). The usual invariants apply throughout.
 */

const SNAPSHOT_LOG_BYTES_MAX = 64 * 1024;
/**
 * The most disk operations that one write may need: preallocation in small steps, each synced, plus the write itself.
 */
const DISK_OPERATIONS_PER_WRITE = 8;
/** Spans many sectors, so that much of a torn write can survive. */
const LARGE_WRITE_BYTES = 6 * 512;
const ROUNDS = 4;

/** Returns whether the scenario ran to completion. */
export function runScenario(kind: ScenarioKind, context: ScenarioContext): boolean {
  const { world } = context;
  world.trace(() => `scenario: ${kind}`);
  const isCompleted = SCENARIOS[kind](context);
  world.trace(() => (isCompleted ? 'scenario completed' : 'scenario abandoned: a precondition was not met'));
  endScenario(context);
  return isCompleted;
}

/** Reverts the faults that a scenario has left, and lets all nodes catch up. */
export function endScenario(context: ScenarioContext): void {
  const { world } = context;
  context.network.healAll();
  for (const node of context.nodes) {
    node.disk.releaseHungOperations();
    if (!node.isRemoved) node.start();
  }
  // Nodes that were down may have a lot to write, which is slow on disks that preallocate in small steps.
  const catchUpMs = FILLER_WRITES_MAX * DISK_OPERATIONS_PER_WRITE * context.plan.disk.latencyMs.max;
  world.run(world.nowMs + catchUpMs, () => haveConverged(context));
}

function haveConverged({ nodes }: ScenarioContext): boolean {
  const ends = nodes.map(({ running }) => running?.replica.status().appliedIndex);
  return ends.every((end) => end !== undefined && end === ends[0]);
}

export function takesSnapshots({ plan }: ScenarioContext): boolean {
  return plan.limits.snapshotLogBytes <= SNAPSHOT_LOG_BYTES_MAX;
}

/** Each function returns true if its scenario ran to completion. */
const SCENARIOS: Record<ScenarioKind, (context: ScenarioContext) => boolean> = {
  lostRename,
  tornTwice,
  oldDiskWrites,
  lateRegistration,
  foreignDirectory,
  flippedBit,
  flippedEntry,
  keptTail,
  slowLog,
  slowReader,
  allSuspended,
};

function lostRename(context: ScenarioContext): boolean {
  const { random, nodes } = context;
  const victim = random.pick(nodes);
  if (!takesSnapshots(context)) return false;
  victim.disk.hangAt(({ kind, path }) => kind === 'syncDirectory' && path.endsWith('/snapshots'));
  if (!writeUntil(context, pickOtherNode(context, victim), () => victim.disk.hangs)) return false;
  victim.kill();
  victim.disk.releaseHungOperations();
  if (!startAndWait(context, victim)) return false;
  wait(context, random.skewed(0, 3));
  victim.powerLoss();
  return startAndWait(context, victim);
}

function tornTwice(context: ScenarioContext): boolean {
  const { random, faults } = context;
  const victim = faults.leader();
  if (victim === null) return false;
  isolate(context, victim);
  victim.disk.hangAt((operation) => isLogWrite(operation) && operation.length >= LARGE_WRITE_BYTES);
  send(context, victim, Array.from({ length: 6 }, fillerWrite), false);
  const isLarge = wait(context, 0.5, () => victim.disk.hangs);
  victim.powerLoss();
  victim.disk.releaseHungOperations();
  if (!isLarge) return false;
  // The other nodes must continue without the torn write.
  if (context.nodes.length > 1 && !wait(context, 20, () => faults.leader() !== null)) return false;
  context.network.healAll();
  for (let round = 0; round < ROUNDS; round++) {
    if (!startAndWait(context, victim) || !wait(context, 20, () => faults.leader() !== null)) return false;
    wait(context, 1);
    const length = random.pick([2, 3, 4]) * 512;
    victim.disk.hangAt((operation) => isLogWrite(operation) && operation.length >= length);
    const isTorn = writeUntil(context, pickOtherNode(context, victim), () => victim.disk.hangs, length);
    victim.powerLoss();
    victim.disk.releaseHungOperations();
    if (!isTorn) return false;
  }
  return startAndWait(context, victim);
}

function oldDiskWrites(context: ScenarioContext): boolean {
  const { world, plan, random, nodes, directories, checks } = context;
  const victim = random.pick(nodes);
  const other = pickOtherNode(context, victim);
  // The operator who sets up a wiped node must list members that exist.
  const areInitialMembers = nodes.length === plan.nodeIds.length && !nodes.some(({ isSpare }) => isSpare);
  if (nodes.length < 3 || !areInitialMembers || !directories.mayLoseData(victim)) return false;
  const increment = [request({ kind: 'incr', key: KEY, delta: 1 })];
  if (!waitForReplies(context, send(context, other, [request({ kind: 'set', key: KEY, value: '0' })]))) return false;
  // Add another disk that the cluster knows about by the time it is lost, although the node itself has not learned
  // that.
  if (random.chance(0.5)) {
    victim.wipe(nodes.map(({ id }) => id));
    const isNamed = () =>
      checks.members.newestCommitted?.details.some(
        ({ directoryId }) => directoryId === victim.core?.eligibility.directoryId,
      );
    if (
      !startAndWait(context, victim) ||
      !wait(context, 40, () => victim.core?.eligibility.directoryId !== 0 && isNamed() === true)
    )
      return false;
    if (!directories.mayLoseData(victim)) return false;
  }
  victim.wipe(nodes.map(({ id }) => id));
  if (!startAndWait(context, victim)) return false;
  if (!wait(context, 40, () => victim.core?.eligibility.lifecycle === 'normal')) return false;
  if (!waitForReplies(context, send(context, victim, increment))) return false;
  if (!victim.hasOldDisk || !directories.mayLoseData(victim)) return false;
  isolate(context, victim);
  victim.restoreOldDisk();
  if (!startAndWait(context, victim)) return false;
  send(context, victim, increment);
  const isAccepted = wait(context, 1, () => (victim.running?.view.batches.length ?? 0) > 0);
  context.network.healAll();
  wait(context, 20);
  return isAccepted && world.violation === null;
}

function lateRegistration(context: ScenarioContext): boolean {
  const { nodes, faults } = context;
  const leader = faults.leader();
  if (nodes.length < 3 || leader === null) return false;
  const victim = pickOtherNode(context, leader);
  const sessionOf = () => victim.running?.view.batches.sessionId ?? 0;
  const increment = [request({ kind: 'incr', key: KEY, delta: 1 })];
  if (!waitForReplies(context, send(context, leader, [request({ kind: 'set', key: KEY, value: '0' })]))) return false;
  const ended = victim.running?.view.incarnation;
  victim.kill();
  if (ended === undefined || !startAndWait(context, victim)) return false;
  if (!wait(context, 10, () => sessionOf() > 0)) return false;
  const sessionId = sessionOf();
  if (faults.leader() !== leader) return false;
  register(leader, victim.id, ended);
  const exchange = send(context, victim, increment);
  const isSuperseded = wait(context, 10, () => sessionOf() === 0);
  return isSuperseded && waitForReplies(context, exchange) && sessionOf() > sessionId;
}

/** Delivers a registration to the leader, as if a peer connection had delayed it for a long time. */
function register({ core, incarnation, running }: SimNode, proposer: number, registered: number): void {
  if (core === null || running === null) return;
  const numbers = { sessionId: registered, sequence: REGISTRATION_SEQUENCE, oldestSequence: REGISTRATION_SEQUENCE };
  const bytes = createRegistrationBatch(ENTRY_HEADER_BYTES, proposer, registered);
  const frame = Buffer.concat(encodeMessage({ kind: 'proposal', term: core.term, ...numbers, bytes }));
  incarnation?.call(() => running.replica.peerEvents.onFrame(proposer, frame));
}

function foreignDirectory(context: ScenarioContext): boolean {
  const { world, random, nodes, directories } = context;
  const victim = random.pick(nodes);
  const other = pickOtherNode(context, victim);
  if (nodes.length < 3 || !directories.mayLoseData(victim)) return false;
  if (!waitForReplies(context, send(context, other, [request({ kind: 'set', key: KEY, value: 'ours' })]))) return false;
  victim.mountForeign(foreignDisk(context, victim));
  if (!startAndWait(context, victim)) return false;
  // Any reply would have to contain a value from this cluster.
  const reading = send(context, victim, [request({ kind: 'get', key: KEY })]);
  const isServed = waitForReplies(
    context,
    send(context, other, [request({ kind: 'set', key: KEY, value: 'ours, later' })]),
  );
  wait(context, 20, () => reading.isFinished);
  const { healthProblem = '' } = victim.running?.replica.status() ?? {};
  if (healthProblem === '')
    world.fail(
      'cluster id isolation',
      `node ${victim.id} has a data directory from another cluster but reports no problem`,
    );
  // Follow the remedy in the error message.
  victim.wipe(nodes.map(({ id }) => id));
  return startAndWait(context, victim) && isServed;
}

function flippedBit(context: ScenarioContext): boolean {
  const { world, random, nodes, faults, directories } = context;
  const victim = random.pick(nodes);
  const other = pickOtherNode(context, victim);
  if (nodes.length < 3 || !directories.mayLoseData(victim)) return false;
  const item = request({ kind: 'set', key: FLIPPED_KEY, value: 'as it should be' });
  if (!waitForReplies(context, send(context, other, [item], false)) || !wait(context, 20, () => haveConverged(context)))
    return false;
  const leader = faults.leader();
  const isStillCorrupted = leader === null ? null : victim.flipBit(FLIPPED_KEY);
  if (leader === null || isStillCorrupted === null) return false;
  leader.incarnation?.call(() => void leader.running?.replica.check().catch(() => {}));
  const problem = () => victim.running?.replica.status().healthProblem ?? '';
  const isDetected = wait(context, 60, () => problem().includes('has digest'));
  if (!isDetected && isStillCorrupted())
    world.fail('divergence detection', `node ${victim.id}, with a bit flipped, reports "${problem()}"`);
  const isServed = waitForReplies(context, send(context, other, [request({ kind: 'set', key: KEY, value: 'later' })]));
  // Follow the remedy in the node's error message.
  victim.wipe(nodes.map(({ id }) => id));
  return startAndWait(context, victim) && isServed && isDetected;
}

function flippedEntry(context: ScenarioContext): boolean {
  const { world, random, nodes, directories, checks } = context;
  const victim = random.pick(nodes);
  const other = pickOtherNode(context, victim);
  if (nodes.length < 3 || !directories.mayLoseData(victim)) return false;
  const write = (value: string) => send(context, other, [request({ kind: 'set', key: KEY, value })]);
  if (!waitForReplies(context, write('before')) || !wait(context, 20, () => haveConverged(context))) return false;
  checks.flippedNode = victim.id;
  const isStillCorrupted = victim.flipEntry();
  if (isStillCorrupted === null) return false;
  const isServed = waitForReplies(context, write('behind'));
  const problem = () => victim.running?.replica.status().healthProblem ?? '';
  const isDetected = wait(context, 60, () => problem().includes('differs before entry'));
  if (!isDetected && isStillCorrupted())
    world.fail('divergence detection', `node ${victim.id}, with a bit of its log flipped, reports "${problem()}"`);
  // Follow the remedy in the node's error message.
  victim.wipe(nodes.map(({ id }) => id));
  return startAndWait(context, victim) && isServed && isDetected;
}

/** Only this scenario writes the key, and no client reads it. */
const FLIPPED_KEY = `${KEY}-flipped`;

/** Builds the directory of a voter in a different cluster that has the same nodes, a longer log and later terms. */
function foreignDisk({ plan, nodes, random }: ScenarioContext, { id, core }: SimNode): MemoryDisk {
  const disk = new MemoryDisk();
  const state = new StateMachine();
  state.apply(createRegistrationBatch(ENTRY_HEADER_BYTES, id, 1), ENTRY_HEADER_BYTES, 1, null);
  const details = nodes.map((each) => {
    const address = addressOf(each.id);
    return { id: each.id, address, directoryId: 900 + each.id, joins: false, replaces: 0 };
  });
  const [index, term] = [(core?.log.lastIndex ?? 0) + 100, (core?.term ?? 0) + 10];
  const node = {
    disk,
    clock: systemClock,
    random: () => 0.5,
    directory: '/data/node',
    clusterName: `sim-${plan.seed}`,
    nodeId: id,
    walSegmentBytes: 32 * 1024 * 1024,
  };
  const voters = nodes.map((each) => each.id);
  const configuration = createVoterConfiguration(
    voters,
    details,
    newClusterId(() => random.next()),
  );
  void buildDataDirectory(node, { index, term, currentTerm: term, state }, configuration, 900 + id);
  drainMicrotasks();
  return disk;
}

function keptTail(context: ScenarioContext): boolean {
  const { nodes, faults, network } = context;
  const leader = faults.leader();
  if (nodes.length !== 3 || leader?.core == null || !takesSnapshots(context)) return false;
  const follower = pickOtherNode(context, leader);
  const next = nodes.find((node) => node !== leader && node !== follower);
  if (next === undefined) return false;
  const endOf = (node: SimNode) => node.core?.log.lastIndex ?? 0;
  const startOf = (node: SimNode) => node.core?.log.snapshotIndex ?? 0;
  // The next leader takes no snapshot, and so keeps its log.
  const blockSnapshots = () => next.disk.hangAt(({ path }) => path.includes('/snapshots/') && path.endsWith('.tmp'));
  blockSnapshots();
  isolate(context, follower);
  if (!writeUntil(context, leader, () => startOf(leader) > endOf(follower))) return false;
  // After a restart the node has lost its commit index, and no peer sends it one.
  next.kill();
  isolate(context, next);
  reconnect(context, follower, leader);
  if (!startAndWait(context, next)) return false;
  // The whole snapshot has arrived, but is slow to become durable.
  follower.disk.hangAt(({ kind, path }) => kind === 'sync' && path.endsWith('.part'));
  if (!wait(context, 20, () => follower.disk.hangs)) return false;
  const snapshot = leader.core?.snapshot?.index ?? 0;
  if (startOf(next) > endOf(follower) || endOf(next) < snapshot) return false;
  leader.kill();
  reconnect(context, follower, next);
  if (!wait(context, 20, () => endOf(follower) >= snapshot)) return false;
  // Drop the follower's acknowledgments, so that nothing more is committed.
  network.partition(follower.id, next.id);
  if ((follower.core?.log.commitIndex ?? snapshot) >= snapshot) return false;
  const { installed } = context.checks.snapshots;
  follower.disk.releaseHungOperations();
  return wait(context, 3, () => context.checks.snapshots.installed > installed);
}

function slowLog(context: ScenarioContext): boolean {
  const { nodes, faults } = context;
  const before = faults.leader();
  if (nodes.length < 3 || before === null || !takesSnapshots(context)) return false;
  const follower = pickOtherNode(context, before);
  isolate(context, follower);
  const { incarnation, running } = before;
  incarnation?.call(() => void running?.replica.transferLeadership());
  if (!wait(context, 10, () => ![before, null].includes(faults.leader()))) return false;
  const leader = faults.leader();
  const core = leader?.core;
  if (leader === null || core == null) return false;
  if (!writeUntil(context, leader, () => core.snapshot?.term === core.term)) return false;
  follower.disk.hangAt(isLogWrite);
  context.network.healAll();
  const isOffered = () => core.leading?.progress.get(follower.id)?.state === 'snapshot';
  if (!writeUntil(context, leader, isOffered)) return false;
  wait(context, 4);
  return isOffered();
}

function slowReader(context: ScenarioContext): boolean {
  const { nodes, faults } = context;
  const leader = faults.leader();
  const core = leader?.core;
  if (nodes.length < 3 || leader === null || core == null || !takesSnapshots(context)) return false;
  const follower = pickOtherNode(context, leader);
  isolate(context, follower);
  const wanted = (follower.core?.log.lastIndex ?? 0) + 1;
  if (!writeUntil(context, leader, () => core.log.firstCachedIndex > wanted) || core.log.snapshotIndex >= wanted)
    return false;
  const isFetching = () => core.leading?.progress.get(follower.id)?.readingBack === true;
  leader.disk.hangAt(({ kind }) => kind === 'open' && isFetching() && !leader.disk.hangs);
  reconnect(context, follower, leader);
  if (!wait(context, 5, () => leader.disk.hangs)) return false;
  if (!writeUntil(context, leader, () => (leader.running?.view.wal.firstIndex ?? 0) > wanted)) return false;
  wait(context, 1);
  leader.disk.releaseHungOperations();
  return wait(context, 5, () => !isFetching());
}

function allSuspended(context: ScenarioContext): boolean {
  const { world, plan, random, nodes, faults } = context;
  const leader = faults.leader();
  // A write must take much less time than the item's TTL.
  if (leader === null || plan.timing.electionTimeoutMs > LEASE_SECONDS * 50) return false;
  const spreadTimeouts = random.pick([0, 0, 0.3]);
  const ordered = random.chance(0.5) ? nodes : [...nodes].reverse();
  for (const node of ordered) {
    node.pause();
    wait(context, random.next() * spreadTimeouts);
  }
  const lease = request({ kind: 'set', key: LEASE_KEY, value: 'held' }, LEASE_SECONDS);
  const taking = send(context, leader, [lease], false);
  advanceTime(context, random.between(1, 10) * LEASE_SECONDS);
  for (const node of ordered) {
    node.resume();
    wait(context, random.next() * spreadTimeouts);
  }
  if (!waitForReplies(context, taking)) return false;
  // If one clock is wrong and it is the only other clock that the leader knows, the leader can't tell which of the two
  // is right.
  const clocks = nodes.map(({ incarnation }) => incarnation?.clock.wallMs() ?? 0);
  if (Math.max(...clocks) - Math.min(...clocks) > LEASE_SECONDS * 100) return false;
  advanceTime(context, LEASE_SECONDS / 4);
  // This entry advances the time in the log to that of the clocks.
  if (!waitForReplies(context, send(context, leader, [fillerWrite()], false)) || leader.running === null) return false;
  if (leader.running.replica.get(LEASE_KEY) === undefined)
    world.fail('no early expiration', 'an item expired after a quarter of its TTL');
  return true;
}

function advanceTime({ world }: ScenarioContext, seconds: number): void {
  world.run(world.nowMs + seconds * 1000, () => false);
}

/** Only this scenario writes the key, and no client reads it. */
const LEASE_KEY = `${KEY}-lease`;
const LEASE_SECONDS = 60;
