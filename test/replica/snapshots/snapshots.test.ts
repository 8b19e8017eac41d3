import { dirname } from 'node:path';
import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { SnapshotLoader } from '../../../src/kv/snapshot.ts';
import type { StateMachine } from '../../../src/kv/state-machine.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import type { ReplicaLimits } from '../../../src/replica/limits.ts';
import type { Backup } from '../../../src/replica/replica.ts';
import { openSnapshots } from '../../../src/storage/snapshots/files.ts';
import { SNAPSHOT_TRAILER_BYTES } from '../../../src/storage/snapshots/format.ts';
import { readSnapshotFile, readSnapshotHead } from '../../../src/storage/snapshots/reader.ts';
import { type DiskOperation, MemoryDisk } from '../../support/memory-disk.ts';
import { withSlashes } from '../../support/platform.ts';
import { seededRandom } from '../../support/random.ts';
import { SWEEP_STRIDE, sampleOf } from '../../support/sweep.ts';
import { QUOTA_EXCEEDED } from '../../support/system-error.ts';
import { addressOf, Cluster, ELECTION_MS, TIMING } from '../cluster.ts';
import { microtasks, type Request } from '../support.ts';

/** Tests taking, transferring and installing snapshots with complete replicas. */

/** Limits that cause a snapshot about every thirty writes, written and transferred in several chunks. */
const SMALL: Partial<ReplicaLimits> = {
  ...{ snapshotLogBytes: 4000, logTailBytes: 0, snapshotChunkBytes: 512 },
  ...{ transferChunkBytes: 512, transferChunksMax: 2 },
};
const BULK_KIND = { read: 1, piece: 2 };
/** Size of the header that precedes a chunk's bytes. */
const BULK_HEAD_BYTES = 36;
const SNAPSHOTS = '/data/node/snapshots';

const start = ({ nodes = 3, ...limits }: Partial<ReplicaLimits> & { readonly nodes?: number } = {}) =>
  Cluster.start({ nodes, limits: { ...SMALL, ...limits } });
const hashOf = (cluster: Cluster, id: number) => cluster.replica(id).stateMachine.hash();
const firstIndexOf = (cluster: Cluster, id: number) => cluster.replica(id).status().firstLogIndex;
const filesOf = (cluster: Cluster, id: number) =>
  cluster
    .node(id)
    .disk.paths()
    .filter((path) => path.startsWith(SNAPSHOTS));
const isSnapshotBegun = (path: string) => path.startsWith(SNAPSHOTS) && path.endsWith('.tmp');
const running = (cluster: Cluster) => cluster.ids.filter((id) => cluster.node(id).alive);

let written = 0;

/** Performs `count` writes, each in its own entry. */
async function write(cluster: Cluster, id: number, count: number, bytes = 100): Promise<Request[]> {
  const requests: Request[] = [];
  for (let i = 0; i < count; i++) {
    requests.push(cluster.set(id, `k${written % 23}`, `${written++}-${'v'.repeat(bytes)}`));
    await cluster.waitUntilIdle();
  }
  return requests;
}

/** Keeps node 3 offline until it can catch up only through a snapshot. */
async function leaveBehind(cluster: Cluster, bytes = 100): Promise<void> {
  const { lastLogIndex } = cluster.replica(3).status();
  cluster.isolate(3);
  do await write(cluster, cluster.leader(), 10, bytes);
  while (firstIndexOf(cluster, cluster.leader()) <= lastLogIndex + 1);
}

function expectSame(cluster: Cluster): void {
  const ids = running(cluster);
  expect(ids.map((id) => [id, hashOf(cluster, id)])).toEqual(ids.map((id) => [id, hashOf(cluster, cluster.leader())]));
  expect(cluster.ids.flatMap((id) => cluster.node(id).fatal)).toEqual([]);
}

/** Delivers one snapshot frame in `direction` and runs its effects, holding any further snapshot frames. */
async function passOne(cluster: Cluster, direction: string): Promise<void> {
  const { network } = cluster;
  network.heldBulk.delete(direction);
  network.deliver();
  network.heldBulk.add(direction);
  await cluster.waitUntilIdle();
}

/** Records the offsets of the chunks sent from now on. */
function piecesSent(cluster: Cluster): number[] {
  const offsets: number[] = [];
  cluster.network.admitsBulk = (_from, _to, bytes) => {
    if (bytes[0] === BULK_KIND.piece) offsets.push(bytes.readUInt32LE(20));
    return true;
  };
  return offsets;
}

