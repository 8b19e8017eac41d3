import { describe, expect, it } from 'vitest';
import { sealEntry } from '../../src/raft/state/entry.ts';
import { createProposal } from '../../src/scenario/cluster-node.ts';
import {
  configurationOfSize,
  elect,
  HEARTBEAT_INTERVAL_TICKS,
  smallCluster,
  stabilize,
  tick,
} from './small-cluster.ts';

describe('replication', () => {
  it('recovers from a lost append even while reads keep starting heartbeat rounds', () => {
    const cluster = smallCluster(configurationOfSize(5));
    elect(cluster, 1);
    cluster.propose(1, 'x');
    stabilize(cluster, ({ kind, to }) => kind === 'append' && to === 5);
    for (let i = 0; i < 4 * HEARTBEAT_INTERVAL_TICKS; i++) {
      cluster.read(1);
      tick(cluster, 1);
      stabilize(cluster);
    }
    expect(cluster.node(5).core?.log.commitIndex).toBe(2);
  });

  it('reads evicted entries from disk, one append at a time', () => {
    const cluster = smallCluster(configurationOfSize(3), { cacheBytesMax: 0, appendBytesMax: 60 });
    elect(cluster, 1);
    cluster.crash(3);
    for (const payload of ['a', 'b', 'c', 'd', 'e', 'f']) {
      cluster.propose(1, payload);
      stabilize(cluster);
    }
    expect(cluster.node(1).core?.log.firstCachedIndex).toBe(8);
    cluster.start(3);
    cluster.step(1, { kind: 'linkUp', peer: 3 });
    expect(cluster.node(1).readBacks).toEqual([{ peer: 3, fromIndex: 2, bytesMax: 60 }]);
    stabilize(cluster);
    expect(cluster.node(3).core?.log).toMatchObject({ lastIndex: 7, persistedIndex: 7, commitIndex: 7 });
  });

  it('caches entries that a connected follower lacks, and evicts most of those that all connected followers have', () => {
    const limits = { cacheBytesMax: 100_000_000, flow: { inflightMessagesMax: 8, inflightBytesMax: 100_000_000 } };
    const cluster = smallCluster(configurationOfSize(3), limits);
    elect(cluster, 1);
    const firstCachedAfterWrites = () => {
      for (let i = 0; i < 5; i++) {
        cluster.propose(1, 'x'.repeat(500_000));
        stabilize(cluster, ({ kind, to }) => kind === 'append' && to === 3);
      }
      return cluster.node(1).core?.log.firstCachedIndex;
    };
    expect(firstCachedAfterWrites()).toBe(2);
    cluster.step(1, { kind: 'linkLost', peer: 3 });
    expect(firstCachedAfterWrites()).toBeGreaterThan(7);
  });

  it('discards entries read from disk before a truncation, which may be from another leader', () => {
    const cluster = smallCluster(configurationOfSize(3), { cacheBytesMax: 0 });
    elect(cluster, 1);
    cluster.crash(3);
    cluster.propose(1, 'x');
    stabilize(cluster);
    cluster.start(3);
    cluster.step(1, { kind: 'linkUp', peer: 3 });
    const [readBack] = cluster.node(1).readBacks.splice(0);
    expect(readBack).toMatchObject({ peer: 3, fromIndex: 2 });
    const foreign = sealEntry(createProposal('foreign'), 'data', 0, 2);
    const effects = cluster.step(1, { kind: 'readBack', peer: 3, entries: [foreign] });
    expect(effects).toMatchObject({ sendNow: [], readBacks: [{ peer: 3, fromIndex: 2 }] });
    stabilize(cluster);
    expect(cluster.node(3).core?.log.commitIndex).toBe(2);
  });

  it('respects the limit on in-flight appends', () => {
    const cluster = smallCluster(configurationOfSize(3), {
      flow: { inflightMessagesMax: 2, inflightBytesMax: 10_000 },
    });
    elect(cluster, 1);
    for (const payload of ['a', 'b', 'c', 'd']) cluster.propose(1, payload);
    const sentTo2 = () => cluster.wire.filter(({ kind, to }) => kind === 'append' && to === 2).length;
    expect(sentTo2()).toBe(2);
    stabilize(cluster);
    expect(cluster.node(2).core?.log.commitIndex).toBe(5);
  });

  it('limits the disk backlog of a follower to the in-flight limit, even across repeated reconnects', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    for (let i = 0; i < 200; i++) {
      cluster.propose(1, 'x'.repeat(500));
      if (i % 20 === 19) {
        for (const kind of ['linkLost', 'linkUp'] as const) cluster.step(1, { kind, peer: 3 });
      }
      tick(cluster, 1);
      stabilize(cluster, undefined, (id) => id !== 3);
    }
    const { log } = cluster.node(3).core ?? {};
    expect(cluster.node(1).core?.log.commitIndex).toBe(201);
    // The limit of 10,000 bytes, plus one append and the per-entry overhead.
    expect(log?.unpersistedBytes).toBeLessThan(15_000);
    stabilize(cluster);
    expect(log).toMatchObject({ persistedIndex: 201, unpersistedBytes: 0 });
  });
});
