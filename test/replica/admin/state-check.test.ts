import fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import { NotLeaderError } from '../../../src/replica/admin/leader-requests.ts';
import { compareDigests } from '../../../src/replica/admin/state-check.ts';
import { decodeMessage, encodeMessage } from '../../../src/replica/peers/wire.ts';
import type { CheckOutcome } from '../../../src/replica/replica.ts';
import { flipBitOfValue } from '../../support/corrupted-item.ts';
import { withSlashes } from '../../support/platform.ts';
import { Cluster, type ClusterOptions, ELECTION_MS, FRAME_KIND } from '../cluster.ts';

/** Consistency checks in clusters of complete replicas. */

const INTERVAL_MS = 20_000;

async function start(options: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ limits: { checkpointIntervalMs: INTERVAL_MS }, ...options });
  for (let i = 0; i < 5; i++) cluster.set(1, `k${i}`, `value ${i}`);
  await cluster.run(ELECTION_MS);
  return cluster;
}

function flip(cluster: Cluster, id: number): void {
  flipBitOfValue(cluster.replica(id).stateMachine.get('k3'));
}

async function checked(cluster: Cluster, forMs = 1000): Promise<CheckOutcome> {
  const checking = cluster.replica(cluster.leader()).check();
  await cluster.run(forMs);
  return checking;
}

/** Starts a check without awaiting it, unlike `checked`, so that a test can assert that it has no result yet. */
function beginCheck(cluster: Cluster): { outcome?: CheckOutcome } {
  const check: { outcome?: CheckOutcome } = {};
  const checking = cluster.replica(cluster.leader()).check();
  void checking.then((outcome) => {
    check.outcome = outcome;
  });
  return check;
}

const problemOf = (cluster: Cluster, id: number) => cluster.replica(id).status().healthProblem;
const follower = (cluster: Cluster) => cluster.ids.find((id) => id !== cluster.leader()) ?? 0;

async function expectServing(cluster: Cluster, id: number): Promise<void> {
  const requests = [cluster.set(id, 'later', 'x'), cluster.read(id, 'k3')];
  await cluster.run(ELECTION_MS);
  expect(requests.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['value 3']]);
}