/** Crashes the node at its nth disk operation from now, which never completes. */
function killAt(cluster: Cluster, id: number, operation: number, matches = (_: DiskOperation) => true): () => boolean {
  const { disk } = cluster.node(id);
  const { schedule } = disk;
  let left = operation;
  disk.schedule = (operation, complete) => {
    if (left > 0 && matches(operation) && --left === 0) {
      disk.schedule = schedule;
      queueMicrotask(() => cluster.kill(id));
    } else schedule(operation, complete);
  };
  return () => {
    disk.schedule = schedule;
    return left === 0;
  };
}

interface Hold {
  readonly waiting: (() => void)[];
  readonly release: () => void;
}

/** Holds the node's matching disk operations until they are released. */
function holdBack(cluster: Cluster, id: number, matches: (operation: DiskOperation) => boolean): Hold {
  const { disk } = cluster.node(id);
  const waiting: (() => void)[] = [];
  let held = true;
  const { schedule } = disk;
  disk.schedule = (operation, complete) => {
    if (held && matches(operation)) waiting.push(complete);
    else schedule(operation, complete);
  };
  return {
    waiting,
    release() {
      held = false;
      for (const complete of waiting.splice(0)) complete();
    },
  };
}

describe('a follower that was offline for too long', { tags: 'long' }, () => {
  it('receives a snapshot, continues with the later entries, and matches the leader', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const before = firstIndexOf(cluster, 1);
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThanOrEqual(before);
    expectSame(cluster);
    const [request] = await write(cluster, 3, 1);
    expect(request?.outcomes).toEqual(['stored']);
    await cluster.run(TIMING.heartbeatIntervalMs);
    expectSame(cluster);
    cluster.kill(1);
    cluster.kill(2);
    await cluster.restart(2);
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
  });

  it('resumes the transfer whichever chunk was in flight when the snapshot connection was lost', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const size = cluster.replica(1).status().snapshotBytes;
    const pieces = Math.ceil(size / 512);
    cluster.network.heldBulk.add('1>3');
    const offsets = piecesSent(cluster);
    cluster.rejoin(3);
    await cluster.run(100);
    for (let i = 0; i < pieces; i++) {
      await passOne(cluster, '1>3');
      cluster.network.partitionBulk(3, 1);
      cluster.network.healBulk(3, 1);
      await cluster.waitUntilIdle();
    }
    expectSame(cluster);
    // Each chunk arrived once, and at most two more had been sent ahead each time.
    expect(pieces).toBeGreaterThan(4);
    expect(offsets.length).toBeLessThanOrEqual(3 * pieces);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
  });

  it('resumes the transfer after losing all contact with the leader', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    cluster.network.heldBulk.add('1>3');
    cluster.rejoin(3);
    await cluster.run(100);
    for (let i = 0; i < 3; i++) await passOne(cluster, '1>3');
    cluster.isolate(3);
    await cluster.run(100);
    const offsets = piecesSent(cluster);
    cluster.network.heldBulk.clear();
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expect(Math.min(...offsets)).toBe(3 * 512);
    expectSame(cluster);
  });

  it('requests only the dropped chunks again, however slow its disk is', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const offsets: number[] = [];
    let dropped = 0;
    cluster.network.admitsBulk = (_from, _to, bytes) => {
      if (bytes[0] !== BULK_KIND.piece || bytes.length === BULK_HEAD_BYTES) return true;
      const offset = bytes.readUInt32LE(20);
      if (offset === 1024 && dropped++ === 0) return false;
      offsets.push(offset);
      return true;
    };
    const { disk } = cluster.node(3);
    const { schedule } = disk;
    let waiting: (() => void) | null = null;
    disk.schedule = (operation, complete) => {
      if (waiting === null && operation.kind === 'write' && operation.path.endsWith('.part')) waiting = complete;
      else schedule(operation, complete);
    };
    cluster.rejoin(3);
    await cluster.run(2 * ELECTION_MS);
    expect(offsets.length).toBeLessThanOrEqual(2);
    (waiting as (() => void) | null)?.();
    await cluster.run(2 * ELECTION_MS);
    expect(dropped).toBe(2);
    expectSame(cluster);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
  });

  it('fetches from the next leader if the leader changes during the transfer', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    cluster.network.heldBulk.add('1>3');
    cluster.rejoin(3);
    await cluster.run(100);
    for (let i = 0; i < 3; i++) await passOne(cluster, '1>3');
    cluster.kill(1);
    await cluster.run(2 * ELECTION_MS);
    expect(cluster.leader()).toBe(2);
    expectSame(cluster);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
    await cluster.restart(1);
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
  });

  it('keeps the leader from deleting the snapshot and the later entries while it is reading', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const { snapshotIndex } = cluster.replica(1).status();
    const offered = filesOf(cluster, 1);
    cluster.network.heldBulk.add('1>3');
    cluster.rejoin(3);
    await cluster.run(100);
    await passOne(cluster, '1>3');
    await write(cluster, 1, 80);
    expect(cluster.replica(1).status().snapshotIndex).toBeGreaterThan(snapshotIndex);
    expect(firstIndexOf(cluster, 1)).toBeLessThanOrEqual(snapshotIndex + 1);
    expect(filesOf(cluster, 1)).toEqual(expect.arrayContaining(offered));
    const offsets = piecesSent(cluster);
    cluster.network.heldBulk.clear();
    await cluster.run(200);
    expect(offsets).not.toContain(0);
    expectSame(cluster);
    // The snapshot is no longer being read.
    await cluster.run(10 * ELECTION_MS);
    expect(filesOf(cluster, 1)).toHaveLength(1);
    expect(firstIndexOf(cluster, 1)).toBeGreaterThan(snapshotIndex + 1);
  });

  it('needs no snapshot if the retained log tail is enough', async () => {
    const cluster = await start({ logTailBytes: 2000 });
    await write(cluster, 1, 60);
    cluster.isolate(3);
    const { lastLogIndex } = cluster.replica(3).status();
    const { snapshotIndex } = cluster.replica(1).status();
    do await write(cluster, 1, 1);
    while (cluster.replica(1).status().snapshotIndex === snapshotIndex);
    expect(firstIndexOf(cluster, 1)).toBeGreaterThan(1);
    const offsets = piecesSent(cluster);
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    const isKept = firstIndexOf(cluster, 1) <= lastLogIndex + 1;
    expect(offsets.length === 0).toBe(isKept);
    expect(cluster.replica(1).status().snapshotIndex - firstIndexOf(cluster, 1)).toBeGreaterThan(5);
    expectSame(cluster);
  });

  it('fails its own writes that the snapshot contains as overtaken, counts them once, and continues writing', async () => {
    const cluster = await start();
    cluster.set(1, 'n', '0');
    await cluster.waitUntilIdle();
    cluster.network.held.add('1>3');
    const overtaken = [cluster.incr(3, 'n'), cluster.incr(3, 'n')];
    await cluster.waitUntilIdle();
    expect(cluster.value(1, 'n')).toBe('2');
    await leaveBehind(cluster);
    cluster.network.held.clear();
    const later = cluster.incr(3, 'n');
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expect(overtaken.map(({ outcomes }) => outcomes)).toEqual([['failed: overtaken'], ['failed: overtaken']]);
    expect(cluster.metrics(3).writesOvertaken).toBe(2);
    expect(later.outcomes).toEqual(['3']);
    expect(cluster.value(3, 'n')).toBe('3');
    expect(cluster.replica(3).status().pendingWrites).toBe(0);
    expectSame(cluster);
  });

  it('discards entries that it was reading from its log when the snapshot superseded them', async () => {
    const cluster = await start({ logCacheBytesMax: 300 });
    await write(cluster, 1, 40);
    // It needs more entries after its newest snapshot than its cache holds.
    const behindSnapshot = () => cluster.replica(3).status().lastLogIndex - cluster.replica(3).status().snapshotIndex;
    while (behindSnapshot() < 6) await write(cluster, 1, 1);
    cluster.kill(3);
    await cluster.restart(3);
    const reads = holdBack(cluster, 3, ({ kind, path }) => kind === 'read' && path.startsWith('/data/node/wal'));
    await cluster.run(200);
    expect(reads.waiting).toHaveLength(1);
    await leaveBehind(cluster);
    const { snapshotIndex } = cluster.replica(1).status();
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expect(cluster.replica(3).status().appliedIndex).toBeGreaterThanOrEqual(snapshotIndex);
    reads.release();
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
    await write(cluster, 3, 3);
    await cluster.run(TIMING.heartbeatIntervalMs);
    expectSame(cluster);
  });

  it('cancels a snapshot of its own that was being written', async () => {
    const cluster = await start({ transferChunkBytes: 256 * 1024, transferChunksMax: 4 });
    // Write enough that the snapshot needs more than one file write.
    await write(cluster, 1, 30, 15_000);
    const own = holdBack(cluster, 3, ({ kind, path }) => kind === 'write' && isSnapshotBegun(path));
    while (own.waiting.length === 0) await write(cluster, 1, 1, 15_000);
    await leaveBehind(cluster, 15_000);
    expect(own.waiting).toHaveLength(1);
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
    own.release();
    await cluster.run(ELECTION_MS);
    expect(cluster.replica(3).status().snapshotting).toBe(false);
    expect(filesOf(cluster, 3)).toHaveLength(1);
    await write(cluster, 3, 3);
    await cluster.run(TIMING.heartbeatIntervalMs);
    expectSame(cluster);
    cluster.kill(3);
    await cluster.restart(3);
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
  });

  it('uses the received snapshot for a backup whose state it replaced', async () => {
    const cluster = await start({ transferChunkBytes: 256 * 1024, transferChunksMax: 4 });
    await write(cluster, 1, 30, 15_000);
    const own = holdBack(cluster, 3, ({ kind, path }) => kind === 'write' && path.endsWith('.backup'));
    const asked = cluster.replica(3).backup({ isStale: true });
    await cluster.waitUntilIdle();
    expect(own.waiting).toHaveLength(1);
    await leaveBehind(cluster, 15_000);
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    own.release();
    const backup = await asked;
    expect(backup.info.index).toBe(cluster.replica(3).status().snapshotIndex);
    backup.release();
  });

  it('can load the snapshot slowly, because the leader holds back newer snapshots and log compaction', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const { snapshotIndex } = cluster.replica(1).status();
    const loads = holdBack(cluster, 3, ({ kind, path }) => kind === 'read' && path.endsWith('.part'));
    cluster.rejoin(3);
    await cluster.run(200);
    expect(loads.waiting).toHaveLength(1);
    const offsets = piecesSent(cluster);
    for (let i = 0; i < 8; i++) {
      await cluster.run(1000);
      await write(cluster, 1, 10);
    }
    expect(cluster.replica(1).status().snapshotIndex).toBeGreaterThan(snapshotIndex);
    expect(firstIndexOf(cluster, 1)).toBeLessThanOrEqual(snapshotIndex + 1);
    loads.release();
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
    // Only one snapshot was ever sent.
    expect(offsets).not.toContain(0);
  });

  it('does not mistake the snapshot that it is loading for one of its own', async () => {
    const cluster = await start();
    const own = holdBack(cluster, 3, ({ kind, path }) => kind === 'write' && isSnapshotBegun(path));
    while (own.waiting.length === 0) await write(cluster, 1, 1);
    await leaveBehind(cluster);
    // The state is loaded during verification, before the file is renamed into place.
    const loads = holdBack(cluster, 3, ({ kind, path }) => kind === 'read' && path.endsWith('.part'));
    cluster.rejoin(3);
    await cluster.run(200);
    expect([own.waiting.length, loads.waiting.length]).toEqual([1, 1]);
    own.release();
    await cluster.run(200);
    const { core } = cluster.replica(3);
    expect(core.snapshot?.index ?? 0).toBeLessThanOrEqual(core.log.commitIndex);
    loads.release();
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
  });

  it('installs the snapshot after restarting from a crash at any point of the installation', async () => {
    const cluster = await start();
    let installs = 0;
    let deaths = 0;
    for (let operation = 1; operation < 60; operation += SWEEP_STRIDE) {
      await leaveBehind(cluster);
      const died = killAt(cluster, 3, operation);
      cluster.rejoin(3);
      await cluster.run(100);
      if (died()) deaths++;
      else cluster.kill(3);
      installs++;
      await cluster.restart(3);
      await cluster.run(ELECTION_MS);
      expect(cluster.replica(3).status().lifecycle).toBe('normal');
      expectSame(cluster);
      if (deaths < installs) break;
    }
    expect(deaths).toBeGreaterThan(sampleOf(15));
    expect(deaths).toBeLessThan(installs);
  });

  it('resets its WAL at startup if it crashed right after storing the snapshot', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const isStored = () => filesOf(cluster, 3).some((path) => path.endsWith('.snapshot'));
    const died = killAt(cluster, 3, 1, isStored);
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expect(died()).toBe(true);
    await cluster.restart(3);
    await write(cluster, cluster.leader(), 3);
    await cluster.run(ELECTION_MS);
    // A gap between the old entries and the new ones would show at the next startup.
    cluster.kill(3);
    await cluster.restart(3);
    expect(cluster.replica(3).status().lifecycle).toBe('normal');
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
  });

  it('waits until its disk has space for the snapshot', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    let full = 0;
    cluster.node(3).disk.fault = ({ kind, path }) => {
      if (kind !== 'write' || !path.endsWith('.part')) return null;
      full++;
      return 'ENOSPC';
    };
    cluster.rejoin(3);
    await cluster.run(5000);
    expect(full).toBeGreaterThanOrEqual(2);
    expect(full).toBeLessThanOrEqual(6);
    expect(filesOf(cluster, 3).filter((path) => path.endsWith('.part'))).toEqual([]);
    cluster.node(3).disk.fault = () => null;
    await cluster.run(2000);
    expectSame(cluster);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
  });

  it('catches up even if the snapshot file on the leader is corrupt', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    const path = filesOf(cluster, 1)[0] ?? '';
    cluster.node(1).disk.flipBit(path, 8 * 1000);
    cluster.rejoin(3);
    await cluster.run(10_000);
    expectSame(cluster);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
    const moved = cluster
      .node(1)
      .disk.paths()
      .filter((each) => each.startsWith('/data/node/damaged'));
    expect(moved).toHaveLength(1);
  });

  it('catches up even if the file on the leader is corrupt and its disk is full when it takes another', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    cluster.node(1).disk.flipBit(filesOf(cluster, 1)[0] ?? '', 8 * 1000);
    cluster.node(1).disk.failOnce(QUOTA_EXCEEDED, ({ kind, path }) => kind === 'write' && isSnapshotBegun(path));
    cluster.rejoin(3);
    await cluster.run(30_000);
    expectSame(cluster);
    expect(firstIndexOf(cluster, 3)).toBeGreaterThan(1);
  });
});

