import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { type DiskHealth, shouldTransfer } from '../../src/placement/leader-placement.ts';
import {
  configurationOfSize,
  coreOf,
  crash,
  ELECTION_TIMEOUT_TICKS,
  elect,
  smallCluster,
  stabilize,
  tick,
} from '../raft/small-cluster.ts';
import { BusyDisks } from './busy-disks.ts';

const T = ELECTION_TIMEOUT_TICKS;
/** A disk that has stalled on an entry that the followers persisted immediately. */
const stalledFor = (ticks: number, differing: Partial<DiskHealth> = {}): DiskHealth => ({
  isFull: false,
  backlog: 1,
  quorumBacklog: 0,
  stalledTicks: ticks,
  lastWriteTicks: 0,
  behindTicks: ticks,
  isBacklogged: false,
  slowTicks: 0,
  hasTransferred: false,
  ...differing,
});
/** A disk that has a backlog but keeps completing writes. */
const slowFor = (ticks: number, differing: Partial<DiskHealth> = {}): DiskHealth =>
  stalledFor(ticks, { backlog: 20, quorumBacklog: 2, stalledTicks: 1, isBacklogged: true, ...differing });

const healths = fc.record({
  isFull: fc.constant(false),
  backlog: fc.nat(100),
  quorumBacklog: fc.nat(100),
  stalledTicks: fc.nat(20 * T),
  lastWriteTicks: fc.nat(20 * T),
  behindTicks: fc.nat(20 * T),
  isBacklogged: fc.boolean(),
  slowTicks: fc.nat(20 * T),
  hasTransferred: fc.boolean(),
});

describe('a leader transfers leadership', () => {
  it('immediately if its disk is full', () => {
    expect(shouldTransfer(stalledFor(0, { isFull: true, backlog: 0 }), T)).toBe(true);
  });

  it('when its disk has stalled for an election timeout', () => {
    expect(shouldTransfer(stalledFor(T), T)).toBe(false);
    expect(shouldTransfer(stalledFor(T + 1), T)).toBe(true);
  });

  it('later if the followers were also slow to write the same entries', () => {
    const doneAfter = (othersTicks: number) => (ticks: number) =>
      shouldTransfer(stalledFor(ticks, { behindTicks: ticks - othersTicks }), T);
    expect(doneAfter(2 * T)(5 * T)).toBe(false);
    expect(doneAfter(2 * T)(5 * T + 1)).toBe(true);
  });

  it('later if its previous write was also slow', () => {
    expect(shouldTransfer(stalledFor(3 * T, { lastWriteTicks: T }), T)).toBe(false);
    expect(shouldTransfer(stalledFor(3 * T + 1, { lastWriteTicks: T }), T)).toBe(true);
  });

  it('after ten election timeouts if its disk is slow and backlogged', () => {
    expect(shouldTransfer(slowFor(10 * T), T)).toBe(false);
    expect(shouldTransfer(slowFor(10 * T + 1), T)).toBe(true);
    expect(shouldTransfer(slowFor(100 * T, { isBacklogged: false }), T)).toBe(false);
  });

  it('when the followers have accumulated ten election timeouts of net idle time', () => {
    expect(shouldTransfer(slowFor(1, { slowTicks: 10 * T }), T)).toBe(false);
    expect(shouldTransfer(slowFor(1, { slowTicks: 10 * T + 1 }), T)).toBe(true);
  });

  it('only after ten election timeouts if its disk has caused a transfer before', () => {
    expect(shouldTransfer(stalledFor(10 * T, { hasTransferred: true }), T)).toBe(false);
    expect(shouldTransfer(stalledFor(10 * T + 1, { hasTransferred: true }), T)).toBe(true);
  });

  it('never if the backlog of a quorum is at least half as large as its own', () => {
    const isWorse = healths.filter(({ backlog, quorumBacklog }) => 2 * quorumBacklog >= backlog);
    fc.assert(fc.property(isWorse, (health) => !shouldTransfer(health, T)));
  });

  it('never unless the followers were ahead for more than half an election timeout', () => {
    const isBrief = healths.filter(({ behindTicks, slowTicks }) => 2 * behindTicks <= T && slowTicks <= 10 * T);
    fc.assert(fc.property(isBrief, (health) => !shouldTransfer(health, T)));
  });
});

it('a leader with a stalled disk transfers leadership if the quorum needs entries from that disk', () => {
  const cluster = smallCluster(configurationOfSize(3));
  elect(cluster, 1);
  // Node 3 is sent nothing until the disk read completes.
  Object.assign(cluster.node(1).core?.leading?.progress.get(3) ?? {}, { readingBack: true });
  cluster.propose(1, 'x');
  for (let i = 0; i < 5 * T && cluster.leader()?.id === 1; i++) {
    stabilize(cluster, undefined, (id) => id !== 1);
    tick(cluster, 1);
  }
  stabilize(cluster, undefined, (id) => id !== 1);
  expect(cluster.leader()?.id).toBe(2);
});