describe('a consistency check', { tags: 'long' }, () => {
  it('finds all states equal at the same index', async () => {
    const cluster = await start();
    const { index, digest, nodes } = await checked(cluster);
    expect(index).toBeGreaterThan(5);
    expect(digest).toMatch(/^[0-9a-f]{16}$/);
    expect(nodes).toEqual([1, 2, 3].map((id) => ({ id, digest, differs: false })));
    await expectServing(cluster, 2);
  });

  it('takes a follower with corrupt memory out of service while the others continue', async () => {
    const cluster = await start();
    const victim = follower(cluster);
    flip(cluster, victim);
    const { digest, nodes } = await checked(cluster);
    expect(nodes.filter(({ differs }) => differs).map(({ id }) => id)).toEqual([victim]);
    expect(nodes.filter((node) => node.digest === digest)).toHaveLength(2);
    expect(problemOf(cluster, victim)).toMatch(
      new RegExp(
        `^the state of node ${victim} as of entry \\d+ has digest [0-9a-f]{16}, but a majority .* has ${digest}$`,
      ),
    );
    const refused = [cluster.set(victim, 'k3', 'x'), cluster.read(victim, 'k3')];
    await cluster.waitUntilIdle();
    expect(refused.map(({ outcomes }) => outcomes)).toEqual([['failed: outOfService'], ['failed: outOfService']]);
    const backup = cluster.replica(victim).backup({ isStale: true });
    await expect(backup).rejects.toMatchObject({ code: 'BACKUP_INVALID' });
    await expectServing(cluster, cluster.leader());
    // The node stays out of service after a restart and reports why.
    await cluster.stop(victim);
    await expect(cluster.restart(victim)).rejects.toMatchObject({ code: 'DIVERGED' });
  });

  it('keeps a node out of service even if a full disk prevents persisting that', async () => {
    const cluster = await start();
    const victim = follower(cluster);
    flip(cluster, victim);
    cluster.node(victim).disk.fault = ({ kind, path }) =>
      kind === 'write' && !path.endsWith('.wal') ? 'ENOSPC' : null;
    await checked(cluster);
    const refused = cluster.read(victim, 'k3');
    await cluster.waitUntilIdle();
    expect([refused.outcomes, cluster.node(victim).fatal]).toEqual([['failed: outOfService'], []]);
  });

  it('takes a leader with corrupt memory out of service, and another node takes over', async () => {
    const cluster = await start();
    const victim = cluster.leader();
    flip(cluster, victim);
    const checking = cluster.replica(victim).check();
    await cluster.run(3 * ELECTION_MS);
    const { nodes } = await checking;
    expect(nodes.filter(({ differs }) => differs).map(({ id }) => id)).toEqual([victim]);
    expect(problemOf(cluster, victim)).toContain(`the state of node ${victim} as of entry`);
    expect(cluster.replica(victim).status()).toMatchObject({ role: 'follower', leader: 0 });
    expect(() => cluster.replica(victim).members()).toThrow(NotLeaderError);
    // It is not the leader, so there is no leadership transfer to wait for.
    await cluster.replica(victim).transferLeadership();
    const others = cluster.ids.filter((id) => id !== victim);
    const [one = 0] = others;
    expect(others).toContain(cluster.replica(one).status().leader);
    await expectServing(cluster, one);
  });

  it('keeps a diverged node from closing until the divergence is persisted', async () => {
    const cluster = await start();
    const victim = follower(cluster);
    const { disk } = cluster.node(victim);
    flip(cluster, victim);
    const held: (() => void)[] = [];
    const rename = disk.rename.bind(disk);
    vi.spyOn(disk, 'rename').mockImplementation(async (from, to) => {
      if (withSlashes(to).endsWith('/meta')) await new Promise<void>((goOn) => held.push(goOn));
      return rename(from, to);
    });
    await checked(cluster);
    const closed = vi.fn();
    const closing = cluster.stop(victim).then(closed);
    await cluster.run(100);
    expect([held.length, closed.mock.calls.length]).toEqual([1, 0]);
    for (const goOn of held) goOn();
    await closing;
    await expect(cluster.restart(victim)).rejects.toMatchObject({ code: 'DIVERGED' });
  });

  it('runs periodically, even in a cluster without writes', async () => {
    const cluster = await start();
    const victim = follower(cluster);
    flip(cluster, victim);
    await cluster.run(INTERVAL_MS / 2);
    expect(problemOf(cluster, victim)).toBe('');
    await cluster.run(INTERVAL_MS / 2);
    expect(problemOf(cluster, victim)).toContain('has digest');
  });

  it('names both of two disagreeing voters and takes neither out of service', async () => {
    const cluster = await start({ nodes: 2 });
    flip(cluster, follower(cluster));
    const { digest, nodes } = await checked(cluster);
    expect([digest, nodes.map(({ differs }) => differs)]).toEqual(['', [true, true]]);
    const leader = cluster.leader();
    expect(problemOf(cluster, leader)).toMatch(/^the states of nodes 1, 2 differ as of entry \d+, and no majority/);
    const write = cluster.set(leader, 'a', 'b');
    await cluster.run(ELECTION_MS);
    expect(write.outcomes).toEqual(['stored']);
  });

  it('does not wait for a disconnected node', async () => {
    const cluster = await start();
    const away = follower(cluster);
    cluster.kill(away);
    const { digest, nodes } = await checked(cluster);
    expect(nodes.filter((node) => node.digest === digest)).toHaveLength(2);
    expect(nodes.find(({ id }) => id === away)).toEqual({ id: away, digest: null, differs: false });
  });

  it.each([
    ['a minute', 0, 60_000],
    ['two minutes, if there are six million items,', 6_000_000, 120_000],
  ])('finishes after %s if a connected node does not respond', { tags: 'long' }, async (_, items, waitedMs) => {
    const cluster = await start();
    const away = follower(cluster);
    vi.spyOn(cluster.replica(cluster.leader()).stateMachine, 'items', 'get').mockReturnValue(items);
    const isAnswer = (from: number, to: number, bytes: Buffer) => decodeMessage(bytes, from, to).kind === 'stateDigest';
    cluster.network.admits = (from, to, bytes) => from !== away || !isAnswer(from, to, bytes);
    const checking = cluster.replica(cluster.leader()).check();
    let isOver = false;
    void checking.then(() => {
      isOver = true;
    });
    await cluster.run(waitedMs - 1_000);
    expect(isOver).toBe(false);
    await cluster.run(2_000);
    const { digest, nodes } = await checking;
    expect(nodes.filter((node) => node.digest === digest)).toHaveLength(2);
    expect(nodes.find(({ id }) => id === away)).toEqual({ id: away, digest: null, differs: false });
  });

  it('appends another checkpoint if a replica was busy with a snapshot', async () => {
    const cluster = await start();
    const busy = follower(cluster);
    const snapshot = cluster.replica(busy).stateMachine.beginSnapshot();
    const checking = cluster.replica(cluster.leader()).check();
    await cluster.run(500);
    snapshot.close();
    await cluster.run(3_000);
    const { digest, nodes } = await checking;
    expect(nodes.map((node) => node.digest)).toEqual([digest, digest, digest]);
  });

  it('is retried early if a replica was busy with a snapshot', async () => {
    const cluster = await start();
    const victim = follower(cluster);
    flip(cluster, victim);
    const snapshot = cluster.replica(victim).stateMachine.beginSnapshot();
    await cluster.run(INTERVAL_MS);
    expect(problemOf(cluster, victim)).toBe('');
    snapshot.close();
    await cluster.run(INTERVAL_MS / 5);
    expect(problemOf(cluster, victim)).toMatch(/but a majority/);
  });

  it('is not retried while the leader is computing its digest', async () => {
    const cluster = await start();
    const leader = cluster.replica(cluster.leader());
    cluster.replica(follower(cluster)).stateMachine.beginSnapshot();
    // Starve the leader's background work.
    vi.spyOn(leader.scheduler, 'waitForSlice').mockReturnValue(new Promise(() => {}));
    await cluster.run(INTERVAL_MS);
    const { lastIndex } = leader.core.log;
    await cluster.run(INTERVAL_MS / 2);
    expect(leader.core.log.lastIndex).toBe(lastIndex);
  });

  it('appends another checkpoint if a replica restarted after the first', async () => {
    const cluster = await start();
    const leader = cluster.leader();
    const [restarts = 0, slow = 0] = cluster.ids.filter((id) => id !== leader);
    cluster.network.admits = (_from, to, bytes) => to !== leader || bytes[0] !== FRAME_KIND.stateDigest;
    const check = beginCheck(cluster);
    await cluster.run(200);
    await cluster.stop(restarts);
    cluster.network.admits = (from, _to, bytes) => from !== slow || bytes[0] !== FRAME_KIND.stateDigest;
    await cluster.restart(restarts);
    await cluster.run(200);
    cluster.network.admits = () => true;
    await cluster.run(3_000);
    expect(check.outcome?.nodes.map(({ digest }) => digest)).toEqual(cluster.ids.map(() => check.outcome?.digest));
  });

  it('receives a lost digest after a reconnect', async () => {
    const cluster = await start();
    const leader = cluster.leader();
    const [first = 0, second = 0] = cluster.ids.filter((id) => id !== leader);
    cluster.network.admits = (_from, to, bytes) => to !== leader || bytes[0] !== FRAME_KIND.stateDigest;
    const check = beginCheck(cluster);
    await cluster.run(100);
    cluster.network.admits = () => true;
    for (const id of [first, second]) {
      cluster.partition(leader, id);
      cluster.heal(leader, id);
    }
    await cluster.run(ELECTION_MS);
    expect(check.outcome?.nodes.map(({ digest }) => digest)).toEqual(cluster.ids.map(() => check.outcome?.digest));
  });

  it('appends another checkpoint if a replica skipped the first by installing a snapshot', async () => {
    const limits = { checkpointIntervalMs: INTERVAL_MS, snapshotLogBytes: 2000, logTailBytes: 0, logCacheBytesMax: 0 };
    const cluster = await start({ limits });
    const leader = cluster.leader();
    const behind = follower(cluster);
    cluster.network.admits = (_from, to, bytes) => to !== behind || bytes[0] !== FRAME_KIND.append;
    const check = beginCheck(cluster);
    for (let i = 0; i < 30; i++) {
      cluster.set(leader, `long${i}`, 'x'.repeat(500));
      await cluster.run(100);
    }
    expect(cluster.replica(leader).core.log.snapshotIndex).toBeGreaterThan(
      cluster.replica(behind).core.log.lastIndex + 1,
    );
    cluster.network.admits = () => true;
    await cluster.run(5_000);
    expect(check.outcome?.nodes.map(({ digest }) => digest)).toEqual(cluster.ids.map(() => check.outcome?.digest));
  });

  it('is not postponed by an aborted leadership transfer', async () => {
    const cluster = await start();
    const { network } = cluster;
    network.admits = (from, to, bytes) => decodeMessage(bytes, from, to).kind !== 'timeoutNow';
    void cluster.replica(cluster.leader()).transferLeadership();
    const { digest, nodes } = await checked(cluster, 5 * ELECTION_MS);
    expect(nodes.map((node) => node.digest)).toEqual([digest, digest, digest]);
  });

  it('keeps a node in service if one sender impersonates all the others in turn', async () => {
    const cluster = await start();
    const victim = follower(cluster);
    const { index } = await checked(cluster);
    const forged = { kind: 'stateDigest', index, digest: '0123456789abcdef' } as const;
    for (const peer of cluster.ids.filter((id) => id !== victim)) {
      cluster.replica(victim).peerEvents.onFrame(peer, Buffer.concat(encodeMessage(forged)));
      await cluster.run(ELECTION_MS);
      expect(problemOf(cluster, victim)).toBe('');
    }
    await expectServing(cluster, victim);
  });

  it('is rejected by a non-leader, which names the leader', async () => {
    const cluster = await start();
    await expect(cluster.replica(follower(cluster)).check()).rejects.toBeInstanceOf(NotLeaderError);
  });
});

