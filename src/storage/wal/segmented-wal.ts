import { coalesceInMicrotask } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { DurationHistogram } from '../../base/metrics.ts';
import { closeSegment, type Segment } from '../segments/files.ts';
import {
  BLOCK_HEADER_BYTES,
  encodeLogReset,
  RECORD_ENTRY,
  RECORD_HARD_STATE,
  RECORD_HEADER_BYTES,
  RECORD_LOG_RESET,
  SECTOR_BYTES,
} from '../segments/format.ts';
import { type PreallocationOptions, SegmentPreallocator } from '../segments/preallocator.ts';
import { SegmentRetention } from '../segments/retention.ts';
import {
  BlockBuilder,
  checkOpen,
  checkWrite,
  encodedStepBytes,
  lastIndexAfterTruncation,
  nextEncodedStepBytes,
  writeFailedError,
} from './blocks.ts';
import { type EntryLocations, readEntries } from './entries.ts';
import type { RecoveredLog, Wal, WalState, WalWrite } from './types.ts';

/** Implements `Wal` on top of segment files: appends with group commit, reads, segment rotation and compaction. */

export interface SegmentedWalOptions extends PreallocationOptions {
  readonly onFatal: (error: RaftkvError) => void;
}

/**
 * The WAL write path. At most one block is in flight at a time; writes appended meanwhile are queued and go into the
 * next block together (group commit). Buffers, callbacks and arrays are reused, so a write allocates no promise or
 * closure.
 */
export class SegmentedWal implements Wal {
  readonly #options: SegmentedWalOptions;
  readonly #preallocator: SegmentPreallocator;
  readonly #locations: EntryLocations;
  #state: WalState = 'open';

  #activeSegment: Segment;
  /** The position of the next block; always a sector boundary. */
  #nextBlockPosition: number;
  #nextSequence: number;
  /** The latest hard state added to a block, or null. It is repeated at the start of each segment. */
  #hardState: Buffer | null;
  readonly #retention: SegmentRetention;

  #lastIndex: number;
  /** The index of the most recently appended log reset. Entries up to this index must no longer be read. */
  #resetIndex: number;
  /** All entries of the log up to this index are durable. Never above `#locations.lastIndex`. */
  #durableIndex: number;
  /** The numbers of the segments with the latest durable log reset and with the reset in flight; 0 for none. */
  #durableResetSegmentNumber: number;
  #pendingResetSegmentNumber = 0;
  /** The number of queued writes that truncate or reset the log. */
  #queuedTruncations = 0;

  /**
   * Writes not yet fully added to a block. The first `#stagedStepsOfFirstWrite` steps of the first write have been
   * added.
   */
  #queue: WalWrite[] = [];
  #stagedStepsOfFirstWrite = 0;

  /** Whether a block or a seal is in flight. */
  #isWriting = false;
  #isSealing = false;
  #inFlightBlockBytes = 0;
  #blockStartedMs = 0;
  readonly writeTimes = new DurationHistogram();
  /**
   * The writes that become durable with the block in flight. Swapped with `#spareWritesArray` after each block to avoid
   * allocating.
   */
  #writesInFlight: WalWrite[] = [];
  #spareWritesArray: WalWrite[] = [];

  readonly #builder: BlockBuilder;
  #onDrained: (() => void) | null = null;
  #closePromise: Promise<void> | null = null;
  readonly #readsInFlight = new Set<Promise<unknown>>();
  #compactionInFlight: Promise<void> | null = null;

