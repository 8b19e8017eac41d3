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
  ask,
  comesUp,
  FILLING_WRITES_MAX,
  fill,
  filling,
  isAnswered,
  isLogWrite,
  KEY,
  linkAnew,
  otherThan,
  type Scene,
  separate,
  wait,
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
const LONG_WRITE_BYTES = 6 * 512;
const ROUNDS = 4;

/** Returns whether the scenario ran to completion. */
export function playScenario(kind: ScenarioKind, scene: Scene): boolean {
  const { world } = scene;
  world.say(() => `scenario: ${kind}`);
  const isOver = SCENARIOS[kind](scene);
  world.say(() => (isOver ? 'the scenario is over' : 'the scenario finds no occasion'));
  scene.network.healAll();
  for (const node of scene.nodes) {
    node.disk.goOnEverywhere();
    if (!node.ended) node.start();
  }
  // Nodes that were down may have a lot to write, which is slow on disks that preallocate in small steps.
  const catchUpMs = FILLING_WRITES_MAX * DISK_OPERATIONS_PER_WRITE * scene.plan.disk.latencyMs.max;
  world.run(world.nowMs + catchUpMs, () => areEven(scene));
  return isOver;
}

function areEven({ nodes }: Scene): boolean {
  const ends = nodes.map(({ running }) => running?.replica.status().appliedIndex);
  return ends.every((end) => end !== undefined && end === ends[0]);
}

function takesSnapshots({ plan }: Scene): boolean {
  return plan.limits.snapshotLogBytes <= SNAPSHOT_LOG_BYTES_MAX;
}

