import type { Item } from '../../../src/kv/operations/operations.ts';
import { Random } from '../../support/random.ts';
import { passwordOf, permissionsOf, type UserTable } from '../../support/users.ts';
import { newer } from '../binaries.ts';
import { ClusterChecks } from '../checks.ts';
import { Network } from '../network.ts';
import { addressOf, SimNode } from '../node.ts';
import { type Plan, planOf } from '../plan.ts';
import type { World } from '../world.ts';

const KIB = 1024;
/** More than the clients of any run, and few enough for a fault to fill the table. */
const SESSIONS_MAX = 40;

/** Three nodes with the default timing, on a fast network, so that the manual's promises about time apply. */
export function clusterPlanOf(seed: number, random: Random): Plan {
  const plan = planOf(seed, false);
  const lossless = { breaks: 0, duplicated: 0, reordered: 0 };
  return {
    ...plan,
    nodeIds: [1, 2, 3],
    spareIds: [],
    timing: { heartbeatIntervalMs: 100, tickMs: 50, electionTimeoutMs: 300, requestTimeoutMs: 10_000 },
    network: {
      ...lossless,
      delayMs: { min: 0.05, max: random.pick([0.2, 1]) },
      redialMs: 50,
      idleTimeoutMs: 1500,
      bufferBytesMax: 1 << 26,
      bulk: { ...lossless, slowness: 1 },
    },
    disk: { latencyMs: { min: 0.05, max: random.pick([0.2, 2]) } },
    sockets: { delayMs: { min: 0.02, max: random.pick([0.1, 1]) }, splitChance: random.pick([0, 0, 0.2]) },
    drifts: [0, 0, 0],
    clockSkewMs: 20,
    iterationMs: 0.05,
    limits: {
      itemBytesMax: 8 * KIB,
      storeBytesMax: 1 << 30,
      pendingWriteBytesMax: 1 << 26,
      batchBytesMax: 8 * KIB,
      walSegmentBytes: 64 * KIB,
      walEntryBytesMax: 32 * KIB,
      walFirstFillBytes: 16 * KIB,
      walFillAheadBytes: 16 * KIB,
      walFillStepBytes: 16 * KIB,
      snapshotLogBytes: random.pick([4, 16, 1024]) * KIB,
      checkpointIntervalMs: 600_000,
      probeIntervalMs: 1_000,
    },
    window: {},
    smallWriteBytesMax: 16 * KIB,
    inParts: { largeCommandBytes: 1024 * KIB, partBytesMax: KIB },
    hashInterval: 256,
    faults: [],
    hasLogins: true,
    sessionsMax: SESSIONS_MAX,
    levelDelayMs: 100,
    misconfiguration: null,
    sustainedFault: null,
    scenario: null,
  };
}

/** The nodes that the applications use, with the files that an operator edits. */
export class Cluster {
  readonly network: Network;
  readonly nodes: readonly SimNode[];
  readonly checks: ClusterChecks;
  /** A generous bound on a write's round trip while nothing is wrong. */
  readonly roundTripMs: number;
  readonly grants: Record<string, UserTable[string]> = {};
  readonly passwords: Record<string, string> = {};
  readonly quotas: Record<string, number> = {};

  constructor(world: World, seed: number, overrides: Partial<Plan> = {}) {
    const random = new Random(seed, 40);
    const plan = { ...clusterPlanOf(seed, random), ...overrides };
    this.roundTripMs = 5 + 4 * (plan.network.delayMs.max + plan.disk.latencyMs.max + plan.sockets.delayMs.max);
    this.network = new Network(world, random.fork(1), plan.network);
    this.checks = new ClusterChecks(world, plan, this.network);
    this.nodes = plan.nodeIds.map((id) => new SimNode(id, world, plan, random.fork(id), this.network, this.checks));
  }

  /** Runs `run` with the settings that all nodes of a process share. */
  withSettings(run: () => void): void {
    const { sessionsMax } = newer.largeTable;
    newer.largeTable.sessionsMax = SESSIONS_MAX;
    try {
      run();
    } finally {
      newer.largeTable.sessionsMax = sessionsMax;
    }
  }

  /** Opens so many sessions as this user that the cluster evicts the user's older ones. */
  evictSessionsOf(user: string, node: SimNode): void {
    const token = `${user} ${this.passwords[user]}`;
    const socket = node.connect({ onBytes() {}, onClosed() {} });
    socket?.send(Buffer.from(`set login 0 0 ${token.length}\r\n${token}\r\n${'session\r\n'.repeat(SESSIONS_MAX)}`));
    socket?.halfClose();
  }

  /** Adds those that are missing. */
  addUsers(names: readonly string[]): void {
    for (const name of names) {
      this.grants[name] ??= { write: [''] };
      this.passwords[name] ??= passwordOf(name);
    }
    this.reload();
  }

  /** Makes all nodes read `grants`, `passwords` and `quotas` again. */
  reload(): void {
    const logins = Object.entries(this.passwords).map(([user, password]) => ({ user, password }));
    const permissions = permissionsOf(this.grants, true, this.quotas);
    const addresses = this.nodes.map(({ id }) => `${addressOf(id).host}:${addressOf(id).clientPort}`);
    const notice = { cluster: 'simulated', members: () => ({ index: 1, addresses }) };
    for (const node of this.nodes) node.setAccess({ logins, permissions, notice });
  }

  get leader(): SimNode | undefined {
    return this.nodes.find(({ running }) => running?.replica.core.role === 'leader');
  }

  /** A node that has joined late has no vote at first, and until then the cluster survives no failure. */
  get isReady(): boolean {
    const level = Math.min(...this.nodes.map(({ binary }) => binary.highestSupportedLevel()));
    const statuses = this.nodes.map(({ running }) => running?.replica.status());
    return statuses.every((status) => status?.level === level && status.memberChange === '');
  }

  /** The stored items on the node that has applied the most. That may be stale while a node is down. */
  items(): Map<string, Item> {
    const machines = this.nodes.flatMap(({ running }) => running?.replica.stateMachine ?? []);
    return new Map(machines.sort((one, other) => other.appliedIndex - one.appliedIndex)[0]?.entries());
  }
}
