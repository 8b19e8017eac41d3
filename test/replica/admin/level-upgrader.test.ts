import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { supportedVersions } from '../../../src/base/versions.ts';
import { NotLeaderError } from '../../../src/replica/admin/leader-requests.ts';
import { LevelUpgrader } from '../../../src/replica/admin/level-upgrader.ts';
import { stubSupportedVersions } from '../../support/stub-versions.ts';
import { Cluster, ELECTION_MS } from '../cluster.ts';

// Simulate a release whose newest version introduced a new rule for applying the log.
beforeEach(() => stubSupportedVersions({ protocolMin: 5, protocolMax: 6, logLevels: [4, 6] }));

const DELAY_MS = 20_000;

const levelsOf = (cluster: Cluster) => cluster.ids.map((id) => cluster.replica(id).stateMachine.level);
const nextOf = (cluster: Cluster) => cluster.replica(cluster.leader()).status().nextLevel;

/** A cluster in which node 3 runs an older version. */
async function startMixed(logger = silentLogger): Promise<Cluster> {
  const cluster = Cluster.empty({ logger, limits: { levelDelayMs: DELAY_MS } });
  cluster.network.protocolMax.set(3, 5);
  for (const id of cluster.ids) await cluster.startEmpty(id);
  await cluster.run(3 * ELECTION_MS);
  expect(cluster.leader()).not.toBe(0);
  return cluster;
}

async function upgrade(cluster: Cluster, id: number): Promise<void> {
  await cluster.stop(id);
  cluster.network.protocolMax.delete(id);
  await cluster.restart(id);
  await cluster.run(2 * ELECTION_MS);
}

