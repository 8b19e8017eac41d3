import { decodeConfiguration } from '../raft/state/configuration.ts';
import type { IndexedConfiguration } from '../raft/state/configuration-tracker.ts';
import { ENTRY_HEADER_BYTES, NO_DIGEST } from '../raft/state/entry.ts';
import { RaftLog } from '../raft/state/log.ts';
import {
  type Configuration,
  type Effects,
  type Entry,
  type HardState,
  type LifecycleStatus,
  type Message,
  NO_NODE,
  type SnapshotPosition,
} from '../raft/state/types.ts';

/** A simulated snapshot file, which has metadata but no application state. */
export interface StoredSnapshot extends SnapshotPosition {
  readonly configuration: Configuration;
  readonly logDigest: number;
}

/** The disk write emitted by one step, and the messages that must wait for it. */
export interface DiskWrite {
  /** The position to which this write resets the log, if it does. */
  readonly start: SnapshotPosition | null;
  readonly hardState: HardState | null;
  /** The entries to append. If the log already has the first entry's index, it is truncated there. */
  readonly entries: readonly Entry[];
  readonly messages: Message[];
}

/**
 * A disk with only the guarantees that the core can rely on. Writes become durable in order after an arbitrary delay,
 * and the core is notified later still. A crash loses pending writes, except for any prefix of the interrupted write's
 * records. Snapshots are stored separately from the log, and are durable immediately.
 *
 *   submit ─▶ pending ─ becomes durable ─▶ completed ─ the core is notified, the messages are sent ─▶
 */
export class SimulatedDisk {
  /** The lifecycle status and directory id, which a real node keeps in its metadata file. */
  lifecycle: LifecycleStatus = 'normal';
  directoryId = 0;
  /** The node's previous disks, as they were when lost. The checks use them to verify old acknowledgments. */
  readonly lostDisks: SimulatedDisk[] = [];
  hardState: HardState = { term: 0, vote: NO_NODE, commitIndex: 0 };
  /** The index and term of the entry that precedes `entries`. */
  start: SnapshotPosition = { index: 0, term: 0 };
  /** Durable entries; the first has index `start.index + 1`. */
  readonly entries: Entry[] = [];
  /** The latest snapshot; older ones are deleted. */
  snapshot: StoredSnapshot | null = null;
  pending: DiskWrite[] = [];
  completed: DiskWrite[] = [];

  /** Queues a step's writes. Returns the `sendAfterPersist` messages if there is no write for them to wait for. */
  submit(effects: Effects): readonly Message[] {
    const { hardState, append, sendAfterPersist, install } = effects;
    const start = install?.resetLog === true ? install : null;
    if (start !== null || hardState !== null || append.length > 0) {
      this.pending.push({ start, hardState, entries: append, messages: [...sendAfterPersist] });
      return [];
    }
    const last = this.pending.at(-1) ?? this.completed.at(-1);
    if (last === undefined) return sendAfterPersist;
    last.messages.push(...sendAfterPersist);
    return [];
  }

  /** Makes the oldest pending write durable. Returns false if there is none. */
  persistNext(): boolean {
    const write = this.pending.shift();
    if (write === undefined) return false;
    this.applyWrite(write, Number.POSITIVE_INFINITY);
    this.completed.push(write);
    return true;
  }

  /** Discards all pending writes, except for the first `recordsKept` records of the oldest one. */
  crash(recordsKept: number): void {
    const interrupted = this.pending[0];
    if (interrupted !== undefined) this.applyWrite(interrupted, recordsKept);
    this.pending = [];
    this.completed = [];
  }

  /** Replaces this disk's contents with a new, empty data directory. */
  wipe(directoryId: number, lifecycle: 'uninitialized' | 'recovering'): void {
    const lostDisks = [...this.lostDisks, this.copy()];
    Object.assign(this, new SimulatedDisk(), { lostDisks });
    Object.assign(this, { directoryId, lifecycle });
  }

  private copy(): SimulatedDisk {
    return Object.assign(new SimulatedDisk(), this, { entries: [...this.entries], lostDisks: [] });
  }

  /** Swaps this disk's contents with those of a previously lost disk. */
  restore(lostDisk: SimulatedDisk): void {
    const lostDisks = [...this.lostDisks.filter((each) => each !== lostDisk), this.copy()];
    Object.assign(this, lostDisk, { entries: [...lostDisk.entries], lostDisks, pending: [], completed: [] });
  }

