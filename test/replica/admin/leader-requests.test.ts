import { describe, expect, it } from 'vitest';
import { Cluster } from '../cluster.ts';

const NO_LEADER = { code: 'NOT_LEADER', message: 'no leader is known', leader: null };

/** Starts a cluster whose leader, node 1, no longer receives responses. */
async function startCutOff(): Promise<Cluster> {
  const cluster = await Cluster.start();
  for (const id of [2, 3]) cluster.network.held.add(`${id}>1`);
  return cluster;
}

describe('a stopped leader', () => {
  it('no longer reports itself as leader and immediately rejects leader-only requests', async () => {
    const cluster = await Cluster.start();
    const replica = cluster.replica(1);
    expect(replica.members().leader).toBe(1);
    await cluster.stop(1);
    expect(replica.status()).toMatchObject({ role: 'follower', leader: 0, nextLevel: null });
    expect(() => replica.members()).toThrow(expect.objectContaining(NO_LEADER));
    for (const refused of [replica.changeMembers({ op: 'remove', id: 3 }), replica.check(), replica.raiseLevel()])
      await expect(refused).rejects.toMatchObject(NO_LEADER);
  });

  it('settles the requests that were pending when it stopped', async () => {
    const cluster = await startCutOff();
    const replica = cluster.replica(1);
    const answers = Promise.allSettled([replica.changeMembers({ op: 'remove', id: 3 }), replica.check()]);
    await cluster.waitUntilIdle();
    await cluster.stop(1);
    expect(await answers).toMatchObject([
      { reason: { code: 'MEMBER_CHANGE_REFUSED', message: expect.stringContaining('(STOPPING)') } },
      { reason: NO_LEADER },
    ]);
  });
});

it('a stopped follower reports no leader in its status but still redirects requests', async () => {
  const cluster = await Cluster.start();
  const replica = cluster.replica(2);
  await cluster.stop(2);
  expect(replica.status()).toMatchObject({ role: 'follower', leader: 0 });
  expect(() => replica.members()).toThrow(
    expect.objectContaining({ code: 'NOT_LEADER', leader: expect.objectContaining({ id: 1 }) }),
  );
});
