import { DEFAULT_LIMITS } from '../../src/replica/limits.ts';
import { Random } from '../support/random.ts';
import { ClusterChecks } from './checks.ts';
import { Network } from './network.ts';
import { SimNode } from './node.ts';
import { type Plan, planOf } from './plan.ts';
import { World } from './world.ts';

const KIB = 1024;
const SEED = 1;
const WRITE = Buffer.from('set key 0 0 1\r\nv\r\n');

function healthyPlanOf(nodeIds: readonly number[]): Plan {
  const plan = planOf(SEED, false);
  const lossless = { breaks: 0, duplicated: 0, reordered: 0 };
  const fast = { min: 0.05, max: 0.5 };
  return {
    ...plan,
    nodeIds,
    spareIds: [],
    timing: { heartbeatIntervalMs: 100, tickMs: 50, electionTimeoutMs: 300, requestTimeoutMs: 10_000 },
    network: {
      ...lossless,
      delayMs: fast,
      redialMs: 50,
      idleTimeoutMs: 5000,
      bufferBytesMax: 1 << 26,
      bulk: { ...lossless, slowness: 1 },
    },
    disk: { latencyMs: fast },
    sockets: { delayMs: fast, splitChance: 0 },
    drifts: [],
    iterationMs: 0.05,
    limits: {
      ...plan.limits,
      ...DEFAULT_LIMITS,
      probeIntervalMs: DEFAULT_LIMITS.probeIntervalMs,
      pendingWriteBytesMax: 1 << 26,
      batchBytesMax: 8 * KIB,
      walBlockBytesMax: 64 * KIB,
      walSegmentBytes: 256 * KIB,
      snapshotLogBytes: 1024 * KIB,
      checkpointIntervalMs: 600_000,
    },
    window: {},
    smallWriteBytesMax: 16 * KIB,
    inParts: { largeCommandBytes: 1024 * KIB, partBytesMax: KIB },
    hasLogins: false,
    misconfiguration: null,
  };
}

/** A simulated cluster with the default timing, in which nothing fails unless a test says so. */
export class PlacementCluster {
  readonly world = new World(null);
  readonly network: Network;
  readonly nodes: readonly SimNode[];
  /** The first leader. */
  readonly first: SimNode;
  readonly #firstTerm: number;

  /** Must not be called from a microtask. */
  constructor(size: number) {
    const random = new Random(SEED, 2);
    const plan = healthyPlanOf(Array.from({ length: size }, (_, i) => i + 1));
    this.network = new Network(this.world, random.fork(1), plan.network);
    const checks = new ClusterChecks(this.world, plan, this.network);
    this.nodes = plan.nodeIds.map((id) => {
      const node = new SimNode(id, this.world, plan, random.fork(10 + id), this.network, checks);
      node.start();
      return node;
    });
    this.run(12_000);
    this.first = this.leader;
    this.#firstTerm = this.first.core?.term ?? 0;
  }

  get leader(): SimNode {
    const leader = this.nodes.find(({ core }) => core?.role === 'leader');
    if (leader === undefined) throw new Error('there is no leader');
    return leader;
  }

  get elections(): number {
    return Math.max(...this.nodes.map(({ core }) => core?.term ?? 0)) - this.#firstTerm;
  }

  /** The nodes that report being slow, by their distance from the first leader in `nodes`. */
  get slowPositions(): number[] {
    return [...this.nodes.keys()].filter((position) => this.at(position).running?.replica.status().slowness);
  }

  /** Counts from the first leader, so that tests do not depend on who won the election. */
  at(position: number): SimNode {
    return this.nodes[(this.first.id - 1 + position) % this.nodes.length] as SimNode;
  }

  /** Sets the round-trip time between each two positions. */
  setRoundTrips(roundTripMs: (a: number, b: number) => number): void {
    const positionOf = (id: number) => (id - this.first.id + this.nodes.length) % this.nodes.length;
    this.network.extraDelayMs = (from, to) => roundTripMs(positionOf(from), positionOf(to)) / 2;
  }

  slowDown(positions: readonly number[], roundTripMs: number): void {
    this.setRoundTrips((a, b) => (positions.includes(a) || positions.includes(b) ? roundTripMs : 0));
  }

  every(intervalMs: number, action: () => void): void {
    action();
    this.world.after(intervalMs, () => this.every(intervalMs, action));
  }

  /** Writes through `node` at a fixed rate. Returns a list that collects the latencies. */
  keepWriting(node: SimNode, intervalMs: number): number[] {
    const sentAtMs: number[] = [];
    const latenciesMs: number[] = [];
    const onBytes = (bytes: Buffer) => {
      for (const _ of bytes.toString().matchAll(/STORED/g))
        latenciesMs.push(this.world.nowMs - (sentAtMs.shift() ?? 0));
    };
    const socket = node.connect({ onBytes, onClosed: () => this.world.fail('availability', 'a client was dropped') });
    this.every(intervalMs, () => {
      sentAtMs.push(this.world.nowMs);
      socket?.send(WRITE);
    });
    return latenciesMs;
  }

  run(durationMs: number): void {
    this.world.run(this.world.nowMs + durationMs, () => false);
    if (this.world.violation !== null) throw this.world.violation;
  }
}