  /** The current or lost disk that has this directory id and `normal` status. */
  findByDirectoryId(directoryId: number): SimulatedDisk | undefined {
    return [...this.lostDisks, this].find((disk) => disk.directoryId === directoryId && disk.lifecycle === 'normal');
  }

  storeSnapshot(snapshot: StoredSnapshot): void {
    if (snapshot.index > (this.snapshot?.index ?? 0)) this.snapshot = snapshot;
  }

  /** Deletes the entries up to `index`, which a snapshot must cover. */
  compact(index: number): void {
    if (index <= this.start.index) return;
    // A pending log reset will delete these entries anyway.
    if (this.pending.some(({ start }) => start !== null)) return;
    if (index > (this.snapshot?.index ?? 0)) throw new Error(`cannot compact to ${index}: no snapshot covers it`);
    const start = { index, term: this.termAt(index) };
    if (start.term < 0) throw new Error(`cannot compact to ${index}: the entry is not on disk`);
    this.entries.splice(0, index - this.start.index);
    this.start = start;
  }

  /**
   * Recovers the log after a restart. If the log lacks the latest snapshot's last entry, the node crashed between
   * storing a received snapshot and resetting the log, so the reset is finished here.
   */
  recover(cacheBytesMax: number): RaftLog {
    const { snapshot } = this;
    if (snapshot !== null && this.termAt(snapshot.index) !== snapshot.term) {
      this.entries.length = 0;
      this.start = { index: snapshot.index, term: snapshot.term };
    }
    const { index: snapshotIndex, term: snapshotTerm } = this.start;
    const snapshotDigest = snapshot?.index === snapshotIndex ? snapshot.logDigest : NO_DIGEST;
    const log = new RaftLog({ snapshotIndex, snapshotTerm, snapshotDigest, cacheBytesMax });
    for (const entry of this.entries) log.append(entry);
    log.markPersistedTo(log.lastIndex);
    log.commitIndex = log.appliedIndex = snapshot?.index ?? 0;
    return log;
  }

  /**
   * The snapshot's configuration, or `first` if there is no snapshot, followed by the later configurations in the log.
   */
  configurations(first: Configuration): IndexedConfiguration[] {
    const { snapshot } = this;
    const base = snapshot === null ? { index: 0, configuration: first } : snapshot;
    const later = this.entries.flatMap(({ index, kind, bytes }) => {
      if (kind !== 'configuration' || index <= base.index) return [];
      return [{ index, configuration: decodeConfiguration(bytes, ENTRY_HEADER_BYTES) }];
    });
    return [{ index: base.index, configuration: base.configuration }, ...later];
  }

  /** The highest index in the log or the snapshot. */
  get lastIndex(): number {
    return Math.max(this.start.index + this.entries.length, this.snapshot?.index ?? 0);
  }

  entryAt(index: number): Entry | undefined {
    return this.entries[index - this.start.index - 1];
  }

  termAt(index: number): number {
    return index === this.start.index ? this.start.term : (this.entryAt(index)?.term ?? -1);
  }

  /** Whether the log or the snapshot contains the committed entry with this index and term. */
  holds(index: number, term: number): boolean {
    return this.termAt(index) === term || index <= (this.snapshot?.index ?? 0);
  }

  /**
   * Reads entries from `fromIndex` to `toIndex`, up to `bytesMax` in total but at least one, like the real log file.
   */
  read(fromIndex: number, toIndex: number, bytesMax: number): Entry[] {
    const entries: Entry[] = [];
    let bytes = 0;
    const { index } = this.start;
    if (fromIndex <= index) return [];
    for (const entry of this.entries.slice(fromIndex - index - 1, Math.max(toIndex - index, 0))) {
      bytes += entry.bytes.length;
      if (entries.length > 0 && bytes > bytesMax) break;
      entries.push(entry);
    }
    return entries;
  }

  private applyWrite(write: DiskWrite, recordsMax: number): void {
    let recordsLeft = recordsMax;
    if (write.start !== null && recordsLeft-- > 0) {
      this.start = { index: write.start.index, term: write.start.term };
      this.entries.length = 0;
    }
    if (write.hardState !== null && recordsLeft-- > 0) this.hardState = write.hardState;
    for (const entry of write.entries) {
      if (recordsLeft-- <= 0) return;
      this.entries.length = entry.index - 1 - this.start.index;
      this.entries.push(entry);
    }
  }
}
