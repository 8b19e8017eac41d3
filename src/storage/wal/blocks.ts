import { isError, RaftkvError } from '../../base/errors.ts';
import { FILE_SIZE_REMEDY, systemErrorCode } from '../../base/file-errors.ts';
import { isDiskFull } from '../disk/disk.ts';
import type { Segment } from '../segments/files.ts';
import {
  BLOCK_HEADER_BYTES,
  encodeBlockHeader,
  encodeRecordHeader,
  LOG_RESET_BODY_BYTES,
  RECORD_HEADER_BYTES,
  SECTOR_BYTES,
} from '../segments/format.ts';
import type { WalState, WalWrite } from './types.ts';

/** Validates WAL writes and packs their records into blocks. A block is the unit of one durable disk write. */

/**
 * Upper bound on an encoded hard state (currently 24 bytes). It must fit in the one sector that each segment reserves
 * for repeating the hard state (see `checkLimits`).
 */
const HARD_STATE_BYTES_MAX = 256;

/** @throws RaftkvError WAL_CLOSED or WAL_WRITE_FAILED if the log no longer accepts writes */
export function checkOpen(state: WalState): void {
  if (state === 'failed') {
    throw new RaftkvError('WAL_WRITE_FAILED', 'the log accepts no writes after a failed write', 'Restart the node.');
  }
  if (state !== 'open') throw new RaftkvError('WAL_CLOSED', 'the log was written to after it was closed');
}

/** @throws RaftkvError INVARIANT_BROKEN if the write is invalid for a log with the given first and last index */
export function checkWrite(write: WalWrite, logFirstIndex: number, logLastIndex: number, entryBytesMax: number): void {
  const { reset, hardState, firstIndex, entries } = write;
  if (reset === null && hardState === null && entries.length === 0) {
    throw new RaftkvError('INVARIANT_BROKEN', 'a log write is empty');
  }
  if (hardState !== null && hardState.length > HARD_STATE_BYTES_MAX) {
    throw new RaftkvError('INVARIANT_BROKEN', `a hard state has ${hardState.length} bytes`);
  }
  if (reset !== null && !(Number.isSafeInteger(reset.index) && reset.index >= 0)) {
    throw new RaftkvError('INVARIANT_BROKEN', `a log reset has the index ${reset.index}`);
  }
  const lowest = reset === null ? logFirstIndex : reset.index + 1;
  const highest = reset === null ? logLastIndex + 1 : lowest;
  if (entries.length > 0 && !(firstIndex >= lowest && firstIndex <= highest)) {
    const message = `entry ${firstIndex} was appended to a log of entries ${lowest} to ${highest - 1}`;
    throw new RaftkvError('INVARIANT_BROKEN', message);
  }
  for (let i = 0; i < entries.length; i++) {
    const bytes = entries[i]?.length ?? 0;
    if (bytes <= entryBytesMax) continue;
    const message = `entry ${firstIndex + i} has ${bytes} bytes; the limit is ${entryBytesMax}`;
    throw new RaftkvError('INVARIANT_BROKEN', message);
  }
}

/** Returns the highest existing log index that survives the write, or `Infinity` if the write truncates nothing. */
export function lastIndexAfterTruncation({ reset, firstIndex, entries }: WalWrite): number {
  if (reset !== null) return reset.index;
  return entries.length === 0 ? Number.POSITIVE_INFINITY : firstIndex - 1;
}

/**
 * Returns the encoded size of one step of a write, or 0 if the step is empty. Step 0 is the log reset plus the hard
 * state, and step n is the nth entry. A step is never split across blocks, so a crash cannot leave a reset without the
 * hard state that marks its index as committed.
 */
export function encodedStepBytes(write: WalWrite, step: number): number {
  const { reset, hardState, entries } = write;
  if (step > 0) return RECORD_HEADER_BYTES + (entries[step - 1]?.length ?? 0);
  const resetBytes = reset === null ? 0 : RECORD_HEADER_BYTES + LOG_RESET_BODY_BYTES;
  return resetBytes + (hardState === null ? 0 : RECORD_HEADER_BYTES + hardState.length);
}

