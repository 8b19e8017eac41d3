import { describe, expect, it } from 'vitest';
import { MEMBERS_MAX } from '../../src/raft/state/configuration.ts';
import type { MemberChange, NodeId } from '../../src/raft/state/types.ts';
import { configurationWith, detailWith } from '../../src/scenario/configurations.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import {
  configurationOfSize,
  ELECTION_TIMEOUT_TICKS,
  elect,
  HEARTBEAT_INTERVAL_TICKS,
  smallCluster,
  stabilize,
  tick,
} from './small-cluster.ts';

const ADDRESS = { host: 'new.example', clientPort: 1, peerPort: 2, adminPort: 3 };

function added(id: NodeId, joins = false, replaces = 0): MemberChange {
  return { op: 'add', id, address: ADDRESS, joins, replaces };
}

/** Advances node `id` by one heartbeat interval and stabilizes the cluster, `times` times. */
function runHeartbeatInterval(cluster: CoreCluster, id: NodeId, times = 1): void {
  for (let i = 0; i < times; i++) {
    tick(cluster, id, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
  }
}

function clusterWithLeader(newcomers: readonly NodeId[] = []): CoreCluster {
  const cluster = smallCluster(configurationOfSize(3), { nonMemberIds: newcomers });
  elect(cluster, 1);
  runHeartbeatInterval(cluster, 1);
  return cluster;
}

const configurationOf = (cluster: CoreCluster, id: NodeId) => cluster.node(id).core?.configurations.current;

describe('a membership change', () => {
  it('is rejected until the leader has committed an entry in its term (copycat 23)', () => {
    const cluster = smallCluster(configurationOfSize(3));
    tick(cluster, 1, ELECTION_TIMEOUT_TICKS);
    stabilize(cluster, (message) => message.kind === 'appendReply');
    expect(cluster.node(1).core?.role).toBe('leader');
    expect(cluster.change(1, added(4))?.refusal).toBe('LEADER_NOT_READY');
    runHeartbeatInterval(cluster, 1);
    expect(cluster.change(1, added(4))).toMatchObject({ refusal: null, text: '' });
  });

  it('is rejected during another change or a leadership transfer', () => {
    const cluster = clusterWithLeader();
    cluster.change(1, added(4));
    expect(cluster.change(1, added(5))).toMatchObject({ refusal: 'CHANGE_RUNNING' });
    stabilize(cluster);
    cluster.change(1, { op: 'remove', id: 3 });
    expect(cluster.change(1, added(5))?.text).toBe('a change of voters from 1, 2, 3 to 1, 2 is still in progress');
    stabilize(cluster);
    cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
    expect(cluster.change(1, added(5))?.refusal).toBe('LEADER_NOT_READY');
  });

  it('is rejected if it would leave no voters, or no reachable majority', () => {
    const cluster = clusterWithLeader();
    cluster.crash(2);
    cluster.step(1, { kind: 'linkLost', peer: 2 });
    expect(cluster.change(1, { op: 'remove', id: 3 })).toMatchObject({
      refusal: 'WOULD_LOSE_QUORUM',
      text: 'the voters would be 1, 2, but 2 cannot be reached or has no vote',
    });
    expect(cluster.change(1, { op: 'remove', id: 2 })?.refusal).toBeNull();
    const alone = smallCluster(configurationOfSize(1));
    elect(alone, 1);
    expect(alone.change(1, { op: 'remove', id: 1 })?.refusal).toBe('WOULD_LOSE_QUORUM');
  });

  it('is rejected if it would exceed the member limit', () => {
    const learners = Array.from({ length: MEMBERS_MAX - 1 }, (_, i) => i + 2);
    const cluster = smallCluster(configurationWith({ voters: [1], learners }));
    elect(cluster, 1);
    expect(cluster.change(1, added(1000))?.refusal).toBe('TOO_MANY_MEMBERS');
  });

  it('updates the address of a member, keeping its directory id and role', () => {
    const cluster = clusterWithLeader();
    const before = configurationOf(cluster, 1);
    expect(cluster.change(1, { op: 'update', id: 2, address: ADDRESS })?.refusal).toBeNull();
    stabilize(cluster);
    for (const id of [1, 2, 3]) {
      const after = configurationOf(cluster, id);
      expect(after?.details.map(({ address }) => address)).toEqual([null, ADDRESS, null]);
      expect({ ...after, details: [] }).toEqual({ ...before, details: [] });
      expect(after?.details.map(({ directoryId }) => directoryId)).toEqual(
        before?.details.map(({ directoryId }) => directoryId),
      );
    }
    expect(cluster.change(1, { op: 'update', id: 9, address: ADDRESS })?.refusal).toBe('MEMBER_UNKNOWN');
  });

  it('rejects an address that another member uses', () => {
    const cluster = clusterWithLeader();
    cluster.change(1, { op: 'update', id: 2, address: ADDRESS });
    stabilize(cluster);
    const taken = { refusal: 'ADDRESS_TAKEN', text: 'node 2 already uses one of these ports on new.example' };
    const near = { ...ADDRESS, clientPort: 11, peerPort: 12 };
    expect(cluster.change(1, { op: 'update', id: 3, address: near })).toMatchObject(taken);
    const capitals = { ...near, host: 'New.Example' };
    expect(cluster.change(1, { op: 'update', id: 3, address: capitals })?.refusal).toBe('ADDRESS_TAKEN');
    expect(cluster.change(1, { op: 'add', id: 4, address: near, joins: true, replaces: 0 })).toMatchObject(taken);
    expect(cluster.change(1, { op: 'update', id: 2, address: near })?.refusal).toBeNull();
    stabilize(cluster);
    expect(cluster.change(1, { op: 'update', id: 3, address: { ...near, host: 'other' } })?.refusal).toBeNull();
  });

  it('allows manual promotion only for a learner that has caught up', () => {
    const cluster = clusterWithLeader([4]);
    cluster.change(1, added(4));
    stabilize(cluster);
    expect(cluster.change(1, { op: 'promote', id: 4 })?.refusal).toBe('NOT_CAUGHT_UP');
    cluster.start(4);
    runHeartbeatInterval(cluster, 1, 5);
    expect(configurationOf(cluster, 1)?.learners).toEqual([4]);
    expect(cluster.change(1, { op: 'promote', id: 4 })?.refusal).toBeNull();
    stabilize(cluster);
    expect(configurationOf(cluster, 4)).toMatchObject({ voters: [1, 2, 3, 4], votersOutgoing: [], learners: [] });
  });

  it('gives a removed voter an election timeout to drain its writes, unless it is disconnected', () => {
    const cluster = clusterWithLeader();
    cluster.change(1, { op: 'remove', id: 3 });
    runHeartbeatInterval(cluster, 1, 2);
    cluster.propose(1, 'from a client of node 3');
    stabilize(cluster);
    expect(configurationOf(cluster, 1)?.votersOutgoing).toEqual([1, 2, 3]);
    expect(cluster.node(3).core?.log.commitIndex).toBe(cluster.node(1).core?.log.lastIndex);
    runHeartbeatInterval(cluster, 1, 3);
    expect(configurationOf(cluster, 1)).toMatchObject({ voters: [1, 2], votersOutgoing: [] });

    const other = clusterWithLeader();
    other.crash(3);
    other.step(1, { kind: 'linkLost', peer: 3 });
    other.change(1, { op: 'remove', id: 3 });
    stabilize(other);
    expect(configurationOf(other, 1)).toMatchObject({ voters: [1, 2], votersOutgoing: [] });
  });

  it('is completed by the next leader, which promotes the learner and leaves the joint configuration', () => {
    const cluster = clusterWithLeader([4]);
    cluster.start(4);
    cluster.change(1, added(4, true, 3));
    stabilize(cluster);
    elect(cluster, 2);
    cluster.crash(1);
    tick(cluster, 3, ELECTION_TIMEOUT_TICKS);
    elect(cluster, 2);
    runHeartbeatInterval(cluster, 2, 9);
    expect(configurationOf(cluster, 2)).toMatchObject({ voters: [1, 2, 4], votersOutgoing: [], removed: [3] });
    expect(cluster.node(3).isRemoved).toBe(true);
  });

  it('is undone if the log is truncated', () => {
    const cluster = clusterWithLeader();
    cluster.partitions.add('1->2').add('1->3');
    cluster.change(1, { op: 'remove', id: 3 });
    cluster.flushDisk(1);
    expect(configurationOf(cluster, 1)?.votersOutgoing).toEqual([1, 2, 3]);
    tick(cluster, 3, ELECTION_TIMEOUT_TICKS);
    elect(cluster, 2);
    cluster.partitions.clear();
    runHeartbeatInterval(cluster, 2);
    expect(configurationOf(cluster, 1)).toEqual(configurationOfSize(3));
    const { core } = cluster.node(1);
    expect(core === null ? null : core.configurations.asOf(core.log.lastIndex)).toEqual(configurationOfSize(3));
  });

  it('lets a promoted learner vote before it knows of its promotion (etcd 10998)', () => {
    const cluster = smallCluster(configurationWith({ voters: [1, 2], learners: [3] }));
    elect(cluster, 1);
    runHeartbeatInterval(cluster, 1, 3);
    cluster.partitions.add('1->3');
    cluster.change(1, { op: 'promote', id: 3 });
    stabilize(cluster);
    expect(configurationOf(cluster, 2)?.voters).toEqual([1, 2, 3]);
    expect(configurationOf(cluster, 3)?.learners).toEqual([3]);
    cluster.crash(1);
    tick(cluster, 3, ELECTION_TIMEOUT_TICKS);
    elect(cluster, 2);
    expect(cluster.node(2).core?.role).toBe('leader');
    expect(configurationOf(cluster, 3)?.voters).toEqual([1, 2, 3]);
  });

  it('keeps a node that was removed while partitioned from disrupting the cluster (hashicorp/raft 524)', () => {
    const cluster = clusterWithLeader();
    cluster.partitions.add('1->3').add('2->3').add('3->1').add('3->2');
    cluster.change(1, { op: 'remove', id: 3 });
    stabilize(cluster);
    runHeartbeatInterval(cluster, 1, 2 * ELECTION_TIMEOUT_TICKS);
    const term = cluster.node(1).core?.term;
    cluster.partitions.clear();
    for (let i = 0; i < 5; i++) {
      tick(cluster, 3, 2 * ELECTION_TIMEOUT_TICKS);
      stabilize(cluster);
      runHeartbeatInterval(cluster, 1);
    }
    expect(cluster.node(1).core).toMatchObject({ role: 'leader', term });
    expect(cluster.node(1).core?.leading?.progress.has(3)).toBe(false);
  });
});

describe('a directory that may have lost data', () => {
  it('does not count toward CheckQuorum', () => {
    const cluster = clusterWithLeader();
    cluster.crash(2);
    cluster.crash(3);
    cluster.wipe(3, 'uninitialized');
    cluster.start(3);
    runHeartbeatInterval(cluster, 1, 3 * ELECTION_TIMEOUT_TICKS);
    expect(cluster.node(1).core?.role).not.toBe('leader');
  });

  it('sends no recovery request while uninitialized, and sends one after discovering the cluster', () => {
    const cluster = clusterWithLeader();
    cluster.crash(3);
    cluster.wipe(3, 'uninitialized');
    cluster.start(3);
    runHeartbeatInterval(cluster, 1, ELECTION_TIMEOUT_TICKS);
    expect(configurationOf(cluster, 1)).toEqual(configurationOfSize(3));
    cluster.step(3, { kind: 'lifecycle', lifecycle: 'recovering', directoryId: 77 });
    stabilize(cluster);
    expect(configurationOf(cluster, 1)?.details[2]).toMatchObject({ id: 3, directoryId: 77, joins: true });
    expect(cluster.node(3).core?.eligibility.lifecycle).toBe('normal');
    runHeartbeatInterval(cluster, 1, 5);
    expect(configurationOf(cluster, 3)).toMatchObject({ voters: [1, 2, 3], votersOutgoing: [] });
  });

  it('is not registered if the change needs its own vote, even while the old directory responds', () => {
    const cluster = smallCluster(configurationOfSize(2));
    elect(cluster, 1);
    runHeartbeatInterval(cluster, 1);
    const term = cluster.node(1).core?.term ?? 0;
    cluster.step(1, { kind: 'receive', message: { kind: 'recovering', from: 2, to: 1, term, directoryId: 99 } });
    runHeartbeatInterval(cluster, 1);
    expect(configurationOf(cluster, 1)).toEqual(configurationOfSize(2));
    cluster.propose(1, 'x');
    stabilize(cluster);
    expect(cluster.node(2).core?.log.commitIndex).toBe(cluster.node(1).core?.log.lastIndex);
  });

  it('is promoted only under its own directory id, even after being removed and added back', () => {
    const cluster = clusterWithLeader();
    cluster.crash(3);
    cluster.wipe(3);
    cluster.start(3);
    runHeartbeatInterval(cluster, 1, 8);
    const { directoryId } = cluster.node(3).disk;
    expect(configurationOf(cluster, 1)).toMatchObject({ voters: [1, 2, 3] });
    cluster.change(1, { op: 'remove', id: 3 });
    runHeartbeatInterval(cluster, 1, 5);
    cluster.crash(3);
    cluster.start(3);
    cluster.change(1, added(3, true));
    for (let i = 0; i < 8; i++) {
      runHeartbeatInterval(cluster, 1);
      const detail = configurationOf(cluster, 1)?.details.find(({ id }) => id === 3);
      if (configurationOf(cluster, 1)?.voters.includes(3)) expect(detail?.directoryId).toBe(directoryId);
    }
    expect(configurationOf(cluster, 3)).toMatchObject({ voters: [1, 2, 3], votersOutgoing: [] });
    expect(cluster.node(3).core).toMatchObject({ eligibility: { lifecycle: 'normal', isSuperseded: false } });
  });

  it('does not campaign while it is superseded by another directory', () => {
    const named = configurationWith({
      voters: [1, 2, 3],
      details: [1, 2, 3].map((id) => detailWith({ id, directoryId: id === 3 ? 9 : 0 })),
    });
    const cluster = smallCluster(named);
    expect(cluster.node(3).core).toMatchObject({ eligibility: { lifecycle: 'normal', isSuperseded: true } });
    tick(cluster, 3, 3 * ELECTION_TIMEOUT_TICKS);
    expect(cluster.node(3).core).toMatchObject({ role: 'follower', term: 0 });
  });
});

describe('a full disk', () => {
  it('is reported to the leader, which notifies all nodes once no quorum has free space', () => {
    const cluster = clusterWithLeader();
    cluster.step(2, { kind: 'diskFull', full: true });
    runHeartbeatInterval(cluster, 1, 2);
    expect(cluster.node(3).core?.clusterFull).toBe(false);
    cluster.step(3, { kind: 'diskFull', full: true });
    runHeartbeatInterval(cluster, 1, 2);
    expect([1, 2, 3].map((id) => cluster.node(id).core?.clusterFull)).toEqual([true, true, true]);
    cluster.step(3, { kind: 'diskFull', full: false });
    runHeartbeatInterval(cluster, 1, 2);
    expect([1, 2, 3].map((id) => cluster.node(id).core?.clusterFull)).toEqual([false, false, false]);
  });

  it('makes the leader transfer leadership to a voter with free space', () => {
    const cluster = smallCluster(configurationOfSize(5));
    elect(cluster, 1);
    cluster.step(2, { kind: 'diskFull', full: true });
    runHeartbeatInterval(cluster, 1);
    cluster.step(1, { kind: 'diskFull', full: true });
    tick(cluster, 1);
    stabilize(cluster);
    expect([3, 4, 5]).toContain(cluster.leader()?.id);
  });
});