describe('the cluster level', () => {
  it('starts at the highest level that all members of a new cluster support', async () => {
    const cluster = await Cluster.start({ limits: { levelDelayMs: DELAY_MS } });
    await cluster.run(ELECTION_MS);
    expect(levelsOf(cluster)).toEqual([6, 6, 6]);
    expect([...cluster.network.levels.values()]).toEqual([6, 6, 6]);
    expect(nextOf(cluster)).toBeNull();
  });

  it('stays unchanged while a member runs an older version, and is raised a delay after its upgrade', {
    tags: 'long',
  }, async () => {
    const cluster = await startMixed();
    await cluster.run(2 * DELAY_MS);
    expect(levelsOf(cluster)).toEqual([4, 4, 4]);
    expect(nextOf(cluster)).toEqual({ level: 4, dueInMs: DELAY_MS, obstacle: 'node 3 runs an older version' });
    await upgrade(cluster, 3);
    expect(nextOf(cluster)).toMatchObject({ level: 6, obstacle: '' });
    await cluster.run(DELAY_MS / 2);
    expect(nextOf(cluster)?.dueInMs).toBeLessThanOrEqual(DELAY_MS / 2);
    expect(levelsOf(cluster)).toEqual([4, 4, 4]);
    await cluster.run(DELAY_MS);
    expect(levelsOf(cluster)).toEqual([6, 6, 6]);
  });

  it('is logged once when it rises by itself, and not again when a node replays its log', async () => {
    const info = vi.fn();
    const cluster = await startMixed({ ...silentLogger, info });
    const raises = () => info.mock.calls.filter(([, message]) => message === 'raising the cluster level to 6');
    await upgrade(cluster, 3);
    expect(raises()).toHaveLength(0);
    await cluster.run(DELAY_MS);
    expect(raises()).toHaveLength(1);
    await upgrade(cluster, 3);
    expect(raises()).toHaveLength(1);
  });

  it('does not restart its delay when the leader changes', async () => {
    const cluster = await startMixed();
    await upgrade(cluster, 3);
    await cluster.run(DELAY_MS * 0.7);
    const before = cluster.leader();
    const handingOver = cluster.replica(before).transferLeadership();
    await cluster.run(ELECTION_MS);
    await handingOver;
    expect(cluster.leader()).not.toBe(before);
    await cluster.run(DELAY_MS * 0.3);
    expect(levelsOf(cluster)).toEqual([6, 6, 6]);
  });

  it('stays unchanged while a member is offline, since it may return with an older version', {
    tags: 'long',
  }, async () => {
    const cluster = await startMixed();
    await upgrade(cluster, 3);
    const away = cluster.ids.find((id) => id !== cluster.leader()) ?? 0;
    await cluster.stop(away);
    await cluster.run(2 * DELAY_MS);
    expect(nextOf(cluster)?.obstacle).toBe(`node ${away} is not connected`);
    expect(cluster.replica(cluster.leader()).stateMachine.level).toBe(4);
  });

  it('is raised immediately on request, unless a member blocks it', async () => {
    const cluster = await startMixed();
    const raising = cluster.replica(cluster.leader()).raiseLevel();
    await expect(raising).rejects.toMatchObject({
      code: 'UPGRADE_REFUSED',
      message: expect.stringContaining('node 3'),
    });
    await upgrade(cluster, 3);
    const follower = cluster.ids.find((id) => id !== cluster.leader()) ?? 0;
    await expect(cluster.replica(follower).raiseLevel()).rejects.toThrow(NotLeaderError);
    const raised = cluster.replica(cluster.leader()).raiseLevel();
    await cluster.run(ELECTION_MS);
    await raised;
    expect(levelsOf(cluster)).toEqual([6, 6, 6]);
    // The level is already at its maximum.
    await cluster.replica(cluster.leader()).raiseLevel();
  });

  it('is not raised on request if the leader stops or has too many pending requests', async () => {
    const cluster = await startMixed();
    await upgrade(cluster, 3);
    const leader = cluster.leader();
    const replica = cluster.replica(leader);
    for (const id of cluster.ids) cluster.network.held.add(`${id}>${leader}`);
    const cutOff = expect(replica.raiseLevel()).rejects.toMatchObject({
      code: 'UPGRADE_REFUSED',
      message: 'this node is stopping; the outcome of the change is unknown',
    });
    const checks = Promise.allSettled(Array.from({ length: 63 }, () => replica.check()));
    await expect(replica.raiseLevel()).rejects.toMatchObject({
      code: 'UPGRADE_REFUSED',
      message: 'too many requests are pending on this node',
    });
    await cluster.stop(leader);
    await cutOff;
    await checks;
  });

  it('cannot be raised by a leader that runs an older version than the others', async () => {
    stubSupportedVersions({ protocolMin: 5, protocolMax: 5, logLevels: [4] });
    const cluster = Cluster.empty({ limits: { levelDelayMs: DELAY_MS } });
    for (const id of cluster.ids) await cluster.startEmpty(id);
    await cluster.run(3 * ELECTION_MS);
    const leader = cluster.leader();
    await cluster.replica(leader).raiseLevel();
    const obstacles: unknown[] = [];
    for (const id of cluster.ids.filter((each) => each !== leader)) {
      await cluster.stop(id);
      cluster.network.protocolMax.set(id, 6);
      await cluster.restart(id);
      await cluster.run(2 * ELECTION_MS);
      obstacles.push(nextOf(cluster)?.obstacle);
    }
    expect(cluster.leader()).toBe(leader);
    const [first] = cluster.ids.filter((id) => id !== leader);
    const others = cluster.ids.filter((id) => id !== first).join(' and ');
    expect(obstacles).toEqual([`nodes ${others} run an older version`, `node ${leader} runs an older version`]);
    await expect(cluster.replica(leader).raiseLevel()).rejects.toMatchObject({
      code: 'UPGRADE_REFUSED',
      message: `the level of the cluster stays 4: node ${leader} runs an older version`,
    });
  });

  it('is not raised later as a result of a failed request', async () => {
    const cluster = await startMixed();
    await upgrade(cluster, 3);
    const asked = cluster.leader();
    const raising = expect(cluster.replica(asked).raiseLevel()).rejects.toThrow(NotLeaderError);
    cluster.isolate(asked);
    // The other nodes overwrite the unreplicated entry.
    await cluster.run(2 * ELECTION_MS);
    await raising;
    cluster.rejoin(asked);
    for (let attempt = 0; attempt < 10 && cluster.leader() !== asked; attempt++) {
      const handingOver = cluster.replica(cluster.leader()).transferLeadership();
      await cluster.run(ELECTION_MS / 2);
      await handingOver;
    }
    expect(cluster.leader()).toBe(asked);
    await cluster.run(ELECTION_MS / 2);
    expect(levelsOf(cluster)).toEqual([4, 4, 4]);
  });

  it('survives a restart and reaches a wiped node through a snapshot', async () => {
    const cluster = await Cluster.start({
      limits: { snapshotLogBytes: 2000, logTailBytes: 0, snapshotChunkBytes: 300 },
    });
    await cluster.run(ELECTION_MS);
    for (let i = 0; i < 40; i++) {
      cluster.set(1, `k${i}`, 'v'.repeat(200));
      await cluster.run(50);
    }
    const [other = 0, wiped = 0] = cluster.ids.filter((id) => id !== cluster.leader());
    await cluster.stop(other);
    await cluster.restart(other);
    cluster.kill(wiped);
    await cluster.startEmpty(wiped);
    await cluster.run(5 * ELECTION_MS);
    expect(cluster.replica(wiped).status().firstLogIndex).toBeGreaterThan(10);
    expect(levelsOf(cluster)).toEqual([6, 6, 6]);
  });
});

