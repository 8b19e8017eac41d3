import { readEntry } from '../../raft/state/entry.ts';
import type { Entry } from '../../raft/state/types.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';

/** The size of one read from disk while a node catches up from there. */
const READ_BYTES = 4 * 1024 * 1024;

/** Hands out the committed entries in order: from the log's memory, or if that has them no more, from the log file. */
export class CommittedEntries {
  readonly #parts: Parts;
  readonly #loop: Loop;
  /** Entries that were read from disk and not handed out yet, the next one last. */
  #fromDisk: Buffer[] = [];
  #isReading = false;

  constructor(parts: Parts, loop: Loop) {
    this.#parts = parts;
    this.#loop = loop;
  }

  /** The entry after the last applied one, which must be committed. Undefined while it is being read from disk. */
  next(): Entry | undefined {
    if (this.#isReading) return undefined;
    const { appliedIndex } = this.#parts.stateMachine;
    const record = this.#fromDisk.pop();
    const entry = record === undefined ? this.#loop.core.log.cached(appliedIndex + 1) : readEntry(record, 0);
    if (entry === undefined) this.#readAfter(appliedIndex);
    return entry;
  }

  /** A snapshot was installed in the place of the entries that were to come. */
  forget(): void {
    this.#fromDisk = [];
    this.#isReading = false;
  }

  #readAfter(appliedIndex: number): void {
    const { wal, stateMachine } = this.#parts;
    const { log } = this.#loop.core;
    const last = Math.min(log.commitIndex, log.firstCachedIndex - 1);
    // A snapshot may be installed in their place meanwhile. Then it does not matter whether the disk could read them.
    const isOvertaken = () => stateMachine.appliedIndex !== appliedIndex;
    const read = wal.read(appliedIndex + 1, last, READ_BYTES).catch((error) => {
      if (!isOvertaken()) throw error;
      return [];
    });
    this.#isReading = true;
    this.#loop.background(read, (records) => {
      if (isOvertaken()) return;
      this.#fromDisk = records.toReversed();
      this.#isReading = false;
    });
  }
}
