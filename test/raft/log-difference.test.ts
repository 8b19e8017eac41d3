import { describe, expect, it } from 'vitest';
import { ENTRY_HEADER_BYTES, readEntry, sealEntry } from '../../src/raft/state/entry.ts';
import type { NodeId } from '../../src/raft/state/types.ts';
import { createProposal } from '../../src/scenario/cluster-node.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import { configurationOfSize, crash, elect, restart, smallCluster, stabilize, tick } from './small-cluster.ts';

/** A cluster whose logs are identical, except that the last entry on node `odd` has a different previous digest. */
function withAnotherLog(voters: number, odd: NodeId): CoreCluster {
  const cluster = smallCluster(configurationOfSize(voters));
  elect(cluster, 1);
  cluster.propose(1, 'x');
  stabilize(cluster);
  crash(cluster, odd);
  const { entries } = cluster.node(odd).disk;
  const bytes = Buffer.from(entries.at(-1)?.bytes ?? []);
  bytes.writeUInt32LE(bytes.readUInt32LE(ENTRY_HEADER_BYTES - 4) ^ 1, ENTRY_HEADER_BYTES - 4);
  entries.splice(-1, 1, readEntry(bytes, 0));
  cluster.checks.logsMayDiffer = true;
  restart(cluster, odd);
  stabilize(cluster);
  return cluster;
}

function pass(cluster: CoreCluster, ticks: number): void {
  for (let i = 0; i < ticks; i++) {
    for (const id of cluster.nodes.keys()) tick(cluster, id);
    stabilize(cluster);
  }
}

const differenceOf = (cluster: CoreCluster, id: NodeId) => cluster.node(id).core?.difference ?? null;

/** Sends node 3 a forged append whose digest does not match its log. */
function forgeDifference(cluster: CoreCluster, from: NodeId, term: number): void {
  const envelope = { from, to: 3, term };
  const append = { kind: 'append', ...envelope, prevIndex: 2, prevTerm: 1, commitIndex: 2 } as const;
  const entries = [sealEntry(createProposal('forged'), 'data', term, 3, 12345)];
  cluster.step(3, { kind: 'receive', message: { ...append, entries } });
}

describe('a log divergence claimed by a forged message', () => {
  it.each([
    ['the leader', 1, 1],
    ['a leader of a later term', 2, 2],
  ] as const)('is cleared when the sender impersonating %s disconnects', (_, from, term) => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.propose(1, 'x');
    stabilize(cluster);
    cluster.checks.logsMayDiffer = true;
    forgeDifference(cluster, from, term);
    expect(differenceOf(cluster, 3)).toMatchObject({ leader: from });
    cluster.step(3, { kind: 'linkLost', peer: from });
    pass(cluster, 60);
    cluster.propose(cluster.leader()?.id ?? 0, 'y');
    stabilize(cluster);
    expect(differenceOf(cluster, 3)).toBe(null);
    expect(cluster.node(3).core?.log.commitIndex).toBe(cluster.leader()?.log.lastIndex);
  });
});

describe('a diverged log', () => {
  it('is detected at the next entry, and its node stops acknowledging', () => {
    const cluster = withAnotherLog(3, 3);
    cluster.propose(1, 'y');
    stabilize(cluster);
    expect(differenceOf(cluster, 3)).toEqual({ leader: 1, term: 1, index: 3 });
    expect(cluster.node(3).core?.log).toMatchObject({ lastIndex: 2, commitIndex: 2 });
    expect(cluster.node(3).core?.leader).toBe(0);
    expect(cluster.node(1).core?.leading?.progress.get(3)?.matchIndex).toBe(2);
    expect(cluster.node(2).core?.log.commitIndex).toBe(3);
  });

  it('on the leader makes the followers elect a new leader, leaving only the old one diverged', () => {
    const cluster = withAnotherLog(3, 1);
    elect(cluster, 1);
    expect(cluster.node(1).core?.role).toBe('leader');
    for (const id of [2, 3]) expect(differenceOf(cluster, id)).toMatchObject({ leader: 1 });
    pass(cluster, 60);
    expect(differenceOf(cluster, 1)).not.toBe(null);
    for (const id of [2, 3]) expect(differenceOf(cluster, id)).toBe(null);
    const leader = cluster.leader()?.id ?? 0;
    expect([2, 3]).toContain(leader);
    cluster.propose(leader, 'z');
    stabilize(cluster);
    for (const id of [2, 3]) expect(cluster.node(id).core?.log.commitIndex).toBe(cluster.leader()?.log.lastIndex);
  });

  it('halts a two-node cluster, which has no majority to decide which log is correct', () => {
    const cluster = withAnotherLog(2, 2);
    cluster.propose(1, 'y');
    pass(cluster, 100);
    for (const id of [1, 2]) expect(cluster.node(id).core?.log.commitIndex).toBe(2);
  });

  it('is detected when an existing entry is received again with different content', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.propose(1, 'x');
    stabilize(cluster);
    cluster.checks.logsMayDiffer = true;
    const other = sealEntry(createProposal('y'), 'data', 1, 2, cluster.node(1).core?.log.digestAt(1));
    const place = { prevIndex: 1, prevTerm: 1, commitIndex: 2 };
    const effects = cluster.step(3, {
      kind: 'receive',
      message: { kind: 'append', from: 1, to: 3, term: 1, ...place, entries: [other] },
    });
    expect(effects?.difference).toEqual({ leader: 1, term: 1, index: 3 });
    expect(effects?.sendAfterPersist).toEqual([]);
  });
});
