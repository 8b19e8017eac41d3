import { describe, expect, it } from 'vitest';
import { addressOf, Cluster, ELECTION_MS, TIMING } from '../cluster.ts';

/** Tests when nodes with empty data directories bootstrap a cluster and when they discover an existing one. */

/** How long an uninitialized node listens before bootstrapping a cluster. */
const LISTEN_MS = TIMING.electionTimeoutMs;

const ineligibleNodes = (cluster: Cluster) =>
  cluster.ids.filter((id) => cluster.node(id).alive && cluster.replica(id).status().lifecycle !== 'normal');

async function succeeds(cluster: Cluster, id: number, key: string): Promise<void> {
  const request = cluster.set(id, key, 'v');
  await cluster.run(ELECTION_MS);
  expect(request.outcomes).toEqual(['stored']);
}

describe('a new cluster', () => {
  it('waits for all initial members, and names those that are missing', async () => {
    const cluster = Cluster.empty();
    await cluster.startEmpty(1);
    await cluster.startEmpty(2);
    await cluster.run(10 * ELECTION_MS);
    expect(cluster.leader()).toBe(0);
    expect(cluster.replica(1).status()).toMatchObject({ lifecycle: 'uninitialized', term: 0 });
    expect(cluster.replica(1).status().healthProblem).toMatch(/; node 3 is not connected$/);
    cluster.network.problem = { refused: true, problem: 'refused by a peer (version)' };
    expect(cluster.replica(1).status().healthProblem).toMatch(
      /; node 3 is not connected: refused by a peer \(version\)$/,
    );
    await cluster.startEmpty(3);
    await cluster.run(ELECTION_MS);
    expect(cluster.leader()).toBeGreaterThan(0);
    expect(ineligibleNodes(cluster)).toEqual([]);
    expect(cluster.replica(1).status()).toMatchObject({ healthProblem: '', peersConnected: [2, 3], peersMissing: [] });
    cluster.partition(1, 3);
    await cluster.run(ELECTION_MS);
    const { problem } = cluster.network;
    expect(cluster.replica(1).status()).toMatchObject({ peersConnected: [2], peersMissing: [{ id: 3, ...problem }] });
  });

  it('is bootstrapped immediately if its addresses have never been used', async () => {
    for (const hasFreshAddresses of [true, false]) {
      const cluster = Cluster.empty({ hasFreshAddresses });
      for (const id of cluster.ids) await cluster.startEmpty(id);
      await cluster.run(LISTEN_MS / 2);
      expect(ineligibleNodes(cluster)).toEqual(hasFreshAddresses ? [] : cluster.ids);
    }
  });

  it('is bootstrapped by a single node if it is the only member', async () => {
    const cluster = await Cluster.start({ nodes: 1 });
    await succeeds(cluster, 1, 'a');
  });

  it('has all its voters if the lowest id connects late to one of them, and so survives losing the leader right away', async () => {
    const cluster = Cluster.empty({ nodes: 5 });
    cluster.partition(1, 4);
    for (const id of cluster.ids) await cluster.startEmpty(id);
    await cluster.run(5 * ELECTION_MS);
    expect(cluster.leader()).toBe(0);
    expect(cluster.replica(1).status().healthProblem).toMatch(/; node 4 is not connected$/);
    cluster.heal(1, 4);
    for (let ms = 0; ms < ELECTION_MS && cluster.leader() === 0; ms += 10) await cluster.run(10);
    const { current } = cluster.replica(1).core.configurations;
    const directories = cluster.ids.map((id) => cluster.replica(id).core.eligibility.directoryId);
    expect(current.details.map(({ directoryId }) => directoryId)).toEqual(directories);
    expect(current.voters).toEqual(cluster.ids);
    cluster.kill(cluster.leader());
    await cluster.run(ELECTION_MS);
    await succeeds(cluster, cluster.leader(), 'a');
  });

  it('is bootstrapped even if two nodes other than the lowest id never connect to each other', async () => {
    const cluster = Cluster.empty({ nodes: 5 });
    cluster.partition(3, 4);
    for (const id of cluster.ids) await cluster.startEmpty(id);
    await cluster.run(3 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    await succeeds(cluster, 3, 'a');
    await succeeds(cluster, 4, 'b');
  });

  it('has one cluster id, which every node persists', async () => {
    const cluster = await Cluster.start();
    const idsOf = () => cluster.ids.map((id) => cluster.replica(id).status().clusterId);
    const before = idsOf();
    expect(before[0]).toMatch(/^[0-9a-f]{32}$/);
    expect(new Set(before).size).toBe(1);
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) await cluster.restart(id);
    await cluster.run(ELECTION_MS);
    expect(idsOf()).toEqual(before);
    cluster.kill(2);
    await cluster.startEmpty(2);
    await cluster.run(ELECTION_MS);
    expect(idsOf()).toEqual(before);
  });

  it('is bootstrapped by the lowest id and survives its loss once another node has the first configuration', async () => {
    const cluster = Cluster.empty();
    for (const id of cluster.ids) await cluster.startEmpty(id);
    cluster.node(3).disk.stall();
    for (let ms = 0; ms <= LISTEN_MS + 20; ms += 10) await cluster.run(10);
    expect(cluster.ids.map((id) => cluster.replica(id).status().lifecycle)).toEqual([
      'normal',
      'normal',
      'uninitialized',
    ]);
    cluster.kill(1);
    cluster.kill(3);
    cluster.node(3).disk.resume();
    // Node 2 sends it the first configuration, which names its directory.
    await cluster.restart(3);
    await cluster.run(2 * ELECTION_MS);
    await succeeds(cluster, 3, 'a');
    await cluster.startEmpty(1);
    await cluster.run(2 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    expect(cluster.value(1, 'a')).toBe('v');
  });

  it('admits a late initial member through a membership change by the leader', async () => {
    const cluster = Cluster.empty();
    for (const id of cluster.ids) await cluster.startEmpty(id);
    cluster.node(3).disk.stall();
    await cluster.run(LISTEN_MS + 20);
    cluster.kill(3);
    cluster.node(3).disk.resume();
    await cluster.run(ELECTION_MS);
    await succeeds(cluster, 1, 'a');
    await cluster.restart(3);
    await cluster.run(ELECTION_MS);
    expect(cluster.replica(1).core.configurations.newest.index).toBeGreaterThan(0);
    expect(cluster.replica(3).status()).toMatchObject({ lifecycle: 'normal', voters: [1, 2, 3] });
    expect(cluster.value(3, 'a')).toBe('v');
  });

  it('is not bootstrapped by wiped nodes while another listed node is down', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 1, 'a');
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of [1, 2]) await cluster.startEmpty(id);
    await cluster.run(20 * ELECTION_MS);
    for (const id of [1, 2])
      expect(cluster.replica(id).status()).toMatchObject({ lifecycle: 'uninitialized', term: 0 });
  });

  it('is bootstrapped even if a node crashes before persisting the first configuration', async () => {
    const cluster = Cluster.empty();
    for (const id of [1, 2, 3]) await cluster.startEmpty(id);
    cluster.node(3).disk.stall();
    for (let ms = 0; ms <= LISTEN_MS + 20; ms += 10) await cluster.run(10);
    expect(cluster.replica(1).status()).toMatchObject({ lifecycle: 'normal', term: 0 });
    expect(cluster.replica(3).status().lifecycle).toBe('uninitialized');
    cluster.kill(3);
    await cluster.run(ELECTION_MS);
    cluster.node(3).disk.resume();
    await cluster.restart(3);
    await cluster.run(2 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    await succeeds(cluster, 3, 'a');
  });
});

