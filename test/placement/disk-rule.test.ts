import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { type DiskHealth, shouldTransfer } from '../../src/placement/leader-placement.ts';
import {
  coreOf,
  crash,
  ELECTION_TIMEOUT_TICKS,
  elect,
  smallCluster,
  stabilize,
  tick,
  votersOf,
} from '../raft/small-cluster.ts';
import { BusyDisks } from './busy-disks.ts';

const T = ELECTION_TIMEOUT_TICKS;
/** The disk has been stalled since it was given an entry, which the others had at once. */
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
/** Entries wait for the disk, which completes one after the other. */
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

describe('a leader leaves its disk', () => {
  it('at once if that is full', () => {
    expect(shouldTransfer(stalledFor(0, { isFull: true, backlog: 0 }), T)).toBe(true);
  });

  it('when that has been stalled for an election timeout', () => {
    expect(shouldTransfer(stalledFor(T), T)).toBe(false);
    expect(shouldTransfer(stalledFor(T + 1), T)).toBe(true);
  });

  it('later if the others took long for the same entries', () => {
    const doneAfter = (othersTicks: number) => (ticks: number) =>
      shouldTransfer(stalledFor(ticks, { behindTicks: ticks - othersTicks }), T);
    expect(doneAfter(2 * T)(5 * T)).toBe(false);
    expect(doneAfter(2 * T)(5 * T + 1)).toBe(true);
  });

  it('later if that took long for the last write, too', () => {
    expect(shouldTransfer(stalledFor(3 * T, { lastWriteTicks: T }), T)).toBe(false);
    expect(shouldTransfer(stalledFor(3 * T + 1, { lastWriteTicks: T }), T)).toBe(true);
  });

  it('after ten election timeouts if that is slow, and as much waits for it as may', () => {
    expect(shouldTransfer(slowFor(10 * T), T)).toBe(false);
    expect(shouldTransfer(slowFor(10 * T + 1), T)).toBe(true);
    expect(shouldTransfer(slowFor(100 * T, { isBacklogged: false }), T)).toBe(false);
  });

  it('when the others have been idle beside it for ten election timeouts more than not', () => {
    expect(shouldTransfer(slowFor(1, { slowTicks: 10 * T }), T)).toBe(false);
    expect(shouldTransfer(slowFor(1, { slowTicks: 10 * T + 1 }), T)).toBe(true);
  });

  it('after ten election timeouts if it has left it before', () => {
    expect(shouldTransfer(stalledFor(10 * T, { hasTransferred: true }), T)).toBe(false);
    expect(shouldTransfer(stalledFor(10 * T + 1, { hasTransferred: true }), T)).toBe(true);
  });

  it('never if a quorum lacks half as much of the log, or more', () => {
    const isWorse = healths.filter(({ backlog, quorumBacklog }) => 2 * quorumBacklog >= backlog);
    fc.assert(fc.property(isWorse, (health) => !shouldTransfer(health, T)));
  });

  it('never because of a moment: the others were ahead for at least half an election timeout', () => {
    const isBrief = healths.filter(({ behindTicks, slowTicks }) => 2 * behindTicks <= T && slowTicks <= 10 * T);
    fc.assert(fc.property(isBrief, (health) => !shouldTransfer(health, T)));
  });
});

it('a leader whose disk hangs leaves it, too, if a follower that is needed lacks what only that disk could read back', () => {
  const cluster = smallCluster(votersOf(3));
  elect(cluster, 1);
  // It is sent nothing until the disk has answered.
  Object.assign(cluster.node(1).core?.leading?.progress.get(3) ?? {}, { readingBack: true });
  cluster.propose(1, 'x');
  for (let i = 0; i < 5 * T && cluster.leader()?.id === 1; i++) {
    stabilize(cluster, undefined, (id) => id !== 1);
    tick(cluster, 1);
  }
  stabilize(cluster, undefined, (id) => id !== 1);
  expect(cluster.leader()?.id).toBe(2);
});

describe('a leader whose disk holds back writes', () => {
  it.each([
    ['between two bursts', false],
    ['and a tick comes before the next burst', true],
  ])('leaves it though it catches up %s', (_, ticksFirst) => {
    const disks = new BusyDisks({ ticksFirst });
    const timeouts = disks.write(100 * T, (id) => (id === 1 ? 8 : 1)) / T;
    expect(timeouts).toBeGreaterThan(10);
    expect(timeouts).toBeLessThan(20);
  });

  it('leaves it no later for having kept up for long before', () => {
    const disks = new BusyDisks();
    expect(disks.write(50 * T, () => 4)).toBe(Infinity);
    expect(disks.write(20 * T, (id) => (id === 1 ? 8 : 1))).toBeLessThan(Infinity);
  });

  it('leaves it only if the others need less than half of its time for a burst', () => {
    const withLeaderTaking = (ticks: number) => new BusyDisks().write(100 * T, (id) => (id === 1 ? ticks : 4));
    expect(withLeaderTaking(8)).toBe(Infinity);
    expect(withLeaderTaking(10)).toBeLessThan(Infinity);
  });

  it('tries again after ten election timeouts if the successor did not take over', () => {
    const cluster = smallCluster(votersOf(3));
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

  it('stays if it is slow only now and then', () => {
    const disks = new BusyDisks();
    for (let i = 0; i < 5; i++) {
      expect(disks.write(8 * T, (id) => (id === 1 ? 8 : 1))).toBe(Infinity);
      expect(disks.write(8 * T, () => 1)).toBe(Infinity);
    }
  });

  it('stays among equal disks though the others have most entries of each burst sooner', () => {
    const cluster = smallCluster(votersOf(3));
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

  it.each([3, 5, 7])('stays among equal disks though its own is %d of 8 ticks later with each write', (lateTicks) => {
    const disks = new BusyDisks({ firstEntries: 5 });
    expect(disks.write(1, (id) => (id === 1 ? 8 + lateTicks : 8))).toBe(Infinity);
    expect(disks.write(100 * T, () => 8)).toBe(Infinity);
  });
});

describe('leadership stays', () => {
  it('where no other node could be elected without the vote of the leader, whose disk hangs', () => {
    const cluster = smallCluster(votersOf(3));
    elect(cluster, 1);
    crash(cluster, 3);
    cluster.propose(1, 'x');
    for (let i = 0; i < 20 * T; i++) {
      stabilize(cluster, undefined, (id) => id !== 1);
      tick(cluster, 1);
      expect(cluster.node(1).core?.leading?.transfer).toBeNull();
    }
  });

  it('on a full disk while no quorum has room: an election would wait for a full disk, and reads with it', () => {
    const cluster = smallCluster(votersOf(3));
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

  it('on a slow disk for which little waits', () => {
    const cluster = smallCluster(votersOf(3));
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

  it('if all disks hang, though those of the others have written more', () => {
    const cluster = smallCluster(votersOf(3));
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
