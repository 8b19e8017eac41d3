import { describe, expect, it } from 'vitest';
import { ELECTION_STEPS_MAX, ELECTIONS_TRACED_MAX } from '../../../src/server/feed/election-tracer.ts';
import { Cluster, ELECTION_MS } from '../../replica/cluster.ts';

const electionsOf = (cluster: Cluster, id: number) => cluster.tracers(id).elections.elections;

/** Returns the steps of a node's latest election, each formatted as `what node/term`. */
function lastOf(cluster: Cluster, id: number): string[] {
  const steps = electionsOf(cluster, id).at(-1)?.steps ?? [];
  return steps.map(({ what, node, term }) => `${what} ${node}/${term}`);
}

describe('the election tracer', () => {
  it('records the steps of the winner and the voter, from the lost connection to the first entry', async () => {
    const cluster = await Cluster.start();
    cluster.kill(1);
    await cluster.run(ELECTION_MS);
    expect(electionsOf(cluster, 2).at(-1)).toMatchObject({ term: 2, leader: 2 });
    const steps = lastOf(cluster, 2);
    const inOrder = ['linkLost 1/1', 'asked 2/2', 'agreed 3/2', 'stood 2/2', 'requested 2/2', 'granted 3/2', 'led 2/2'];
    expect(steps.slice(0, inOrder.length)).toEqual(inOrder);
    expect(steps.slice(inOrder.length).sort()).toEqual(['acknowledged 3/2', 'committed 2/2', 'persisted 2/2']);
    expect(lastOf(cluster, 3)).toEqual(['linkLost 1/1', 'wouldVote 2/2', 'chosen 2/2', 'voted 2/2']);
  });

  it('starts at the last message from a leader that stopped responding', async () => {
    const cluster = await Cluster.start();
    for (const id of [2, 3]) cluster.network.held.add(`1>${id}`);
    await cluster.run(ELECTION_MS);
    const leader = cluster.leader();
    const [first, second] = electionsOf(cluster, leader).at(-1)?.steps ?? [];
    expect([first?.what, first?.node, first?.afterMs, second?.what]).toEqual(['lastHeard', 1, 0, 'asked']);
    // The election timeout of these nodes is 300 to 600 ms.
    expect(second?.afterMs).toBeGreaterThanOrEqual(300);
    expect(second?.afterMs).toBeLessThan(620);
  });

  it('records the leader that transferred leadership', async () => {
    const cluster = await Cluster.start();
    void cluster.replica(1).transferLeadership();
    await cluster.run(ELECTION_MS);
    expect(lastOf(cluster, cluster.leader())[0]).toBe('invited 1/1');
    expect(lastOf(cluster, 1)[0]).toMatch(/^chosen/);
  });

  it('records a transfer on every voter, but not for the election after it', async () => {
    const cluster = await Cluster.start();
    const transferrers = (ids: readonly number[]) => ids.map((id) => electionsOf(cluster, id).at(-1)?.transferredBy);
    void cluster.replica(1).transferLeadership();
    await cluster.run(ELECTION_MS);
    const leader = cluster.leader();
    const voters = cluster.ids.filter((id) => id !== leader);
    expect(transferrers(voters)).toEqual([1, 1]);
    cluster.kill(leader);
    await cluster.run(ELECTION_MS);
    expect(transferrers(voters)).toEqual([undefined, undefined]);
  });

  it('records nothing if the old leader stays, or if a node only learns who the leader is', async () => {
    const cluster = await Cluster.start();
    cluster.partition(1, 3);
    await cluster.run(ELECTION_MS);
    expect(electionsOf(cluster, 3).at(-1)).toMatchObject({ leader: null });
    cluster.heal(1, 3);
    await cluster.run(ELECTION_MS);
    expect(electionsOf(cluster, 3).map(({ term }) => term)).toEqual([1]);
    cluster.kill(1);
    await cluster.run(ELECTION_MS);
    await cluster.restart(1);
    await cluster.run(ELECTION_MS);
    expect(electionsOf(cluster, 1)).toEqual([]);
  });

  it('bounds its trace during a long loss of quorum, and keeps the initial cause', { tags: 'long' }, async () => {
    const cluster = await Cluster.start();
    for (let i = 0; i < ELECTIONS_TRACED_MAX + 1; i++) {
      void cluster.replica(cluster.leader()).transferLeadership();
      await cluster.run(ELECTION_MS);
    }
    expect(electionsOf(cluster, 1).length).toBeLessThan(ELECTIONS_TRACED_MAX);
    for (const id of cluster.ids) if (id !== 1) cluster.kill(id);
    await cluster.run(40_000);
    const all = electionsOf(cluster, 1);
    expect(all.length).toBeLessThanOrEqual(ELECTIONS_TRACED_MAX);
    const { leader, steps = [] } = all.at(-1) ?? {};
    expect([leader, steps.length]).toEqual([null, ELECTION_STEPS_MAX]);
    expect(['linkLost', 'resigned']).toContain(steps[0]?.what);
  });
});