describe('a node whose disk was wiped', { tags: 'long' }, () => {
  it('regains its data and its vote automatically', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 2, 'a');
    cluster.kill(2);
    await cluster.startEmpty(2);
    expect(cluster.replica(2).status().lifecycle).toBe('uninitialized');
    await cluster.run(ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    for (const id of cluster.ids) {
      expect(cluster.replica(id).status()).toMatchObject({ voters: expect.arrayContaining([1, 2, 3]), learners: [] });
    }
    expect(cluster.value(2, 'a')).toBe('v');
    await succeeds(cluster, 2, 'b');
    cluster.kill(1);
    await cluster.run(ELECTION_MS);
    await succeeds(cluster, 2, 'c');
  });

  it('applies each write once, in both the new and the previous incarnation', async () => {
    const cluster = await Cluster.start();
    cluster.set(2, 'n', '0');
    await cluster.run(100);
    for (let incarnation = 1; incarnation <= 3; incarnation++) {
      const request = cluster.incr(2, 'n');
      await cluster.run(ELECTION_MS);
      expect(request.outcomes).toEqual([String(incarnation)]);
      cluster.kill(2);
      await cluster.startEmpty(2);
      await cluster.run(ELECTION_MS);
    }
    expect(cluster.value(1, 'n')).toBe('3');
  });

  it('uses session ids above those of earlier incarnations that it does not remember', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 2, 'a');
    cluster.set(1, 'n', '0');
    await cluster.run(100);
    cluster.kill(2);
    // Set the clock back, so that a time-based session id would be lower than an earlier one.
    cluster.clock.wallOffsetMs -= 86_400_000;
    await cluster.startEmpty(2);
    // This write is accepted under a session that turns out to be in use.
    const early = cluster.incr(2, 'n');
    await cluster.run(ELECTION_MS);
    expect(cluster.node(2).fatal).toEqual([]);
    expect(early.outcomes).toEqual(['1']);
    await succeeds(cluster, 2, 'b');
    expect(ineligibleNodes(cluster)).toEqual([]);
    cluster.kill(2);
    await cluster.restart(2);
    await cluster.run(ELECTION_MS);
    await succeeds(cluster, 2, 'c');
    expect(cluster.value(1, 'n')).toBe('1');
  });

  it('waits for an offline node if the others have no majority without it', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 1, 'a');
    for (const id of [1, 2, 3]) cluster.kill(id);
    await cluster.startEmpty(2);
    await cluster.restart(3);
    await cluster.run(10 * ELECTION_MS);
    expect(cluster.leader()).toBe(0);
    expect(ineligibleNodes(cluster)).toEqual([2]);
    await cluster.restart(1);
    await cluster.run(2 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    expect(cluster.value(2, 'a')).toBe('v');
    await succeeds(cluster, 2, 'b');
  });

  it('does not bootstrap a second cluster with another wiped node, and the cluster reports the data loss', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 1, 'a');
    for (const id of [1, 2, 3]) cluster.kill(id);
    await cluster.startEmpty(2);
    await cluster.startEmpty(3);
    await cluster.run(5 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([2, 3]);
    await cluster.restart(1);
    await cluster.run(5 * ELECTION_MS);
    expect(cluster.leader()).toBe(0);
    expect(cluster.replica(1).status().healthProblem).toMatch(/^nodes 2 and 3 lost data/);
    expect(cluster.replica(1).status().lastLogIndex).toBeGreaterThan(1);
  });
});

