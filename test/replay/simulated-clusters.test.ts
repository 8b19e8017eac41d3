import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { encodeConfiguration } from '../../src/raft/state/configuration.ts';
import { digestBefore, digestOf } from '../../src/raft/state/entry.ts';
import type { Entry } from '../../src/raft/state/types.ts';
import { replayChanges } from '../../src/replay/changes.ts';
import type { History } from '../../src/replay/history.ts';
import { replay } from '../../src/replay/replay.ts';
import { fileDisk } from '../../src/storage/disk/disk.ts';
import type { SnapshotHead } from '../../src/storage/snapshots/types.ts';
import { writeSnapshotFile } from '../../src/storage/snapshots/writer.ts';
import { ObservedReplica } from '../sim/observed-replica.ts';
import { planOf } from '../sim/plan.ts';
import { runChecked } from '../sim/seeds.ts';
import { Random } from '../support/random.ts';

/**
 * Records what simulated nodes write and compute under crashes, partitions and disk faults, and replays their log from
 * their snapshots.
 */

const RUNS = 3;
const TARGETS_PER_RUN = 25;
let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'raftkv-replay-'));
});
afterAll(() => rmSync(directory, { recursive: true }));

class Recording {
  /** The first cluster id of the run. A recovery starts another one, which is not recorded. */
  clusterId = '';
  /** The state digest that a node had after each write batch. */
  readonly digests = new Map<number, string>();
  /** Every entry that any node wrote, committed or not, by index and log digest. */
  readonly written = new Map<string, Entry>();
  readonly snapshots = new Map<number, { head: SnapshotHead; timeMs: number; chunks: Buffer[] }>();
  lastApplied: Entry | null = null;

  includes({ isStateChecked, view: { core } }: ObservedReplica): boolean {
    const { clusterId } = core.configurations.current;
    this.clusterId ||= clusterId;
    return isStateChecked && clusterId === this.clusterId;
  }

  /** Follows the digest chain back from the last applied entry. */
  committedLog(): Entry[] {
    const log: Entry[] = [];
    for (
      let entry = this.lastApplied;
      entry;
      entry = this.written.get(`${entry.index - 1} ${digestBefore(entry)}`) ?? null
    )
      log.push(entry);
    return log.reverse();
  }
}

const copyOf = (entry: Entry): Entry => ({ ...entry, bytes: Buffer.from(entry.bytes) });

async function record(seed: number): Promise<Recording> {
  const recording = new Recording();
  const { prototype } = ObservedReplica;
  const { onWalWrite: writing, onEntryApplied: applied, beforeSnapshot: snapshotStarting } = prototype;
  vi.spyOn(prototype, 'onWalWrite').mockImplementation(function (this: ObservedReplica, reset, hardState, entries) {
    writing.call(this, reset, hardState, entries);
    for (const entry of entries) recording.written.set(`${entry.index} ${digestOf(entry)}`, copyOf(entry));
  });
  vi.spyOn(prototype, 'onEntryApplied').mockImplementation(function (this: ObservedReplica, entry) {
    applied.call(this, entry);
    if (!recording.includes(this) || entry.index <= (recording.lastApplied?.index ?? 0)) return;
    recording.lastApplied = copyOf(entry);
    recording.digests.set(entry.index, this.view.stateMachine.hash());
  });
  vi.spyOn(prototype, 'beforeSnapshot').mockImplementation(function (this: ObservedReplica, index) {
    snapshotStarting.call(this, index);
    if (!recording.includes(this) || recording.snapshots.has(index)) return;
    const { core, stateMachine } = this.view;
    const configuration = encodeConfiguration(core.configurations.asOf(index), 0);
    const head = { index, term: core.log.termAt(index), logDigest: core.log.digestAt(index), configuration };
    const iterator = stateMachine.beginSnapshot();
    const chunks: Buffer[] = [];
    for (let chunk = iterator.next(65_536); chunk !== null; chunk = iterator.next(65_536))
      chunks.push(Buffer.from(chunk));
    iterator.close();
    recording.snapshots.set(index, { head, timeMs: stateMachine.timeMs, chunks });
  });
  await runChecked(seed).finally(() => vi.restoreAllMocks());
  return recording;
}

function historyOf(recording: Recording): History {
  const log = recording.committedLog();
  expect(log[0]?.index).toBe(1);
  return {
    clusterName: 'sim',
    clusterId: recording.clusterId,
    ranges: [{ firstIndex: 0, firstTimeMs: 0, lastIndex: log.length, lastTimeMs: Number.MAX_SAFE_INTEGER }],
    async baseAt(moment) {
      const indexes = [...recording.snapshots.keys()].filter((index) => 'index' in moment && index <= moment.index);
      const index = Math.max(0, ...indexes);
      const snapshot = recording.snapshots.get(index);
      const file = join(directory, 'base.snap');
      if (snapshot !== undefined) {
        await writeSnapshotFile(fileDisk, file, { ...snapshot.head, clusterName: 'sim' }, async (write) => {
          for (const chunk of snapshot.chunks) await write(chunk);
        });
      }
      return {
        snapshotFile: snapshot === undefined ? null : file,
        async *entries() {
          yield* log.slice(index);
        },
      };
    },
  };
}

it('replay to an index gives the digest that the nodes had there, in simulated clusters with faults', {
  tags: 'long',
}, async () => {
  const seeds = Array.from({ length: 200 }, (_, i) => i + 1).filter((seed) => {
    const { clients, nodeIds, misconfiguration, sessionsMax } = planOf(seed);
    // Some runs shrink the session table, and so evict sessions that a replay with the real table keeps.
    return clients <= 6 && nodeIds.length === 3 && misconfiguration === null && sessionsMax === null;
  });
  let snapshots = 0;
  let changes = 0;
  for (const seed of seeds.slice(0, RUNS)) {
    const recording = await record(seed);
    const history = historyOf(recording);
    const random = new Random(seed);
    const digests = [...recording.digests];
    for (let i = 0; i < TARGETS_PER_RUN; i++) {
      const [index, digest] = random.pick(digests);
      expect((await replay(history, { index })).stateMachine.hash(), `seed ${seed}, entry ${index}`).toBe(digest);
    }
    // Tracing changes from the very first entry must not disturb the state either.
    const [index = 0, digest] = digests.at(-1) ?? [];
    const { stateMachine } = await replayChanges(history, { index: 0 }, { index }, () => changes++);
    expect(stateMachine.hash(), `seed ${seed}, traced`).toBe(digest);
    snapshots += recording.snapshots.size;
  }
  expect(Math.min(snapshots, changes)).toBeGreaterThan(0);
});
