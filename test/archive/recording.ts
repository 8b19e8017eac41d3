import { join } from 'node:path';
import { type Catalog, readCatalog } from '../../src/archive/catalog.ts';
import { ArchiveHistory } from '../../src/archive/history.ts';
import { ArchiveWriter } from '../../src/archive/writer.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { SnapshotLoader } from '../../src/kv/snapshot.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../src/raft/state/configuration.ts';
import { digestOf } from '../../src/raft/state/entry.ts';
import type { Entry } from '../../src/raft/state/types.ts';
import { applyEntry } from '../../src/replica/applying/apply-entry.ts';
import type { Disk } from '../../src/storage/disk/disk.ts';
import { readSnapshotFile } from '../../src/storage/snapshots/reader.ts';
import { writeSnapshotFile } from '../../src/storage/snapshots/writer.ts';
import { RecordedHistory } from '../replay/recorded-history.ts';
import { MemoryDisk } from '../support/memory-disk.ts';

/** A cluster's past with the correct state at every index, and a script that archives it. */

export const CLUSTER_ID = '0123456789abcdef'.repeat(2);
export const FOLDER = join('/archive', CLUSTER_ID);
export const LAST_INDEX = 40;
/** The script takes a base at these entries, and skips the entries of `GAP`, as if the nodes had compacted them. */
const BASE_INDEXES = [8, 16, 26, 34];
const GAP = { after: 22, baseIndex: 26 };
/** With `keepDays: 1`, the start and the first base are pruned by the end of the script. */
const ENTRY_INTERVAL_MS = 60 * 60 * 1000;

export interface Recording {
  readonly cluster: { readonly clusterName: string; readonly clusterId: string };
  /** Entry `index` is at `index - 1`. */
  readonly log: readonly Entry[];
  /** The state digest and the cluster time after each entry, by index. */
  readonly states: readonly { readonly digest: string; readonly timeMs: number }[];
  readonly snapshots: ReadonlyMap<number, Buffer>;
}

export async function record(clusterId = CLUSTER_ID): Promise<Recording> {
  const source = new RecordedHistory();
  while (source.log.length < LAST_INDEX) {
    source.timeMs += ENTRY_INTERVAL_MS;
    const index = source.log.length + 1;
    source.write({ op: Op.set, key: `key-${index % 5}`, value: `${clusterId.slice(0, 4)}-${index}` });
  }
  const machine = new StateMachine();
  const states = [{ digest: machine.hash(), timeMs: 0 }];
  const snapshots = new Map<number, Buffer>();
  const disk = new MemoryDisk();
  await disk.makeDirectory('/node');
  for (const entry of source.log) {
    applyEntry(machine, entry);
    states.push({ digest: machine.hash(), timeMs: machine.timeMs });
    if (!BASE_INDEXES.includes(entry.index)) continue;
    const configuration = encodeConfiguration(createVoterConfiguration([1], [], clusterId), 0);
    const head = {
      index: entry.index,
      term: entry.term,
      logDigest: digestOf(entry),
      clusterName: 'test',
      configuration,
    };
    await writeSnapshotFile(disk, '/node/snapshot', head, async (write) => {
      const iterator = machine.beginSnapshot();
      for (let chunk = iterator.next(65_536); chunk !== null; chunk = iterator.next(65_536)) await write(chunk);
    });
    snapshots.set(entry.index, disk.contentOf('/node/snapshot'));
  }
  return { cluster: { clusterName: 'test', clusterId }, log: source.log, states, snapshots };
}

/** Returns the frame that a node would send for these entries. */
export function frameOf({ log, states }: Recording, firstIndex: number, lastIndex: number) {
  const entries = Buffer.concat(log.slice(firstIndex - 1, lastIndex).map(({ bytes }) => bytes));
  return { entries, timeMs: states[lastIndex]?.timeMs ?? 0 };
}

export async function* snapshotOf({ snapshots }: Recording, index: number): AsyncGenerator<Buffer> {
  yield snapshots.get(index) ?? Buffer.alloc(0);
}

interface ScriptOptions {
  readonly folder?: string;
  readonly keepDays?: number;
  readonly onDurable?: (index: number) => void;
}

/** Archives the recording, resuming wherever the folder ends. It leaves the last log file open. */
export async function runScript(disk: Disk, recording: Recording, options: ScriptOptions = {}): Promise<void> {
  const { folder = FOLDER, keepDays = 1, onDurable } = options;
  const retention = { keepDays, bytesMax: 2 ** 30 };
  const writer = await ArchiveWriter.open({ disk, folder, cluster: recording.cluster, retention });
  const addBase = async (index: number) => writer.addBase(await writer.stageBase(snapshotOf(recording, index)));
  try {
    if (writer.position === null) writer.startEmpty();
    for (let index = writer.position?.index ?? 0; index < LAST_INDEX; index = writer.position?.index ?? 0) {
      if (index === GAP.after) await addBase(GAP.baseIndex);
      else {
        const { entries, timeMs } = frameOf(recording, index + 1, index + 2);
        await writer.append(entries, timeMs);
        onDurable?.(index + 2);
        // As in a real archiver, the log is ahead of a base by the time that the base is added.
        if (BASE_INDEXES.includes(index) && index !== GAP.baseIndex) await addBase(index);
        else if (index % 6 === 0) await writer.finishLog();
      }
      if (writer.isPruneDue) await writer.prune();
    }
  } finally {
    await writer.close();
  }
}

export const catalogOf = (disk: Disk, depth: 'quick' | 'full', folder = FOLDER): Promise<Catalog> =>
  readCatalog(disk, folder, CLUSTER_ID, depth === 'full' ? 0 : Number.POSITIVE_INFINITY);

/** Restores the state after `index`. Unlike `replay`, it checks nothing itself, so the archive has to. */
export async function restore(disk: Disk, catalog: Catalog, index: number): Promise<StateMachine> {
  const { snapshotFile, entries } = await new ArchiveHistory(disk, catalog).baseAt({ index });
  const loader = new SnapshotLoader();
  const head = snapshotFile === null ? null : await readSnapshotFile(disk, snapshotFile, (chunk) => loader.push(chunk));
  const machine = head === null ? new StateMachine() : loader.finish(head.index);
  if (machine.appliedIndex === index) return machine;
  for await (const entry of entries()) {
    applyEntry(machine, entry);
    if (entry.index >= index) break;
  }
  return machine;
}
