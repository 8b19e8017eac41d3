import { Random } from '../support/random.ts';
import { AccessChanges } from './access/changes.ts';
import { AccessProbes } from './access/probes.ts';
import { returnStaleMinority } from './access/stale-minority.ts';
import { newer, older } from './binaries.ts';
import { ClusterChecks } from './checks.ts';
import { Client } from './clients.ts';
import { rollBackFollowerDisk } from './disk-rollback.ts';
import { checkDiskUsage } from './disk-usage.ts';
import { FaultCounts } from './fault-counts.ts';
import { Faults } from './faults.ts';
import { formatBulkFrame, formatFrame } from './format-frame.ts';
import { History } from './history.ts';
import { IntactDirectories } from './intact-directories.ts';
import { Ledger } from './ledger.ts';
import { LibraryClient } from './library-client.ts';
import { ListingClient } from './listing-client.ts';
import { Network } from './network.ts';
import { SimNode } from './node.ts';
import { Operator } from './operator.ts';
import { type Plan, planOf } from './plan.ts';
import { Probe } from './probe.ts';
import { rollBackDuringRaise } from './rollback.ts';
import type { RunResult } from './run-result.ts';
import { endScenario, runScenario } from './scenarios.ts';
import { SessionClient } from './session-client.ts';
import { SubscriberClient } from './subscriber-client.ts';
import { grow, sustainFault } from './sustained-fault.ts';
import { TransactionClient } from './transaction-client.ts';
import { Upgrades } from './upgrades.ts';
import { World } from './world.ts';

/** The fraction of runs that include flushes, which affect every key and invalidate the counter totals. */
const FLUSHING_SHARE = 0.15;

/** The possible numbers of subscribers. They are small because comparing mirrors is slow. */
const SUBSCRIBER_COUNTS = [0, 0, 1, 2] as const;

/** One for each user. */
const SESSION_CLIENTS = 3;

export function runSeed(seed: number, onTrace: ((line: string) => void) | null = null): RunResult {
  const plan = planOf(seed);
  const tables = [newer.largeTable, (older ?? newer).largeTable];
  const { sessionsMax } = newer.largeTable;
  for (const table of tables) table.sessionsMax = plan.sessionsMax ?? sessionsMax;
  try {
    return runPlan(plan, onTrace);
  } finally {
    for (const table of tables) table.sessionsMax = sessionsMax;
  }
}

