import { readUint32, writeUint32 } from '../../base/uint64.ts';
import { isZero, SECTOR_BYTES } from './format.ts';

/**
 * Maps a segment's blocks onto its sectors, and detects sectors that this segment has never written. Recovery relies on
 * the latter to tell a torn write from corruption (docs/internals/design/storage.md, "Segment recycling").
 *
 * - Version 1: the file starts out zeroed. Blocks use whole sectors, and an all-zero sector counts as unwritten.
 * - Version 2: the file may be recycled from an older segment, so each sector ends with an 8-byte stamp: the number of
 *   the segment that wrote it, and that number's complement. A lower number or a zero stamp means unwritten.
 *
 * A file's *content* is its bytes without the stamps. Content offsets count from the start of the file, treating the
 * header sector like any other.
 */
const SECTOR_STAMP_BYTES = 8;

export class SectorLayout {
  /** The segment number, or 0 if the sectors have no stamps (format version 1). */
  readonly #segmentNumberStamp: number;
  readonly #contentBytesPerSector: number;
  /** The scratch buffer that `stripSectorStamps` reuses. */
  #scratchBuffer = Buffer.alloc(0);

  constructor(stamp: number) {
    this.#segmentNumberStamp = stamp;
    this.#contentBytesPerSector = stamp === 0 ? SECTOR_BYTES : SECTOR_BYTES - SECTOR_STAMP_BYTES;
  }

  get hasStamps(): boolean {
    return this.#segmentNumberStamp > 0;
  }

  /** Returns the on-disk size, in whole sectors with stamps, of a block with `contentBytes` of content. */
  diskBytesOf(contentBytes: number): number {
    return Math.ceil(contentBytes / this.#contentBytesPerSector) * SECTOR_BYTES;
  }

  /** Returns how many content bytes fit in the whole sectors within `bytes` of disk space. */
  contentCapacityOf(bytes: number): number {
    return Math.floor(bytes / SECTOR_BYTES) * this.#contentBytesPerSector;
  }

  /** Converts a content offset to a file position. */
  filePositionOf(contentOffset: number): number {
    return (
      Math.floor(contentOffset / this.#contentBytesPerSector) * SECTOR_BYTES +
      (contentOffset % this.#contentBytesPerSector)
    );
  }

  isSectorUnwritten(bytes: Buffer, at: number): boolean {
    if (this.#segmentNumberStamp === 0) return bytes[at] === 0 && isZero(bytes, at, at + SECTOR_BYTES);
    const stampAt = at + this.#contentBytesPerSector;
    const stamp = readUint32(bytes, stampAt);
    const complement = readUint32(bytes, stampAt + 4);
    if (stamp === 0) return complement === 0;
    return stamp < this.#segmentNumberStamp && complement === ~stamp >>> 0;
  }

  countUnwrittenSectors(bytes: Buffer, from: number, to: number): number {
    let count = 0;
    for (let at = from; at < to; at += SECTOR_BYTES) if (this.isSectorUnwritten(bytes, at)) count++;
    return count;
  }

  /**
   * Spreads the first `contentBytes` of `bytes` over sectors in place, inserting stamps and zero-padding the last
   * sector. Returns the resulting length.
   */
  insertSectorStamps(bytes: Buffer, contentBytes: number): number {
    const length = this.diskBytesOf(contentBytes);
    bytes.fill(0, contentBytes, length);
    if (this.#segmentNumberStamp === 0) return length;
    // Work backwards, because each sector's content moves to a higher offset.
    for (let at = length - SECTOR_BYTES; at >= 0; at -= SECTOR_BYTES) {
      const from = this.contentCapacityOf(at);
      const stampAt = at + this.#contentBytesPerSector;
      bytes.copyWithin(at, from, from + this.#contentBytesPerSector);
      writeUint32(bytes, this.#segmentNumberStamp, stampAt);
      writeUint32(bytes, ~this.#segmentNumberStamp, stampAt + 4);
    }
    return length;
  }

  /**
   * Strips the stamps from a range of whole sectors. The result is valid until the next call. Returns null if any stamp
   * is corrupt or belongs to another segment.
   */
  stripSectorStamps(bytes: Buffer, from: number, to: number): Buffer | null {
    if (this.#segmentNumberStamp === 0) return bytes.subarray(from, to);
    const length = this.contentCapacityOf(to - from);
    if (this.#scratchBuffer.length < length) this.#scratchBuffer = Buffer.allocUnsafeSlow(length);
    let end = 0;
    for (let at = from; at < to; at += SECTOR_BYTES) {
      const stampAt = at + this.#contentBytesPerSector;
      if (
        readUint32(bytes, stampAt) !== this.#segmentNumberStamp ||
        readUint32(bytes, stampAt + 4) !== ~this.#segmentNumberStamp >>> 0
      )
        return null;
      end += bytes.copy(this.#scratchBuffer, end, at, stampAt);
    }
    return this.#scratchBuffer.subarray(0, length);
  }
}