const of = (voters: number[], digests: Record<number, string>, changes = {}) =>
  compareDigests(
    { ...createVoterConfiguration(voters), ...changes },
    new Map(Object.entries(digests).map(([id, d]) => [Number(id), d])),
  );

describe('comparing the digests of a checkpoint', () => {
  it('finds no difference if all reported digests are equal', () => {
    expect(of([1, 2, 3], { 1: 'a', 2: 'a', 3: 'a' })).toEqual({ digest: 'a', differing: [] });
    expect(of([1, 2, 3], { 1: 'a', 3: 'a' })).toEqual({ digest: 'a', differing: [] });
    expect(of([1, 2, 3], { 2: 'a' })).toEqual({ digest: '', differing: [] });
    expect(of([1, 2, 3], {})).toEqual({ digest: '', differing: [] });
  });

  it('names the nodes that differ from a majority of voters, including learners', () => {
    expect(of([1, 2, 3], { 1: 'a', 2: 'b', 3: 'a', 7: 'c' })).toEqual({ digest: 'a', differing: [2, 7] });
    expect(of([1, 2, 3, 4, 5], { 5: 'a', 4: 'a', 3: 'a', 2: 'b' })).toEqual({ digest: 'a', differing: [2] });
  });

  it('names all nodes if no digest has a majority', () => {
    expect(of([1, 2], { 1: 'a', 2: 'b' })).toEqual({ digest: '', differing: [1, 2] });
    expect(of([1, 2, 3], { 3: 'a', 1: 'b' })).toEqual({ digest: '', differing: [1, 3] });
    // Learners do not count toward the majority.
    expect(of([1, 2], { 1: 'a', 2: 'b', 3: 'a', 4: 'a' })).toEqual({ digest: '', differing: [1, 2, 3, 4] });
  });

  it('requires a majority in both halves of a joint configuration', () => {
    const changes = { votersOutgoing: [1, 4, 5] };
    expect(of([1, 2, 3], { 1: 'a', 2: 'a', 4: 'b', 5: 'b' }, changes).digest).toBe('');
    expect(of([1, 2, 3], { 1: 'a', 2: 'a', 4: 'a', 5: 'b' }, changes)).toEqual({ digest: 'a', differing: [5] });
  });

  it('never names a majority as differing', () => {
    const digests = fc.array(fc.constantFrom('a', 'b', 'c', ''), { minLength: 1, maxLength: 7 });
    const holds = (told: string[]) => {
      const voters = told.map((_, i) => i + 1);
      const known = Object.fromEntries(told.map((each, i) => [i + 1, each]).filter(([, each]) => each !== ''));
      const { digest, differing } = of(voters, known);
      if (digest === '') return;
      expect(told.filter((each) => each === digest).length * 2).toBeGreaterThan(voters.length);
      expect(differing).toEqual(voters.filter((id) => known[id] !== undefined && known[id] !== digest));
    };
    fc.assert(fc.property(digests, holds));
  });
});

