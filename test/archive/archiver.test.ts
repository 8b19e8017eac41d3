import { join } from 'node:path';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Archiver } from '../../src/archive/archiver.ts';
import { chainsOf, problemsOf } from '../../src/archive/catalog.ts';
import { compareWithCluster } from '../../src/archive/continuity.ts';
import { fileName } from '../../src/archive/names.ts';
import { isBaseDue, oldestBaseToKeep } from '../../src/archive/retention.ts';
import { NO_SURVEY, SourceError, type SourceNode } from '../../src/archive/source.ts';
import { pause } from '../../src/base/abort.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { digestOf } from '../../src/raft/state/entry.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { CLUSTER_ID, catalogOf, FOLDER, frameOf, type Recording, record, restore, snapshotOf } from './recording.ts';

let recording: Recording;
beforeAll(async () => {
  recording = await record();
});

const DAY_MS = 86_400_000;
const FRAME_INTERVAL_MS = 100;
/** Simulated time after which a condition is taken to never hold. */
const WAIT_MS_MAX = 120_000;

/**
 * Simulated time, which passes only while the archiver waits for a timer. Compression runs in the thread pool and takes
 * real time. If the clock advanced meanwhile, the archiver would see no progress and abandon a healthy node.
 */
function createTime() {
  const { clock, pending, advanceToNextTimer, advanceUntil } = createManualClock();
  let framesInProgress = 0;
  const untilIdle = () => advanceUntil(() => framesInProgress === 0 && pending() > 0, 0);
  return {
    clock,
    /** Yields a frame, and holds the clock until the consumer has handled it. */
    *deliver<Frame>(frame: Frame) {
      framesInProgress++;
      try {
        yield frame;
      } finally {
        framesInProgress--;
      }
    },
    async eventually(isMet: () => boolean): Promise<void> {
      const endMs = clock.monotonicMs() + WAIT_MS_MAX;
      for (;;) {
        await nextIteration();
        await untilIdle();
        if (isMet()) return;
        if (clock.monotonicMs() > endMs) throw new Error(`${isMet} did not hold within ${WAIT_MS_MAX} ms`);
        advanceToNextTimer();
      }
    },
  };
}

/** A node that has applied the recording up to `lastIndex`, and has compacted it up to `snapshotIndex`. */
interface FakeNode {
  lastIndex: number;
  snapshotIndex?: number;
  isLeader?: boolean;
  from?: Recording;
  /** The index of the snapshot that it takes on request. Without it, such requests fail. */
  newIndex?: number;
}

function sourceNode(node: FakeNode, id: number, time = createTime()): SourceNode {
  const { lastIndex, snapshotIndex = 0, isLeader = false, from = recording } = node;
  return {
    ...{ id, isLeader, snapshotIndex, firstLogIndex: snapshotIndex + 1 },
    ...{ commitIndex: lastIndex, appliedIndex: lastIndex, lastLogIndex: lastIndex },
    async *streamLog(fromIndex, signal) {
      for (let next = fromIndex; !signal.aborted; await pause(FRAME_INTERVAL_MS, signal, time.clock)) {
        const frame = frameOf(from, next, node.lastIndex);
        next = Math.max(next, node.lastIndex + 1);
        yield* time.deliver(frame);
      }
    },
    async *downloadSnapshot(which) {
      const index = which === 'new' ? node.newIndex : snapshotIndex;
      if (index === undefined) throw new SourceError('unavailable');
      yield* snapshotOf(from, index);
    },
  };
}

function start(nodes: FakeNode[], disk = new MemoryDisk()) {
  const cluster = { nodes, clusterId: CLUSTER_ID };
  const times = { leaderMs: 0, localMs: 0 };
  const time = createTime();
  const { clock, eventually } = time;
  const survey = async () => ({
    ...{ ...NO_SURVEY, clusterId: cluster.clusterId, leaderTimeMs: times.leaderMs },
    nodes: cluster.nodes.map((node, i) => sourceNode(node, i + 1, time)),
  });
  const warn = vi.fn();
  const error = vi.fn();
  const archiver = new Archiver({
    ...{ disk, directory: '/archive', clusterName: 'test', retention: { keepDays: 100, bytesMax: 2 ** 30 } },
    ...{
      source: { survey },
      clock: { ...clock, wallMs: () => times.localMs },
      logger: { ...silentLogger, warn, error },
    },
  });
  const stopped = new AbortController();
  const running = archiver.run(stopped.signal);
  const stop = () => {
    stopped.abort();
    return running;
  };
  onTestFinished(stop);
  const reach = (index: number) => eventually(() => archiver.status().archivedIndex === index);
  const bounds = async () =>
    chainsOf(await catalogOf(disk, 'full')).map(({ bases, end }) => [bases[0].position.index, end.index]);
  return { archiver, cluster, clock, times, disk, warn, error, stop, eventually, reach, bounds };
}

