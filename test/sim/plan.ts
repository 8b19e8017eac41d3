import type { OpenReplicaOptions } from '../../src/replica/assembly/open-replica.ts';
import type { ReplicaTiming } from '../../src/replica/context.ts';
import type { ClientLimits } from '../../src/server/sharing/limits.ts';
import { Random } from '../support/random.ts';
import { older } from './binaries.ts';
import type { DiskOptions } from './disk.ts';
import type { BulkOptions, NetworkOptions } from './network.ts';
import { SCENARIO_KINDS, type ScenarioKind } from './scenario-kinds.ts';
import type { SocketOptions } from './socket.ts';
import { SUSTAINED_FAULT_KINDS, type SustainedFaultKind } from './sustained-fault-kinds.ts';

/**
 * Generates the parameters of a run from its seed. Each seed has its own sizes, speeds and limits, and enables only
 * some kinds of fault, because enabling all of them at once hides bugs that a single kind would expose.
 */
const MEMBER_CHANGES = ['addMember', 'removeMember', 'replaceMember', 'promoteMember', 'startRemoved'] as const;
const FAULT_KINDS = [
  'kill',
  'powerLoss',
  'killAll',
  'powerLossAll',
  'dieAtEffect',
  'stop',
  'pause',
  'partitionOneWay',
  'isolate',
  'isolateLeader',
  'partition',
  'reset',
  'slowNetwork',
  'diskStall',
  'diskFails',
  'diskFull',
  'clockJump',
  'transfer',
  'resetBulk',
  'backup',
  'targetedFault',
  'wipe',
  'corruptDisk',
  'restoreOldDisk',
  ...MEMBER_CHANGES,
] as const;

/**
 * Faults for mixed-version clusters: a node restarts with the other version, or an operator requests the next cluster
 * level.
 */
const UPGRADE_KINDS = ['upgrade', 'rollBack', 'raiseLevel'] as const;
export type FaultKind = (typeof FAULT_KINDS | typeof UPGRADE_KINDS)[number] | 'slowNode';

/**
 * Each of these is enabled in only some runs, independently of other faults, because recovery is slow and they block
 * each other.
 */
const RARE_KINDS: readonly FaultKind[] = ['wipe', 'corruptDisk', 'restoreOldDisk', ...MEMBER_CHANGES];

/** Small sets of fault kinds, so that faults of the same kind occur in quick succession. */
const PROFILES: readonly (readonly FaultKind[])[] = [
  ['powerLoss', 'powerLossAll', 'dieAtEffect'],
  ['targetedFault', 'dieAtEffect'],
  ['isolateLeader', 'targetedFault', 'reset'],
  ['isolateLeader', 'powerLoss', 'transfer'],
  ['isolate', 'pause', 'partition'],
  // Makes the other nodes compact entries that one node still lacks.
  ['isolate', 'resetBulk', 'targetedFault'],
  ['isolate', 'dieAtEffect', 'resetBulk', 'powerLoss'],
  ['wipe', 'dieAtEffect', 'resetBulk'],
  ['wipe', 'corruptDisk', 'isolateLeader', 'kill'],
  ['corruptDisk', 'powerLoss', 'targetedFault'],
  ['restoreOldDisk', 'restoreOldDisk', 'isolateLeader', 'kill'],
  ['restoreOldDisk', 'wipe', 'isolate', 'transfer'],
  [...MEMBER_CHANGES, 'isolate', 'isolateLeader', 'partition'],
  [...MEMBER_CHANGES, 'transfer', 'kill', 'targetedFault'],
  [...MEMBER_CHANGES, 'wipe', 'isolate'],
  ['diskFull', 'isolate', 'kill', 'backup'],
];