/** Flips a bit in the last entry of the in-memory log. */
function flipEntry(cluster: Cluster, id: number): void {
  const { log } = cluster.replica(id).core;
  const entry = log.cachedEntryAt(log.lastIndex);
  if (entry === undefined) throw new Error(`node ${id} has no last entry in memory`);
  const bytes = Buffer.from(entry.bytes);
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1);
  Object.assign(entry, { bytes });
}

describe('a diverged log', () => {
  it.each(['follower', 'leader'] as const)(
    'keeps a %s from following while the others continue',
    { tags: 'long' },
    async (role) => {
      const cluster = await start();
      const victim = role === 'leader' ? cluster.leader() : follower(cluster);
      const others = cluster.ids.filter((id) => id !== victim);
      flipEntry(cluster, victim);
      const write = cluster.set(others[0] ?? 0, 'next', 'x');
      await cluster.run(10 * ELECTION_MS);
      expect(write.outcomes).toEqual(['stored']);
      expect(problemOf(cluster, victim)).toMatch(
        new RegExp(
          `^the log of node ${victim} differs before entry \\d+ from that of node \\d; if the others serve, node ${victim} is wrong$`,
        ),
      );
      for (const id of others) {
        expect(problemOf(cluster, id)).toBe('');
        await expectServing(cluster, id);
      }
      const refused = cluster.set(victim, 'next', 'y');
      await cluster.run(ELECTION_MS);
      expect(refused.outcomes).toEqual([]);
      await cluster.stop(victim);
      await cluster.restart(victim);
      await cluster.run(ELECTION_MS);
      if (role === 'follower') {
        // The copy of the entry on its disk is intact.
        expect(problemOf(cluster, victim)).toBe('');
        await expectServing(cluster, victim);
      } else {
        // Its disk contains an entry that was written after the corrupt one.
        expect(problemOf(cluster, victim)).toContain('differs before entry');
      }
    },
  );

  it('halts a cluster of two voters, and the diverged node reports it', async () => {
    const cluster = await start({ nodes: 2 });
    const victim = follower(cluster);
    flipEntry(cluster, victim);
    const write = cluster.set(victim, 'next', 'x');
    await cluster.run(ELECTION_MS);
    expect(write.outcomes).toEqual([]);
    expect(problemOf(cluster, victim)).toContain('differs before entry');
    await cluster.stop(victim);
    await cluster.restart(victim);
    await cluster.run(10 * ELECTION_MS);
    // The copy of the entry on the node's disk is intact.
    expect(problemOf(cluster, victim)).toBe('');
  });
});

it('a check whose checkpoint never commits fails instead of returning the previous digests', {
  tags: 'long',
}, async () => {
  const cluster = await start({ limits: { checkpointIntervalMs: 600_000 } });
  expect((await checked(cluster)).digest).not.toBe('');
  cluster.network.admits = (_from, _to, bytes) => bytes[0] !== FRAME_KIND.append;
  const outcome = cluster
    .replica(cluster.leader())
    .check()
    .catch((error: unknown) => error);
  await cluster.run(61_000);
  expect(await outcome).toMatchObject({ code: 'CHECK_REFUSED', refusal: 'TIMEOUT' });
});