describe('the archiver', () => {
  it('starts from the node that reaches back furthest', async () => {
    const nodes = [26, 8, 16].map((snapshotIndex) => ({ lastIndex: 30, snapshotIndex }));
    const { reach, bounds } = start(nodes);
    await reach(30);
    expect(await bounds()).toEqual([[8, 30]]);
  });

  it('leaves a partitioned follower that still sends heartbeats', async () => {
    const leader = { lastIndex: 10, isLeader: true };
    const { reach, bounds } = start([leader, { lastIndex: 10 }]);
    await reach(10);
    leader.lastIndex = 20;
    await reach(20);
    expect(await bounds()).toEqual([[0, 20]]);
  });

  it('records a gap only once no node has the next entry', async () => {
    const first = start([{ lastIndex: 10 }]);
    await first.reach(10);
    await first.stop();
    const second = start([{ lastIndex: 30, snapshotIndex: 26 }, { lastIndex: 12 }], first.disk);
    await second.reach(30);
    expect(await second.bounds()).toEqual([
      [0, 12],
      [26, 30],
    ]);
    expect(second.archiver.status().gaps).toBe(1);
    expect(problemsOf(await catalogOf(first.disk, 'full'))).toEqual([]);
  });

  it.each([
    ['shorter', { lastIndex: 5 }, 'it ends at entry 5, but the archive reaches entry 10'],
    ['equally long', { lastIndex: 10 }, 'entry 10 differs'],
    ['longer', { lastIndex: 20 }, 'entry 10 differs'],
    ['compacted', { lastIndex: 20, snapshotIndex: 10 }, 'entry 11 does not match the digest of entry 10'],
  ])('reports a rolled-back cluster whose log is %s, and its lag grows', async (_, log, problem) => {
    const first = start([{ lastIndex: 10 }]);
    await first.reach(10);
    await first.stop();
    const forked = { ...log, isLeader: true, from: await record('f'.repeat(32)) };
    const { archiver, warn, eventually, bounds } = start([forked], first.disk);
    await eventually(() => archiver.status().lagMs > 5_000 && warn.mock.calls.length > 0);
    expect(warn.mock.calls[0]?.[1]).toContain(problem);
    expect(warn.mock.calls[0]?.[0]).toMatchObject({ code: 'DIVERGED' });
    expect(await bounds()).toEqual([[0, 10]]);
  });

  it('has no lag on an idle cluster, but does once the cluster is unreachable', async () => {
    const { archiver, cluster, clock, reach, eventually } = start([{ lastIndex: 10, isLeader: true }]);
    await reach(10);
    const idleSinceMs = clock.monotonicMs();
    await eventually(() => clock.monotonicMs() - idleSinceMs > 10_000 && archiver.status().lagMs < 3_000);
    cluster.nodes = [];
    await eventually(() => archiver.status().lagMs > 10_000);
  });

  it('reports a full disk, and resumes once there is space', async () => {
    const node = { lastIndex: 10, isLeader: true };
    const { disk, warn, reach, eventually, bounds } = start([node]);
    await reach(10);
    disk.capacityBytes = 0;
    node.lastIndex = 20;
    await eventually(() => warn.mock.calls.some(([{ code }]) => code === 'DISK_FULL'));
    disk.capacityBytes = Number.POSITIVE_INFINITY;
    await reach(20);
    expect(await bounds()).toEqual([[0, 20]]);
  });

  it('starts a new folder when the cluster id changes, and keeps the old one', async () => {
    const { cluster, disk, reach, bounds } = start([{ lastIndex: 10 }]);
    await reach(10);
    const clusterId = 'f'.repeat(32);
    Object.assign(cluster, { clusterId, nodes: [{ lastIndex: 18, snapshotIndex: 16, from: await record(clusterId) }] });
    await reach(18);
    expect(await bounds()).toEqual([[0, 10]]);
    expect(disk.paths()).toContain(`/archive/${clusterId}/0000000000000016.snapshot`);
  });

  it('stores entries of a kind that this version does not know', async () => {
    const future = await record();
    future.log[9]?.bytes.writeUInt8(99, 16);
    const { reach, bounds } = start([{ lastIndex: 10, from: future }]);
    await reach(10);
    expect(await bounds()).toEqual([[0, 10]]);
  });
});

