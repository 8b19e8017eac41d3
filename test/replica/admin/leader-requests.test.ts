import { describe, expect, it } from 'vitest';
import { Cluster } from '../cluster.ts';

const NO_LEADER = { code: 'NOT_LEADER', message: 'no leader is known', leader: null };

/** Node 1 leads, and gets no answers any more. */
async function startCutOff(): Promise<Cluster> {
  const cluster = await Cluster.start();
  for (const id of [2, 3]) cluster.network.held.add(`${id}>1`);
  return cluster;
}

describe('a leader that has stopped', () => {
  it('takes itself for the leader no more, and refuses at once what only a leader does', async () => {
    const cluster = await Cluster.start();
    const replica = cluster.replica(1);
    expect(replica.members().leader).toBe(1);
    await cluster.stop(1);
    expect(replica.status()).toMatchObject({ role: 'follower', leader: 0, nextLevel: null });
    expect(() => replica.members()).toThrow(expect.objectContaining(NO_LEADER));
    for (const refused of [replica.changeMembers({ op: 'remove', id: 3 }), replica.check(), replica.raiseLevel()])
      await expect(refused).rejects.toMatchObject(NO_LEADER);
  });

  it('answers the requests that it cuts off', async () => {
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

it('a follower that has stopped follows nobody, and still says whom to ask', async () => {
  const cluster = await Cluster.start();
  const replica = cluster.replica(2);
  await cluster.stop(2);
  expect(replica.status()).toMatchObject({ role: 'follower', leader: 0 });
  expect(() => replica.members()).toThrow(
    expect.objectContaining({ code: 'NOT_LEADER', leader: expect.objectContaining({ id: 1 }) }),
  );
});
