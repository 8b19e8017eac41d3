import { join } from 'node:path';
import type { Disk } from '../disk/disk.ts';
import { retiredPath, segmentName } from './files.ts';

/** A segment before the active one. */
export interface SealedSegment {
  readonly number: number;
  /** The length of the file. */
  readonly bytes: number;
  /** Its sectors say which segment wrote them, so the next one may be written over them. */
  readonly hasStamps: boolean;
}

/**
 * Keeps the list of the segments before the active one, and takes the oldest ones out of the log. Their files then
 * become new segments (`takeRetired`), so that a log that grows at the one end and is compacted at the other writes no
 * zeros.
 */
export class SegmentRetention {
  readonly #disk: Disk;
  readonly #directory: string;
  /** The length of new segments. */
  readonly #segmentBytes: number;
  /** Oldest first, without a gap. */
  readonly #sealed: SealedSegment[];
  /** The files of former segments, each of `#segmentBytes`. The next start removes them by their names. */
  #retired: string[] = [];

  constructor(disk: Disk, directory: string, segmentBytes: number, sealed: readonly SealedSegment[]) {
    this.#disk = disk;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
    this.#sealed = [...sealed];
  }

  /** The length of all files on the disk that are in its care. */
  get byteLength(): number {
    return this.#sealed.reduce((sum, { bytes }) => sum + bytes, this.#retired.length * this.#segmentBytes);
  }

  add(segment: SealedSegment): void {
    this.#sealed.push(segment);
  }

  hasBelow(number: number): boolean {
    const oldest = this.#sealed[0];
    return oldest !== undefined && oldest.number < number;
  }

  /** The file of a former segment; null if there is none. From now on it belongs to the caller. */
  takeRetired(): string | null {
    return this.#retired.shift() ?? null;
  }

  /**
   * Takes the segments below `number` out of the log, oldest first, each one durably before the next. So a power loss
   * leaves no gap in the numbers, which recovery would take for damage.
   * @param wantedBytes so much of their files is kept for new segments
   */
  async removeBelow(number: number, wantedBytes: number): Promise<void> {
    for (let oldest = this.#sealed[0]; oldest !== undefined && oldest.number < number; oldest = this.#sealed[0]) {
      const path = join(this.#directory, segmentName(oldest.number));
      const isWanted = this.#retired.length * this.#segmentBytes < wantedBytes;
      const isReusable = isWanted && oldest.hasStamps && oldest.bytes === this.#segmentBytes;
      if (isReusable) await this.#disk.rename(path, retiredPath(path));
      else await this.#disk.remove(path);
      await this.#disk.syncDirectory(this.#directory);
      if (isReusable) this.#retired.push(retiredPath(path));
      this.#sealed.shift();
    }
  }
}