export interface Plan {
  readonly seed: number;
  /** The initial members of the cluster. */
  readonly nodeIds: readonly number[];
  /** Machines that may be added later. */
  readonly spareIds: readonly number[];
  readonly timing: ReplicaTiming;
  readonly network: NetworkOptions;
  readonly disk: DiskOptions;
  readonly sockets: SocketOptions;
  /** The clock drift of each node. */
  readonly drifts: readonly number[];
  /** How far each node's wall clock may be off at the start. */
  readonly clockSkewMs: number;
  readonly iterationMs: number;
  readonly limits: OpenReplicaOptions['limits'];
  /** If this is below the typical request size, all writes are scheduled as large writes (`LargeWrites`). */
  readonly smallWriteBytesMax: number;
  /** In some runs, the `RequestWindow` is so small that every pipeline takes turns. */
  readonly window: Partial<ClientLimits>;
  /** In some runs, all commands or the larger ones are split into parts in the log. */
  readonly inParts: Pick<ClientLimits, 'largeCommandBytes' | 'partBytesMax'>;
  /** The number of entries between two hashes of a replica's full state. */
  readonly hashInterval: number;
  readonly faults: readonly FaultKind[];
  /** How long all members must have supported a level before the leader raises the cluster level to it. */
  readonly levelDelayMs: number;
  /** Null if all nodes run the same version. */
  readonly upgrade: UpgradePlan | null;
  /** Whether clients log in, as several users. */
  readonly hasLogins: boolean;
  /** Whether an operator withdraws and adds logins and grants (access/). */
  readonly changesAccess: boolean;
  /** A session limit so low that clients evict each other's sessions; null for the real limit. */
  readonly sessionsMax: number | null;
  /** The average time between two faults. */
  readonly faultIntervalMs: number;
  /** The duration of the fault phase. */
  readonly faultPhaseMs: number;
  /**
   * An initial member whose configuration file lists different nodes than the other files do, until the operator
   * corrects it.
   */
  readonly misconfiguration: Misconfiguration | null;
  /** A single long-lasting fault that the other nodes must tolerate. It replaces the random faults. */
  readonly sustainedFault: SustainedFaultKind | null;
  /** The scenario to run at the end, once the cluster is healthy. */
  readonly scenario: ScenarioKind | null;
  /** Whether the run ends with the rollback of a follower's disk (disk-rollback.ts), instead of a scenario. */
  readonly rollsBackDisk: boolean;
  readonly clients: number;
  /** The number of additional clients that use the client library. */
  readonly libraryClients: number;
  /** The number of additional clients that use transactions. */
  readonly transactionClients: number;
  /** Between two requests of one client, on average. */
  readonly thinkMs: number;
  /**
   * The period of synchronized bursts: all clients are active for a fifth of it and idle for the rest. 0 if clients are
   * independent.
   */
  readonly burstPeriodMs: number;
  /** How long a client waits for a reply before failing over. */
  readonly clientTimeoutMs: number;
  readonly keys: number;
  readonly operationsMax: number;
}

interface UpgradePlan {
  /** The nodes that first start with the older version. */
  readonly older: readonly number[];
}

interface Misconfiguration {
  readonly node: number;
  readonly lists: readonly number[];
  readonly correctedAtMs: number;
  /** A node missing from the file may start late, so that it is known only from the other nodes' lists. */
  readonly late: number;
  readonly lateMs: number;
}

const KIB = 1024;

const IN_ONE_PIECE = { largeCommandBytes: 1024 * KIB, partBytesMax: KIB };
/** The size of a value depends on how many values its client has written. */
const SOME_IN_PARTS = { largeCommandBytes: 5, partBytesMax: 10 };

/** The largest command plus the contents of a nearly full batch. */
const ENTRY_BYTES_MAX = 12 * KIB;

const WIDE = { appendBytesMax: 1 << 20, flow: { inflightMessagesMax: 256, inflightBytesMax: 1 << 24 } };
/** Limits that a slow disk's backlog soon reaches, but that still allow more than a few entries. */
const LOW = { appendBytesMax: 1 << 20, flow: { inflightMessagesMax: 256, inflightBytesMax: 8 * KIB } };
const NARROW = { appendBytesMax: 300, flow: { inflightMessagesMax: 2, inflightBytesMax: 1000 } };
/** When clients saturate the disks, the flow control windows must not be a bottleneck as well. */
const FLOW_LIMITS: Partial<Record<string, readonly (typeof WIDE)[]>> = { diskSlow: [LOW], disksChange: [WIDE, LOW] };

/** Limits the size of a history, so that checking it takes only a small part of a run. */
const OPERATIONS_MAX = 600;
const MISCONFIGURATION_SHARE = 0.1;
/** Latency probes change a run's random sequence, so they are rare among the seeds that catch known planted bugs. */
const RECORDED_SEED_MAX = 1300;
const LOGINS_SHARE = 0.5;
const ACCESS_CHANGES_SHARE = 0.5;
const SCENARIO_SHARE = 0.2;
const DISK_ROLLBACK_SHARE = 0.3;
const REQUESTS_PER_BURST = 2.3;

/** The conditions without which a scenario can rarely or never complete. */
interface ScenarioNeeds {
  readonly nodes?: readonly number[];
  readonly snapshotLogBytesMax?: number;
  readonly tailBytesMax?: number;
  readonly segmentBytesMax?: number;
  readonly cacheBytesMax?: number;
}