function runPlan(plan: Plan, onTrace: ((line: string) => void) | null): RunResult {
  const startedMs = cpuMs();
  const { seed } = plan;
  const random = new Random(seed, 2);
  const world = new World(onTrace);
  world.trace(() => JSON.stringify(plan));
  const network = new Network(world, random.fork(1), plan.network);
  const checks = new ClusterChecks(world, plan, network);
  if (onTrace !== null) traceFrames(world, network);
  const ids = [...plan.nodeIds, ...plan.spareIds];
  const nodes = ids.map((id) => new SimNode(id, world, plan, random.fork(10 + id), network, checks));
  const flushes = random.chance(FLUSHING_SHARE);
  const history = new History(world, plan.keys);
  const clients = Array.from(
    { length: plan.clients },
    (_, i) => new Client(i, world, plan, random.fork(100 + i), nodes, history, flushes),
  );
  const libraryClients = Array.from(
    { length: flushes ? 0 : plan.libraryClients },
    (_, i) => new LibraryClient(500 + i, world, plan, new Random(seed, 500 + i), nodes, history),
  );
  const ledger = new Ledger(world);
  const transactionClients = Array.from(
    { length: flushes ? 0 : plan.transactionClients },
    (_, i) => new TransactionClient(i, world, plan, new Random(seed, 600 + i), nodes, ledger),
  );
  const subscribers = Array.from(
    { length: new Random(seed, 700).pick(SUBSCRIBER_COUNTS) },
    (_, i) => new SubscriberClient(i, world, new Random(seed, 701 + i), nodes, checks),
  );
  checks.mirrors.isDisabled = subscribers.length === 0;
  const lister = new ListingClient(900, world, plan, new Random(seed, 710), nodes, history);
  const sessionClients = Array.from(
    { length: plan.hasLogins ? SESSION_CLIENTS : 0 },
    (_, i) => new SessionClient(800 + i, world, plan, new Random(seed, 800 + i), nodes, checks.authors),
  );
  const users = [...clients, ...libraryClients, ...transactionClients, ...sessionClients];
  const directories = new IntactDirectories(nodes);
  const operator = new Operator(world, plan, random.fork(4), nodes, directories, checks);
  const faultCounts = new FaultCounts();
  const upgrades = new Upgrades(world, plan, new Random(seed, 12), nodes, network, checks);
  const parts = [operator, directories, upgrades, checks] as const;
  const faults = new Faults(world, plan, random.fork(3), nodes, network, ...parts, faultCounts);
  const accessChanges = new AccessChanges(world, plan, new Random(seed, 22), nodes, network);
  const accessProbes = new AccessProbes(world, plan, new Random(seed, 23), nodes, accessChanges);

  if (plan.changesAccess) for (const part of [accessChanges, accessProbes]) part.begin();
  const { misconfiguration } = plan;
  for (const node of nodes)
    world.after(node.id === misconfiguration?.late ? misconfiguration.lateMs : 0, () => node.start());
  for (const client of [...users, ...subscribers, lister]) client.begin();
  if (misconfiguration !== null)
    world.after(misconfiguration.correctedAtMs, () =>
      nodes.find(({ id }) => id === misconfiguration.node)?.correctConfigFile(plan.nodeIds),
    );
  faults.begin();
  upgrades.watchVersions();
  if (plan.sustainedFault === null) world.run(plan.faultPhaseMs, () => false);
  else {
    if (plan.sustainedFault === 'staleConfig') {
      // A snapshot transfer whose connection breaks on every third chunk would not finish in time.
      network.lossy = false;
      grow(world, plan, nodes, operator, checks);
      network.lossy = true;
    }
    const affected = nodes.filter(({ isProvisioned }) => isProvisioned);
    const onInjected = faultCounts.plan(`sustained fault: ${plan.sustainedFault}`);
    sustainFault(world, plan, random, affected, network, faults, checks, history, onInjected);
  }

  const raisesDuringFaults = checks.levels.raises;
  world.trace(() => 'the fault phase is over');
  faults.end();
  operator.watchConfigFiles();
  for (const client of [...users, accessChanges]) client.finish();
  // Check reads first: requests that were accepted earlier or lost in transit must complete without a new write.
  waitForService(world, plan, 'read', nodes, history, checks);
  waitForService(world, plan, 'write', nodes, history, checks);
  for (const client of [...users, ...subscribers, lister, accessProbes]) client.end();
  waitForHealth(world, plan, nodes, checks);
  const contextOf = (stream: number) => {
    const common = { world, plan, random: new Random(seed, stream), network, faults, directories, checks, history };
    return { ...common, nodes: membersOf(nodes, checks) };
  };
  // Until now, the nodes ran whichever version they were left with.
  upgrades.finish();
  if (plan.upgrade !== null && world.violation === null) {
    const onInjected = faultCounts.plan('rollBackDuringRaise');
    if (rollBackDuringRaise(contextOf(13), upgrades)) onInjected();
    waitForService(world, plan, 'write', nodes, history, checks);
    upgrades.finish();
    waitForHealth(world, plan, nodes, checks);
  }
  waitForLevel(world, plan, membersOf(nodes, checks));
  if (plan.changesAccess && world.violation === null) {
    const context = contextOf(24);
    const onInjected = faultCounts.plan('returnStaleMinority');
    if (returnStaleMinority(context, accessChanges, accessProbes)) onInjected();
    accessProbes.end();
    endScenario(context);
    waitForService(world, plan, 'write', nodes, history, checks);
    waitForHealth(world, plan, nodes, checks);
  }
  if (plan.scenario !== null && world.violation === null) {
    const onInjected = faultCounts.plan(`scenario: ${plan.scenario}`);
    if (runScenario(plan.scenario, contextOf(7))) onInjected();
    waitForService(world, plan, 'write', nodes, history, checks);
    waitForHealth(world, plan, nodes, checks);
  }
  if (plan.rollsBackDisk && world.violation === null) {
    const context = contextOf(20);
    const onInjected = faultCounts.plan('rollBackDisk');
    if (rollBackFollowerDisk(context)) onInjected();
    endScenario(context);
    waitForService(world, plan, 'write', nodes, history, checks);
    waitForHealth(world, plan, nodes, checks);
  }
  if (world.violation === null) {
    checkFinalState(world, plan, history, ledger, membersOf(nodes, checks));
    checkDiskUsage(world, plan, membersOf(nodes, checks));
  }
  const undecided = world.violation === null && !history.checkLinearizability();
  return {
    seed,
    violation: world.violation === null ? null : { check: world.violation.check, message: world.violation.message },
    traceHash: world.traceHash(),
    simulatedMs: world.nowMs,
    events: world.events,
    elections: checks.elections,
    entries: checks.entriesCommitted,
    truncations: checks.truncations,
    replies: history.replies,
    unknown: history.unknown,
    undecided,
    faults: faultCounts.byKind,
    counts: {
      ...operator.counts,
      ...countsOf(checks, network),
      raisesDuringFaults,
      accessChanges: accessChanges.completed,
      withdrawnRequests: accessProbes.sentToStaleNodes,
      writesRefused: history.refused,
      transactions: ledger.committed,
      sumsOutOfBounds: history.outOfBounds,
      transactionsOutOfBounds: ledger.outOfBounds,
    },
    cpuMs: cpuMs() - startedMs,
  };
}

