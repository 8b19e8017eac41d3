import { readUint32, writeUint32 } from '../../base/uint64.ts';
import { isZero, SECTOR_BYTES } from './format.ts';

/**
 * How the blocks of a segment lie in its sectors, and which sectors were never written since its file became this
 * segment. The second tells a write that a power loss has torn from damage (docs/why/storage.md, "The log is written
 * over old segments").
 *
 * - Version 1: the file was full of zeros. A block fills its sectors, and a sector of zeros was not written.
 * - Version 2: the file may have been another segment. So each sector ends with a stamp of 8 bytes: the number of the
 *   segment that wrote it, and the complement of that number. A lower number or zeros say that it was not written.
 *
 * The bytes of the blocks without the stamps are the *content* of a file. Places in it are counted from its beginning,
 * as if the sector of the header had content, too.
 */
const STAMP_BYTES = 8;

export class SectorLayout {
  /** The number of the segment; 0 if its sectors have no stamps. */
  readonly #stamp: number;
  readonly #contentBytesPerSector: number;
  /** For `contentOf`. */
  #content = Buffer.alloc(0);

  constructor(stamp: number) {
    this.#stamp = stamp;
    this.#contentBytesPerSector = stamp === 0 ? SECTOR_BYTES : SECTOR_BYTES - STAMP_BYTES;
  }

  get hasStamps(): boolean {
    return this.#stamp > 0;
  }

  /** The length on the disk of a block with so much content. */
  diskBytesOf(contentBytes: number): number {
    return Math.ceil(contentBytes / this.#contentBytesPerSector) * SECTOR_BYTES;
  }

  /** How much content so many whole sectors hold. */
  contentBytesIn(bytes: number): number {
    return Math.floor(bytes / SECTOR_BYTES) * this.#contentBytesPerSector;
  }

  /** The position in the file of a place in its content. */
  positionOf(contentOffset: number): number {
    return (
      Math.floor(contentOffset / this.#contentBytesPerSector) * SECTOR_BYTES +
      (contentOffset % this.#contentBytesPerSector)
    );
  }

  isUnwritten(bytes: Buffer, at: number): boolean {
    if (this.#stamp === 0) return bytes[at] === 0 && isZero(bytes, at, at + SECTOR_BYTES);
    const stampAt = at + this.#contentBytesPerSector;
    const stamp = readUint32(bytes, stampAt);
    const complement = readUint32(bytes, stampAt + 4);
    if (stamp === 0) return complement === 0;
    return stamp < this.#stamp && complement === ~stamp >>> 0;
  }

  countUnwritten(bytes: Buffer, from: number, to: number): number {
    let count = 0;
    for (let at = from; at < to; at += SECTOR_BYTES) if (this.isUnwritten(bytes, at)) count++;
    return count;
  }

  /**
   * Spreads the first `contentBytes` of `bytes` over sectors, and fills the last one with zeros. Returns their length.
   */
  spread(bytes: Buffer, contentBytes: number): number {
    const length = this.diskBytesOf(contentBytes);
    bytes.fill(0, contentBytes, length);
    if (this.#stamp === 0) return length;
    // From the last one on, because each moves back.
    for (let at = length - SECTOR_BYTES; at >= 0; at -= SECTOR_BYTES) {
      const from = this.contentBytesIn(at);
      const stampAt = at + this.#contentBytesPerSector;
      bytes.copyWithin(at, from, from + this.#contentBytesPerSector);
      writeUint32(bytes, this.#stamp, stampAt);
      writeUint32(bytes, ~this.#stamp, stampAt + 4);
    }
    return length;
  }

  /**
   * Returns the content of whole sectors of a block, which is valid until the next call. Null if another segment has
   * written one of them, or its stamp is damaged.
   */
  contentOf(bytes: Buffer, from: number, to: number): Buffer | null {
    if (this.#stamp === 0) return bytes.subarray(from, to);
    const length = this.contentBytesIn(to - from);
    if (this.#content.length < length) this.#content = Buffer.allocUnsafeSlow(length);
    let end = 0;
    for (let at = from; at < to; at += SECTOR_BYTES) {
      const stampAt = at + this.#contentBytesPerSector;
      if (readUint32(bytes, stampAt) !== this.#stamp || readUint32(bytes, stampAt + 4) !== ~this.#stamp >>> 0)
        return null;
      end += bytes.copy(this.#content, end, at, stampAt);
    }
    return this.#content.subarray(0, length);
  }
}
