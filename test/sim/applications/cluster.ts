import type { Item } from '../../../src/kv/operations/operations.ts';
import { Random } from '../../support/random.ts';
import { passwordOf, permissionsOf, type UserTable } from '../../support/users.ts';
import { newer } from '../binaries.ts';
import { ClusterChecks } from '../checks.ts';
import { Network } from '../network.ts';
import { SimNode } from '../node.ts';
import { type Plan, planOf } from '../plan.ts';
import type { World } from '../world.ts';

const KIB = 1024;

/** Three nodes with the default timing, on a fast network, so that the manual's promises about time apply. */
function clusterPlanOf(seed: number, random: Random): Plan {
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
      snapshotLogBytes: random.pick([16, 1024]) * KIB,
      checkpointIntervalMs: 600_000,
    },
    smallWriteBytesMax: 16 * KIB,
    inParts: { largeCommandBytes: 1024 * KIB, partBytesMax: KIB },
    hashInterval: 256,
    faults: [],
    hasLogins: true,
    authorsFromMs: 0,
    sessionsMax: null,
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

  constructor(world: World, seed: number) {
    const random = new Random(seed, 40);
    const plan = clusterPlanOf(seed, random);
    this.roundTripMs = 5 + 4 * (plan.network.delayMs.max + plan.disk.latencyMs.max + plan.sockets.delayMs.max);
    this.network = new Network(world, random.fork(1), plan.network);
    this.checks = new ClusterChecks(world, plan, this.network);
    this.nodes = plan.nodeIds.map((id) => new SimNode(id, world, plan, random.fork(id), this.network, this.checks));
  }

  addUser(name: string): void {
    this.grants[name] = { write: [''] };
    this.passwords[name] = passwordOf(name);
    this.reload();
  }

  /** Makes all nodes read `grants`, `passwords` and `quotas` again. */
  reload(): void {
    const logins = Object.entries(this.passwords).map(([user, password]) => ({ user, password }));
    const permissions = permissionsOf(this.grants, true, this.quotas);
    for (const node of this.nodes) node.setAccess({ logins, permissions });
  }

  get isReady(): boolean {
    return this.nodes.every(({ running }) => running?.replica.status().level === newer.highestSupportedLevel());
  }

  /** The stored items on the node that has applied the most. That may be stale while a node is down. */
  items(): Map<string, Item> {
    const machines = this.nodes.flatMap(({ running }) => running?.replica.stateMachine ?? []);
    return new Map(machines.sort((one, other) => other.appliedIndex - one.appliedIndex)[0]?.entries());
  }
}
