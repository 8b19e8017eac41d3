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

  it('records flushes and stalls from their counters, and dates a stall by its start', async () => {
    const cluster = await Cluster.start();
    const { incidents } = cluster.tracers(2);
    incidents.updateCounters({ flushes: 2, stalls: 1, stalledMs: 900.2 });
    await cluster.run(100);
    incidents.updateCounters({ flushes: 2, stalls: 1, stalledMs: 900.2 });
    // `stats reset` clears the flush counter.
    incidents.updateCounters({ flushes: 0, stalls: 3, stalledMs: 1_500 });
    expect(incidents.report()).toMatchObject([
      { kind: 'stall', count: 1, durationMs: 900, ageMs: 1_000 },
      { kind: 'flush', count: 2, ageMs: 100 },
      { kind: 'stall', count: 2, durationMs: 600, ageMs: 600 },
    ]);
  });

  it('keeps a flush however many stalls follow, and fits in a sample', async () => {
    const { incidents } = (await Cluster.start()).tracers(2);
    for (let stalls = 0; stalls < 500; stalls++)
      incidents.updateCounters({ flushes: 1, stalls, stalledMs: 300 * stalls });
    const report = incidents.report();
    expect(report.map(({ kind }) => kind)).toEqual(['flush', ...Array(INCIDENTS_PER_KIND_MAX).fill('stall')]);
    expect(nodeSampleSchema.parse(sampleWith({ incidents: report })).incidents).toEqual(report);
  });

  it('leaves a sample valid if a later version reports an unknown kind', () => {
    const incidents = [{ kind: 'eclipse', atMs: 1, ageMs: 0, magnitude: 3 }];
    expect(nodeSampleSchema.safeParse({ ...sampleWith(), incidents }).success).toBe(true);
  });
});
