import { describe, expect, it } from 'vitest';
import { proposalCapacityBytes } from '../../src/raft/local-log.ts';
import type { Message, NodeId } from '../../src/raft/state/types.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import {
  configurationOfSize,
  crash,
  ELECTION_TIMEOUT_TICKS,
  elect,
  HEARTBEAT_INTERVAL_TICKS,
  restart,
  smallCluster,
  stabilize,
  tick,
} from './small-cluster.ts';

/** How long a leader takes to detect that its disk has stalled. The first tick still sees the previous write. */
const STALL_TICKS = ELECTION_TIMEOUT_TICKS + 2;
/** How long the followers' disks must be faster than the leader's before it transfers leadership. */
const SLOW_DISK_TICKS = 10 * ELECTION_TIMEOUT_TICKS;

describe('leadership transfer', () => {
  it('finds a target at any time, including right after CheckQuorum', () => {
    for (let ticks = 0; ticks < 2 * ELECTION_TIMEOUT_TICKS; ticks++) {
      const cluster = smallCluster(configurationOfSize(3));
      elect(cluster, 1);
      for (let i = 0; i < ticks; i++) {
        // The last tick's messages are still in flight when the transfer is requested.
        stabilize(cluster);
        tick(cluster, 1);
      }
      cluster.step(1, { kind: 'transferLeadership', to: 0, reason: 'requested' });
      stabilize(cluster);
      expect(cluster.leader()?.id, `after ${ticks} ticks`).not.toBe(1);
    }
  });

  it('prefers a connected node to a disconnected one with the same log', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.crash(2);
    cluster.step(1, { kind: 'linkLost', peer: 2 });
    cluster.step(1, { kind: 'transferLeadership', to: 0, reason: 'requested' });
    stabilize(cluster);
    expect(cluster.leader()?.id).toBe(3);
  });

  it('is rejected immediately, without blocking writes, if the requested target cannot take over', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const isTried = (to: number) => {
      cluster.step(1, { kind: 'transferLeadership', to, reason: 'requested' });
      return cluster.node(1).core?.leading?.transfer !== null;
    };
    cluster.step(2, { kind: 'diskFull', full: true });
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    expect(isTried(2)).toBe(false);
    cluster.step(1, { kind: 'linkLost', peer: 3 });
    expect(isTried(3)).toBe(false);
    cluster.crash(3);
    cluster.wipe(3, 'uninitialized');
    cluster.start(3);
    cluster.step(1, { kind: 'linkUp', peer: 3 });
    stabilize(cluster);
    expect(isTried(3)).toBe(false);
    expect(cluster.propose(1, 'x')).toBe(true);
    cluster.step(1, { kind: 'diskFull', full: true });
    expect(isTried(2)).toBe(true);
  });

  it('does not complete if the target turns out to be ineligible', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.crash(2);
    cluster.wipe(2, 'uninitialized');
    cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
    cluster.wire = [];
    cluster.start(2);
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    const sent = new Set<string>();
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster, ({ kind, to }) => {
      if (to === 2) sent.add(kind);
      return false;
    });
    expect(cluster.node(1).core?.leading?.transfer?.to).toBe(2);
    expect(cluster.node(1).core?.leading?.progress.get(2)?.matchIndex).toBe(cluster.node(1).core?.log.lastIndex);
    expect([...sent]).not.toContain('timeoutNow');
  });

  it('is forced if the target needs entries that only the leader’s stalled disk has', () => {
    const cluster = smallCluster(configurationOfSize(3), { cacheBytesMax: 0 });
    elect(cluster, 1);
    for (const id of [2, 3]) crash(cluster, id);
    cluster.propose(1, 'x');
    stabilize(cluster);
    cluster.wire = [];
    for (const id of [2, 3]) restart(cluster, id);
    cluster.propose(1, 'y');
    const node = cluster.node(1);
    expect(node.core?.log).toMatchObject({ lastIndex: 3, persistedIndex: 2, firstCachedIndex: 3 });
    const hangs = () => {
      node.readBacks = [];
      for (const id of [2, 3]) cluster.flushDisk(id);
      while (cluster.wire.length > 0) cluster.deliver(0);
    };
    for (let i = 0; i < STALL_TICKS; i++) {
      hangs();
      expect(cluster.leader()?.id).toBe(1);
      expect(cluster.propose(1, 'z')).toBe(true);
      tick(cluster, 1);
    }
    for (let i = 0; i < 5; i++) hangs();
    expect(cluster.leader()).toMatchObject({ id: 2, term: 2 });
    expect(cluster.propose(2, 'w')).toBe(true);
    for (let i = 0; i < 5; i++) hangs();
    expect(cluster.node(3).core?.log).toMatchObject({ lastIndex: 3, lastTerm: 2, commitIndex: 3 });
  });

  it('is not forced before the disk has stalled for an election timeout', () => {
    const cluster = smallCluster(configurationOfSize(3), { cacheBytesMax: 0 });
    elect(cluster, 1);
    for (const id of [2, 3]) crash(cluster, id);
    cluster.propose(1, 'x');
    stabilize(cluster);
    cluster.propose(1, 'y');
    tick(cluster, 1, STALL_TICKS - 3);
    cluster.wire = [];
    restart(cluster, 2);
    expect(cluster.node(1).readBacks).toHaveLength(1);
    tick(cluster, 1, 3);
    expect(cluster.node(1).core?.leading?.transfer).toBeNull();
  });

  it('moves to a follower whose disk is consistently faster, even if the leader’s disk never stalls', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const ticks = writeWithSlowDisks(cluster, [1]);
    expect(cluster.leader()?.id).toBe(2);
    expect(ticks).toBeGreaterThan(SLOW_DISK_TICKS);
  });

  it('does not move to a follower with an equally slow disk', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    writeWithSlowDisks(cluster, [1, 2, 3]);
    expect(cluster.leader()).toMatchObject({ id: 1, term: 1 });
  });

  it('is aborted after one election timeout, and writes resume', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
    expect(cluster.propose(1, 'x')).toBe(false);
    stabilize(cluster, ({ kind }) => kind === 'timeoutNow');
    for (let i = 0; i < ELECTION_TIMEOUT_TICKS; i++) {
      tick(cluster, 1);
      stabilize(cluster, ({ kind }) => kind === 'timeoutNow');
    }
    expect(cluster.propose(1, 'x')).toBe(true);
  });

  it('is aborted immediately if the target crashes, and writes resume', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
    expect(cluster.propose(1, 'x')).toBe(false);
    crash(cluster, 3);
    expect(cluster.propose(1, 'x')).toBe(false);
    crash(cluster, 2);
    expect(cluster.propose(1, 'x')).toBe(true);
  });

  it('ends with a leader that accepts writes, whichever single message is lost', () => {
    const messages = transferWithout(-1);
    expect(messages).toBeGreaterThan(5);
    for (let lost = 0; lost < messages; lost++) transferWithout(lost);
  });
});

