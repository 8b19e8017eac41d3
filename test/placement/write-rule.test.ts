import { beforeEach, describe, expect, it } from 'vitest';
import { LeaderPlacement } from '../../src/placement/leader-placement.ts';
import { NO_NODE, type NodeId } from '../../src/raft/state/types.ts';
import { type CoreCluster, TICK_MS } from '../../src/scenario/core-cluster.ts';
import { configurationOfSize, coreOf, elect, smallCluster, stabilize, tick } from '../raft/small-cluster.ts';

describe('leadership follows the writes on a fast network', () => {
  let cluster: CoreCluster;
  /** Observes the leader, node 1. Its transfer requests are recorded instead of carried out. */
  let placement: LeaderPlacement;
  let successor: NodeId;
  let diskWorks: (id: NodeId) => boolean;

  beforeEach(() => {
    cluster = smallCluster(configurationOfSize(3));
    diskWorks = () => true;
    elect(cluster, 1);
    placement = new LeaderPlacement(coreOf(cluster, 1), TICK_MS, ({ to }) => {
      successor = to;
    });
    placement.afterStep();
  });

  function successorAfter(ms: number): NodeId {
    successor = NO_NODE;
    for (let passedMs = 0; passedMs < ms; passedMs += TICK_MS) {
      tick(cluster, 1);
      placement.afterStep();
      stabilize(cluster, undefined, diskWorks);
    }
    return successor;
  }

  /** Runs half a second with these batch counts per proposer, and returns the node that should lead next. */
  function window(batches: Record<NodeId, number>): NodeId {
    for (const [proposer, count] of Object.entries(batches)) {
      for (let i = 0; i < count; i++) placement.countBatch(Number(proposer));
    }
    expect(successorAfter(500 - TICK_MS)).toBe(NO_NODE);
    return successorAfter(TICK_MS);
  }

  it('to the follower that has received nearly all of them for a second', () => {
    expect(window({ 2: 1000 })).toBe(NO_NODE);
    expect(window({ 1: 10, 2: 1000, 3: 20 })).toBe(2);
  });

  it('not while they arrive at the leader itself, or at several nodes', () => {
    for (let i = 0; i < 5; i++) expect(window({ 1: 1000 })).toBe(NO_NODE);
    for (let i = 0; i < 5; i++) expect(window({ 1: 120, 2: 1000 })).toBe(NO_NODE);
    for (let i = 0; i < 5; i++) expect(window({ 2: 500, 3: 500 })).toBe(NO_NODE);
  });

  it('not for a few writes', () => {
    for (let i = 0; i < 5; i++) expect(window({ 2: 49 })).toBe(NO_NODE);
    expect(window({ 2: 50 })).toBe(NO_NODE);
    expect(window({ 2: 50 })).toBe(2);
  });

  it('not if the winner changes from window to window', () => {
    for (let i = 0; i < 5; i++) {
      expect(window({ 2: 1000 })).toBe(NO_NODE);
      expect(window({ 3: 1000 })).toBe(NO_NODE);
    }
  });

  it('not again for ten seconds after an attempt', () => {
    window({ 2: 1000 });
    expect(window({ 2: 1000 })).toBe(2);
    for (let i = 0; i < 19; i++) expect(window({ 2: 1000 })).toBe(NO_NODE);
    expect(window({ 2: 1000 })).toBe(2);
  });

  it('ignoring batches that were counted in an earlier term', () => {
    window({ 2: 1000 });
    for (let i = 0; i < 1000; i++) placement.countBatch(2);
    for (const [from, to] of [
      [1, 2],
      [2, 1],
    ] as const) {
      cluster.step(from, { kind: 'transferLeadership', to, reason: 'requested' });
      stabilize(cluster);
      placement.afterStep();
    }
    expect(window({})).toBe(NO_NODE);
    expect(window({ 2: 1000 })).toBe(NO_NODE);
    expect(window({ 2: 1000 })).toBe(2);
  });

  it.each([
    ['has a large backlog', 5, 990, 1],
    ['has not synced a small write for a whole window', 1, 1, 0],
  ])('not to a follower whose disk %s, until it has caught up', (_, writes, bytes, windowsBefore) => {
    for (let i = 0; i < windowsBefore; i++) window({ 3: 1000 });
    diskWorks = (id) => id !== 3;
    for (let i = 0; i < writes; i++) {
      cluster.propose(1, 'x'.repeat(bytes));
      stabilize(cluster, undefined, diskWorks);
    }
    for (let i = 0; i < 2; i++) expect(window({ 3: 1000 })).toBe(NO_NODE);
    diskWorks = () => true;
    expect(Array.from({ length: 20 }, () => window({ 3: 1000 }))).toContain(3);
  });
});

/** A client with one write in flight at a time. */
interface Writer {
  readonly node: NodeId;
  /** The pause after the client's nth write. */
  readonly pauseMs?: (n: number) => number;
}