/** Collects the other event counts for the summary. */
function countsOf(
  { authors, mirrors, levels, members, snapshots }: ClusterChecks,
  network: Network,
): Record<string, number> {
  const { taken, installed, kept, compactions } = snapshots;
  return {
    intrusionsRejected: authors.intrusionsRejected,
    mirrorsCompared: mirrors.compared,
    snapshotsTaken: taken,
    snapshotsInstalled: installed,
    logsKept: kept,
    compactions,
    levelRaises: levels.raises,
    configurations: members.changes,
    recoveries: members.recoveries,
    bulkFrames: network.bulkFrames,
    bulkBreaks: network.bulkBreaks,
  };
}

/**
 * Checks liveness: once all faults are reverted, every node serves within a bounded time and completes all requests
 * that it had accepted. Later writes may still be pending, because unfinished library clients can outpace a cluster on
 * a slow network.
 */
function waitForService(
  world: World,
  plan: Plan,
  what: 'read' | 'write',
  nodes: readonly SimNode[],
  history: History,
  checks: ClusterChecks,
): void {
  if (world.violation !== null) return;
  const { electionTimeoutMs, requestTimeoutMs } = plan.timing;
  // A wiped node may receive the log one entry at a time, each read from one disk and written to another.
  const copyMs = checks.entriesCommitted * 2 * (plan.network.delayMs.max + plan.disk.latencyMs.max);
  const limitMs =
    world.nowMs + 20 * electionTimeoutMs + requestTimeoutMs + 2 * plan.network.idleTimeoutMs + 3000 + copyMs;
  const probes = nodes.map((node, i) => {
    return { node, probe: new Probe(1000 + i, what, world, plan, node, history), hasBatches: node.watchAccepted() };
  });
  for (const { probe } of probes) probe.begin();
  const isWaiting = ({ node, probe, hasBatches }: (typeof probes)[number]) =>
    isMember(node, checks) && (!probe.done || hasBatches());
  world.stabilize(limitMs, () => !probes.some(isWaiting));
  if (world.violation !== null) return;
  const remaining = probes
    .filter(isWaiting)
    .map(({ node, probe }) => `${node.id}${probe.done ? ' (has pending batches)' : ''}`);
  if (remaining.length > 0)
    world.fail('liveness', `after all faults were reverted, a ${what} timed out on node ${remaining.join(', ')}`);
}