describe('the base level', () => {
  /** A stopped cluster whose data is at level 4, and whose nodes now run a release with the base level 6. */
  async function stoppedOnOldData(): Promise<Cluster> {
    stubSupportedVersions({ protocolMin: 5, protocolMax: 5, logLevels: [4] });
    const cluster = await Cluster.start({ limits: { levelDelayMs: DELAY_MS } });
    for (const id of cluster.ids) await cluster.stop(id);
    Object.assign(supportedVersions, { protocolMin: 6, protocolMax: 7, logLevels: [4, 6, 7] });
    return cluster;
  }

  it('is reached at once with only a majority, while a higher level waits for all members', async () => {
    const cluster = await stoppedOnOldData();
    for (const id of [1, 2]) await cluster.restart(id);
    await cluster.run(3 * ELECTION_MS);
    expect(levelsOf(cluster)).toEqual([6, 6, 4]);
    expect(nextOf(cluster)?.obstacle).toBe('node 3 is not connected');
    expect(cluster.replica(2).status().healthProblem).toBe('');
  });

  it('holds back the writes of a node whose leader stays below it, then rejects them, and names the remedy', async () => {
    const cluster = await stoppedOnOldData();
    // The leader of an earlier release raises the level only after the delay, or on request.
    const timer = vi.spyOn(LevelUpgrader.prototype, 'onTimer').mockImplementation(() => {});
    onTestFinished(() => timer.mockRestore());
    for (const id of cluster.ids) await cluster.restart(id);
    // A node that has just started may merely be behind.
    for (const id of cluster.ids) cluster.set(id, `early${id}`, 'v');
    await cluster.run(3 * ELECTION_MS);
    const follower = cluster.leader() === 2 ? 3 : 2;
    const late = cluster.set(follower, 'k', 'v');
    await cluster.run(ELECTION_MS / 2);
    expect(late.outcomes).toEqual(['failed: lowLevel']);
    expect(cluster.value(follower, `early${follower}`)).toBeUndefined();
    expect(cluster.replica(follower).status().healthProblem).toMatch(/at level 4; .* raftkv upgrade finish$/);
    const raised = cluster.replica(cluster.leader()).raiseLevel();
    await cluster.run(ELECTION_MS / 2);
    await raised;
    expect(cluster.value(follower, `early${follower}`)).toBe('v');
    expect(cluster.value(follower, 'k')).toBeUndefined();
    cluster.set(follower, 'k', 'v');
    await cluster.run(ELECTION_MS / 2);
    expect(cluster.value(follower, 'k')).toBe('v');
    expect(cluster.replica(follower).status().healthProblem).toBe('');
  });
});