describe('comparing an archive with a cluster', () => {
  it.each([
    ['the last archived entry', { lastIndex: 16 }, ['same', 'diverged']],
    ['only the next entry', { lastIndex: 20, snapshotIndex: 16 }, ['same', 'diverged']],
    ['only a snapshot of that entry', { lastIndex: 16, snapshotIndex: 16 }, ['same', 'diverged']],
    ['only later entries', { lastIndex: 30, snapshotIndex: 26 }, ['unknown', 'unknown']],
    ['fewer entries, but no leader', { lastIndex: 10 }, ['unknown', 'unknown']],
  ])('that has %s', async (_, node, expected) => {
    const position = { index: 16, digest: recording.log.map(digestOf)[15] ?? 0, timeMs: 0 };
    const compare = async (from: Recording) =>
      (await compareWithCluster({ ...NO_SURVEY, nodes: [sourceNode({ ...node, from }, 1)] }, position)).kind;
    expect([await compare(recording), await compare(await record('f'.repeat(32)))]).toEqual(expected);
  });
});

describe('a file that is lost while the archiver runs', () => {
  const BASE = join(FOLDER, fileName('snapshot', 8));
  const LOG = join(FOLDER, fileName('log', 9, 12));
  const OPEN = join(FOLDER, fileName('open', 15));

  it.each([
    ['a removed base', BASE, false, 8],
    ['a removed log', LOG, false, 8],
    ['a truncated log', LOG, true, 8],
    ['the removed open file', OPEN, false, 8],
    ['a removed log that the nodes have compacted', LOG, false, 16],
  ])('is reported and repaired: %s', async (_, path, isTruncated, snapshotIndex) => {
    const disk = new MemoryDisk();
    for (const lastIndex of [12, 14]) {
      const earlier = start([{ lastIndex, snapshotIndex: 8 }], disk);
      await earlier.reach(lastIndex);
      await earlier.stop();
    }
    const node = { lastIndex: 20, snapshotIndex: 8, isLeader: true };
    const { archiver, error, reach, eventually } = start([node], disk);
    await reach(20);
    expect(archiver.status().damage).toBe(0);
    node.snapshotIndex = snapshotIndex;
    if (isTruncated) disk.plant(path, Buffer.alloc(0));
    else await disk.remove(path);
    await eventually(() => error.mock.calls.length > 0);
    expect(error.mock.calls[0]).toMatchObject([{ code: 'ARCHIVE_DAMAGED' }, expect.stringContaining(path)]);
    node.lastIndex = 22;
    await reach(22);
    expect(archiver.status().damage).toBeGreaterThan(0);
    expect(archiver.status().range).toMatchObject({ firstIndex: snapshotIndex, lastIndex: 22 });
    expect((await restore(disk, await catalogOf(disk, 'full'), 22)).hash()).toBe(recording.states[22]?.digest);
  });
});

describe('a base that is pending when the nodes compact their logs', () => {
  it('gives way to the base after the gap, without an error', async () => {
    const { archiver, cluster, times, disk, reach, eventually, bounds } = start([{ lastIndex: 10, newIndex: 16 }]);
    times.leaderMs = times.localMs = (recording.states[10]?.timeMs ?? 0) + DAY_MS;
    const isPending = () => disk.paths().some((path) => path.endsWith('.part'));
    await eventually(isPending);
    cluster.nodes.push({ lastIndex: 30, snapshotIndex: 26 });
    await reach(30);
    await eventually(() => !isPending());
    expect(archiver.status().errors).toBe(0);
    expect(await bounds()).toEqual([
      [0, 10],
      [26, 30],
    ]);
    expect(problemsOf(await catalogOf(disk, 'full'))).toEqual([]);
  });
});