/** Creates a cluster that was bootstrapped by `initialCount` nodes and has since grown. */
async function grown(initialCount: number, newcomers: readonly number[]): Promise<Cluster> {
  const cluster = await Cluster.start({ nodes: initialCount });
  for (const id of newcomers) {
    await cluster.startEmpty(id);
    await cluster.run(ELECTION_MS);
    const change = { op: 'add', id, address: addressOf(id), joins: true, replaces: 0 } as const;
    const added = cluster.replica(cluster.leader()).changeMembers(change);
    await cluster.run(4 * ELECTION_MS);
    await added;
  }
  await succeeds(cluster, newcomers[0] ?? 1, 'a');
  return cluster;
}

describe('a wiped initial member of a grown cluster, with an outdated configuration file', { tags: 'long' }, () => {
  it('does not bootstrap a second cluster alone, names the nodes missing from its file, and recovers once they are added', async () => {
    const cluster = await grown(1, [2, 3]);
    cluster.kill(1);
    await cluster.startEmpty(1);
    await cluster.run(10 * ELECTION_MS);
    expect(cluster.replica(1).status()).toMatchObject({ lifecycle: 'uninitialized', term: 0 });
    expect(cluster.replica(1).status().healthProblem).toMatch(
      /^nodes 2 and 3 of this cluster are not in the configuration file/,
    );
    expect([2, 3]).toContain(cluster.leader());
    cluster.kill(1);
    cluster.list(1, [1, 2, 3]);
    await cluster.restart(1);
    await cluster.run(2 * ELECTION_MS);
    expect(cluster.replica(1).status()).toMatchObject({ healthProblem: '', voters: [1, 2, 3] });
    expect(ineligibleNodes(cluster)).toEqual([]);
    expect(cluster.value(1, 'a')).toBe('v');
  });

  it('does not bootstrap a second cluster with the other initial members', async () => {
    const cluster = await grown(2, [3, 4, 5]);
    for (const id of [1, 2]) cluster.kill(id);
    for (const id of [1, 2]) await cluster.startEmpty(id);
    await cluster.run(10 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([1, 2]);
    for (const id of [1, 2])
      expect(cluster.replica(id).status()).toMatchObject({ lifecycle: 'uninitialized', term: 0 });
    await succeeds(cluster, 3, 'b');
  });

  it('does not bootstrap with a node that no member can reach, because unknown nodes are reported to all', async () => {
    const cluster = await grown(2, [3, 4, 5]);
    for (const id of [1, 2]) cluster.kill(id);
    for (const id of [3, 4, 5]) cluster.partition(2, id);
    for (const id of [1, 2]) await cluster.startEmpty(id);
    await cluster.run(10 * ELECTION_MS);
    for (const id of [1, 2])
      expect(cluster.replica(id).status()).toMatchObject({ lifecycle: 'uninitialized', term: 0 });
    expect(cluster.replica(2).status().healthProblem).toMatch(
      /node 1 knows of nodes 1, 2, 3, 4 and 5, this node of nodes 1 and 2/,
    );
  });

  it('repairs corruption even if its file lists no other node', async () => {
    const cluster = await grown(1, [2, 3]);
    await cluster.stop(1);
    const { disk } = cluster.node(1);
    const segment = disk.paths().find((path) => path.startsWith('/data/node/wal/'));
    disk.flipBit(segment ?? '', 8 * 1000);
    await cluster.restart(1);
    expect(cluster.replica(1).status().lifecycle).toBe('recovering');
    await cluster.run(2 * ELECTION_MS);
    // It lost the member list together with its log.
    expect(cluster.replica(1).status().healthProblem).toMatch(
      /^nodes 2 and 3 of this cluster are not in the configuration/,
    );
    cluster.kill(1);
    cluster.list(1, [1, 2, 3]);
    await cluster.restart(1);
    await cluster.run(2 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    expect(cluster.value(1, 'a')).toBe('v');
  });
});

describe('a member that was offline while all members it knew were replaced', { tags: 'long' }, () => {
  it('names the nodes that try to connect, and finds them once its file lists them', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 1, 'a');
    cluster.kill(3);
    for (const [id, replaces] of [
      [4, 1],
      [5, 2],
    ] as const) {
      cluster.list(id, [1, 2, 3, 4, 5]);
      await cluster.startEmpty(id);
      const change = { op: 'add', id, address: addressOf(id), joins: true, replaces } as const;
      const replaced = cluster.replica(cluster.leader()).changeMembers(change);
      await cluster.run(4 * ELECTION_MS);
      await replaced;
      cluster.kill(replaces);
    }
    await succeeds(cluster, 4, 'b');
    await cluster.restart(3);
    await cluster.run(ELECTION_MS);
    expect(cluster.replica(3).status().healthProblem).toBe('');
    await cluster.run(3 * ELECTION_MS);
    await cluster.run(ELECTION_MS);
    expect(cluster.replica(3).status()).toMatchObject({ leader: 0, voters: [1, 2, 3] });
    expect(cluster.replica(3).status().healthProblem).toMatch(
      /^nodes 4 and 5 of this cluster are not in the configuration file\. Use the same/,
    );
    cluster.kill(3);
    cluster.list(3, [3, 4, 5]);
    await cluster.restart(3);
    await cluster.run(5 * ELECTION_MS);
    expect(cluster.replica(3).status()).toMatchObject({ healthProblem: '', voters: [3, 4, 5] });
    expect(cluster.value(3, 'b')).toBe('v');
    cluster.kill(4);
    await cluster.run(2 * ELECTION_MS);
    await succeeds(cluster, 3, 'c');
  });
});