const SCENARIO_NEEDS: Record<ScenarioKind, ScenarioNeeds> = {
  lostRename: { snapshotLogBytesMax: 64 * KIB },
  tornTwice: {},
  oldDiskWrites: { nodes: [3, 5] },
  lateRegistration: { nodes: [3, 5] },
  foreignDirectory: { nodes: [3, 5] },
  flippedBit: { nodes: [3, 5] },
  flippedEntry: { nodes: [3, 5] },
  keptTail: { nodes: [3], snapshotLogBytesMax: 64 * KIB },
  slowLog: { nodes: [3, 5], snapshotLogBytesMax: 64 * KIB },
  slowReader: {
    nodes: [3, 5],
    snapshotLogBytesMax: 64 * KIB,
    tailBytesMax: KIB,
    segmentBytesMax: 16 * KIB,
    cacheBytesMax: 2 * KIB,
  },
  allSuspended: {},
};

/** Generates the plan for a seed. `isMixed` makes nodes run two versions, and changes nothing else. */
export function planOf(seed: number, isMixed = older !== null): Plan {
  const random = new Random(seed, 1);
  const scenario = scenarioOf(new Random(seed, 6));
  const needs = scenario === null ? {} : SCENARIO_NEEDS[scenario];
  const anyNodes = random.pick([1, 3, 3, 3, 3, 3, 3, 5, 5, 5]);
  const nodes = needs.nodes?.includes(anyNodes) === false ? 3 : anyNodes;
  const nodeIds = Array.from({ length: nodes }, (_, i) => i + 1);
  const electionTimeoutMs = random.pick([100, 300, 1000, 3000, 10_000, 10_000, 30_000]);
  const tickMs = Math.max(10, electionTimeoutMs / random.pick([10, 10, 30]));
  const heartbeatIntervalMs = Math.max(tickMs, electionTimeoutMs / random.pick([3, 6, 10]));
  const network = networkOf(random, electionTimeoutMs);
  const walSegmentBytes = Math.min(random.pick([16, 16, 32, 64, 256]) * KIB, needs.segmentBytesMax ?? Infinity);
  const clients = random.pick([1 + random.below(6), 1 + random.below(6), 12]);
  const faultPhaseMs = electionTimeoutMs * random.pick([15, 25, 25, 60]);
  const hasSlowNodes = seed % (seed > RECORDED_SEED_MAX ? 2 : 25) === 0;
  const randomFaults: readonly FaultKind[] = hasSlowNodes ? [...faultsOf(random), 'slowNode'] : faultsOf(random);
  const sustainedFault = sustainedFaultOf(random, nodes);
  const changesMembers = randomFaults.some((kind) => (MEMBER_CHANGES as readonly FaultKind[]).includes(kind));
  const spares = sustainedFault === 'staleConfig' ? 2 : changesMembers ? random.pick([1, 2, 4]) : 0;
  const allIds = Array.from({ length: nodes + spares }, (_, i) => i + 1);
  const upgrading = new Random(seed, 11);
  const hasLogins = new Random(seed, 18).chance(LOGINS_SHARE);
  return {
    seed,
    nodeIds,
    spareIds: allIds.slice(nodes),
    timing: {
      heartbeatIntervalMs,
      tickMs,
      electionTimeoutMs,
      requestTimeoutMs: random.pick([2, 5, 10, 40]) * electionTimeoutMs,
    },
    network,
    disk: {
      latencyMs: random.pick([
        { min: 0.05, max: 0.5 },
        { min: electionTimeoutMs / 300, max: electionTimeoutMs / 30 },
        // One slow disk must be slower than the others.
        { min: electionTimeoutMs / 100, max: electionTimeoutMs / (sustainedFault === 'diskSlow' ? 30 : 4) },
      ]),
    },
    sockets: { delayMs: { min: 0.02, max: random.pick([0.1, 1, 5]) }, splitChance: random.pick([0, 0, 0.3]) },
    drifts: allIds.map(() => random.pick([0, 0, random.between(-0.001, 0.001), random.between(-0.1, 0.1)])),
    clockSkewMs: 2000,
    iterationMs: random.pick([0, 0.05, 1]),
    limits: {
      itemBytesMax: 2 * KIB,
      storeBytesMax: random.pick([1 << 30, 1 << 30, 24 * KIB]),
      pendingWriteBytesMax: random.pick([16 * KIB, 1 << 20, 1 << 26]),
      batchBytesMax: random.pick([256, 4 * KIB, 8 * KIB]),
      walSegmentBytes,
      walBlockBytesMax: random.pick(sustainedFault === 'diskSlow' ? [1] : [1, 4, 64]) * KIB,
      walEntryBytesMax: ENTRY_BYTES_MAX,
      walFirstFillBytes: random.pick([2, 16, 64]) * KIB,
      // Full disks reserve the preallocated space for elections, each of which needs a few sectors.
      walFillAheadBytes:
        sustainedFault === 'full' || sustainedFault === 'allFull' ? 48 * KIB : random.pick([2, 16, 48]) * KIB,
      walFillStepBytes: random.pick([1, 8, 32]) * KIB,
      snapshotLogBytes: Math.min(random.pick([1, 4, 4, 16, 16, 64, 1024]) * KIB, needs.snapshotLogBytesMax ?? Infinity),
      logTailBytes: Math.min(random.pick([0, 1, 8, 32]) * KIB, needs.tailBytesMax ?? Infinity),
      snapshotChunkBytes: random.pick([300, 512, 512, 4 * KIB]),
      transferChunkBytes: random.pick([200, 1024, 1024, 4 * KIB, 256 * KIB]),
      transferChunksMax: random.pick([1, 2, 4]),
      checkpointIntervalMs: electionTimeoutMs * new Random(seed, 9).pick([5, 30, 2000]),
      probeIntervalMs: hasSlowNodes && sustainedFault === null ? 2 * electionTimeoutMs : Infinity,
      logCacheBytesMax: Math.min(random.pick([1, 2 * KIB, 16 * KIB, 1 << 25]), needs.cacheBytesMax ?? Infinity),
      // Small limits, so that windows fill up and appends are split.
      ...random.pick(FLOW_LIMITS[sustainedFault ?? ''] ?? [WIDE, { ...WIDE, appendBytesMax: 1 }, NARROW]),
      // Simulated time does not advance within an event loop iteration, so a time slice is either unlimited or zero.
      ...new Random(seed, 10).pick([{}, { longWorkMs: 0, applyStepBytes: 1 }]),
    },
    window: new Random(seed, 104).pick([
      {},
      { exemptRequestsMax: 1, windowWorkMs: 0, windowRequestsMin: 2, turnRequestsMin: 1 },
    ]),
    smallWriteBytesMax: new Random(seed, 15).pick([0, 100, 16 * KIB]),
    inParts: partsOf(new Random(seed, 17), sustainedFault),
    hashInterval: random.pick([8, 64]),
    faults: isMixed ? withUpgrades(upgrading, randomFaults) : randomFaults,
    levelDelayMs: electionTimeoutMs * upgrading.pick([1, 3, 10]),
    upgrade: isMixed ? { older: olderOf(upgrading, allIds, sustainedFault !== null) } : null,
    hasLogins,
    changesAccess: hasLogins && sustainedFault === null && new Random(seed, 21).chance(ACCESS_CHANGES_SHARE),
    sessionsMax: new Random(seed, 31).pick([null, null, null, null, null, null, 1, 2, 4]),
    faultIntervalMs: electionTimeoutMs * random.pick([0.3, 1, 2, 4]),
    faultPhaseMs,
    misconfiguration:
      sustainedFault === null ? misconfigurationOf(new Random(seed, 5), nodeIds, electionTimeoutMs) : null,
    sustainedFault,
    scenario,
    rollsBackDisk: scenario === null && nodes > 1 && new Random(seed, 19).chance(DISK_ROLLBACK_SHARE),
    clients,
    libraryClients: new Random(seed, 14).pick([0, 1, 1, 3]),
    transactionClients: new Random(seed, 16).pick([0, 0, 1, 3, 5]),
    // Spreads the clients' request budget over roughly the whole fault phase.
    thinkMs: (faultPhaseMs * clients * REQUESTS_PER_BURST) / random.pick([300, OPERATIONS_MAX, OPERATIONS_MAX]),
    burstPeriodMs: electionTimeoutMs * random.pick([0, 0, 2, 6]),
    clientTimeoutMs: electionTimeoutMs * random.pick([1.5, 5, 30]),
    keys: random.pick([1, 3, 8]),
    operationsMax: OPERATIONS_MAX,
  };
}