describe('the archive of an idle cluster', () => {
  it.each(['leaderMs', 'localMs'] as const)('is pruned after keepDays, but not by %s alone', async (wrongClock) => {
    const { archiver, clock, times, disk, reach, eventually, bounds } = start([
      { lastIndex: 16, newIndex: 16, isLeader: true },
    ]);
    const lastWriteMs = recording.states[16]?.timeMs ?? 0;
    const laterMs = lastWriteMs + 101 * DAY_MS;
    Object.assign(times, { leaderMs: lastWriteMs, localMs: lastWriteMs, [wrongClock]: laterMs });
    await reach(16);
    const sinceMs = clock.monotonicMs();
    await eventually(() => clock.monotonicMs() - archiver.status().lagMs > sinceMs + 3_000);
    expect(await bounds()).toEqual([[0, 16]]);
    times.leaderMs = times.localMs = laterMs;
    await eventually(() => !disk.paths().some((path) => /\.(log|open)$/.test(path)));
    expect(await bounds()).toEqual([[16, 16]]);
  });
});

describe('retention', () => {
  const MIB = 1024 * 1024;
  const at = (day: number) => ({ index: day, digest: 0, timeMs: day * DAY_MS });
  const baseOn = (day: number) => ({ path: `${day}`, position: at(day), bytes: MIB });
  const logOn = (day: number, bytes = MIB, entryBytes = bytes) => {
    return { path: `${day}`, start: at(day), end: at(day + 1), bytes, entryBytes, content: null };
  };
  /** Its last write precedes the base of day 1, and an entry without a time follows that base. */
  const spanningIdle = { ...logOn(0), end: { ...at(1), index: 2 } };

  it.each([
    ['the base that restores the moment keepDays ago', 2, 100, 2],
    ['only what fits in bytesMax', 9, 4, 3],
    ['the newest base, even if it does not fit', 9, 1, 4],
  ])('keeps %s', (_, keepDays, mebibytes, expected) => {
    const files = { bases: [1, 2, 3, 4].map(baseOn), logs: [1, 2, 3, 4].map((day) => logOn(day)) };
    const kept = oldestBaseToKeep(files, { keepDays, bytesMax: mebibytes * MIB }, 4.5 * DAY_MS);
    expect(kept?.position.index).toBe(expected);
  });

  it.each([
    ['no new base for a short, recent log', logOn(1), 1.9, false],
    ['no new base while there are no writes', { ...logOn(1), end: { ...at(1), index: 9 } }, 9, false],
    ['a new base for writes made during the previous one', { ...logOn(1), start: at(0) }, 2, true],
    ['a new base for writes in a file that spans the previous one', spanningIdle, 2, true],
    ['a new base after a day', logOn(1), 2, true],
    ['a new base when replay would be slow', logOn(1, MIB, 256 * MIB), 1.1, true],
    ['a new base when the log fills a quarter of bytesMax', logOn(1, 25 * MIB), 1.1, true],
  ])('takes %s', (_, log, day, expected) => {
    const retention = { keepDays: 7, bytesMax: 100 * MIB };
    expect(isBaseDue({ bases: [baseOn(1)], logs: [log] }, retention, day * DAY_MS)).toBe(expected);
  });
});

it('advises a restart when no node responds, because `raftkv status` may pass with a newer cluster.json', async () => {
  const stop = new AbortController();
  const warn = vi.fn(() => stop.abort());
  const archiver = new Archiver({
    disk: new MemoryDisk(),
    directory: '/archive',
    clusterName: 'test',
    retention: { keepDays: 1, bytesMax: 2 ** 30 },
    source: { survey: async () => NO_SURVEY },
    clock: createTime().clock,
    logger: { ...silentLogger, warn },
  });
  await archiver.run(stop.signal);
  const logged = JSON.stringify(warn.mock.calls);
  expect(logged).toContain('Restart a running archiver');
  expect(logged).not.toContain('raftkv status');
});