describe('a member that was offline while an unknown node became leader', () => {
  it('learns of the leader from another member', async () => {
    const cluster = await Cluster.start();
    await succeeds(cluster, 1, 'a');
    cluster.kill(3);
    cluster.list(4, [1, 2, 3, 4]);
    await cluster.startEmpty(4);
    const change = { op: 'add', id: 4, address: addressOf(4), joins: true, replaces: 1 } as const;
    const replaced = cluster.replica(cluster.leader()).changeMembers(change);
    await cluster.run(4 * ELECTION_MS);
    await replaced;
    cluster.kill(1);
    await cluster.run(4 * ELECTION_MS);
    while (cluster.leader() !== 4) {
      cluster.kill(2);
      await cluster.restart(2);
      await cluster.run(4 * ELECTION_MS);
    }
    await cluster.restart(3);
    await cluster.run(3 * ELECTION_MS);
    expect(cluster.replica(3).status()).toMatchObject({ leader: 4, voters: [2, 3, 4] });
  });
});

describe('the last voter of a shrunken cluster whose file lists more nodes', () => {
  async function shrunk(): Promise<Cluster> {
    const cluster = await Cluster.start();
    await succeeds(cluster, 1, 'a');
    for (const id of [3, 2]) {
      const removed = cluster.replica(cluster.leader()).changeMembers({ op: 'remove', id });
      await cluster.run(2 * ELECTION_MS);
      await removed;
    }
    await cluster.stop(1);
    return cluster;
  }

  it('fails to start with a corrupt log and leaves its files unchanged', async () => {
    const cluster = await shrunk();
    const { disk } = cluster.node(1);
    const paths = disk.paths();
    disk.flipBit(paths.find((each) => each.startsWith('/data/node/wal')) ?? '', 8 * 1000);
    await expect(cluster.restart(1)).rejects.toMatchObject({ code: 'WAL_DAMAGED' });
    expect(disk.paths()).toEqual(paths);
  });

  it('moves all its data aside if its metadata is corrupt, and does not bootstrap another cluster', async () => {
    const cluster = await shrunk();
    const { disk } = cluster.node(1);
    const content = new Map(disk.paths().map((path) => [path, disk.contentOf(path)]));
    disk.flipBit('/data/node/meta', 8 * 30);
    await cluster.restart(1);
    await cluster.run(20 * ELECTION_MS);
    expect(cluster.replica(1).status()).toMatchObject({ lifecycle: 'recovering', leader: 0 });
    const aside = disk.paths().filter((path) => path.includes('/damaged/'));
    for (const part of ['wal', 'snapshots']) {
      for (const [path, bytes] of content) {
        if (!path.startsWith(`/data/node/${part}/`)) continue;
        const moved = aside.find((each) => each.endsWith(path.slice('/data/node'.length)));
        expect(disk.contentOf(moved ?? '')).toEqual(bytes);
      }
    }
    expect(aside.length).toBeGreaterThanOrEqual(2);
  });
});

describe('initial members with different configuration files', { tags: 'long' }, () => {
  it('do not bootstrap, report the difference, and continue once it is fixed', async () => {
    const cluster = Cluster.empty();
    cluster.list(3, [1, 2, 3, 4]);
    for (const id of [1, 2, 3]) await cluster.startEmpty(id);
    await cluster.run(5 * ELECTION_MS);
    expect(cluster.leader()).toBe(0);
    expect(cluster.replica(1).status().healthProblem).toMatch(
      /^the configuration files differ: node 3 knows of nodes 1, 2, 3 and 4, this node of nodes 1, 2 and 3/,
    );
    cluster.kill(3);
    cluster.list(3, [1, 2, 3]);
    await cluster.restart(3);
    await cluster.run(2 * ELECTION_MS);
    expect(ineligibleNodes(cluster)).toEqual([]);
    await succeeds(cluster, 3, 'a');
  });
});
