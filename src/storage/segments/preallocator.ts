import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { isDiskFull } from '../disk/disk.ts';
import { closeSegment, createSegment, extendSegment, type Segment, type SegmentOptions } from './files.ts';
import type { SegmentRetention } from './retention.ts';

/**
 * Preallocates space ahead of the WAL's write position. An O_DSYNC write into allocated blocks costs one disk round
 * trip, whereas a write that allocates blocks or extends the file also commits the file system journal. The
 * preallocator therefore reuses retired segment files, or writes zeros in the background in small synced steps: first
 * to the end of the active segment, then into a spare segment.
 *
 * A full disk is not fatal here, because no log entry depends on the failed step. The whole step, zeros and sync, is
 * retried until there is space. Meanwhile the log uses what is already preallocated.
 */
export interface PreallocationOptions extends SegmentOptions {
  readonly clock: Clock;
  /** Returns the format version for new segments. */
  readonly version: () => number;
  /** Called with true when the disk fills up, and with false when preallocation has caught up again. */
  readonly onFull: (full: boolean) => void;
}

/**
 * The retry delay on a full disk: short for an operator who has just freed space, but long compared with an attempt.
 */
const DISK_FULL_RETRY_MS = 500;

export class SegmentPreallocator {
  readonly #options: PreallocationOptions;
  readonly #retention: SegmentRetention;
  /** Called when a preallocation step finishes, or when it is time to retry on a full disk. */
  readonly #onProgress: () => void;
  /** Called with a fatal error, after which the log must not be written. */
  readonly #onFailure: (error: unknown) => void;

  active: Segment;
  /** Empty segments that follow the active one. A spare is created once the active segment is fully preallocated. */
  readonly spares: Segment[];
  #stepInFlight: Promise<void> | null = null;
  /** Resolves when all previously active segments have been closed. */
  #oldSegmentsClosed: Promise<void> = Promise.resolve();
  #isStopped = false;
  #isFull = false;
  /** Cancels the scheduled retry on a full disk; null if none is scheduled. */
  #cancelRetry: (() => void) | null = null;

  constructor(
    options: PreallocationOptions,
    active: Segment,
    spares: readonly Segment[],
    retention: SegmentRetention,
    onProgress: () => void,
    onFailure: (error: unknown) => void,
  ) {
    this.#options = options;
    this.active = active;
    this.spares = [...spares];
    this.#retention = retention;
    this.#onProgress = onProgress;
    this.#onFailure = onFailure;
  }

  get full(): boolean {
    return this.#isFull;
  }

  /** The total file size of the active segment and the spares. */
  get byteLength(): number {
    const bytesOf = ({ isReused, segmentBytes, preallocatedEnd }: Segment) =>
      isReused ? segmentBytes : preallocatedEnd;
    return this.spares.reduce((sum, spare) => sum + bytesOf(spare), bytesOf(this.active));
  }

  /** Whether the last attempt found the disk full and the retry is still pending. */
  get isWaitingForSpace(): boolean {
    return this.#cancelRetry !== null;
  }

  /**
   * Starts a preallocation step if too little space is ready. Call it whenever the write position moves.
   * @param position the write position in the active segment
   * @param wantedBytes the preallocated bytes that a stalled write needs; 0 if no write is stalled
   */
  preallocateIfNeeded(position: number, wantedBytes: number): void {
    if (this.#stepInFlight !== null || this.#isStopped || this.#cancelRetry !== null) return;
    const shortfallBytes = this.#shortfallBytes(
      position,
      Math.max(wantedBytes, this.#options.limits.walFillAheadBytes),
    );
    if (shortfallBytes === 0) {
      this.#setFull(false);
      return;
    }
    this.#stepInFlight = this.#stopOnError(this.#preallocateOrScheduleRetry(shortfallBytes)).then(() => {
      this.#stepInFlight = null;
      if (!this.#isStopped) this.#onProgress();
    });
  }

  async #preallocateOrScheduleRetry(shortfallBytes: number): Promise<void> {
    try {
      await this.#preallocateStep(shortfallBytes);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      this.#scheduleRetry();
    }
  }

  #scheduleRetry(): void {
    if (this.#isStopped) return;
    this.#cancelRetry = this.#options.clock.after(DISK_FULL_RETRY_MS, () => {
      this.#cancelRetry = null;
      if (!this.#isStopped) this.#onProgress();
    });
    this.#setFull(true);
  }

  #setFull(full: boolean): void {
    if (this.#isFull === full) return;
    this.#isFull = full;
    this.#options.onFull(full);
  }

  /** Makes the first spare the active segment and closes the previous one. */
  switchToSpareSegment(): Segment {
    const spare = this.spares.shift();
    if (spare === undefined)
      throw new RaftkvError('INVARIANT_BROKEN', 'a segment was sealed before its successor existed');
    const previous = this.active;
    this.active = spare;
    // No step can still be writing to the previous segment: it was fully preallocated before the spare was created.
    this.#oldSegmentsClosed = this.#stopOnError(this.#oldSegmentsClosed.then(() => closeSegment(previous)));
    return spare;
  }

  /** Stops preallocating, and waits for the step in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelRetry?.();
    this.#cancelRetry = null;
    await this.#stepInFlight;
    await this.#oldSegmentsClosed;
  }

  /** Resolves when all previously active segments have been closed. */
  async whenClosed(): Promise<void> {
    await this.#oldSegmentsClosed;
  }

  #stopOnError(work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => {
      this.#isStopped = true;
      this.#onFailure(error);
    });
  }

  /** Returns how far the preallocated space falls short of `aheadBytes`; 0 if no step is needed. */
  #shortfallBytes(position: number, aheadBytes: number): number {
    let ahead = this.active.preallocatedEnd - position;
    for (const spare of this.spares) ahead += spare.preallocatedEnd;
    // One fully preallocated spare is enough, even if segments are smaller than `aheadBytes`.
    if (this.spares.length > 0 && this.#nextSegmentToExtend() === null) return 0;
    return Math.max(0, aheadBytes - ahead);
  }

  #nextSegmentToExtend(): Segment | null {
    if (this.active.preallocatedEnd < this.active.segmentBytes) return this.active;
    return this.spares.find((spare) => spare.preallocatedEnd < spare.segmentBytes) ?? null;
  }

  /** Runs one preallocation step. The step grows with the shortfall, to keep up with a burst of writes. */
  async #preallocateStep(shortfallBytes: number): Promise<void> {
    const segment = this.#nextSegmentToExtend();
    if (segment !== null) {
      const { walFillStepBytes, walFillStepBytesMax } = this.#options.limits;
      const steps = Math.ceil(Math.min(shortfallBytes, walFillStepBytesMax) / walFillStepBytes);
      return extendSegment(segment, Math.min(segment.segmentBytes, segment.preallocatedEnd + steps * walFillStepBytes));
    }
    const number = this.active.number + this.spares.length + 1;
    const version = this.#options.version();
    // Format version 1 has no sector stamps, so it could not tell new blocks from a reused file's old content.
    const retired = version === 1 ? null : this.#retention.takeRecyclableFile();
    this.spares.push(await createSegment(this.#options, number, version, retired));
  }
}