describe('a joining node', () => {
  it('catches up even if the file is corrupt on the only voter, which must not move files aside', async () => {
    const cluster = await start({ nodes: 1 });
    await write(cluster, 1, 50);
    cluster.node(1).disk.flipBit(filesOf(cluster, 1)[0] ?? '', 8 * 1000);
    await cluster.startEmpty(2);
    await cluster.run(ELECTION_MS);
    const change = { op: 'add', id: 2, address: addressOf(2), joins: true, replaces: 0 } as const;
    const added = cluster.replica(1).changeMembers(change);
    await cluster.run(10_000);
    await added;
    expectSame(cluster);
    expect(firstIndexOf(cluster, 2)).toBeGreaterThan(1);
    expect(filesOf(cluster, 1)).toHaveLength(1);
    cluster.kill(1);
    await cluster.restart(1);
  });
});

describe('a node that stops', () => {
  it('while fetching a snapshot leaves no partial state', async () => {
    const cluster = await start();
    await leaveBehind(cluster);
    cluster.network.heldBulk.add('1>3');
    cluster.rejoin(3);
    await cluster.run(100);
    for (let i = 0; i < 3; i++) await passOne(cluster, '1>3');
    await cluster.stop(3);
    expect(filesOf(cluster, 3).filter((path) => !path.endsWith('.snapshot'))).toEqual([]);
    cluster.network.heldBulk.clear();
    await cluster.restart(3);
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
  });

  it('while writing a snapshot leaves no partial state', async () => {
    const cluster = await start({ nodes: 1 });
    const { disk } = cluster.node(1);
    const { schedule } = disk;
    const held: (() => void)[] = [];
    disk.schedule = (operation, complete) => {
      if (operation.kind === 'write' && isSnapshotBegun(operation.path)) held.push(complete);
      else schedule(operation, complete);
    };
    await write(cluster, 1, 60);
    expect(cluster.replica(1).status().snapshotting).toBe(true);
    const hash = hashOf(cluster, 1);
    let stopped = false;
    const stopping = cluster.stop(1).then(() => {
      stopped = true;
    });
    await microtasks();
    expect([stopped, held.length]).toEqual([false, 1]);
    disk.schedule = schedule;
    held[0]?.();
    await cluster.waitUntilIdle();
    await stopping;
    expect(filesOf(cluster, 1).filter(isSnapshotBegun)).toEqual([]);
    await cluster.restart(1);
    const [before, after] = [hash, hashOf(cluster, 1)];
    await cluster.run(ELECTION_MS);
    expect(after).toBe(before);
    expectSame(cluster);
  });
});

