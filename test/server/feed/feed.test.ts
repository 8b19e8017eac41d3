import { describe, expect, it } from 'vitest';
import { PeerMonitor } from '../../../src/replica/peers/peer-monitor.ts';
import { ClusterFeed } from '../../../src/server/feed/feed.ts';
import { createMetricsReader } from '../../../src/server/feed/reading.ts';
import { type ClusterView, HISTORY_STEP_MS } from '../../../src/server/feed/types.ts';
import { addressOf, Cluster, ELECTION_MS, FRAME_KIND } from '../../replica/cluster.ts';
import { contextOf, loopOf } from '../../replica/support.ts';

interface Watched {
  readonly views: ClusterView[];
  readonly end: () => void;
}

/** A cluster of real replicas, each with its own feed. */
class WatchedCluster {
  readonly cluster: Cluster;
  readonly feeds = new Map<number, ClusterFeed>();
  /** Requests for samples, as `from>to`. */
  readonly requests: string[] = [];

  private constructor(cluster: Cluster) {
    this.cluster = cluster;
    cluster.network.admits = (from, to, bytes) => {
      if (bytes[0] === FRAME_KIND.sampleRequest) this.requests.push(`${from}>${to}`);
      return true;
    };
    for (const id of cluster.ids) this.connect(id);
  }

  static async start(): Promise<WatchedCluster> {
    return new WatchedCluster(await Cluster.start());
  }

  connect(id: number): void {
    const { replica, metrics } = this.cluster.node(id);
    const clock = this.cluster.clock.forProcess(() => this.cluster.node(id).alive);
    const listedNodes = this.cluster.ids.map((each) => ({ id: each, ...addressOf(each) }));
    const described = {
      ...{ version: `0.${id}`, build: `0.${id} (0a1b)`, clock, storeBytesMax: 1000 },
      readiness: () => ({ ready: true, reason: '' }),
      diskSpace: async () => ({ sizeBytes: 100, freeBytes: id }),
    };
    const parts = { replica: { replica, metrics }, transport: null, clients: null, identity: null };
    const read = createMetricsReader(parts, described);
    const feed = new ClusterFeed({ clock, cluster: 'test', nodeId: id, listedNodes, read, stalls: this.stalls(id) });
    feed.connect(replica.monitor, this.cluster.tracers(id));
    this.feeds.set(id, feed);
  }

  /** Only node 2 has stalled, once, two seconds ago. */
  private stalls(id: number) {
    const atMs = this.cluster.clock.forProcess(() => true).wallMs() - 2_000;
    return id === 2
      ? { count: 1, totalMs: 900, longest: [{ atMs, durationMs: 900, cpuMs: 3 }] }
      : { count: 0, totalMs: 0, longest: [] };
  }

  watch(id: number): Watched {
    const views: ClusterView[] = [];
    const end = this.feeds.get(id)?.watch((view) => views.push(view));
    if (!end) throw new Error(`node ${id} has too many watchers`);
    return { views, end };
  }
}

const rolesIn = (view: ClusterView | undefined) => view?.nodes.map(({ sample }) => sample?.role);
const reachableIn = (view: ClusterView | undefined) => view?.nodes.map(({ reachable }) => reachable);