/** Returns the encoded size of the first non-empty step of the write that has not been added to a block yet. */
export function nextEncodedStepBytes(write: WalWrite, stepsStaged: number): number {
  return encodedStepBytes(write, stepsStaged) || encodedStepBytes(write, stepsStaged + 1);
}

/** Builds the fatal WAL_WRITE_FAILED error, after which the log accepts no more writes. */
export function writeFailedError(action: string, cause: unknown): RaftkvError {
  const reason = isError(cause) ? cause.message : String(cause);
  return new RaftkvError('WAL_WRITE_FAILED', `${action} failed: ${reason}`, remedyForWriteError(cause), cause);
}

function remedyForWriteError(cause: unknown): string {
  const lossless = 'No acknowledged write is lost.';
  if (isDiskFull(cause)) return `Free space on the disk of the data directory, then restart the node. ${lossless}`;
  if (systemErrorCode(cause) === 'EFBIG') return `${FILE_SIZE_REMEDY} ${lossless}`;
  return "Check the disk, then restart the node. No acknowledged write is lost if a majority of the nodes' disks is intact.";
}

/** The initial size of the block buffer. Most blocks fit; the buffer doubles when one does not. */
const BUFFER_BYTES_INITIAL = 64 * 1024;
/** A block buffer that grew beyond this size is released after use. Only a huge record or a burst needs that much. */
const BUFFER_BYTES_RETAINED_MAX = 8 * 1024 * 1024;

/** Builds the next block, record by record. The buffer is reused for all blocks. */
export class BlockBuilder {
  #bytes = Buffer.allocUnsafeSlow(BUFFER_BYTES_INITIAL);
  /** The position of the next record in the block. */
  end = BLOCK_HEADER_BYTES;
  /**
   * The CRC of the most recent record, which seeds the next record's CRC. `#crcBeforeBlock` is its value at block
   * start.
   */
  lastRecordCrc: number;
  #crcBeforeBlock: number;
  #recordCount = 0;

  constructor(lastRecordCrc: number) {
    this.lastRecordCrc = lastRecordCrc;
    this.#crcBeforeBlock = lastRecordCrc;
  }

  /** Starts a new, empty block. */
  begin(): void {
    if (this.#bytes.length > BUFFER_BYTES_RETAINED_MAX) this.#bytes = Buffer.allocUnsafeSlow(BUFFER_BYTES_INITIAL);
    this.end = BLOCK_HEADER_BYTES;
    this.#recordCount = 0;
    this.#crcBeforeBlock = this.lastRecordCrc;
  }

  /** Appends a record to the block. */
  appendRecord(type: number, index: number, body: Buffer): void {
    const recordEnd = this.end + RECORD_HEADER_BYTES + body.length;
    this.#ensureCapacity(recordEnd);
    body.copy(this.#bytes, this.end + RECORD_HEADER_BYTES);
    this.lastRecordCrc = encodeRecordHeader(this.#bytes, this.end, type, index, body, this.lastRecordCrc);
    this.#recordCount++;
    this.end = recordEnd;
  }

  /** Returns the encoded block to write at `position`, valid until the next `begin`. Call it only once per block. */
  finish(
    { number, saltCrc, sectors }: Pick<Segment, 'number' | 'saltCrc' | 'sectors'>,
    position: number,
    sequence: number,
    seal: boolean,
  ): Buffer {
    this.#ensureCapacity(sectors.diskBytesOf(this.end));
    const length = sectors.insertSectorStamps(this.#bytes, this.end);
    encodeBlockHeader(this.#bytes, saltCrc, number, position, {
      sequence,
      byteLength: this.end,
      records: this.#recordCount,
      blankSectors: sectors.hasStamps ? 0 : sectors.countUnwrittenSectors(this.#bytes, SECTOR_BYTES, length),
      chainBefore: this.#crcBeforeBlock,
      seal,
    });
    return this.#bytes.subarray(0, length);
  }

  #ensureCapacity(bytes: number): void {
    if (bytes <= this.#bytes.length) return;
    let size = this.#bytes.length;
    while (size < bytes) size *= 2;
    const larger = Buffer.allocUnsafeSlow(size);
    this.#bytes.copy(larger, 0, 0, this.end);
    this.#bytes = larger;
  }
}