describe('taking snapshots', () => {
  it('is retried later if the disk was full, without other effects', async () => {
    const cluster = await start({ nodes: 1 });
    let full = 0;
    cluster.node(1).disk.fault = ({ kind, path }) => {
      if (kind !== 'write' || !isSnapshotBegun(path)) return null;
      full++;
      return 'ENOSPC';
    };
    const requests = await write(cluster, 1, 60);
    expect(requests.every(({ outcomes }) => outcomes[0] === 'stored')).toBe(true);
    await cluster.run(5000);
    expect([full, filesOf(cluster, 1)]).toEqual([1, []]);
    cluster.node(1).disk.fault = () => null;
    await cluster.run(6000);
    expect(filesOf(cluster, 1)).toHaveLength(1);
    expect(firstIndexOf(cluster, 1)).toBeGreaterThan(1);
    expectSame(cluster);
  });

  it('reports one fatal error on any other disk failure', async () => {
    const cluster = await start({ nodes: 1 });
    cluster.node(1).disk.failOnce('EIO', ({ kind, path }) => kind === 'sync' && isSnapshotBegun(path));
    await write(cluster, 1, 60);
    await cluster.run(1000);
    expect(cluster.node(1).fatal).toEqual([expect.objectContaining({ code: 'EIO' })]);
  });

  it('recovers from the snapshot and the log after a power failure at any point', { tags: 'long' }, async () => {
    const random = seededRandom(8);
    const cluster = await start({ nodes: 1 });
    cluster.set(1, 'n', '0');
    await cluster.waitUntilIdle();
    let acknowledged = 0;
    let begun = 0;
    let deaths = 0;
    for (let incarnation = 0; incarnation < sampleOf(200); incarnation++) {
      const died = killAt(cluster, 1, 1 + Math.floor(random() * 150));
      for (let i = 0; i < 40 && cluster.node(1).alive; i++) {
        const request = cluster.incr(1, 'n');
        void cluster.set(1, `k${i % 7}`, 'v'.repeat(100));
        begun++;
        await cluster.waitUntilIdle();
        if (request.outcomes.length > 0) acknowledged = Number(request.outcomes[0]);
      }
      if (died()) deaths++;
      else cluster.kill(1);
      cluster.node(1).disk.crash(random);
      await cluster.restart(1);
      await cluster.run(ELECTION_MS);
      const value = Number(cluster.value(1, 'n'));
      expect(value).toBeGreaterThanOrEqual(acknowledged);
      expect(value).toBeLessThanOrEqual(begun);
      expect(filesOf(cluster, 1).filter((path) => !path.endsWith('.snapshot'))).toEqual([]);
    }
    expect(deaths).toBeGreaterThan(sampleOf(50));
    expect(firstIndexOf(cluster, 1)).toBeGreaterThan(sampleOf(2500));
    expectSame(cluster);
  });

  it('keeps three nodes consistent whichever of them crashes, at any point', async () => {
    const rounds = sampleOf(12);
    const random = seededRandom(5);
    const cluster = await start();
    cluster.set(1, 'n', '0');
    await cluster.waitUntilIdle();
    let acknowledged = 0;
    for (let round = 0; round < rounds; round++) {
      const victim = 1 + Math.floor(random() * 3);
      const writer = 1 + (victim % 3);
      const died = killAt(cluster, victim, 1 + Math.floor(random() * 120));
      for (let i = 0; i < 25; i++) {
        const request = cluster.incr(writer, 'n');
        await cluster.waitUntilIdle();
        if (request.outcomes.length > 0) acknowledged = Number(request.outcomes[0]);
      }
      if (!died()) cluster.kill(victim);
      cluster.node(victim).disk.crash(random);
      await write(cluster, writer, 20);
      await cluster.restart(victim);
      await cluster.run(2 * ELECTION_MS);
      expectSame(cluster);
      expect(Number(cluster.value(victim, 'n'))).toBeGreaterThanOrEqual(acknowledged);
    }
    expect(cluster.value(1, 'n')).toBe(`${25 * rounds}`);
  });
});