describe('the cluster feed', () => {
  it('publishes the samples of all nodes once per second, from any node', async () => {
    const all = await WatchedCluster.start();
    const { views } = all.watch(3);
    await all.cluster.run(50);
    expect(views).toHaveLength(1);
    expect(views[0]).toMatchObject({
      ...{ cluster: 'test', seenBy: 3, voters: [1, 2, 3], learners: [], leader: 1, memberChange: '' },
      ...{ healthProblems: [], warnings: [] },
    });
    expect(rolesIn(views[0])).toEqual(['leader', 'follower', 'follower']);
    expect(views[0]?.nodes.map(({ sample }) => sample?.version)).toEqual(['0.1', '0.2', '0.3']);
    expect(views[0]?.nodes[0]?.sample?.followers.map(({ id, lagEntries }) => [id, lagEntries])).toEqual([
      [2, 0],
      [3, 0],
    ]);
    expect(views[0]?.nodes[1]?.addresses.client).toBe('127.0.0.1:11002');
    all.cluster.set(2, 'a', '1');
    await all.cluster.run(3000);
    expect(views).toHaveLength(4);
    expect(views.at(-1)?.nodes.map(({ sample }) => sample?.lastWrite?.proposer)).toEqual([2, undefined, undefined]);
    expect(views.at(-1)?.nodes.map(({ sample }) => sample?.diskFreeBytes)).toEqual([1, 2, 3]);
  });

  it('requests samples only while there are watchers', async () => {
    const all = await WatchedCluster.start();
    await all.cluster.run(3000);
    expect(all.requests).toEqual([]);
    const watchers = [all.watch(2), all.watch(2)];
    await all.cluster.run(2050);
    // One round of requests for both watchers, then one more per second.
    expect(all.requests).toEqual(['2>1', '2>3', '2>1', '2>3', '2>1', '2>3']);
    for (const { end } of watchers) end();
    await all.cluster.run(3000);
    expect(all.requests).toHaveLength(6);
  });

  it('immediately reports a failed node and the new leader', async () => {
    const all = await WatchedCluster.start();
    const { views } = all.watch(3);
    await all.cluster.run(1500);
    const before = views.length;
    all.cluster.kill(1);
    await all.cluster.run(120);
    expect(views.length).toBeGreaterThan(before);
    expect(reachableIn(views.at(-1))).toEqual([false, true, true]);
    expect(views.at(-1)?.healthProblems).toContain('node 1 is unreachable');
    const startMs = all.cluster.clock.nowMs;
    await all.cluster.run(ELECTION_MS);
    const leader = all.cluster.leader();
    const first = views.find((view) => view.leader === leader);
    const elected = first?.nodes.find(({ id }) => id === leader)?.sample?.elections.at(-1);
    expect(elected?.leader).toBe(leader);
    expect((first?.atMs ?? 0) - (elected?.atMs ?? 0)).toBeLessThanOrEqual(200);
    // At most ten views per second, no matter what happens.
    expect(views.length - before).toBeLessThanOrEqual((all.cluster.clock.nowMs - startMs + 120) / 100);
  });

  it('does not wait for an unresponsive node, and eventually reports it as unreachable', async () => {
    const all = await WatchedCluster.start();
    all.cluster.network.held.add('2>3');
    const { views } = all.watch(3);
    await all.cluster.run(110);
    expect(views).toHaveLength(1);
    expect(views[0]?.nodes[1]).toMatchObject({ reachable: true, sample: null });
    await all.cluster.run(4000);
    expect(reachableIn(views.at(-1))).toEqual([true, false, true]);
    expect(views.at(-1)?.nodes[1]?.silentMs).toBeGreaterThan(2500);
  });

  it('ignores unsolicited and invalid samples', async () => {
    const all = await WatchedCluster.start();
    const replica = all.cluster.replica(3);
    const received: string[] = [];
    const { handler } = replica.monitor;
    replica.monitor.handler = {
      encodeOwnSample: () => Buffer.from('{}'),
      receive(peer, bytes) {
        received.push(`${peer}: ${bytes}`);
        handler?.receive(peer, bytes);
      },
      onClusterChange: () => {},
    };
    replica.monitor.receive(1, { kind: 'sampleReply', bytes: Buffer.from('unasked') });
    expect(received).toEqual([]);
    replica.monitor.requestSamples([1]);
    replica.monitor.receive(1, { kind: 'sampleReply', bytes: Buffer.from('not JSON') });
    replica.monitor.receive(1, { kind: 'sampleReply', bytes: Buffer.from('again') });
    expect(received).toEqual(['1: not JSON']);
    const { views } = all.watch(2);
    await all.cluster.run(110);
    expect(views[0]?.nodes.map(({ sample }) => sample === null)).toEqual([false, false, true]);
  });

  it('rate-limits responses to a peer that requests samples continuously', async () => {
    const all = await WatchedCluster.start();
    let described = 0;
    const { clock } = all.cluster;
    const { core } = all.cluster.replica(1);
    const parts = contextOf({ clock: clock.forProcess(() => true) });
    const monitor = new PeerMonitor(parts, loopOf(core));
    monitor.handler = {
      encodeOwnSample() {
        described++;
        return Buffer.alloc(0);
      },
      receive() {},
      onClusterChange() {},
    };
    for (let i = 0; i < 10; i++) {
      for (const peer of [2, 3]) monitor.receive(peer, { kind: 'sampleRequest' });
      clock.moveTo(clock.nowMs + 10);
    }
    expect(described).toBe(4);
  });

  it("sends each node's recorded past once to each new watcher", async () => {
    const all = await WatchedCluster.start();
    await all.cluster.run(25_000);
    expect(all.requests).toEqual([]);
    const first = all.watch(1);
    await all.cluster.run(2_050);
    const stepsIn = (view: ClusterView | undefined) => view?.nodes.map(({ sample }) => sample?.past?.points.length);
    expect(stepsIn(first.views[0])).toEqual([3, 3, 3]);
    expect(stepsIn(first.views.at(-1))).toEqual([undefined, undefined, undefined]);
    const second = all.watch(1);
    await all.cluster.run(2_050);
    expect(stepsIn(second.views[0])).toEqual([3, 3, 3]);
    for (const feed of all.feeds.values()) feed.stop();
  });

  it('records the outages of a new node only once it has been added', async () => {
    const all = await WatchedCluster.start();
    const { cluster } = all;
    await cluster.run(2 * HISTORY_STEP_MS);
    await cluster.startEmpty(4);
    const added = cluster
      .replica(1)
      .changeMembers({ op: 'add', id: 4, address: addressOf(4), joins: true, replaces: 0 });
    await cluster.run(4 * ELECTION_MS);
    await added;
    cluster.partition(1, 4);
    await cluster.run(50);
    cluster.heal(1, 4);
    const { views } = all.watch(1);
    await cluster.run(500);
    expect(views[0]?.nodes[0]?.sample?.past?.outages).toMatchObject([{ id: 4, durationMs: expect.closeTo(50, -2) }]);
  });

  it("reports a peer's stalls", async () => {
    const all = await WatchedCluster.start();
    const { views } = all.watch(3);
    await all.cluster.run(50);
    const { stalls, incidents } = views[0]?.nodes[1]?.sample ?? {};
    expect(stalls).toEqual({ count: 1, totalMs: 900 });
    expect(incidents).toMatchObject([{ kind: 'stall', durationMs: 900, cpuMs: 3, ageMs: expect.closeTo(2_000, -2) }]);
  });

  it('limits the number of watchers', async () => {
    const all = await WatchedCluster.start();
    const watchers = Array.from({ length: 16 }, () => all.watch(1));
    expect(all.feeds.get(1)?.watch(() => {})).toBeNull();
    watchers[0]?.end();
    expect(all.feeds.get(1)?.watch(() => {})).not.toBeNull();
  });
});
