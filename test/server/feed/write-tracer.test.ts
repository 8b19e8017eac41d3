import { describe, expect, it } from 'vitest';
import { Cluster, ELECTION_MS } from '../../replica/cluster.ts';

const tracerOf = (cluster: Cluster, id: number) => cluster.tracers(id).writes;

describe('the write tracer', () => {
  it('records each step that the leader sees, in order', async () => {
    const cluster = await Cluster.start();
    const tracer = tracerOf(cluster, 1);
    expect(tracer.poll()).toBeNull();
    cluster.set(2, 'a', '1');
    cluster.set(2, 'b', '2');
    await cluster.run(100);
    const trace = tracer.poll();
    expect(trace).toMatchObject({ index: cluster.replica(1).status().appliedIndex, proposer: 2, writes: 2 });
    const steps = trace?.steps.map(({ what, node }) => `${what} ${node}`) ?? [];
    expect([...steps].sort()).toEqual([
      'acknowledged 2',
      'acknowledged 3',
      'appended 1',
      'applied 1',
      'committed 1',
      'persisted 1',
    ]);
    expect(steps[0]).toBe('appended 1');
    expect(steps.indexOf('committed 1')).toBeLessThan(steps.indexOf('applied 1'));
    expect(steps.filter((_, i) => i < steps.indexOf('committed 1')).length).toBeGreaterThanOrEqual(3);
  });

  it('returns the last complete write while the next one waits for a quorum', async () => {
    const cluster = await Cluster.start();
    const tracer = tracerOf(cluster, 1);
    tracer.poll();
    cluster.set(1, 'a', '1');
    await cluster.run(600);
    const first = tracer.poll();
    for (const from of [2, 3]) cluster.network.held.add(`${from}>1`);
    cluster.set(1, 'b', '2');
    await cluster.run(50);
    expect(tracer.poll()).toEqual(first);
    cluster.network.held.clear();
    await cluster.run(50);
    expect(tracer.poll()?.index).toBe((first?.index ?? 0) + 1);
  });

  it('traces at most two writes per second', async () => {
    const cluster = await Cluster.start();
    const tracer = tracerOf(cluster, 1);
    const indexes = new Set<number | undefined>();
    for (let i = 0; i < 20; i++) {
      tracer.poll();
      cluster.set(1, 'a', `${i}`);
      await cluster.run(50);
      indexes.add(tracer.poll()?.index);
    }
    expect(indexes.size).toBe(2);
  });

  it('ignores entries that only advance cluster time', async () => {
    const cluster = await Cluster.start();
    cluster.set(1, 'a', '1', 2);
    await cluster.run(100);
    const { appliedIndex } = cluster.replica(1).status();
    for (let i = 0; i < 3; i++) {
      expect(tracerOf(cluster, 1).poll()).toBeNull();
      await cluster.run(1000);
    }
    expect(cluster.replica(1).status().appliedIndex).toBeGreaterThan(appliedIndex);
  });

  it('traces only on the leader, and stops when it is no longer polled', async () => {
    const cluster = await Cluster.start();
    const tracer = tracerOf(cluster, 1);
    tracer.poll();
    cluster.set(1, 'a', '1');
    await cluster.run(1500);
    expect(tracer.poll()).not.toBeNull();
    await cluster.run(2500);
    cluster.set(1, 'b', '2');
    await cluster.run(100);
    expect(tracer.poll()).toBeNull();
    cluster.isolate(1);
    cluster.set(1, 'c', '3');
    await cluster.run(ELECTION_MS);
    expect([tracer.poll(), tracerOf(cluster, 2).poll()]).toEqual([null, null]);
  });
});