describe('a corrupt snapshot', () => {
  it('is harmless if the WAL still contains its entries', async () => {
    const cluster = await start();
    await write(cluster, 1, 60);
    cluster.kill(3);
    cluster.node(3).disk.flipBit(filesOf(cluster, 3)[0] ?? '', 8 * 1000);
    await cluster.restart(3);
    expect(cluster.replica(3).status()).toMatchObject({ lifecycle: 'normal', snapshotIndex: 0 });
    await cluster.run(ELECTION_MS);
    expectSame(cluster);
  });

  it('is moved aside at startup, and the node resyncs from the others', async () => {
    const cluster = await start();
    await write(cluster, 1, 100, 8000);
    cluster.kill(3);
    cluster.node(3).disk.flipBit(filesOf(cluster, 3)[0] ?? '', 8 * 1000);
    await cluster.restart(3);
    expect(cluster.replica(3).status().lifecycle).toBe('recovering');
    await cluster.run(2 * ELECTION_MS);
    expect(cluster.replica(3).status()).toMatchObject({ lifecycle: 'normal', voters: [1, 2, 3] });
    expectSame(cluster);
    const moved = cluster
      .node(3)
      .disk.paths()
      .filter((path) => path.startsWith('/data/node/damaged'));
    expect(moved.some((path) => path.endsWith('.snapshot'))).toBe(true);
  });
});

