import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import {
  diskBytes,
  fill,
  findLogLines,
  findMismatches,
  listFilesRecursively,
  localItemsOf,
} from '../support/stored-data.ts';

/**
 * A log many times the size of the store is compacted under load. What remains takes bounded disk space and restores
 * the same state on every node. The benchmark `snapshots` measures the effect on latency.
 */
const MIB = 1024 * 1024;
const NODES = [1, 2, 3];
const mib = (bytes: number) => Math.round(bytes / MIB);

async function restartAll(cluster: Cluster): Promise<void> {
  await Promise.all(NODES.map((id) => cluster.kill(id)));
  await Promise.all(NODES.map((id) => cluster.start(id)));
  await Promise.all(NODES.map((id) => cluster.serving(id)));
}

describe('a log of many times the size of the store', () => {
  const KEYS = 300;
  const VALUE_BYTES = 8 * 1024;
  /** A node keeps 16 MiB of log before its snapshot, so these sets must add up to more. */
  const SETS = 13_000;
  /** The retained tail may straddle two segments, and the next segment is preallocated. */
  const SEGMENTS_MAX = 3;
  let cluster: Cluster;
  showLogOfFailure(() => cluster);
  beforeAll(async () => {
    cluster = await startCluster({ settings: { walSegmentBytes: 32 * MIB, snapshotLogBytes: 2 * MIB } });
  });
  afterAll(() => cluster?.stop());

  it('is compacted while it is written, and a restart reads the rest', async () => {
    const values = Array.from({ length: 10 }, (_, i) => String(i).repeat(VALUE_BYTES));
    const expected = new Map<string, string>();
    const itemOf = (i: number) => ({ key: `compact.${i % KEYS}`, value: values[i % 7] ?? '' });
    const ports = NODES.map((id) => cluster.node(id).clientPort);
    await fill(ports, SETS, itemOf);
    // Pipelines of several clients overtake each other, so the last round goes through one after the other.
    for (let i = 0; i < KEYS; i++) expected.set(`compact.${i}`, `${i} ${values[i % 10]}`);
    await fill(ports, KEYS, (i) => ({ key: `compact.${i}`, value: expected.get(`compact.${i}`) ?? '' }));
    await cluster.caughtUp();
    const snapshotsOf = (id: number) =>
      findLogLines(cluster, 'took a snapshot').filter(({ node }) => node === id).length;
    for (const id of NODES) {
      // The last snapshot may still be in progress.
      await until(`node ${id} to compact its log`, async () => {
        const segments = listFilesRecursively(join(cluster.directory(id), 'wal')).length;
        const firstLogIndex = (await cluster.status(id))?.firstLogIndex ?? 0;
        return (snapshotsOf(id) > 1 && segments <= SEGMENTS_MAX && firstLogIndex > 1) || undefined;
      });
    }
    const held = await localItemsOf(cluster, 1);
    expect(held).toHaveLength(KEYS);
    await restartAll(cluster);
    for (const id of NODES) {
      expect(await findMismatches(cluster, id, expected)).toEqual([]);
      expect(await localItemsOf(cluster, id)).toEqual(held);
    }
  });

  it('is replaced by a snapshot for a node that missed entries that were compacted', async () => {
    const [away = 0] = await cluster.followers();
    const before = cluster.lines().length;
    await cluster.kill(away);
    const stays = NODES.filter((id) => id !== away);
    const ports = stays.map((id) => cluster.node(id).clientPort);
    const value = 'w'.repeat(VALUE_BYTES);
    const appliedBefore = Math.max(
      ...(await Promise.all(stays.map((id) => cluster.status(id)))).map((s) => s?.lastLogIndex ?? 0),
    );
    for (let round = 0; ; round++) {
      await fill(ports, 3_000, (i) => ({ key: `compact.${i % KEYS}`, value: `${round} ${value}` }));
      const statuses = await Promise.all(stays.map((id) => cluster.status(id)));
      if (statuses.every((status) => (status?.firstLogIndex ?? 0) > appliedBefore + 1)) break;
    }
    await cluster.start(away);
    await cluster.serving(away);
    await cluster.caughtUp();
    expect(await localItemsOf(cluster, away)).toEqual(await localItemsOf(cluster, stays[0] ?? 0));
    expect(findLogLines(cluster, 'fetching a snapshot from the leader', before).map(({ node }) => node)).toContain(
      away,
    );
    expect((await cluster.status(away))?.firstLogIndex).toBeGreaterThan(appliedBefore);
  });

  it('is replaced by a snapshot for a node whose disk was wiped', async () => {
    const [wiped = 0, other = 0] = await cluster.followers();
    const before = cluster.lines().length;
    await cluster.kill(wiped);
    rmSync(cluster.directory(wiped), { recursive: true });
    await cluster.start(wiped);
    await cluster.serving(wiped);
    await until('the wiped node to vote again', async () => {
      const status = await cluster.status(wiped);
      return (status?.lifecycle === 'normal' && status.voters.includes(wiped)) || undefined;
    });
    await cluster.caughtUp();
    expect(findLogLines(cluster, 'fetching a snapshot from the leader', before).map(({ node }) => node)).toContain(
      wiped,
    );
    expect(await localItemsOf(cluster, wiped)).toEqual(await localItemsOf(cluster, other));
  });
});

describe('a store of many keys that are overwritten repeatedly', () => {
  const KEYS = 20_000;
  const VALUE_BYTES = 1_000;
  /** Each round overwrites all keys, which adds 20 MiB of log. */
  const ROUNDS = 16;
  /** Five segments of 32 MiB and three snapshots. Without compaction, the log alone would take over 320 MiB. */
  const DISK_MIB_MAX = 230;
  let cluster: Cluster;
  showLogOfFailure(() => cluster);
  beforeAll(async () => {
    cluster = await startCluster({ settings: { snapshotLogBytes: 16 * MIB } });
  });
  afterAll(() => cluster?.stop());

  it('takes bounded disk space, and survives a restart', async () => {
    const ports = NODES.map((id) => cluster.node(id).clientPort);
    const itemIn = (round: number) => (i: number) => ({ key: `key${i}`, value: `${round} ${i}`.padEnd(VALUE_BYTES) });
    let peakMib = 0;
    for (let round = 1; round <= ROUNDS; round++) {
      await fill(ports, KEYS, itemIn(round));
      peakMib = Math.max(peakMib, ...NODES.map((id) => mib(diskBytes(cluster.directory(id)))));
      // Otherwise the peak would depend on how fast snapshots are compared with writes.
      await cluster.caughtUp();
      for (const id of NODES) {
        await until(
          'the snapshot to finish',
          async () => (await cluster.status(id))?.snapshotting === false || undefined,
        );
      }
    }
    console.log(`at most ${peakMib} MiB on disk; ${findLogLines(cluster, 'took a snapshot').length} snapshots`);
    expect(peakMib).toBeLessThan(DISK_MIB_MAX);
    await restartAll(cluster);
    const expected = new Map(
      Array.from({ length: KEYS }, (_, i) => itemIn(ROUNDS)(i)).map(({ key, value }) => [key, value]),
    );
    for (const id of NODES) {
      expect(await findMismatches(cluster, id, expected)).toEqual([]);
      expect((await cluster.status(id))?.items).toBe(KEYS);
    }
  });
});
