import { describe, expect, it } from 'vitest';
import type { Message } from '../../src/raft/state/types.ts';
import { configurationWith } from '../../src/scenario/configurations.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import { configurationOfSize, elect, smallCluster, stabilize, tick } from './small-cluster.ts';

const resultOf = (cluster: CoreCluster, id: number, read: number) => cluster.node(id).readResults.get(read);
const sentOf = (cluster: CoreCluster, kind: string) => cluster.wire.filter((message) => message.kind === kind).length;

/** Delivers the messages currently in flight, but not the responses to them. */
function deliverOnce(cluster: CoreCluster): void {
  for (let left = cluster.wire.length; left > 0; left--) cluster.deliver(0);
}

describe('reads', () => {
  it.each([2, 3])('are confirmed by one of two followers while node %i is unreachable', (silent) => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const read = cluster.read(1);
    expect(sentOf(cluster, 'heartbeat')).toBe(2);
    expect(resultOf(cluster, 1, read)).toBeUndefined();
    stabilize(cluster, ({ to }: Message) => to === silent);
    expect(resultOf(cluster, 1, read)).toBe(1);
  });

  it('need no heartbeat round at a follower with three voters, because the request completes the quorum', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const read = cluster.read(2);
    deliverOnce(cluster);
    expect(cluster.wire).toMatchObject([{ kind: 'readIndexReply', index: 1 }]);
    deliverOnce(cluster);
    expect(resultOf(cluster, 2, read)).toBe(1);
  });

  it('need a heartbeat round at a follower with five voters', () => {
    const cluster = smallCluster(configurationOfSize(5));
    elect(cluster, 1);
    const read = cluster.read(2);
    deliverOnce(cluster);
    expect(sentOf(cluster, 'readIndexReply')).toBe(0);
    expect(sentOf(cluster, 'heartbeat')).toBe(4);
    stabilize(cluster);
    expect(resultOf(cluster, 2, read)).toBe(1);
  });

  it('need a heartbeat round at an ineligible follower, which may have forgotten a vote', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const read = cluster.read(2);
    for (const request of cluster.wire) Object.assign(request, { cannotVote: true });
    deliverOnce(cluster);
    expect(sentOf(cluster, 'readIndexReply')).toBe(0);
    stabilize(cluster);
    expect(resultOf(cluster, 2, read)).toBe(1);
  });

  it('need a heartbeat round at a learner, which does not count toward a quorum', () => {
    const cluster = smallCluster(configurationWith({ voters: [1, 2, 3], learners: [4] }));
    elect(cluster, 1);
    const read = cluster.read(4);
    deliverOnce(cluster);
    expect(sentOf(cluster, 'readIndexReply')).toBe(0);
    stabilize(cluster);
    expect(resultOf(cluster, 4, read)).toBe(1);
  });

  it('are not served by a deposed leader in the minority of five nodes', () => {
    const cluster = smallCluster(configurationOfSize(5));
    elect(cluster, 1);
    for (const near of [1, 2])
      for (const far of [3, 4, 5]) cluster.partitions.add(`${near}->${far}`).add(`${far}->${near}`);
    for (const id of [3, 4, 5]) tick(cluster, id, 10);
    stabilize(cluster);
    cluster.propose(cluster.leader()?.id ?? 0, 'newer');
    stabilize(cluster);
    expect(cluster.checks.committed.length).toBe(3);
    const read = cluster.read(2);
    stabilize(cluster);
    expect(resultOf(cluster, 2, read)).toBeUndefined();
  });

  it('that were held for the no-op share one heartbeat round', () => {
    const cluster = smallCluster(configurationOfSize(5));
    tick(cluster, 1, 10);
    while (cluster.leader() === undefined) {
      cluster.flushDisk(1);
      for (const id of [2, 3]) cluster.flushDisk(id);
      deliverOnce(cluster);
    }
    const reads = [cluster.read(1), cluster.read(1), cluster.read(1)];
    const roundBefore = cluster.leader()?.round ?? 0;
    stabilize(cluster);
    expect(reads.map((read) => resultOf(cluster, 1, read))).toEqual([1, 1, 1]);
    expect(cluster.leader()?.round).toBe(roundBefore + 1);
  });

  it('that arrive during a heartbeat round wait for the next round', () => {
    const cluster = smallCluster(configurationOfSize(5));
    elect(cluster, 1);
    const first = cluster.read(1);
    const second = cluster.read(1);
    expect(sentOf(cluster, 'heartbeat')).toBe(4);
    deliverOnce(cluster);
    cluster.deliver(0);
    cluster.deliver(0);
    expect(resultOf(cluster, 1, first)).toBe(1);
    expect(resultOf(cluster, 1, second)).toBeUndefined();
    expect(sentOf(cluster, 'heartbeat')).toBe(4);
    stabilize(cluster);
    expect(resultOf(cluster, 1, second)).toBe(1);
  });

  it('are served even if the response arrives after the reader has entered a later term', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const read = cluster.read(2);
    deliverOnce(cluster);
    const heartbeat = {
      kind: 'heartbeat',
      from: 3,
      to: 2,
      term: 2,
      commitIndex: 0,
      directoryId: 0,
      round: 1,
      clusterFull: false,
    } as const;
    cluster.step(2, { kind: 'receive', message: heartbeat });
    deliverOnce(cluster);
    expect(resultOf(cluster, 2, read)).toBe(1);
  });

  it('are rejected when the leader steps down, so that they can be retried', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.wire = [];
    const read = cluster.read(1);
    cluster.wire = [];
    tick(cluster, 1, 25);
    expect(cluster.node(1).core?.role).not.toBe('leader');
    expect(resultOf(cluster, 1, read)).toBe(-1);
  });
});
