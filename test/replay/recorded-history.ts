import { join } from 'node:path';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { createClockBatch, createRegistrationBatch, stampBatchTime } from '../../src/kv/operations/batch.ts';
import { BatchBuilder } from '../../src/kv/operations/command-list.ts';
import type { Result } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../src/raft/state/configuration.ts';
import { digestOf, ENTRY_HEADER_BYTES, encodeLevelPayload, NO_DIGEST, sealEntry } from '../../src/raft/state/entry.ts';
import type { Entry, EntryKind } from '../../src/raft/state/types.ts';
import type { Base, History, Moment, RestorableRange } from '../../src/replay/history.ts';
import { applyEntry } from '../../src/replica/applying/apply-entry.ts';
import { fileDisk } from '../../src/storage/disk/disk.ts';
import { writeSnapshotFile } from '../../src/storage/snapshots/writer.ts';
import { addTo, type Command, START_MS } from '../kv/harness.ts';

const TERM = 1;
const PROPOSER = 1;
const CLUSTER_ID = '0123456789abcdef'.repeat(2);

/** A one-node cluster without I/O: it applies the commands it is given, and serves its own log as a `History`. */
export class RecordedHistory implements History {
  readonly clusterName = 'test';
  clusterId = CLUSTER_ID;
  readonly machine = new StateMachine();
  readonly log: Entry[] = [];
  readonly bases: { index: number; timeMs: number; file: string | null }[] = [{ index: 0, timeMs: 0, file: null }];
  /** The results of the commands in the last entry. */
  results: Result[] = [];
  timeMs = START_MS;
  itemBytesMax = 1024 * 1024;
  storeBytesMax = 1024 * 1024 * 1024;
  readonly #configuration = createVoterConfiguration([PROPOSER], [], CLUSTER_ID);
  readonly #builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  #sessionId: number;
  #sequence = 0;

  constructor() {
    this.append('configuration', encodeConfiguration(this.#configuration, ENTRY_HEADER_BYTES));
    this.append('level', encodeLevelPayload(highestSupportedLevel()));
    this.#sessionId = this.append('data', createRegistrationBatch(ENTRY_HEADER_BYTES, PROPOSER, 1));
  }

  /** Appends and applies an entry. Returns its index. */
  append(kind: EntryKind, bytes: Buffer): number {
    if (kind === 'data') stampBatchTime(bytes, ENTRY_HEADER_BYTES, this.timeMs);
    const entry = sealEntry(bytes, kind, TERM, this.log.length + 1, this.#logDigest());
    this.log.push(entry);
    this.results = [];
    applyEntry(this.machine, entry, {
      result: (_position, code, _item, text, detail) => this.results.push({ code, text, detail }),
    });
    return entry.index;
  }

  /** Appends one batch. Returns its index. */
  write(...commands: Command[]): number {
    for (const command of commands) addTo(this.#builder, command);
    const { itemBytesMax, storeBytesMax } = this;
    const batch = this.#builder.seal(PROPOSER, this.#sessionId, ++this.#sequence, itemBytesMax, storeBytesMax);
    return this.append('data', batch);
  }

  /** Appends the batch of entry `index` again, as a proposer does after a leader change. */
  repeat(index: number): void {
    const entry = this.log[index - 1];
    if (entry !== undefined) this.append(entry.kind, Buffer.from(entry.bytes));
  }

  advance(ms: number): void {
    this.timeMs += ms;
    this.append('data', createClockBatch(ENTRY_HEADER_BYTES));
  }

  async takeBase(directory: string): Promise<void> {
    const index = this.log.length;
    const file = join(directory, `${index}.snap`);
    const configuration = encodeConfiguration(this.#configuration, 0);
    const head = { index, term: TERM, logDigest: this.#logDigest(), clusterName: this.clusterName, configuration };
    await writeSnapshotFile(fileDisk, file, head, async (write) => {
      const iterator = this.machine.beginSnapshot();
      for (let chunk = iterator.next(65_536); chunk !== null; chunk = iterator.next(65_536)) await write(chunk);
    });
    this.bases.push({ index, timeMs: this.machine.timeMs, file });
  }

  /** Continues as a cluster restored from a backup of the present: same items, no sessions and no earlier history. */
  async restore(directory: string): Promise<void> {
    this.machine.resetForNewCluster(this.machine.casCounter + 2 ** 40);
    await this.takeBase(directory);
    this.bases.splice(0, this.bases.length - 1);
    this.#sessionId = this.append('data', createRegistrationBatch(ENTRY_HEADER_BYTES, PROPOSER, 1));
    this.#sequence = 0;
  }

  get ranges(): RestorableRange[] {
    const { index: firstIndex = 0, timeMs: firstTimeMs = 0 } = this.bases[0] ?? {};
    return [{ firstIndex, firstTimeMs, lastIndex: this.machine.appliedIndex, lastTimeMs: this.timeMs }];
  }

  async baseAt(moment: Moment): Promise<Base> {
    const base = this.bases.findLast(({ index, timeMs }) =>
      'index' in moment ? index <= moment.index : timeMs <= moment.timeMs,
    );
    if (base === undefined) throw new Error(`no base at ${JSON.stringify(moment)}`);
    const { log } = this;
    return {
      snapshotFile: base.file,
      async *entries() {
        yield* log.slice(base.index);
      },
    };
  }

  #logDigest(): number {
    const last = this.log.at(-1);
    return last === undefined ? NO_DIGEST : digestOf(last);
  }
}