describe('a leader whose disk causes backpressure', () => {
  it.each([
    ['between two bursts', false],
    ['and a tick comes before the next burst', true],
  ])('transfers leadership even though the disk catches up %s', { tags: 'long' }, (_, ticksFirst) => {
    const disks = new BusyDisks({ ticksFirst });
    const timeouts = disks.write(100 * T, (id) => (id === 1 ? 8 : 1)) / T;
    expect(timeouts).toBeGreaterThan(10);
    expect(timeouts).toBeLessThan(20);
  });

  it('transfers just as soon after a long period of keeping up', { tags: 'long' }, () => {
    const disks = new BusyDisks();
    expect(disks.write(50 * T, () => 4)).toBe(Infinity);
    expect(disks.write(20 * T, (id) => (id === 1 ? 8 : 1))).toBeLessThan(Infinity);
  });

  it('transfers only if the followers write a burst in less than half the time', { tags: 'long' }, () => {
    const withLeaderTaking = (ticks: number) => new BusyDisks().write(100 * T, (id) => (id === 1 ? ticks : 4));
    expect(withLeaderTaking(8)).toBe(Infinity);
    expect(withLeaderTaking(10)).toBeLessThan(Infinity);
  });

  it('retries after ten election timeouts if the successor did not take over', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.propose(1, 'x'.repeat(coreOf(cluster, 1).options.flow.inflightBytesMax));
    const transfers = new Set<unknown>();
    for (let i = 0; i < 25 * T; i++) {
      stabilize(
        cluster,
        ({ kind }) => kind === 'timeoutNow',
        (id) => id !== 1,
      );
      tick(cluster, 1);
      transfers.add(cluster.node(1).core?.leading?.transfer);
    }
    transfers.delete(null);
    expect(transfers.size).toBe(3);
  });

  it('keeps leadership if the disk is only occasionally slow', { tags: 'long' }, () => {
    const disks = new BusyDisks();
    for (let i = 0; i < 5; i++) {
      expect(disks.write(8 * T, (id) => (id === 1 ? 8 : 1))).toBe(Infinity);
      expect(disks.write(8 * T, () => 1)).toBe(Infinity);
    }
  });

  it('keeps leadership among equal disks, even if the followers finish most of each burst sooner', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    for (let burst = 0; burst < 30; burst++) {
      for (let i = 0; i < 3; i++) cluster.propose(1, 'x');
      stabilize(cluster, undefined, (id) => id !== 1);
      cluster.propose(1, 'x'.repeat(coreOf(cluster, 1).options.flow.inflightBytesMax));
      for (let i = 0; i < T - 2; i++) {
        stabilize(cluster, undefined, () => false);
        tick(cluster, 1);
        expect(cluster.node(1).core?.leading?.transfer).toBeNull();
      }
      stabilize(cluster);
      tick(cluster, 1);
    }
  });

  it.each([3, 5, 7])(
    'keeps leadership among equal disks, even if each of its writes finishes %d of 8 ticks later',
    { tags: 'long' },
    (lateTicks) => {
      const disks = new BusyDisks({ firstEntries: 5 });
      expect(disks.write(1, (id) => (id === 1 ? 8 + lateTicks : 8))).toBe(Infinity);
      expect(disks.write(100 * T, () => 8)).toBe(Infinity);
    },
  );
});

describe('leadership does not move', () => {
  it('if an election would need the vote of the leader, whose disk has stalled', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    crash(cluster, 3);
    cluster.propose(1, 'x');
    for (let i = 0; i < 20 * T; i++) {
      stabilize(cluster, undefined, (id) => id !== 1);
      tick(cluster, 1);
      expect(cluster.node(1).core?.leading?.transfer).toBeNull();
    }
  });

  it('off a full disk while no quorum has free space, because the election would block reads', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const pass = (ticks: number, writes: (id: number) => boolean) => {
      for (let i = 0; i < ticks; i++) {
        tick(cluster, 1);
        stabilize(cluster, undefined, writes);
      }
    };
    cluster.step(3, { kind: 'diskFull', full: true });
    pass(T, () => true);
    cluster.step(1, { kind: 'diskFull', full: true });
    pass(5 * T, (id) => id === 2);
    expect(cluster.leader()?.id).toBe(1);
    cluster.step(3, { kind: 'diskFull', full: false });
    pass(T, (id) => id !== 1);
    expect([2, 3]).toContain(cluster.leader()?.id);
  });

  it('off a slow disk with a small backlog', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    for (let i = 0; i < 30 * T; i++) {
      if (i % 8 === 0) {
        stabilize(cluster);
        cluster.propose(1, 'x');
      }
      stabilize(cluster, undefined, (id) => id !== 1);
      tick(cluster, 1);
      expect(cluster.node(1).core?.leading?.transfer).toBeNull();
    }
  });

  it('if all disks stall, even though the followers have written more', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.propose(1, 'x');
    stabilize(cluster, undefined, (id) => id !== 1);
    cluster.propose(1, 'y');
    for (let i = 0; i < 20 * T; i++) {
      stabilize(cluster, undefined, () => false);
      tick(cluster, 1);
      expect(cluster.leader()?.id).toBe(1);
    }
  });
});
