import { describe, expect, it } from 'vitest';
import type { SimNode } from './node.ts';
import { PlacementCluster } from './placement-cluster.ts';
import { outsideMicrotask } from './seeds.ts';

const DEPTH = 200;
const PIPELINE = Buffer.from('set k 0 0 1\r\nx\r\n'.repeat(DEPTH));

const simulate = (test: (cluster: PlacementCluster) => void) => () =>
  outsideMicrotask(() => test(new PlacementCluster(3)));

/** Each connection sends a pipeline, and the next when that is answered. Returns each one's number of replies. */
function flood(node: SimNode, connections: number): number[] {
  const replyCounts = Array<number>(connections).fill(0);
  for (const index of replyCounts.keys()) {
    let bytes = 0;
    const onBytes = ({ length }: Buffer) => {
      bytes += length;
      replyCounts[index] = bytes / 'STORED\r\n'.length;
      if (replyCounts[index] % DEPTH === 0) socket?.send(PIPELINE);
    };
    const socket = node.connect({ onBytes, onClosed() {} });
    socket?.send(PIPELINE);
  }
  return replyCounts;
}

function stall({ world }: PlacementCluster, node: SimNode, ms: number): void {
  node.pause();
  world.after(ms, () => node.resume());
}

/** Makes a node pay for the writes that it has applied, by stopping it. */
function limitCpu(cluster: PlacementCluster, node: SimNode, writesPerMs: number): void {
  let paidCount = 0;
  cluster.every(1, () => {
    const count = Number(node.running?.replica.get('k')?.cas ?? 0);
    if (count > paidCount) stall(cluster, node, (count - paidCount) / writesPerMs);
    paidCount = count;
  });
}

function makeAllLag(cluster: PlacementCluster): void {
  for (const node of cluster.nodes) stall(cluster, node, 120);
  cluster.run(300);
}

const hasNewLeader = ({ nodes, first }: PlacementCluster) =>
  nodes.some((node) => node !== first && node.core?.role === 'leader');

describe('a flood of pipelines', () => {
  it(
    'shares the full capacity evenly, and delays a quiet client by a fraction of its backlog',
    simulate((cluster) => {
      for (const node of cluster.nodes) limitCpu(cluster, node, 10);
      // Two seconds of work.
      const replyCounts = flood(cluster.first, 100);
      // A cold node takes itself for ten times as fast, until it has measured its first window and worked that off.
      cluster.run(5000);
      const latenciesMs = cluster.keepWriting(cluster.first, 250);
      cluster.run(6000);
      expect(latenciesMs.length).toBeGreaterThan(20);
      expect(Math.max(...latenciesMs)).toBeLessThan(1000);
      expect(replyCounts.reduce((sum, count) => sum + count)).toBeGreaterThan(0.9 * 110_000);
      expect(Math.min(...replyCounts)).toBeGreaterThan(Math.max(...replyCounts) / 2);
      expect(cluster.elections).toBe(0);
    }),
  );

  it(
    'loses at most one round trip on a cold cluster that only waits for distant peers',
    simulate((cluster) => {
      cluster.setRoundTrips(() => 40);
      const replyCounts = flood(cluster.first, 100);
      // Without a window, eleven pipelines complete in this time.
      cluster.run(490);
      expect(Math.min(...replyCounts)).toBeGreaterThanOrEqual(10 * DEPTH);
    }),
  );
});

describe('lagging nodes', () => {
  it.each([
    ['the leader', [0]],
    ['both followers', [1, 2]],
  ])('hold no election if %s stall for a second', (_, positions) =>
    simulate((cluster) => {
      makeAllLag(cluster);
      for (const position of positions) stall(cluster, cluster.at(position), 1000);
      cluster.run(3000);
      expect(cluster.elections).toBe(0);
    })(),
  );

  it.each([
    ['a killed leader at once', 'kill', 0, 600],
    ['a frozen leader a second later than usual', 'pause', 0, 1800],
    ['a frozen leader as fast as usual once they have recovered', 'pause', 3500, 800],
  ] as const)('replace %s', (_, fault, afterMs, withinMs) =>
    simulate((cluster) => {
      makeAllLag(cluster);
      cluster.run(afterMs);
      cluster.first[fault]();
      cluster.run(withinMs);
      expect(hasNewLeader(cluster)).toBe(true);
    })(),
  );

  it(
    'do not keep a healthy follower from replacing a frozen leader',
    simulate((cluster) => {
      stall(cluster, cluster.at(1), 120);
      cluster.run(300);
      cluster.first.pause();
      cluster.run(800);
      expect(hasNewLeader(cluster)).toBe(true);
    }),
  );
});