function partsOf(random: Random, sustainedFault: SustainedFaultKind | null): Plan['inParts'] {
  const parts = random.pick([IN_ONE_PIECE, IN_ONE_PIECE, { largeCommandBytes: 1, partBytesMax: 30 }, SOME_IN_PARTS]);
  // These faults saturate the disks with writes. Tiny parts would multiply those into over 100,000 log entries.
  const isSaturating = sustainedFault === 'diskSlow' || sustainedFault === 'disksChange';
  return isSaturating ? { ...parts, partBytesMax: KIB } : parts;
}

function sustainedFaultOf(random: Random, nodes: number): SustainedFaultKind | null {
  if (nodes === 1) return random.chance(0.3) ? 'staleConfig' : null;
  return random.chance(0.12) ? random.pick(SUSTAINED_FAULT_KINDS.filter((kind) => kind !== 'staleConfig')) : null;
}

function scenarioOf(random: Random): ScenarioKind | null {
  return random.chance(SCENARIO_SHARE) ? random.pick(SCENARIO_KINDS) : null;
}

function faultsOf(random: Random): readonly FaultKind[] {
  if (random.chance(0.3)) return random.pick(PROFILES);
  const rare = RARE_KINDS.filter(() => random.chance(0.15));
  const common = FAULT_KINDS.filter(
    (kind) => !RARE_KINDS.includes(kind) && random.chance(kind === 'targetedFault' ? 0.6 : 0.3),
  );
  return common.length > 0 ? [...common, ...rare] : random.pick(PROFILES);
}

