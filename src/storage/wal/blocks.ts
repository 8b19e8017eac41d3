import { isError, RaftkvError } from '../../base/errors.ts';
import { FILE_SIZE_REMEDY } from '../../base/file-errors.ts';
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

/**
 * The longest hard state, in bytes; it has 24. Every segment reserves one sector for a repeated hard state
 * (`checkLimits`).
 */
const HARD_STATE_BYTES_MAX = 256;

/** @throws RaftkvError WAL_CLOSED, WAL_WRITE_FAILED if the log takes no writes */
export function checkOpen(state: WalState): void {
  if (state === 'failed') {
    throw new RaftkvError('WAL_WRITE_FAILED', 'the log accepts no writes after a failed write', 'Restart the node.');
  }
  if (state !== 'open') throw new RaftkvError('WAL_CLOSED', 'the log was written to after it was closed');
}

/** @throws RaftkvError INVARIANT_BROKEN if the write can't be appended to a log with the entries of these indexes */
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

/** Returns the index up to which the write keeps the entries of the log; `Infinity` if it truncates nothing. */
export function lastIndexKeptBy({ reset, firstIndex, entries }: WalWrite): number {
  if (reset !== null) return reset.index;
  return entries.length === 0 ? Number.POSITIVE_INFINITY : firstIndex - 1;
}

/**
 * Returns the length of a step of a write; 0 if the step is empty. Step 0 is the reset and the hard state, and step n
 * is the n-th entry. A block contains a step completely or not at all. So after a crash there is no reset without the
 * hard state that records its index as committed.
 */
export function bytesOfStep(write: WalWrite, step: number): number {
  const { reset, hardState, entries } = write;
  if (step > 0) return RECORD_HEADER_BYTES + (entries[step - 1]?.length ?? 0);
  const resetBytes = reset === null ? 0 : RECORD_HEADER_BYTES + LOG_RESET_BODY_BYTES;
  return resetBytes + (hardState === null ? 0 : RECORD_HEADER_BYTES + hardState.length);
}

/** Returns the length of the first step that is not yet in a block and not empty. */
export function bytesOfNextStep(write: WalWrite, stepsStaged: number): number {
  return bytesOfStep(write, stepsStaged) || bytesOfStep(write, stepsStaged + 1);
}

/** Returns the error of a failed write, after which the log accepts no writes. */
export function writeFailedError(action: string, cause: unknown): RaftkvError {
  const reason = isError(cause) ? cause.message : String(cause);
  return new RaftkvError('WAL_WRITE_FAILED', `${action} failed: ${reason}`, remedyOf(cause), cause);
}

function remedyOf(cause: unknown): string {
  const nextStep = 'then restart the node. No acknowledged write is lost.';
  if (isDiskFull(cause)) return `Free space on the disk of the data directory, ${nextStep}`;
  const isTooLarge = isError(cause) && 'code' in cause && cause.code === 'EFBIG';
  return isTooLarge ? `${FILE_SIZE_REMEDY} No acknowledged write is lost.` : `Check the disk, ${nextStep}`;
}

/** The initial bytes of the buffer. Most blocks fit; the buffer doubles if one doesn't. */
const BUFFER_BYTES_INITIAL = 64 * 1024;
/** A longer buffer is not kept: only a single record, or a burst, needs one. */
const BUFFER_BYTES_RETAINED_MAX = 8 * 1024 * 1024;

/** Builds the next block, record by record. The buffer is reused for all blocks. */
export class BlockBuilder {
  #bytes = Buffer.allocUnsafeSlow(BUFFER_BYTES_INITIAL);
  /** The position of the next record in the block. */
  end = BLOCK_HEADER_BYTES;
  /** The CRC of the last record in this block or an earlier one, and that of the last record before this block. */
  chain: number;
  #chainBefore: number;
  #records = 0;

  constructor(chain: number) {
    this.chain = chain;
    this.#chainBefore = chain;
  }

  /** Begins a block without records. */
  begin(): void {
    if (this.#bytes.length > BUFFER_BYTES_RETAINED_MAX) this.#bytes = Buffer.allocUnsafeSlow(BUFFER_BYTES_INITIAL);
    this.end = BLOCK_HEADER_BYTES;
    this.#records = 0;
    this.#chainBefore = this.chain;
  }

  /** Appends a record to the block. */
  put(type: number, index: number, body: Buffer): void {
    const recordEnd = this.end + RECORD_HEADER_BYTES + body.length;
    this.#ensureCapacity(recordEnd);
    body.copy(this.#bytes, this.end + RECORD_HEADER_BYTES);
    this.chain = encodeRecordHeader(this.#bytes, this.end, type, index, body, this.chain);
    this.#records++;
    this.end = recordEnd;
  }

  /** Returns the block as it is to be written at `position`; it is valid until `begin`. To be called once a block. */
  finish(
    { number, saltCrc, sectors }: Pick<Segment, 'number' | 'saltCrc' | 'sectors'>,
    position: number,
    sequence: number,
    seal: boolean,
  ): Buffer {
    this.#ensureCapacity(sectors.diskBytesOf(this.end));
    const length = sectors.spread(this.#bytes, this.end);
    encodeBlockHeader(this.#bytes, saltCrc, number, position, {
      sequence,
      byteLength: this.end,
      records: this.#records,
      blankSectors: sectors.hasStamps ? 0 : sectors.countUnwritten(this.#bytes, SECTOR_BYTES, length),
      chainBefore: this.#chainBefore,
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
