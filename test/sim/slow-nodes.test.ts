import { describe, expect, it } from 'vitest';
import { PlacementCluster } from './placement-cluster.ts';
import { outsideMicrotask } from './seeds.ts';

const MOVE_MS_MAX = 6000;
/** Longer than the first wait of every placement rule. */
const SETTLED_MS = 40_000;

function simulate(size: number, test: (cluster: PlacementCluster) => void): Promise<void> {
  return outsideMicrotask(() => test(new PlacementCluster(size)));
}

function expectOneMove(cluster: PlacementCluster, slowPositions: number[]): void {
  cluster.run(MOVE_MS_MAX);
  expect(cluster.elections).toBe(1);
  cluster.run(SETTLED_MS);
  expect(cluster.elections).toBe(1);
  expect(cluster.slowPositions).toEqual(slowPositions);
  expect(slowPositions.map((position) => cluster.at(position).id)).not.toContain(cluster.leader.id);
}

function expectNoMove(cluster: PlacementCluster, slowPositions: number[] = []): void {
  cluster.run(SETTLED_MS);
  expect(cluster.elections).toBe(0);
  expect(cluster.slowPositions).toEqual(slowPositions);
}

/** Delays the connections of whichever node leads, as its workload would. */
function slowDownEveryLeader({ network, nodes }: PlacementCluster): void {
  network.extraDelayMs = (from) => (nodes[from - 1]?.core?.role === 'leader' ? 50 : 0);
}

describe('leadership moves once', { tags: 'long' }, () => {
  it.each([20, 100, 300])('off a node with round trips of %i ms, amid writes', (roundTripMs) =>
    simulate(3, (cluster) => {
      cluster.slowDown([0], roundTripMs);
      for (const node of cluster.nodes) cluster.keepWriting(node, 100 + 15 * node.id);
      cluster.run(MOVE_MS_MAX);
      expect(cluster.elections).toBe(1);
      expect(cluster.leader.id).not.toBe(cluster.first.id);
    }),
  );

  it('off a process that runs for 10 ms in every 100', () =>
    simulate(3, (cluster) => {
      cluster.every(100, () => {
        cluster.first.pause();
        cluster.world.after(90, () => cluster.first.resume());
      });
      expectOneMove(cluster, [0]);
    }));

  it('if two of five nodes are slow', () =>
    simulate(5, (cluster) => {
      cluster.slowDown([0, 1], 100);
      expectOneMove(cluster, [0, 1]);
    }));

  it('out of the most distant of three regions', () =>
    simulate(3, (cluster) => {
      const places = [0, 80, 110];
      cluster.setRoundTrips((a, b) => Math.abs((places[a] ?? 0) - (places[b] ?? 0)));
      expectOneMove(cluster, [0]);
    }));

  it('although the slow node receives all writes', () =>
    simulate(3, (cluster) => {
      cluster.slowDown([0], 20);
      cluster.keepWriting(cluster.first, 8);
      cluster.run(MOVE_MS_MAX + 4000);
      expect(cluster.elections).toBe(1);
    }));

  it('if a fault comes and goes', () =>
    simulate(3, (cluster) => {
      let changes = 0;
      cluster.every(7000, () => cluster.slowDown([0], changes++ % 2 === 0 ? 100 : 0));
      cluster.run(2 * SETTLED_MS);
      expect(cluster.elections).toBe(1);
    }));

  it('off the best-connected node if its disk keeps stalling', () =>
    simulate(5, (cluster) => {
      const { world, first } = cluster;
      cluster.setRoundTrips((a, b) => (a === 0 || b === 0 ? 5 : 40));
      cluster.keepWriting(cluster.at(1), 500);
      cluster.every(10_000, () => first.disk.stall(world, world.nowMs + 5000, () => {}));
      cluster.run(SETTLED_MS);
      expect(cluster.elections).toBe(1);
    }));
});

describe('leadership stays', { tags: 'long' }, () => {
  it('if all connections are slow', () =>
    simulate(3, (cluster) => {
      cluster.setRoundTrips(() => 100);
      expectNoMove(cluster);
    }));

  it.each([
    [8, 0],
    [70, 40],
  ])('on a node that needs %i ms where others need %i ms', (ownMs, otherMs) =>
    simulate(3, (cluster) => {
      cluster.setRoundTrips((a, b) => (a === 0 || b === 0 ? ownMs : otherMs));
      expectNoMove(cluster);
    }),
  );

  it('if a follower is slow, which reports that until it recovers', () =>
    simulate(3, (cluster) => {
      cluster.slowDown([1], 100);
      expectNoMove(cluster, [1]);
      cluster.slowDown([], 0);
      expectNoMove(cluster);
    }));

  it('through brief slowdowns', () =>
    simulate(3, (cluster) => {
      let changes = 0;
      cluster.every(2000, () => cluster.slowDown([0], changes++ % 4 === 0 ? 100 : 0));
      expectNoMove(cluster);
    }));

  it('on a leader that is merely busy', () =>
    simulate(3, (cluster) => {
      slowDownEveryLeader(cluster);
      cluster.first.isBusy = true;
      expectNoMove(cluster);
    }));
});

it('moves leadership ever more rarely if the slowness follows it', { tags: 'long' }, () =>
  simulate(3, (cluster) => {
    slowDownEveryLeader(cluster);
    cluster.run(200_000);
    // Each node can hand over at once, 30 seconds later, and after another 60.
    expect(cluster.elections).toBeLessThanOrEqual(9);
    expect(cluster.elections).toBeGreaterThan(2);
  }),
);

it("does not make a follower's clients wait for its slow disk in a busy cluster", { tags: 'long' }, () =>
  simulate(3, (cluster) => {
    cluster.at(1).disk.slowDown(500);
    cluster.keepWriting(cluster.first, 1);
    const latenciesMs = cluster.keepWriting(cluster.at(1), 50);
    cluster.run(1500);
    expect(latenciesMs.length).toBeGreaterThanOrEqual(29);
    expect(Math.max(...latenciesMs)).toBeLessThan(50);
  }),
);
