import { describe, expect, it } from 'vitest';
import { configurationWith } from '../../src/scenario/configurations.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import {
  configurationOfSize,
  coreOf,
  crash,
  ELECTION_TIMEOUT_TICKS,
  elect,
  smallCluster,
  stabilize,
  tick,
} from './small-cluster.ts';

describe('election', () => {
  it('completes even if disk writes take longer than the election timeout', () => {
    const cluster = smallCluster(configurationOfSize(1));
    for (let i = 0; i < 5; i++) {
      tick(cluster, 1, 3 * ELECTION_TIMEOUT_TICKS);
      cluster.persist(1);
      cluster.notifyOldestDurableWrite(1);
    }
    expect(cluster.node(1).core?.role).toBe('leader');
    expect(cluster.node(1).core?.term).toBe(1);
  });

  it('gives voters a full timeout, starting when the vote requests are sent', () => {
    const cluster = smallCluster(configurationOfSize(3));
    tick(cluster, 1, ELECTION_TIMEOUT_TICKS);
    while (cluster.wire.length > 0) cluster.deliver(0);
    expect(cluster.node(1).core?.role).toBe('candidate');
    tick(cluster, 1, ELECTION_TIMEOUT_TICKS - 1);
    cluster.flushDisk(1);
    tick(cluster, 1, ELECTION_TIMEOUT_TICKS - 1);
    stabilize(cluster);
    expect(cluster.node(1).core).toMatchObject({ role: 'leader', term: 1 });
  });

  it('makes a learner forget an unresponsive leader, so that it stops forwarding reads to it', () => {
    const cluster = smallCluster(configurationWith({ voters: [1, 2, 3], learners: [4] }));
    elect(cluster, 1);
    expect(cluster.node(4).core?.leader).toBe(1);
    tick(cluster, 4, ELECTION_TIMEOUT_TICKS);
    expect(cluster.node(4).core).toMatchObject({ role: 'follower', leader: 0 });
    const read = cluster.read(4);
    expect(cluster.node(4).readResults.get(read)).toBe(-1);
  });

  it('makes a pre-candidate abandon its campaign when it grants a vote', () => {
    const cluster = smallCluster(configurationOfSize(3));
    tick(cluster, 1, ELECTION_TIMEOUT_TICKS);
    cluster.partitions.add('2->1').add('3->1');
    while (cluster.wire.length > 0) cluster.deliver(0);
    // Node 2 is in term 1 but has not voted, and is a pre-candidate when node 1's vote request arrives.
    const vote = { kind: 'vote', from: 1, to: 2, term: 1, lastIndex: 0, lastTerm: 0, transfer: false } as const;
    const refusal = {
      kind: 'preVoteReply',
      from: 3,
      to: 2,
      term: 1,
      granted: false,
      directoryId: 0,
      cannotVote: false,
    } as const;
    cluster.step(2, { kind: 'receive', message: refusal });
    stabilize(cluster);
    tick(cluster, 2, ELECTION_TIMEOUT_TICKS);
    expect(cluster.node(2).core?.role).toBe('preCandidate');
    cluster.step(2, { kind: 'receive', message: vote });
    expect(cluster.node(2).core).toMatchObject({ role: 'follower', vote: 1 });
  });
});

/** See docs/internals/raft-reference.md, "Election timer resets". */
describe('a rejected vote request with a higher term', () => {
  /** Node 1 leads, and only the `lagging` nodes lack its last entry. */
  function clusterWithLaggingNodes(size: number, lagging: readonly number[]): CoreCluster {
    const cluster = smallCluster(configurationOfSize(size));
    elect(cluster, 1);
    cluster.propose(1, 'x');
    stabilize(cluster, ({ to }) => lagging.includes(to));
    return cluster;
  }

  /** Node 3, which cannot win, times out twice per timeout of node 2. Returns the ticks until node 2 leads. */
  function ticksUntilNode2Leads(cluster: CoreCluster): number {
    for (let ticks = 1; ticks <= 20 * ELECTION_TIMEOUT_TICKS; ticks++) {
      tick(cluster, 2);
      stabilize(cluster);
      if (coreOf(cluster, 2).role === 'leader') return ticks;
      tick(cluster, 3, 2);
      stabilize(cluster);
    }
    return Infinity;
  }

  it('is never sent by a node that cannot win, however often it times out', () => {
    const cluster = clusterWithLaggingNodes(3, [3]);
    cluster.crash(1);
    expect(ticksUntilNode2Leads(cluster)).toBe(ELECTION_TIMEOUT_TICKS);
  });

  it('would postpone the election forever without PreVote', () => {
    const cluster = clusterWithLaggingNodes(3, [3]);
    cluster.crash(1);
    // Node 3 requests votes just before node 2 would, and again before each new timeout ends.
    cluster.step(2, { kind: 'linkLost', peer: 1 });
    cluster.skipsPreVote = true;
    tick(cluster, 3, ELECTION_TIMEOUT_TICKS);
    stabilize(cluster);
    expect(ticksUntilNode2Leads(cluster)).toBe(Infinity);
  });

  it('resets the timer, but comes from a candidate that can win without this node', () => {
    const cluster = clusterWithLaggingNodes(5, [3, 4, 5]);
    crash(cluster, 1);
    const rejecting = coreOf(cluster, 2);
    const timeoutBefore = rejecting.electionTimeout;
    tick(cluster, 3);
    stabilize(cluster, ({ kind, to }) => to === 2 && kind !== 'vote');
    expect(rejecting).toMatchObject({ term: 2, vote: 0, electionTimeout: ELECTION_TIMEOUT_TICKS });
    expect(timeoutBefore).toBeLessThan(ELECTION_TIMEOUT_TICKS);
    expect(coreOf(cluster, 3)).toMatchObject({ role: 'leader', term: 2 });
  });

  it('costs one timeout after a forced transfer to a node that cannot win', () => {
    const cluster = clusterWithLaggingNodes(3, [3]);
    cluster.step(1, { kind: 'transferLeadership', to: 3, reason: 'requested', force: true });
    tick(cluster, 2, ELECTION_TIMEOUT_TICKS - 1);
    stabilize(cluster, ({ kind }) => kind === 'append');
    expect(coreOf(cluster, 2)).toMatchObject({ term: 2, vote: 0 });
    expect(ticksUntilNode2Leads(cluster)).toBe(ELECTION_TIMEOUT_TICKS);
  });
});
