import { beforeEach, describe, expect, it } from 'vitest';
import { BOUND_LEVEL, baseLevel, highestSupportedLevel, supportedVersions } from '../../../src/base/versions.ts';
import { stubSupportedVersions } from '../../support/stub-versions.ts';
import { Cluster, ELECTION_MS, FRAME_KIND } from '../cluster.ts';

const DELAY_MS = 20_000;
const ALL = [1, 2, 3];

// A founding level matters only in a release that supports more than its base level.
beforeEach(() => stubSupportedVersions({ ...supportedVersions, protocolMin: BOUND_LEVEL }));

const levelsOf = (cluster: Cluster, ids = ALL) => ids.map((id) => cluster.replica(id).stateMachine.level);

/** The kind of frame whose loss keeps a new cluster at each stage. */
const STAGES = {
  'before the first election': FRAME_KIND.preVote,
  "before the first leader's entries are replicated": FRAME_KIND.append,
  "before the first leader's entries are committed": FRAME_KIND.appendReply,
};

/** Returns a cluster that node 1 has bootstrapped, but in which nothing is committed because such frames are lost. */
async function bootstrapWithout(kind: number, olderNodes: readonly number[] = []): Promise<Cluster> {
  const cluster = Cluster.empty({ limits: { levelDelayMs: DELAY_MS } });
  for (const id of olderNodes) cluster.network.protocolMax.set(id, BOUND_LEVEL);
  cluster.network.admits = (_from, _to, frame) => frame[0] !== kind;
  for (const id of ALL) await cluster.startEmpty(id);
  const hasArrived = () =>
    kind === FRAME_KIND.preVote ? ALL.every((id) => cluster.replica(id).status().clusterId) : cluster.leader() !== 0;
  for (let ms = 0; ms < 3 * ELECTION_MS && !hasArrived(); ms += 10) await cluster.run(10);
  expect(hasArrived()).toBe(true);
  expect(ALL.map((id) => cluster.replica(id).status().commitIndex)).toEqual([0, 0, 0]);
  return cluster;
}

async function restart(cluster: Cluster, ids: readonly number[]): Promise<void> {
  for (const id of ids) cluster.kill(id);
  for (const id of ids) await cluster.restart(id);
}

/** Lets every frame through, and returns the level at which each of these nodes answers its first write. */
async function levelsOfFirstWrites(cluster: Cluster, ids: readonly number[]): Promise<(number | undefined)[]> {
  cluster.network.admits = () => true;
  const levels = new Map<number, number>();
  const writes = ids.map((id) => ({ id, request: cluster.set(id, `by${id}`, 'v') }));
  for (let ms = 0; ms < 3 * ELECTION_MS && levels.size < ids.length; ms += 10) {
    await cluster.run(10);
    for (const { id, request } of writes)
      if (request.outcomes.length > 0 && !levels.has(id)) levels.set(id, cluster.replica(id).stateMachine.level);
  }
  expect(ids.map((id) => cluster.value(id, `by${id}`))).toEqual(ids.map(() => 'v'));
  return ids.map((id) => levels.get(id));
}

describe.each(Object.entries(STAGES))('a new cluster first serves at the highest level if, %s,', (_, kind) => {
  // Node 1 bootstraps the cluster, and any of the three may be its first leader.
  it.each(ALL)('node %i fails', async (failed) => {
    const cluster = await bootstrapWithout(kind);
    cluster.kill(failed);
    const others = ALL.filter((id) => id !== failed);
    expect(await levelsOfFirstWrites(cluster, others)).toEqual(others.map(highestSupportedLevel));
    await cluster.restart(failed);
    expect(await levelsOfFirstWrites(cluster, [failed])).toEqual([highestSupportedLevel()]);
  });

  it.each([[[1]], [[2]], [[3]], [ALL]])('nodes %j restart', async (restarted) => {
    const cluster = await bootstrapWithout(kind);
    await restart(cluster, restarted);
    expect(await levelsOfFirstWrites(cluster, ALL)).toEqual(ALL.map(highestSupportedLevel));
  });

  it.each(ALL)('all nodes fail, and all but node %i return', async (absent) => {
    const cluster = await bootstrapWithout(kind);
    const others = ALL.filter((id) => id !== absent);
    cluster.kill(absent);
    await restart(cluster, others);
    expect(await levelsOfFirstWrites(cluster, others)).toEqual(others.map(highestSupportedLevel));
  });
});

describe('a cluster with older founders', () => {
  it('starts at a level that an older founder supports, even while that node is down', async () => {
    const cluster = await bootstrapWithout(FRAME_KIND.preVote, [3]);
    cluster.kill(3);
    await restart(cluster, [1, 2]);
    expect(await levelsOfFirstWrites(cluster, [1, 2])).toEqual([BOUND_LEVEL, BOUND_LEVEL]);
  });

  it('waits for the delay after an upgrade, even if it has never had a leader', async () => {
    const own = { ...supportedVersions };
    Object.assign(supportedVersions, {
      protocolMax: baseLevel(),
      logLevels: own.logLevels.filter((n) => n <= baseLevel()),
    });
    const cluster = await bootstrapWithout(FRAME_KIND.preVote);
    Object.assign(supportedVersions, own);
    await restart(cluster, ALL);
    await levelsOfFirstWrites(cluster, ALL);
    await cluster.run(DELAY_MS / 2);
    expect(levelsOf(cluster)).toEqual(ALL.map(baseLevel));
    await cluster.run(DELAY_MS);
    expect(levelsOf(cluster)).toEqual(ALL.map(highestSupportedLevel));
  });
});