async function bytesOf({ info, read }: Backup): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for (let offset = 0; offset < info.byteLength; ) {
    const piece = await read(offset, 700);
    pieces.push(piece);
    offset += piece.length;
  }
  return Buffer.concat(pieces);
}

async function loaded(bytes: Buffer): Promise<StateMachine> {
  const disk = new MemoryDisk();
  disk.plant('/backup', bytes);
  const loader = new SnapshotLoader();
  await readSnapshotFile(disk, '/backup', (chunk) => loader.push(chunk));
  return loader.finish();
}

describe('a backup', () => {
  it('taken during writes includes all earlier acknowledged writes and matches the state at its index', async () => {
    const cluster = await start({ snapshotLogBytes: 1 << 20 });
    await write(cluster, 1, 30);
    const acknowledged = cluster.replica(1).status().commitIndex;
    let backup: Backup | null = null;
    void cluster
      .replica(2)
      .backup()
      .then((taken) => {
        backup = taken;
      });
    for (let i = 0; backup === null && i < 50; i++) {
      cluster.set(3, `k${i % 23}`, `while-${i}`);
      cluster.clock.endTurns();
      cluster.network.deliver();
      await microtasks();
    }
    await write(cluster, 1, 10);
    const taken = backup as Backup | null;
    if (taken === null) throw new Error('no backup was taken');
    const { index } = taken.info;
    expect(index).toBeGreaterThanOrEqual(acknowledged);
    const { log } = cluster.replica(2).core;
    expect(index).toBeLessThan(log.commitIndex - 10);
    const bytes = await bytesOf(taken);
    expect(bytes).toHaveLength(taken.info.byteLength);
    const state = await loaded(bytes);
    for (let at = index + 1; at <= log.commitIndex; at++) {
      const entry = log.cachedEntryAt(at);
      if (entry?.kind === 'data') state.apply(entry.bytes, ENTRY_HEADER_BYTES, at, null);
    }
    expect(state.hash()).toBe(hashOf(cluster, 2));
    taken.release();
  });

  it('stays readable until it is released, even as newer snapshots are taken', async () => {
    const cluster = await start();
    await write(cluster, 1, 30);
    const taking = cluster.replica(2).backup();
    await cluster.waitUntilIdle();
    const backup = await taking;
    await write(cluster, 1, 80);
    expect(cluster.replica(2).status().snapshotIndex).toBeGreaterThan(backup.info.index);
    const reading = bytesOf(backup);
    await cluster.waitUntilIdle();
    await loaded(await reading);
    backup.release();
    await cluster.waitUntilIdle();
    expect(filesOf(cluster, 2)).not.toContain(backup.info.path);
  });

  it('that is released twice does not affect another backup of the same snapshot', async () => {
    const cluster = await start();
    await write(cluster, 1, 30);
    const taking = [cluster.replica(2).backup(), cluster.replica(2).backup()];
    await cluster.waitUntilIdle();
    const [first, second] = await Promise.all(taking);
    expect(second?.info).toEqual(first?.info);
    first?.release();
    first?.release();
    await write(cluster, 1, 80);
    expect(filesOf(cluster, 2)).toContain(withSlashes(second?.info.path ?? ''));
    second?.release();
    await cluster.waitUntilIdle();
    expect(filesOf(cluster, 2)).toHaveLength(1);
  });

  it('keeps the stored snapshot and the log, from which `undo` reads', async () => {
    const cluster = await start({ snapshotLogBytes: 1 << 20 });
    await write(cluster, 1, 30);
    const taking = cluster.replica(2).backup();
    await cluster.waitUntilIdle();
    (await taking).release();
    await cluster.run(2000);
    expect(cluster.replica(2).status()).toMatchObject({ snapshotIndex: 0, firstLogIndex: 1 });
    expect(filesOf(cluster, 2)).toEqual([]);
  });

  it('that is requested again and again does not keep the log from being compacted', async () => {
    const cluster = await start();
    for (let i = 0; i < 55; i++) {
      const taking = cluster.replica(2).backup({ isStale: true });
      await write(cluster, 1, 2);
      (await taking).release();
    }
    await cluster.run(2000);
    const { firstLogIndex, lastLogIndex } = cluster.replica(2).status();
    expect(firstLogIndex).toBeGreaterThan(lastLogIndex / 2);
    expect(filesOf(cluster, 2)).toHaveLength(1);
  });

  it('that a crash interrupted leaves no file after the restart', async () => {
    const cluster = await start({ snapshotLogBytes: 1 << 20 });
    await write(cluster, 1, 30);
    const taking = cluster.replica(2).backup();
    await cluster.waitUntilIdle();
    const { path } = (await taking).info;
    const disk = new MemoryDisk();
    disk.plant(path, cluster.node(2).disk.contentOf(path));
    const directory = dirname(path);
    const opened = await openSnapshots({ disk, directory, clusterName: 'test', logger: silentLogger, onDamage: null });
    expect({ newest: opened.newest, files: await disk.list(directory) }).toEqual({ newest: null, files: [] });
  });

  it('that is canceled leaves no file', async () => {
    const cluster = await start({ snapshotLogBytes: 1 << 20 });
    await write(cluster, 1, 30);
    let hasBegun = false;
    const isWanted = () => {
      hasBegun ||= filesOf(cluster, 2).length > 0;
      return !hasBegun;
    };
    const taking = cluster.replica(2).backup({ isWanted });
    const refused = taking.catch((error: unknown) => error);
    await cluster.waitUntilIdle();
    expect(await refused).toMatchObject({ code: 'BACKUP_INVALID' });
    expect([hasBegun, filesOf(cluster, 2)]).toEqual([true, []]);
  });

  it('is rejected if no quorum confirms the acknowledged writes', async () => {
    const cluster = await start();
    cluster.isolate(2);
    await cluster.run(ELECTION_MS);
    const refused = cluster
      .replica(2)
      .backup()
      .catch((error: unknown) => error);
    await cluster.run(3000);
    expect(await refused).toMatchObject({ code: 'BACKUP_INVALID', message: expect.stringContaining('majority') });
  });

  it('that may be stale contacts no other node, and is marked as stale at any chunk boundary', async () => {
    const cluster = await start();
    await write(cluster, 1, 30);
    const { appliedIndex } = cluster.replica(2).status();
    cluster.isolate(2);
    await cluster.run(ELECTION_MS);
    const taking = cluster.replica(2).backup({ isStale: true });
    await cluster.waitUntilIdle();
    const backup = await taking;
    const { index, byteLength, path } = backup.info;
    expect(index).toBe(appliedIndex);
    const disk = new MemoryDisk();
    for (let end = byteLength - SNAPSHOT_TRAILER_BYTES - 1; end <= byteLength; end++) {
      const pieces = [await backup.read(0, end), await backup.read(end, byteLength - end)];
      disk.plant(`/backup-${end}`, Buffer.concat(pieces));
      expect(await readSnapshotFile(disk, `/backup-${end}`, () => {})).toMatchObject({ index, isStale: true });
    }
    expect(await readSnapshotHead(cluster.node(2).disk, path)).toMatchObject({ index, isStale: false });
    backup.release();
  });

  it('of an out-of-service node is rejected, even if it may be stale', async () => {
    const cluster = await start();
    await write(cluster, 1, 30);
    // Give it a snapshot of everything that it has applied.
    (await cluster.replica(2).backup({ isStale: true })).release();
    cluster.replica(2).stop();
    await expect(cluster.replica(2).backup({ isStale: true })).rejects.toMatchObject({ code: 'BACKUP_INVALID' });
  });
});