  constructor(options: SegmentedWalOptions, log: RecoveredLog) {
    const { disk, directory, limits } = options;
    const { locations } = log;
    this.#options = options;
    this.#locations = locations;
    this.#activeSegment = log.active;
    this.#nextBlockPosition = log.nextBlockPosition;
    this.#nextSequence = log.nextSequence;
    this.#builder = new BlockBuilder(log.lastRecordCrc);
    this.#hardState = log.hardState;
    this.#retention = new SegmentRetention(disk, directory, limits.walSegmentBytes, log.sealedSegments);
    this.#durableResetSegmentNumber = log.lastResetSegmentNumber;
    this.#resetIndex = locations.firstIndex - 1;
    this.#lastIndex = locations.lastIndex;
    this.#durableIndex = locations.lastIndex;
    this.#preallocator = new SegmentPreallocator(
      options,
      log.active,
      log.spares,
      this.#retention,
      () => this.#flush(),
      (error) => this.#fail('preallocating the log', error),
    );
    this.#preallocator.preallocateIfNeeded(this.#nextBlockPosition, 0);
  }

  get firstIndex(): number {
    // A log reset that is still queued is not reflected in `#locations` yet.
    return Math.max(this.#resetIndex + 1, Math.min(this.#locations.firstIndex, this.#lastIndex + 1));
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  get byteLength(): number {
    return this.#retention.byteLength + this.#preallocator.byteLength;
  }

  append(write: WalWrite): void {
    checkOpen(this.#state);
    checkWrite(write, this.firstIndex, this.#lastIndex, this.#options.limits.walEntryBytesMax);
    const lastKeptIndex = lastIndexAfterTruncation(write);
    if (lastKeptIndex < this.#lastIndex || write.reset !== null) {
      // Entries that this write replaces must become unreadable immediately, even while the write is queued.
      this.#durableIndex = Math.min(this.#durableIndex, lastKeptIndex);
      this.#queuedTruncations++;
    }
    if (write.reset !== null) {
      this.#resetIndex = write.reset.index;
      this.#lastIndex = write.reset.index;
    }
    if (write.entries.length > 0) this.#lastIndex = write.firstIndex + write.entries.length - 1;
    this.#queue.push(write);
    if (!this.#isWriting) this.#scheduleFlush();
  }

  async read(fromIndex: number, toIndex: number, bytesMax: number): Promise<Buffer[]> {
    if (this.#state === 'closed') throw new RaftkvError('WAL_CLOSED', 'the log was read after it was closed');
    if (fromIndex > toIndex || fromIndex < this.firstIndex || toIndex > this.#durableIndex) {
      const available = `begins with ${this.firstIndex} and is durable to ${this.#durableIndex}`;
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `entries ${fromIndex} to ${toIndex} were requested from a log that ${available}`,
      );
    }
    const { disk, directory } = this.#options;
    const work = readEntries(disk, directory, this.#locations, fromIndex, toIndex, bytesMax);
    this.#readsInFlight.add(work);
    return work.finally(() => this.#readsInFlight.delete(work));
  }

  get full(): boolean {
    return this.#preallocator.full;
  }

  indexBeforeTail(bytes: number): number {
    return this.#locations.indexBeforeTail(bytes);
  }

  async compact(index: number, growthBytes = 0): Promise<void> {
    checkOpen(this.#state);
    if (this.#compactionInFlight !== null) return this.#compactionInFlight;
    const keepFrom = this.#oldestNeededSegment(index);
    if (!this.#retention.hasSegmentBelow(keepFrom)) return;
    this.#locations.dropSegmentsBelow(keepFrom);
    this.#compactionInFlight = this.#truncatePrefix(keepFrom, growthBytes).finally(() => {
      this.#compactionInFlight = null;
    });
    return this.#compactionInFlight;
  }

  /**
   * Returns the oldest segment that compaction must keep: the one holding the first entry above `index` if that entry
   * is durable, otherwise the one holding the last durable entry or, failing that, the log reset. This way the log
   * always contains an entry or a log reset that marks its start, even after a power loss.
   */
  #oldestNeededSegment(index: number): number {
    const oldest = this.#locations.get(Math.min(index + 1, this.#durableIndex));
    return oldest === null ? this.#durableResetSegmentNumber : oldest.segment;
  }

  async #truncatePrefix(keepFrom: number, growthBytes: number): Promise<void> {
    try {
      // A read in flight has already looked up its locations and may still need to open the files.
      await Promise.allSettled(this.#readsInFlight);
      await this.#preallocator.whenClosed();
      await this.#retention.removeBelow(keepFrom, growthBytes);
    } catch (error) {
      throw this.#fail('removing old segments', error);
    }
  }

  close(): Promise<void> {
    this.#closePromise ??= this.#close();
    return this.#closePromise;
  }

  async #close(): Promise<void> {
    if (this.#state === 'open' && (this.#isWriting || this.#queue.length > 0)) {
      this.#state = 'closing';
      await new Promise<void>((resolve) => {
        this.#onDrained = resolve;
        if (!this.#isWriting) this.#flush();
      });
    }
    this.#state = 'closed';
    await this.#compactionInFlight?.catch(() => {});
    await this.#preallocator.stop();
    for (const segment of [this.#activeSegment, ...this.#preallocator.spares]) await closeSegment(segment);
  }

  /**
   * Defers the block write until the callback that called `append` has returned. All of that callback's writes then
   * share one block, and its messages to peers go out first, so that the peers' disk writes overlap with ours.
   */
  readonly #scheduleFlush = coalesceInMicrotask(() => {
    if (!this.#isWriting) this.#flush();
  });

  /** Writes the next block if writes are queued, no block is in flight, and enough space is preallocated. */
  #flush(): void {
    const neededBytes = this.#state === 'failed' ? 0 : this.#tryWriteBlock();
    this.#preallocator.preallocateIfNeeded(this.#nextBlockPosition, neededBytes);
    // `close` must not wait for an operator to free disk space. The queued writes were never acknowledged.
    if (neededBytes > 0 && this.#preallocator.isWaitingForSpace) this.#onDrained?.();
  }

  /** Starts a block write if possible. Returns the preallocated bytes it needs if it is short of space, else 0. */
  #tryWriteBlock(): number {
    if (this.#isWriting || this.#queue.length === 0) return 0;
    if (this.#buildBlock()) {
      this.#writeBlock(false);
      return 0;
    }
    if (!this.#mustSealSegment())
      return this.#activeSegment.sectors.diskBytesOf(this.#minimumBlockBytes()) + SECTOR_BYTES;
    // The next record does not fit in the active segment, which can be sealed only once a spare exists.
    if (this.#preallocator.spares.length === 0)
      return this.#activeSegment.segmentBytes - this.#nextBlockPosition + SECTOR_BYTES;
    this.#builder.begin();
    this.#writeBlock(true);
    return 0;
  }

  /** Whether the next queued record is too large for the remainder of the active segment. */
  #mustSealSegment(): boolean {
    return this.#minimumBlockBytes() > this.#capacityUpTo(this.#activeSegment.segmentBytes);
  }

  /** Returns the maximum content size of a block that leaves one sector free before the file position `end`. */
  #capacityUpTo(end: number): number {
    return this.#activeSegment.sectors.contentCapacityOf(end - SECTOR_BYTES - this.#nextBlockPosition);
  }

  #minimumBlockBytes(): number {
    const write = this.#queue[0];
    const repeated = this.#nextBlockPosition === SECTOR_BYTES ? this.#hardState : null;
    const repeatedBytes = repeated === null ? 0 : RECORD_HEADER_BYTES + repeated.length;
    return (
      BLOCK_HEADER_BYTES +
      repeatedBytes +
      (write === undefined ? 0 : nextEncodedStepBytes(write, this.#stagedStepsOfFirstWrite))
    );
  }

  /** Adds queued records to a new block. Returns false if none fits in the preallocated space. */
  #buildBlock(): boolean {
    const capacity = this.#capacityUpTo(this.#activeSegment.preallocatedEnd);
    if (this.#minimumBlockBytes() > capacity) return false;
    const builder = this.#builder;
    builder.begin();
    // Each segment starts with the current hard state, so that earlier segments can be removed.
    if (this.#nextBlockPosition === SECTOR_BYTES && this.#hardState !== null) {
      builder.appendRecord(RECORD_HARD_STATE, 0, this.#hardState);
    }
    let stagedSteps = 0;
    let stagedWrites = 0;
    for (const write of this.#queue) {
      const steps = 1 + write.entries.length;
      while (this.#stagedStepsOfFirstWrite < steps) {
        const step = this.#stagedStepsOfFirstWrite;
        const bytes = encodedStepBytes(write, step);
        if (bytes > 0) {
          const after = builder.end + bytes;
          if (after > capacity || (stagedSteps > 0 && after > this.#options.limits.walBlockBytesMax)) break;
          const body = write.entries[step - 1];
          if (body === undefined) this.#putResetAndHardState(write);
          else this.#putEntry(write.firstIndex + step - 1, body);
          stagedSteps++;
        }
        this.#stagedStepsOfFirstWrite++;
      }
      if (this.#stagedStepsOfFirstWrite < steps) break;
      this.#stagedStepsOfFirstWrite = 0;
      this.#writesInFlight.push(write);
      stagedWrites++;
    }
    this.#dequeue(stagedWrites);
    return true;
  }

  /** Removes the writes that have been fully added to the block from the front of the queue. */
  #dequeue(stagedWrites: number): void {
    if (stagedWrites < this.#queue.length) {
      this.#queue.splice(0, stagedWrites);
      return;
    }
    this.#queuedTruncations = 0;
    this.#queue.length = 0;
  }

  #putResetAndHardState({ reset, hardState }: WalWrite): void {
    if (reset !== null) {
      this.#locations.resetAfter(reset.index);
      this.#durableIndex = reset.index;
      this.#pendingResetSegmentNumber = this.#activeSegment.number;
      this.#builder.appendRecord(RECORD_LOG_RESET, reset.index, encodeLogReset(reset.term));
    }
    if (hardState !== null) {
      this.#hardState = Buffer.from(hardState);
      this.#builder.appendRecord(RECORD_HARD_STATE, 0, hardState);
    }
  }

  #putEntry(index: number, body: Buffer): void {
    const { end, lastRecordCrc } = this.#builder;
    const { number, sectors } = this.#activeSegment;
    const contentOffset = sectors.contentCapacityOf(this.#nextBlockPosition) + end;
    this.#locations.put(index, number, contentOffset, RECORD_HEADER_BYTES + body.length, lastRecordCrc);
    if (index <= this.#durableIndex) this.#durableIndex = index - 1;
    this.#builder.appendRecord(RECORD_ENTRY, index, body);
  }

  #writeBlock(seal: boolean): void {
    const block = this.#builder.finish(this.#activeSegment, this.#nextBlockPosition, this.#nextSequence, seal);
    this.#isWriting = true;
    this.#isSealing = seal;
    this.#inFlightBlockBytes = block.length;
    this.#blockStartedMs = this.#options.clock.monotonicMs();
    this.#activeSegment.syncedFile.write(block, this.#nextBlockPosition, this.#onBlockWritten);
  }

  readonly #onBlockWritten = (error: Error | null): void => {
    if (this.#state === 'failed' || this.#state === 'closed') return;
    if (error !== null) {
      this.#fail(`writing to ${this.#activeSegment.path}`, error);
      return;
    }
    this.writeTimes.recordMs(this.#options.clock.monotonicMs() - this.#blockStartedMs);
    this.#isWriting = false;
    this.#nextSequence++;
    this.#nextBlockPosition += this.#inFlightBlockBytes;
    if (this.#isSealing) this.#rotateSegment();
    else this.#recordDurable();
    const completed = this.#writesInFlight;
    this.#writesInFlight = this.#spareWritesArray;
    this.#spareWritesArray = completed;
    // Start the next block first, so that the disk is busy while the callbacks run.
    this.#flush();
    for (const write of completed) write.done();
    completed.length = 0;
    if (!this.#isWriting && this.#queue.length === 0) this.#onDrained?.();
  };

  #recordDurable(): void {
    this.#durableIndex = this.#locations.lastIndex;
    if (this.#queuedTruncations > 0) {
      for (const write of this.#queue)
        this.#durableIndex = Math.min(this.#durableIndex, lastIndexAfterTruncation(write));
    }
    if (this.#pendingResetSegmentNumber > 0) this.#durableResetSegmentNumber = this.#pendingResetSegmentNumber;
    this.#pendingResetSegmentNumber = 0;
  }

  /** Switches to the spare segment once the active segment's seal is durable. */
  #rotateSegment(): void {
    const { number, preallocatedEnd: bytes, sectors } = this.#activeSegment;
    this.#retention.add({ number, bytes, hasStamps: sectors.hasStamps });
    this.#activeSegment = this.#preallocator.switchToSpareSegment();
    this.#nextBlockPosition = SECTOR_BYTES;
  }

  #fail(action: string, cause: unknown): RaftkvError {
    const error = writeFailedError(action, cause);
    if (this.#state !== 'failed' && this.#state !== 'closed') {
      this.#state = 'failed';
      this.#options.onFatal(error);
      this.#onDrained?.();
    }
    return error;
  }
}