/** Each function returns true if its scenario ran to completion. */
const SCENARIOS: Record<ScenarioKind, (scene: Scene) => boolean> = {
  nameTakenBack,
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

function nameTakenBack(scene: Scene): boolean {
  const { random, nodes } = scene;
  const victim = random.pick(nodes);
  if (!takesSnapshots(scene)) return false;
  victim.disk.hangAt(({ kind, path }) => kind === 'syncDirectory' && path.endsWith('/snapshots'));
  if (!fill(scene, otherThan(scene, victim), () => victim.disk.hangs)) return false;
  victim.kill();
  victim.disk.goOnEverywhere();
  if (!comesUp(scene, victim)) return false;
  wait(scene, random.skewed(0, 3));
  victim.powerLoss();
  return comesUp(scene, victim);
}

function tornTwice(scene: Scene): boolean {
  const { random, faults } = scene;
  const victim = faults.leader();
  if (victim === null) return false;
  separate(scene, victim);
  victim.disk.hangAt((operation) => isLogWrite(operation) && operation.length >= LONG_WRITE_BYTES);
  ask(scene, victim, Array.from({ length: 6 }, filling), false);
  const isLong = wait(scene, 0.5, () => victim.disk.hangs);
  victim.powerLoss();
  victim.disk.goOnEverywhere();
  if (!isLong) return false;
  // The other nodes must continue without the torn write.
  if (scene.nodes.length > 1 && !wait(scene, 20, () => faults.leader() !== null)) return false;
  scene.network.healAll();
  for (let round = 0; round < ROUNDS; round++) {
    if (!comesUp(scene, victim) || !wait(scene, 20, () => faults.leader() !== null)) return false;
    wait(scene, 1);
    const length = random.pick([2, 3, 4]) * 512;
    victim.disk.hangAt((operation) => isLogWrite(operation) && operation.length >= length);
    const isTorn = fill(scene, otherThan(scene, victim), () => victim.disk.hangs, length);
    victim.powerLoss();
    victim.disk.goOnEverywhere();
    if (!isTorn) return false;
  }
  return comesUp(scene, victim);
}

function oldDiskWrites(scene: Scene): boolean {
  const { world, plan, random, nodes, directories, checks } = scene;
  const victim = random.pick(nodes);
  const other = otherThan(scene, victim);
  // The operator who sets up a wiped node must list members that exist.
  const areInitialMembers = nodes.length === plan.nodeIds.length && !nodes.some(({ isSpare }) => isSpare);
  if (nodes.length < 3 || !areInitialMembers || !directories.mayHarm(victim)) return false;
  const counting = [request({ kind: 'incr', key: KEY, delta: 1 })];
  if (!isAnswered(scene, ask(scene, other, [request({ kind: 'set', key: KEY, value: '0' })]))) return false;
  // Add another disk that the cluster knows about by the time it is lost, although the node itself has not learned
  // that.
  if (random.chance(0.5)) {
    victim.wipe(nodes.map(({ id }) => id));
    const isNamed = () =>
      checks.members.newestCommitted?.details.some(
        ({ directoryId }) => directoryId === victim.core?.eligibility.directoryId,
      );
    if (
      !comesUp(scene, victim) ||
      !wait(scene, 40, () => victim.core?.eligibility.directoryId !== 0 && isNamed() === true)
    )
      return false;
    if (!directories.mayHarm(victim)) return false;
  }
  victim.wipe(nodes.map(({ id }) => id));
  if (!comesUp(scene, victim)) return false;
  if (!wait(scene, 40, () => victim.core?.eligibility.lifecycle === 'normal')) return false;
  if (!isAnswered(scene, ask(scene, victim, counting))) return false;
  if (!victim.hasOldDisk || !directories.mayHarm(victim)) return false;
  separate(scene, victim);
  victim.swapBack();
  if (!comesUp(scene, victim)) return false;
  ask(scene, victim, counting);
  const isAccepted = wait(scene, 1, () => (victim.running?.view.batches.length ?? 0) > 0);
  scene.network.healAll();
  wait(scene, 20);
  return isAccepted && world.violation === null;
}

function lateRegistration(scene: Scene): boolean {
  const { nodes, faults } = scene;
  const leader = faults.leader();
  if (nodes.length < 3 || leader === null) return false;
  const victim = otherThan(scene, leader);
  const sessionOf = () => victim.running?.view.batches.sessionId ?? 0;
  const counting = [request({ kind: 'incr', key: KEY, delta: 1 })];
  if (!isAnswered(scene, ask(scene, leader, [request({ kind: 'set', key: KEY, value: '0' })]))) return false;
  const ended = victim.running?.view.incarnation;
  victim.kill();
  if (ended === undefined || !comesUp(scene, victim)) return false;
  if (!wait(scene, 10, () => sessionOf() > 0)) return false;
  const sessionId = sessionOf();
  if (faults.leader() !== leader) return false;
  register(leader, victim.id, ended);
  const question = ask(scene, victim, counting);
  const isSuperseded = wait(scene, 10, () => sessionOf() === 0);
  return isSuperseded && isAnswered(scene, question) && sessionOf() > sessionId;
}

/** Delivers a registration to the leader, as if a peer connection had delayed it for a long time. */
function register({ core, incarnation, running }: SimNode, proposer: number, registered: number): void {
  if (core === null || running === null) return;
  const numbers = { sessionId: registered, sequence: REGISTRATION_SEQUENCE, oldestSequence: REGISTRATION_SEQUENCE };
  const bytes = createRegistrationBatch(ENTRY_HEADER_BYTES, proposer, registered);
  const frame = Buffer.concat(encodeMessage({ kind: 'proposal', term: core.term, ...numbers, bytes }));
  incarnation?.call(() => running.replica.peerEvents.onFrame(proposer, frame));
}

function foreignDirectory(scene: Scene): boolean {
  const { world, random, nodes, directories } = scene;
  const victim = random.pick(nodes);
  const other = otherThan(scene, victim);
  if (nodes.length < 3 || !directories.mayHarm(victim)) return false;
  if (!isAnswered(scene, ask(scene, other, [request({ kind: 'set', key: KEY, value: 'ours' })]))) return false;
  victim.mountForeign(foreignDisk(scene, victim));
  if (!comesUp(scene, victim)) return false;
  // Any reply would have to contain a value from this cluster.
  const reading = ask(scene, victim, [request({ kind: 'get', key: KEY })]);
  const isServed = isAnswered(scene, ask(scene, other, [request({ kind: 'set', key: KEY, value: 'ours, later' })]));
  wait(scene, 20, () => reading.over);
  const { healthProblem = '' } = victim.running?.replica.status() ?? {};
  if (healthProblem === '')
    world.fail('one history', `node ${victim.id} has a directory of another history and says nothing`);
  // Follow the remedy in the error message.
  victim.wipe(nodes.map(({ id }) => id));
  return comesUp(scene, victim) && isServed;
}

function flippedBit(scene: Scene): boolean {
  const { world, random, nodes, faults, directories } = scene;
  const victim = random.pick(nodes);
  const other = otherThan(scene, victim);
  if (nodes.length < 3 || !directories.mayHarm(victim)) return false;
  const item = request({ kind: 'set', key: FLIPPED_KEY, value: 'as it should be' });
  if (!isAnswered(scene, ask(scene, other, [item], false)) || !wait(scene, 20, () => areEven(scene))) return false;
  const leader = faults.leader();
  const isThere = leader === null ? null : victim.flipBit(FLIPPED_KEY);
  if (leader === null || isThere === null) return false;
  leader.incarnation?.call(() => void leader.running?.replica.check().catch(() => {}));
  const problem = () => victim.running?.replica.status().healthProblem ?? '';
  const isFound = wait(scene, 60, () => problem().includes('has digest'));
  if (!isFound && isThere())
    world.fail('divergence is found', `node ${victim.id}, with a bit flipped, says "${problem()}"`);
  const isServed = isAnswered(scene, ask(scene, other, [request({ kind: 'set', key: KEY, value: 'later' })]));
  // Follow the remedy in the node's error message.
  victim.wipe(nodes.map(({ id }) => id));
  return comesUp(scene, victim) && isServed && isFound;
}

function flippedEntry(scene: Scene): boolean {
  const { world, random, nodes, directories, checks } = scene;
  const victim = random.pick(nodes);
  const other = otherThan(scene, victim);
  if (nodes.length < 3 || !directories.mayHarm(victim)) return false;
  const write = (value: string) => ask(scene, other, [request({ kind: 'set', key: KEY, value })]);
  if (!isAnswered(scene, write('before')) || !wait(scene, 20, () => areEven(scene))) return false;
  checks.flippedNode = victim.id;
  const isThere = victim.flipEntry();
  if (isThere === null) return false;
  const isServed = isAnswered(scene, write('behind'));
  const problem = () => victim.running?.replica.status().healthProblem ?? '';
  const isFound = wait(scene, 60, () => problem().includes('differs before entry'));
  if (!isFound && isThere())
    world.fail('divergence is found', `node ${victim.id}, with a bit of its log flipped, says "${problem()}"`);
  // Follow the remedy in the node's error message.
  victim.wipe(nodes.map(({ id }) => id));
  return comesUp(scene, victim) && isServed && isFound;
}

/** Only this scenario writes the key, and no client reads it. */
const FLIPPED_KEY = `${KEY}-flipped`;

/** Builds the directory of a voter in a different cluster that has the same nodes, a longer log and later terms. */
function foreignDisk({ plan, nodes, random }: Scene, { id, core }: SimNode): MemoryDisk {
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

function keptTail(scene: Scene): boolean {
  const { nodes, faults, network } = scene;
  const leader = faults.leader();
  if (nodes.length !== 3 || leader?.core == null || !takesSnapshots(scene)) return false;
  const follower = otherThan(scene, leader);
  const next = nodes.find((node) => node !== leader && node !== follower);
  if (next === undefined) return false;
  const endOf = (node: SimNode) => node.core?.log.lastIndex ?? 0;
  const startOf = (node: SimNode) => node.core?.log.snapshotIndex ?? 0;
  // The next leader takes no snapshot, and so keeps its log.
  const takesNone = () => next.disk.hangAt(({ path }) => path.includes('/snapshots/') && path.endsWith('.tmp'));
  takesNone();
  separate(scene, follower);
  if (!fill(scene, leader, () => startOf(leader) > endOf(follower))) return false;
  // After a restart the node has lost its commit index, and no peer sends it one.
  next.kill();
  separate(scene, next);
  linkAnew(scene, follower, leader);
  if (!comesUp(scene, next)) return false;
  // The whole snapshot has arrived, but is slow to become durable.
  follower.disk.hangAt(({ kind, path }) => kind === 'sync' && path.endsWith('.part'));
  if (!wait(scene, 20, () => follower.disk.hangs)) return false;
  const snapshot = leader.core?.snapshot?.index ?? 0;
  if (startOf(next) > endOf(follower) || endOf(next) < snapshot) return false;
  leader.kill();
  linkAnew(scene, follower, next);
  if (!wait(scene, 20, () => endOf(follower) >= snapshot)) return false;
  // Drop the follower's acknowledgments, so that nothing more is committed.
  network.partition(follower.id, next.id);
  if ((follower.core?.log.commitIndex ?? snapshot) >= snapshot) return false;
  const { installed } = scene.checks.snapshots;
  follower.disk.goOnEverywhere();
  return wait(scene, 3, () => scene.checks.snapshots.installed > installed);
}

function slowLog(scene: Scene): boolean {
  const { nodes, faults } = scene;
  const before = faults.leader();
  if (nodes.length < 3 || before === null || !takesSnapshots(scene)) return false;
  const follower = otherThan(scene, before);
  separate(scene, follower);
  const { incarnation, running } = before;
  incarnation?.call(() => void running?.replica.transferLeadership());
  if (!wait(scene, 10, () => ![before, null].includes(faults.leader()))) return false;
  const leader = faults.leader();
  const core = leader?.core;
  if (leader === null || core == null) return false;
  if (!fill(scene, leader, () => core.snapshot?.term === core.term)) return false;
  follower.disk.hangAt(isLogWrite);
  scene.network.healAll();
  const isOffered = () => core.leading?.progress.get(follower.id)?.state === 'snapshot';
  if (!fill(scene, leader, isOffered)) return false;
  wait(scene, 4);
  return isOffered();
}

function slowReader(scene: Scene): boolean {
  const { nodes, faults } = scene;
  const leader = faults.leader();
  const core = leader?.core;
  if (nodes.length < 3 || leader === null || core == null || !takesSnapshots(scene)) return false;
  const follower = otherThan(scene, leader);
  separate(scene, follower);
  const wanted = (follower.core?.log.lastIndex ?? 0) + 1;
  if (!fill(scene, leader, () => core.log.firstCachedIndex > wanted) || core.log.snapshotIndex >= wanted) return false;
  const isFetching = () => core.leading?.progress.get(follower.id)?.readingBack === true;
  leader.disk.hangAt(({ kind }) => kind === 'open' && isFetching() && !leader.disk.hangs);
  linkAnew(scene, follower, leader);
  if (!wait(scene, 5, () => leader.disk.hangs)) return false;
  if (!fill(scene, leader, () => (leader.running?.view.wal.firstIndex ?? 0) > wanted)) return false;
  wait(scene, 1);
  leader.disk.goOnEverywhere();
  return wait(scene, 5, () => !isFetching());
}

function allSuspended(scene: Scene): boolean {
  const { world, plan, random, nodes, faults } = scene;
  const leader = faults.leader();
  // A write must take much less time than the item's TTL.
  if (leader === null || plan.timing.electionTimeoutMs > LEASE_SECONDS * 50) return false;
  const spreadTimeouts = random.pick([0, 0, 0.3]);
  const ordered = random.chance(0.5) ? nodes : [...nodes].reverse();
  for (const node of ordered) {
    node.pause();
    wait(scene, random.next() * spreadTimeouts);
  }
  const lease = request({ kind: 'set', key: LEASE_KEY, value: 'held' }, LEASE_SECONDS);
  const taking = ask(scene, leader, [lease], false);
  pass(scene, random.between(1, 10) * LEASE_SECONDS);
  for (const node of ordered) {
    node.goOn();
    wait(scene, random.next() * spreadTimeouts);
  }
  if (!isAnswered(scene, taking)) return false;
  // If one clock is wrong and it is the only other clock that the leader knows, the leader can't tell which of the two
  // is right.
  const clocks = nodes.map(({ incarnation }) => incarnation?.clock.wallMs() ?? 0);
  if (Math.max(...clocks) - Math.min(...clocks) > LEASE_SECONDS * 100) return false;
  pass(scene, LEASE_SECONDS / 4);
  // This entry advances the time in the log to that of the clocks.
  if (!isAnswered(scene, ask(scene, leader, [filling()], false)) || leader.running === null) return false;
  if (leader.running.replica.get(LEASE_KEY) === undefined)
    world.fail('items live as long as they should', 'after a quarter of its time, an item has expired');
  return true;
}

function pass({ world }: Scene, seconds: number): void {
  world.run(world.nowMs + seconds * 1000, () => false);
}

/** Only this scenario writes the key, and no client reads it. */
const LEASE_KEY = `${KEY}-lease`;
const LEASE_SECONDS = 60;