/** Most runs upgrade the nodes one by one. In some, rollbacks are as frequent as upgrades. */
function withUpgrades(random: Random, faults: readonly FaultKind[]): readonly FaultKind[] {
  const upgrades = Math.ceil(faults.length / random.pick([1, 2, 4]));
  const rollbacks = random.pick([0, Math.ceil(upgrades / 4), upgrades]);
  const raises = random.pick([0, 1, 1]);
  const times = (count: number, kind: FaultKind) => Array.from({ length: count }, () => kind);
  return [...faults, ...times(upgrades, 'upgrade'), ...times(rollbacks, 'rollBack'), ...times(raises, 'raiseLevel')];
}

/**
 * With `stay`, no node is upgraded before the end. The first node then runs the older version, so that the cluster
 * level is not raised beyond what the others support.
 */
function olderOf(random: Random, ids: readonly number[], stay: boolean): readonly number[] {
  const share = random.pick([1, 1, 0.5, 0.5, 0]);
  return ids.filter((id) => random.chance(share) || (stay && id === 1));
}

/** Generates a member list with one node too few or too many, which can never pass for the whole cluster. */
function misconfigurationOf(
  random: Random,
  nodeIds: readonly number[],
  electionTimeoutMs: number,
): Misconfiguration | null {
  if (nodeIds.length < 3 || !random.chance(MISCONFIGURATION_SHARE)) return null;
  const node = random.pick(nodeIds);
  const missing = random.pick(nodeIds.filter((id) => id !== node));
  const short = nodeIds.filter((id) => id !== missing);
  const lists = random.chance(0.7) ? short : [...nodeIds, nodeIds.length + 1];
  const correctedAtMs = electionTimeoutMs * random.between(0.5, 8);
  const lateMs = random.chance(0.5) ? correctedAtMs * random.between(0.5, 1.5) : 0;
  return { node, lists, correctedAtMs, late: missing, lateMs };
}

function networkOf(random: Random, electionTimeoutMs: number): NetworkOptions {
  const delayMs = random.pick([
    { min: 0.05, max: 0.5 },
    { min: electionTimeoutMs / 300, max: electionTimeoutMs / 30 },
    { min: electionTimeoutMs / 100, max: electionTimeoutMs / 5 },
  ]);
  const lossy = random.chance(0.3);
  const share = () => (lossy ? random.pick([0, 0.01, 0.05, 0.15]) : 0);
  return {
    delayMs,
    redialMs: random.pick([5, 50, 250]),
    idleTimeoutMs: electionTimeoutMs * random.pick([2, 5, 16]),
    bufferBytesMax: random.pick([8 * KIB, 64 * KIB, 1 << 26]),
    // Each broken connection causes an election, or temporarily costs the leader a follower.
    breaks: lossy ? random.pick([0, 0.001, 0.005, 0.02]) : 0,
    duplicated: share(),
    reordered: share(),
    bulk: bulkOf(random, lossy),
  };
}

function bulkOf(random: Random, lossy: boolean): BulkOptions {
  const share = () => (lossy ? random.pick([0, 0.02, 0.1]) : 0);
  return {
    slowness: random.pick([1, 1, 5, 20]),
    breaks: random.pick([0, 0, 0.05, 0.3]),
    duplicated: share(),
    reordered: share(),
  };
}
