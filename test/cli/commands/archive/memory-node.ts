import type { SourceNode } from '../../../../src/archive/source.ts';
import { highestSupportedLevel } from '../../../../src/base/versions.ts';
import { createClockBatch, createRegistrationBatch, stampBatchTime } from '../../../../src/kv/operations/batch.ts';
import { BatchBuilder } from '../../../../src/kv/operations/command-list.ts';
import { SnapshotLoader } from '../../../../src/kv/snapshot.ts';
import { StateMachine } from '../../../../src/kv/state-machine.ts';
import { chooseInitialCasCounter } from '../../../../src/offline/cas-counter.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../../../src/raft/state/configuration.ts';
import {
  digestOf,
  ENTRY_HEADER_BYTES,
  encodeLevelPayload,
  NO_DIGEST,
  sealEntry,
} from '../../../../src/raft/state/entry.ts';
import type { Entry, EntryKind } from '../../../../src/raft/state/types.ts';
import { timeOf } from '../../../../src/replay/replay.ts';
import { applyEntry } from '../../../../src/replica/applying/apply-entry.ts';
import { writeSnapshotFile } from '../../../../src/storage/snapshots/writer.ts';
import { addTo, type Command } from '../../../kv/harness.ts';
import { MemoryDisk } from '../../../support/memory-disk.ts';

const NODE_ID = 1;
const TERM = 1;
const BYTES_MAX = 1024 * 1024;
const FRAME_ENTRIES = 4;

export interface Snapshot {
  readonly index: number;
  readonly logDigest: number;
  readonly chunks: readonly Buffer[];
}

/** A data directory. It is immutable, so keeping a reference is like taking a volume snapshot. */
export interface NodeFiles {
  readonly clusterId: string;
  readonly snapshot: Snapshot | null;
  readonly log: readonly Entry[];
}

/** A one-node cluster without I/O or timers, which runs the real state machine at the time of `Date.now`. */
export class MemoryNode {
  files: NodeFiles;
  readonly state: StateMachine;
  readonly #builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  readonly #sessionId: number;
  #sequence = 0;

  constructor(files: NodeFiles) {
    this.files = files;
    this.state = load(files.snapshot);
    for (const entry of files.log) applyEntry(this.state, entry);
    this.#append('level', encodeLevelPayload(highestSupportedLevel()));
    this.#append('data', createRegistrationBatch(ENTRY_HEADER_BYTES, NODE_ID, this.state.appliedIndex));
    this.#sessionId = this.state.appliedIndex;
  }

  static restore(backup: Snapshot, clusterId: string): MemoryNode {
    const state = load(backup);
    state.resetForNewCluster(chooseInitialCasCounter(state.casCounter, Date.now()).casCounter);
    return new MemoryNode({ clusterId, snapshot: snapshotOf(state, NO_DIGEST), log: [] });
  }

  write(command: Command): void {
    addTo(this.#builder, command);
    this.#append('data', this.#builder.seal(NODE_ID, this.#sessionId, ++this.#sequence, BYTES_MAX, BYTES_MAX));
  }

  read(key: string): string | undefined {
    const item = this.state.get(key);
    return item !== undefined && item.expiresAtMs > Date.now() ? item.value : undefined;
  }

  /** Like `raftkv check`, it appends an entry. */
  check() {
    this.#append('data', createClockBatch(ENTRY_HEADER_BYTES));
    return { index: this.state.appliedIndex, digest: this.state.hash() };
  }

  backUp(): Snapshot {
    return snapshotOf(this.state, this.#logDigest());
  }

  compact(): void {
    this.files = { ...this.files, snapshot: this.backUp(), log: [] };
  }

  asSource(): SourceNode {
    const { clusterId, snapshot, log } = this.files;
    const { appliedIndex } = this.state;
    const snapshotIndex = snapshot?.index ?? 0;
    return {
      ...{ id: NODE_ID, isLeader: true, commitIndex: appliedIndex, appliedIndex },
      ...{ snapshotIndex, firstLogIndex: snapshotIndex + 1, lastLogIndex: appliedIndex },
      async *streamLog(fromIndex) {
        for (let at = fromIndex - snapshotIndex - 1; at < log.length; at += FRAME_ENTRIES) {
          const run = log.slice(at, at + FRAME_ENTRIES);
          yield { entries: Buffer.concat(run.map(({ bytes }) => bytes)), timeMs: Math.max(...run.map(timeOf)) };
        }
        yield { entries: Buffer.alloc(0), timeMs: 0 };
      },
      downloadSnapshot: (which) => encode((which === 'stored' && snapshot) || this.backUp(), clusterId),
    };
  }

  #append(kind: EntryKind, bytes: Buffer): void {
    if (kind === 'data') stampBatchTime(bytes, ENTRY_HEADER_BYTES, Date.now());
    const entry = sealEntry(bytes, kind, TERM, this.state.appliedIndex + 1, this.#logDigest());
    this.files = { ...this.files, log: [...this.files.log, entry] };
    applyEntry(this.state, entry);
  }

  #logDigest(): number {
    const last = this.files.log.at(-1);
    return last === undefined ? (this.files.snapshot?.logDigest ?? NO_DIGEST) : digestOf(last);
  }
}

function snapshotOf(state: StateMachine, logDigest: number): Snapshot {
  const chunks: Buffer[] = [];
  const iterator = state.beginSnapshot();
  for (let chunk = iterator.next(4096); chunk !== null; chunk = iterator.next(4096)) chunks.push(Buffer.from(chunk));
  return { index: state.appliedIndex, logDigest, chunks };
}

function load(snapshot: Snapshot | null): StateMachine {
  if (snapshot === null) return new StateMachine();
  const loader = new SnapshotLoader();
  for (const chunk of snapshot.chunks) loader.push(chunk);
  return loader.finish(snapshot.index);
}

async function* encode({ index, logDigest, chunks }: Snapshot, clusterId: string): AsyncGenerator<Buffer> {
  const disk = new MemoryDisk();
  await disk.makeDirectory('/node');
  const configuration = encodeConfiguration(createVoterConfiguration([NODE_ID], [], clusterId), 0);
  const head = { index, term: TERM, logDigest, clusterName: 'test', configuration };
  await writeSnapshotFile(disk, '/node/snapshot', head, async (write) => {
    for (const chunk of chunks) await write(chunk);
  });
  yield disk.contentOf('/node/snapshot');
}
