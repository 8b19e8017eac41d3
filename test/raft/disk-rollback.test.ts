import { describe, expect, it } from 'vitest';
import type { Message } from '../../src/raft/state/types.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import { SimulatedDisk } from '../../src/scenario/simulated-disk.ts';
import { configurationOfSize, coreOf, crash, elect, restart, smallCluster, stabilize, tick } from './small-cluster.ts';

/** In all these tests, node 1 ends up as the leader, and node 3 is the follower that reconnects. */
function clusterWithLeader(leader = 1): CoreCluster {
  const cluster = smallCluster(configurationOfSize(3));
  elect(cluster, leader);
  return cluster;
}

function write(cluster: CoreCluster, ...payloads: string[]): void {
  for (const payload of payloads) cluster.propose(1, payload);
  stabilize(cluster);
}

/** Copies the disk of node 3. Returns a function that crashes the node and puts the copy back. */
function copyDisk(cluster: CoreCluster): () => void {
  const { disk } = cluster.node(3);
  const copy = Object.assign(new SimulatedDisk(), disk, { entries: [...disk.entries] });
  return () => {
    crash(cluster, 3);
    disk.restore(copy);
  };
}

/** Returns the list to which the leader's reports of lost entries are added from now on. */
function recordReports(cluster: CoreCluster): unknown[] {
  const reports: unknown[] = [];
  const step = cluster.step.bind(cluster);
  cluster.step = (id, input) => {
    const effects = step(id, input);
    if (effects?.lostEntries) reports.push(effects.lostEntries);
    return effects;
  };
  return reports;
}

function compactLeaderLog(cluster: CoreCluster): void {
  const { lastIndex } = coreOf(cluster, 1).log;
  cluster.snapshot(1, lastIndex);
  expect(coreOf(cluster, 1).log.snapshotIndex).toBe(lastIndex);
}

function expectRepaired(cluster: CoreCluster): void {
  const { lastIndex, lastTerm } = coreOf(cluster, 1).log;
  expect(coreOf(cluster, 3).log).toMatchObject({ persistedIndex: lastIndex, commitIndex: lastIndex, lastTerm });
}

describe('a follower whose disk was rolled back', () => {
  it('is repaired when it reconnects, without a tick or a write, and is reported once', () => {
    const cluster = clusterWithLeader();
    const rollBack = copyDisk(cluster);
    write(cluster, 'a', 'b');
    rollBack();
    const reports = recordReports(cluster);
    restart(cluster, 3);
    stabilize(cluster);
    expectRepaired(cluster);
    crash(cluster, 3);
    restart(cluster, 3);
    stabilize(cluster);
    expect(reports).toEqual([{ peer: 3, acknowledgedIndex: 3 }]);
  });

  it('is reported even if its first connection breaks before it responds', () => {
    const cluster = clusterWithLeader();
    const rollBack = copyDisk(cluster);
    write(cluster, 'a', 'b');
    rollBack();
    const reports = recordReports(cluster);
    restart(cluster, 3);
    stabilize(cluster, () => true);
    crash(cluster, 3);
    restart(cluster, 3);
    stabilize(cluster);
    expectRepaired(cluster);
    expect(reports).toEqual([{ peer: 3, acknowledgedIndex: 3 }]);
  });

  it.each([
    ['all that it had acknowledged', []],
    ['more than it had acknowledged', ['c']],
  ])('gets a snapshot if the leader has compacted %s', (_, laterPayloads) => {
    const cluster = clusterWithLeader();
    const rollBack = copyDisk(cluster);
    write(cluster, 'a', 'b');
    rollBack();
    write(cluster, ...laterPayloads);
    compactLeaderLog(cluster);
    const reports = recordReports(cluster);
    restart(cluster, 3);
    stabilize(cluster);
    expectRepaired(cluster);
    expect(reports).toEqual([{ peer: 3, acknowledgedIndex: 3 }]);
  });

  it.each(['before', 'after'])('commits no stale entry on a heartbeat sent just %s the leader sees it', (when) => {
    const cluster = clusterWithLeader(3);
    cluster.propose(3, 'never committed');
    stabilize(cluster, () => true);
    const rollBack = copyDisk(cluster);
    crash(cluster, 3);
    elect(cluster, 1);
    restart(cluster, 3);
    write(cluster, 'a');
    rollBack();
    cluster.start(3);
    expect(coreOf(cluster, 3).log.termAt(2)).toBe(1);
    if (when === 'after') cluster.step(1, { kind: 'linkUp', peer: 3 });
    tick(cluster, 1, coreOf(cluster, 1).options.heartbeatIntervalTicks);
    stabilize(cluster, ({ kind }) => kind === 'append');
    expect(coreOf(cluster, 3).leader).toBe(1);
    expect(coreOf(cluster, 3).log.commitIndex).toBeLessThan(2);
    if (when === 'before') cluster.step(1, { kind: 'linkUp', peer: 3 });
    tick(cluster, 1, coreOf(cluster, 1).options.heartbeatIntervalTicks);
    stabilize(cluster);
    expectRepaired(cluster);
  });

  it('is not told to campaign until it has been repaired', () => {
    const cluster = clusterWithLeader();
    const rollBack = copyDisk(cluster);
    write(cluster, 'a', 'b');
    rollBack();
    restart(cluster, 3);
    cluster.step(1, { kind: 'transferLeadership', to: 3, reason: 'requested' });
    expect(cluster.wire.map(({ kind }) => kind)).not.toContain('timeoutNow');
    stabilize(cluster);
    expect(cluster.leader()?.id).toBe(3);
  });
});

describe('a follower that reconnects with its data', () => {
  it.each([1, 3])('is sent only the entry that it missed, and is not reported, after %i connections', (count) => {
    const cluster = clusterWithLeader();
    write(cluster, 'a', 'b');
    crash(cluster, 3);
    write(cluster, 'c');
    const reports = recordReports(cluster);
    for (let broken = 1; broken < count; broken++) {
      restart(cluster, 3);
      stabilize(cluster, () => true);
      crash(cluster, 3);
    }
    restart(cluster, 3);
    const sent = new Set<Message>();
    stabilize(cluster, (message) => {
      sent.add(message);
      return false;
    });
    const entries = [...sent].flatMap((message) => (message.kind === 'append' ? message.entries : []));
    expect({ indexes: entries.map(({ index }) => index), reports }).toEqual({ indexes: [4], reports: [] });
    expectRepaired(cluster);
  });

  it('is not reported if it needs a snapshot', () => {
    const cluster = clusterWithLeader();
    write(cluster, 'a');
    crash(cluster, 3);
    write(cluster, 'b', 'c');
    compactLeaderLog(cluster);
    const reports = recordReports(cluster);
    restart(cluster, 3);
    stabilize(cluster);
    expectRepaired(cluster);
    expect(reports).toEqual([]);
  });
});
