import { join } from 'node:path';
import type { Disk } from '../disk/disk.ts';
import { retiredPath, segmentName } from './files.ts';

/** Tracks sealed WAL segments, and deletes or recycles their files when the log is compacted. */

/** A completed segment that precedes the active one. */
export interface SealedSegment {
  readonly number: number;
  /** The length of the file. */
  readonly bytes: number;
  /** Whether each sector is stamped with the segment number, which makes the file safe to reuse without zeroing. */
  readonly hasStamps: boolean;
}

/**
 * Tracks the sealed segments and removes the oldest from the log. Their files can be retired for reuse as new segments
 * (`takeRecyclableFile`), so a log that is compacted as fast as it grows never has to write zeros.
 */
export class SegmentRetention {
  readonly #disk: Disk;
  readonly #directory: string;
  /** The length of new segments. */
  readonly #segmentBytes: number;
  /** Oldest first, without a gap. */
  readonly #sealedSegments: SealedSegment[];
  /**
   * The paths of files awaiting reuse, each `#segmentBytes` long. Startup recognizes leftovers by name and removes
   * them.
   */
  #recyclablePaths: string[] = [];

  constructor(disk: Disk, directory: string, segmentBytes: number, sealed: readonly SealedSegment[]) {
    this.#disk = disk;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
    this.#sealedSegments = [...sealed];
  }

  /** The total size of the sealed and retired files. */
  get byteLength(): number {
    return this.#sealedSegments.reduce(
      (sum, { bytes }) => sum + bytes,
      this.#recyclablePaths.length * this.#segmentBytes,
    );
  }

  add(segment: SealedSegment): void {
    this.#sealedSegments.push(segment);
  }

  hasSegmentBelow(segmentNumber: number): boolean {
    const oldest = this.#sealedSegments[0];
    return oldest !== undefined && oldest.number < segmentNumber;
  }

  /** Hands a retired file over to the caller for reuse. Returns its path, or null if there is none. */
  takeRecyclableFile(): string | null {
    return this.#recyclablePaths.shift() ?? null;
  }

  /**
   * Removes the segments below `segmentNumber` from the log, oldest first and each durably before the next. A power
   * loss thus cannot leave a gap in the numbering, which recovery would treat as corruption.
   * @param bytesToKeepForReuse how many bytes of segment files to keep for reuse
   */
  async removeBelow(segmentNumber: number, bytesToKeepForReuse: number): Promise<void> {
    for (
      let oldest = this.#sealedSegments[0];
      oldest !== undefined && oldest.number < segmentNumber;
      oldest = this.#sealedSegments[0]
    ) {
      const path = join(this.#directory, segmentName(oldest.number));
      const isWanted = this.#recyclablePaths.length * this.#segmentBytes < bytesToKeepForReuse;
      const isReusable = isWanted && oldest.hasStamps && oldest.bytes === this.#segmentBytes;
      if (isReusable) await this.#disk.rename(path, retiredPath(path));
      else await this.#disk.remove(path);
      await this.#disk.syncDirectory(this.#directory);
      if (isReusable) this.#recyclablePaths.push(retiredPath(path));
      this.#sealedSegments.shift();
    }
  }
}
