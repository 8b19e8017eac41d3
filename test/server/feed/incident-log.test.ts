import { describe, expect, it } from 'vitest';
import type { MemberChange } from '../../../src/raft/state/types.ts';
import { INCIDENTS_PER_KIND_MAX } from '../../../src/server/feed/incident-log.ts';
import { nodeSampleSchema } from '../../../src/server/feed/types.ts';
import { addressOf, Cluster, ELECTION_MS } from '../../replica/cluster.ts';
import { sampleWith } from './samples.ts';

const incidentsOf = (cluster: Cluster, id: number) => cluster.tracers(id).incidents.report();

const memberEventsOf = (cluster: Cluster, id: number) =>
  incidentsOf(cluster, id).flatMap((each) => (each.kind === 'membership' ? [`${each.change} ${each.node}`] : []));

async function changeMembers(cluster: Cluster, change: MemberChange): Promise<void> {
  const changed = cluster.replica(cluster.leader()).changeMembers(change);
  await cluster.run(4 * ELECTION_MS);
  await changed;
}

async function addNode(cluster: Cluster, id: number, replaces = 0): Promise<void> {
  await cluster.startEmpty(id);
  await changeMembers(cluster, { op: 'add', id, address: addressOf(id), joins: true, replaces });
}

describe('the incident log', () => {
  it('is empty after a cluster has bootstrapped', async () => {
    const cluster = await Cluster.start();
    await cluster.run(ELECTION_MS);
    expect(cluster.ids.flatMap((id) => incidentsOf(cluster, id))).toEqual([]);
  });

  it('records a leadership transfer with its reason, on the old leader', async () => {
    const cluster = await Cluster.start();
    void cluster.replica(1).transferLeadership();
    await cluster.run(ELECTION_MS);
    const node = cluster.leader();
    expect(incidentsOf(cluster, 1)).toMatchObject([
      { kind: 'transfer', node, term: 1, reason: 'shutdown', ageMs: ELECTION_MS },
    ]);
    expect(incidentsOf(cluster, node)).toEqual([]);
  });

  it('records each step of a replacement, with the same log index on every node', async () => {
    const cluster = await Cluster.start();
    await addNode(cluster, 4, 3);
    expect(memberEventsOf(cluster, 1)).toEqual(['added 4', 'promoted 4', 'removed 3']);
    const [first, second] = [1, 2].map((id) => incidentsOf(cluster, id).map((each) => 'index' in each && each.index));
    expect(second).toEqual(first);
  });

  it('records an address change', async () => {
    const cluster = await Cluster.start();
    await changeMembers(cluster, { op: 'update', id: 3, address: { ...addressOf(3), adminPort: 9 } });
    expect(memberEventsOf(cluster, 2)).toEqual(['moved 3']);
  });

  it('records the demotion and promotion of a wiped node, but not the old changes that it replays', async () => {
    const cluster = await Cluster.start();
    await addNode(cluster, 4);
    cluster.kill(3);
    await cluster.startEmpty(3);
    await cluster.run(6 * ELECTION_MS);
    expect(memberEventsOf(cluster, 1)).toEqual(['added 4', 'promoted 4', 'demoted 3', 'promoted 3']);
    expect(memberEventsOf(cluster, 3).filter((event) => event.endsWith('4'))).toEqual([]);
  });

  it('ignores old changes that a new or restarted node commits', async () => {
    const cluster = await Cluster.start();
    await addNode(cluster, 4);
    await addNode(cluster, 5);
    expect(memberEventsOf(cluster, 5)).toEqual(['promoted 5']);
    cluster.kill(2);
    await cluster.restart(2);
    await cluster.run(ELECTION_MS);
    expect(memberEventsOf(cluster, 2)).toEqual([]);
  });

  it('records flushes from their counter, also after `stats reset` has cleared it', async () => {
    const cluster = await Cluster.start();
    const { incidents } = cluster.tracers(2);
    incidents.updateFlushCount(2);
    await cluster.run(100);
    for (const total of [2, 0, 1]) incidents.updateFlushCount(total);
    expect(incidents.report()).toMatchObject([
      { kind: 'flush', count: 2, ageMs: 100 },
      { kind: 'flush', count: 1, ageMs: 0 },
    ]);
  });

  it('keeps a transfer however many flushes follow', async () => {
    const cluster = await Cluster.start();
    void cluster.replica(1).transferLeadership();
    await cluster.run(ELECTION_MS);
    const { incidents } = cluster.tracers(1);
    for (let total = 1; total < 500; total++) incidents.updateFlushCount(total);
    expect(incidents.report().map(({ kind }) => kind)).toEqual([
      'transfer',
      ...Array(INCIDENTS_PER_KIND_MAX).fill('flush'),
    ]);
  });

  it('reports a valid stall even if the clock has been set back since', async () => {
    const cluster = await Cluster.start();
    const incidents = cluster.tracers(2).incidents.report([{ atMs: 9e15, durationMs: 900, cpuMs: 1 }]);
    expect(nodeSampleSchema.parse(sampleWith({ incidents })).incidents).toEqual([
      { kind: 'stall', atMs: 9e15, ageMs: 0, durationMs: 900, cpuMs: 1 },
    ]);
  });

  it('leaves a sample valid if a later version reports an unknown kind', () => {
    const incidents = [{ kind: 'eclipse', atMs: 1, ageMs: 0, magnitude: 3 }];
    expect(nodeSampleSchema.safeParse({ ...sampleWith(), incidents }).success).toBe(true);
  });
});