function isMember({ id, isSpare }: SimNode, { members }: ClusterChecks): boolean {
  const { newestCommitted } = members;
  return newestCommitted === null ? !isSpare : newestCommitted.details.some((detail) => detail.id === id);
}

function membersOf(nodes: readonly SimNode[], checks: ClusterChecks): readonly SimNode[] {
  return nodes.filter((node) => isMember(node, checks));
}

/**
 * Checks that the cluster recovers from data loss by itself: every voter becomes eligible again with its current
 * directory.
 */
function waitForHealth(world: World, plan: Plan, nodes: readonly SimNode[], checks: ClusterChecks): void {
  if (world.violation !== null) return;
  const { electionTimeoutMs } = plan.timing;
  const limitMs = world.nowMs + 60 * electionTimeoutMs + 2 * plan.network.idleTimeoutMs + 20_000;
  const unhealthyMembers = () => {
    const newest = checks.members.newestCommitted;
    if (newest === null) return [];
    const unhealthy = newest.details.filter(({ id, directoryId, joins }) => {
      const core = nodes.find((node) => node.id === id)?.running?.replica.core;
      return joins || core?.eligibility.directoryId !== directoryId || core.eligibility.lifecycle !== 'normal';
    });
    const hasLeader = nodes.some(({ id, running }) => {
      return running?.replica.core.role === 'leader' && newest.voters.includes(id);
    });
    return newest.votersOutgoing.length > 0 || !hasLeader ? newest.details : unhealthy;
  };
  world.stabilize(limitMs, () => unhealthyMembers().length === 0);
  const remaining = unhealthyMembers();
  if (remaining.length === 0 || world.violation !== null) return;
  world.fail('automatic recovery', `these members did not recover: ${JSON.stringify(remaining)}`);
}

/** Checks that once all members support the latest cluster level, the cluster reaches it and stays there. */
function waitForLevel(world: World, plan: Plan, nodes: readonly SimNode[]): void {
  if (world.violation !== null) return;
  const { electionTimeoutMs } = plan.timing;
  const levels = () => nodes.map(({ running }) => running?.replica.status().level);
  const isRaised = () => levels().every((level) => level === newer.highestSupportedLevel());
  world.stabilize(world.nowMs + 1.2 * plan.levelDelayMs + 20 * electionTimeoutMs, isRaised);
  if (!isRaised()) world.fail('liveness', `the cluster level was not raised; node levels: ${levels().join(', ')}`);
}

function checkFinalState(world: World, plan: Plan, history: History, ledger: Ledger, nodes: readonly SimNode[]): void {
  const running = nodes.filter(({ running }) => running !== null);
  // A node with unapplied entries may be partway through one, in which case its state corresponds to no index.
  const progress = () => {
    return running.map(({ id, running }) => {
      const status = running?.replica.status();
      return { id, applied: status?.appliedIndex, committed: status?.commitIndex };
    });
  };
  const haveConverged = () => {
    const all = progress();
    return all.every(({ applied, committed }) => applied === committed && applied === all[0]?.applied);
  };
  world.stabilize(world.nowMs + 10 * plan.timing.electionTimeoutMs, haveConverged);
  if (!haveConverged()) world.fail('liveness', `some nodes do not catch up: ${JSON.stringify(progress())}`);
  if (world.violation !== null) return;
  const hashes = running.map(({ id, running }) => ({ id, hash: running?.replica.stateMachine.hash() }));
  if (hashes.some(({ hash }) => hash !== hashes[0]?.hash))
    world.fail('state-machine safety', `at the end: ${JSON.stringify(hashes)}`);
  const machine = running[0]?.running?.replica.stateMachine;
  if (machine === undefined) return;
  history.checkCounters((key) => Number(machine.get(key)?.value ?? 0));
  ledger.check(machine);
}

function traceFrames(world: World, network: Network): void {
  network.onDelivery = (from, to, frame, channel) =>
    world.trace(
      () => `${from}→${to}: ${channel === 'main' ? formatFrame(frame, from, to) : formatBulkFrame(frame, from)}`,
    );
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}