/**
 * Writes 300 bytes per tick, subject to the leader's backpressure. Each `slow` disk completes one write every two
 * ticks. Returns the ticks until leadership changed, or the time limit if it never did.
 */
function writeWithSlowDisks(cluster: CoreCluster, slow: readonly NodeId[]): number {
  const leader = cluster.leader();
  let ticks = 0;
  for (; ticks < 3 * SLOW_DISK_TICKS && cluster.leader() === leader; ticks++) {
    if (leader !== undefined && proposalCapacityBytes(leader) > 0) cluster.propose(leader.id, 'x'.repeat(300));
    if (ticks % 2 === 0) {
      for (const id of slow) {
        cluster.persist(id);
        cluster.notifyOldestDurableWrite(id);
      }
    }
    stabilize(cluster, undefined, (id) => !slow.includes(id));
    for (const id of cluster.nodes.keys()) tick(cluster, id);
  }
  return ticks;
}

/** Transfers leadership to a lagging follower, dropping message number `lost`. Returns how many messages were sent. */
function transferWithout(lost: number): number {
  const cluster = smallCluster(configurationOfSize(3));
  elect(cluster, 1);
  cluster.propose(1, 'x');
  stabilize(cluster, ({ to, kind }) => to === 2 && kind === 'append');
  const seen = new Set<Message>();
  const isLost = (message: Message) => {
    if (seen.has(message)) return false;
    seen.add(message);
    return seen.size - 1 === lost;
  };
  cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
  for (let i = 0; i < 3 * ELECTION_TIMEOUT_TICKS; i++) {
    stabilize(cluster, isLost);
    if (cluster.leader()?.id === 2) break;
    for (const id of cluster.nodes.keys()) tick(cluster, id);
  }
  expect(cluster.propose(cluster.leader()?.id ?? 0, 'y'), `without message ${lost}`).toBe(true);
  return seen.size;
}