/** Three cores, led by node 1 at first, whose messages take half of `roundTripMs`. Disks take no time. */
class SlowNetwork {
  /** Each change of leader. */
  readonly moves: { to: NodeId; atMs: number }[] = [];
  /** The latency of each completed write, in round trips. */
  readonly roundTrips: number[] = [];
  readonly #cluster: CoreCluster;
  readonly #oneWayMs: number;
  /** Scheduled events, by time in milliseconds. */
  readonly #events = new Map<number, (() => void)[]>();
  #nowMs = 0;

  constructor(roundTripMs: number, writers: readonly Writer[]) {
    const electionTimeoutTicks = Math.max(300, 5 * roundTripMs) / TICK_MS;
    this.#cluster = smallCluster(configurationOfSize(3), {
      electionTimeoutTicks,
      heartbeatIntervalTicks: electionTimeoutTicks / 3,
    });
    this.#oneWayMs = roundTripMs / 2;
    while (this.#cluster.leader() === undefined) {
      tick(this.#cluster, 1);
      stabilize(this.#cluster);
    }
    for (const writer of writers) this.#write(writer, 0);
  }

  run(seconds: number): this {
    const cluster = this.#cluster;
    for (const endMs = this.#nowMs + seconds * 1000; this.#nowMs < endMs; this.#nowMs += TICK_MS) {
      for (const event of this.#events.get(this.#nowMs) ?? []) event();
      for (const id of cluster.nodes.keys()) {
        tick(cluster, id);
        cluster.flushDisk(id);
      }
      for (const message of cluster.wire.splice(0))
        this.#after(this.#oneWayMs, () => cluster.step(message.to, { kind: 'receive', message }));
      const to = cluster.leader()?.id;
      if (to !== undefined && to !== (this.moves.at(-1)?.to ?? 1)) this.moves.push({ to, atMs: this.#nowMs });
    }
    return this;
  }

  /** An event with no delay runs later in the current tick. */
  #after(delayMs: number, event: () => void): void {
    const events = this.#events.get(this.#nowMs + delayMs) ?? [];
    events.push(event);
    this.#events.set(this.#nowMs + delayMs, events);
  }

  /** Forwards a write to the leader, waits until it is committed and the writer's node knows, and starts the next. */
  #write(writer: Writer, n: number, startedMs = this.#nowMs): void {
    const cluster = this.#cluster;
    const leader = cluster.leader();
    const hopMs = leader?.id === writer.node ? 0 : this.#oneWayMs;
    const finish = () => {
      this.roundTrips.push((this.#nowMs - startedMs) / (2 * this.#oneWayMs));
      this.#after(writer.pauseMs?.(n) ?? 0, () => this.#write(writer, n + 1));
    };
    this.#after(hopMs, () => {
      if (leader === undefined || !cluster.propose(leader.id, 'x')) {
        this.#after(TICK_MS, () => this.#write(writer, n, startedMs));
        return;
      }
      cluster.node(leader.id).placement?.countBatch(writer.node);
      const index = leader.log.lastIndex;
      // Polls after the messages of each tick have been delivered.
      const poll = () => (leader.log.commitIndex >= index ? this.#after(hopMs, finish) : pollLater());
      const pollLater = (): void => this.#after(TICK_MS, () => this.#after(0, poll));
      pollLater();
    });
  }
}

describe('on a slow network, leadership', () => {
  it.each([20, 40, 200])(
    'moves once to a single writer and halves its latency, at a %d ms round trip',
    (roundTripMs) => {
      const hundredWritesMs = 100 * 2 * roundTripMs;
      const { moves, roundTrips } = new SlowNetwork(roundTripMs, [{ node: 3 }]).run((2 * hundredWritesMs) / 1000);
      expect(moves.map(({ to }) => to)).toEqual([3]);
      expect(moves[0]?.atMs).toBeLessThan(1.1 * hundredWritesMs);
      expect([roundTrips[10], roundTrips.at(-1)]).toEqual([2, 1]);
    },
  );

  it('moves once to the main writer despite an occasional write at the old leader', { tags: 'long' }, () => {
    const { moves } = new SlowNetwork(40, [{ node: 3 }, { node: 1, pauseMs: () => 2000 }]).run(40);
    expect(moves.map(({ to }) => to)).toEqual([3]);
  });

  /** Two seconds of writes through a follower, then two seconds of silence. */
  const inBursts = (n: number) => (n % 25 === 24 ? 2000 : 0);

  it.each<[string, number, Writer[]]>([
    ['two writers at different followers', 40, [{ node: 2 }, { node: 3 }]],
    [
      'two writers that send about one write per window',
      200,
      [{ node: 2 }, { node: 3, pauseMs: (n) => (n % 7) * 200 }],
    ],
    ['writers at the leader and at a follower', 40, [{ node: 1 }, { node: 2 }]],
    [
      'two writers that take turns',
      40,
      [
        { node: 2, pauseMs: inBursts },
        { node: 3, pauseMs: (n) => inBursts(n + 24) },
      ],
    ],
    ['an occasional write at a follower', 40, [{ node: 2, pauseMs: () => 400 }]],
  ])('stays put with %s', { tags: 'long' }, (_, roundTripMs, writers) => {
    const { moves, roundTrips } = new SlowNetwork(roundTripMs, writers).run(60);
    expect(roundTrips.length).toBeGreaterThan(120);
    expect(moves).toEqual([]);
  });
});
