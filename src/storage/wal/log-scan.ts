import type { RaftkvError } from '../../base/errors.ts';
import { readUint64 } from '../../base/uint64.ts';
import { type Disk, writeFully } from '../disk/disk.ts';
import {
  closeSegment,
  openSegment,
  type Segment,
  SegmentReader,
  scanTail,
  segmentName,
  walCorruptError,
  writeZeros,
} from '../segments/files.ts';
import {
  BLOCK_HEADER_BYTES,
  type BlockHeader,
  isZero,
  LOG_RESET_BODY_BYTES,
  RECORD_ENTRY,
  RECORD_HARD_STATE,
  RECORD_HEADER_BYTES,
  RECORD_LOG_RESET,
  readBlockHeader,
  SECTOR_BYTES,
  verifyRecord,
} from '../segments/format.ts';
import type { SealedSegment } from '../segments/retention.ts';
import { EntryLocations } from './entries.ts';
import type { ErrorDeferringSink } from './error-deferring-sink.ts';
import type { IntactPrefix, RecoveredLog } from './types.ts';

/**
 * Reads the WAL at startup, replays it into the sink, and distinguishes an incomplete final write (a torn block) from
 * corruption.
 *
 * Block k + 1 is written only after block k is durable, and only into sectors that are known to be unwritten
 * (`segments/sectors.ts`). A power loss can therefore affect only the last block, and only by leaving some of its
 * sectors unwritten. It follows that:
 *
 * - An invalid block followed by a valid one, in the same or a later segment, was once durable. That is corruption.
 * - The last block is torn if its header sector looks unwritten, or if more of its sectors look unwritten than its
 *   header declares. It was never acknowledged, so it is truncated. Any other defect in the last block is corruption.
 * - A segment ends with a seal if a later segment has blocks. A lost segment therefore leaves either a gap in the
 *   numbering or a seal with no next segment. A file that ends before an unwritten sector or a seal was truncated. All
 *   of these are corruption.
 * - Compaction removes segments oldest first, each durably before the next, and always leaves an entry or a log reset,
 *   so it never creates a gap. If the first segment is not number 1 and the log has no entry and no log reset, data was
 *   lost. If the log starts after the end of the newest snapshot, segments or a snapshot were lost. Both are
 *   corruption.
 *
 * Nothing on disk changes until the whole log has been checked. A corrupt log is either left untouched or repaired
 * after the caller has been notified (`wal/salvage.ts`).
 *
 * Two faults escape these rules:
 *
 * - If the disk zeroes a whole sector of the last block, or reverts it to its previous content, the block looks torn.
 * - If the disk fails to store the zeros that truncate a torn block, this startup fails, but the next one reads the
 *   zeros from the page cache. After a power loss the rest of the block reappears and is reported as corruption.
 */

/** The position of a valid block. */
interface BlockLocation {
  readonly segment: number;
  readonly position: number;
  /** The block's size on disk, in bytes. */
  readonly length: number;
}

/** Where the valid blocks of a segment end. */
interface EndOfValidBlocks {
  readonly position: number;
  /** Why there is no valid block at `position`, or null if the segment ends with a seal. */
  readonly problem: string | null;
  /** Whether the bytes at `position` are consistent with an incomplete write, or with no write at all. */
  readonly isTorn: boolean;
}

/** A single pass over all segments of a WAL. */
export class LogScan {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #clusterName: string;
  readonly #segmentNumbers: readonly number[];
  readonly #sink: ErrorDeferringSink;

  readonly #locations = new EntryLocations();
  /** The index just before the log's first entry, or -1 if it is unknown because earlier segments were compacted. */
  #baseIndex: number;
  /** The number of the segment with the most recent log reset, or 0 if there is none. */
  #lastResetSegmentNumber = 0;
  /** The expected sequence number of the next block. 0 accepts any, for the first block of a compacted log. */
  #expectedSequence: number;
  /** The CRC of the last record read. The log's first block may start from any CRC. */
  #lastRecordCrc = 0;
  #hasReadBlock = false;
  #hardState: Buffer | null = null;
  #lastBlock: BlockLocation | null = null;
  #blockCount = 0;
  #entryCount = 0;
  readonly #sealedSegments: SealedSegment[] = [];
  #readBuffer: Buffer | undefined;
  readonly #openSegments: Segment[] = [];
  #intactPrefixLastSegment: number;
  #intactBytesInLastSegment = 0;

  /** @param segmentNumbers the numbers of the existing segments, ascending; at least one */
  constructor(
    disk: Disk,
    directory: string,
    clusterName: string,
    segmentNumbers: readonly number[],
    sink: ErrorDeferringSink,
  ) {
    this.#disk = disk;
    this.#directory = directory;
    this.#clusterName = clusterName;
    this.#segmentNumbers = segmentNumbers;
    this.#sink = sink;
    this.#intactPrefixLastSegment = segmentNumbers[0] ?? 1;
    const isUncompacted = this.#intactPrefixLastSegment === 1;
    this.#baseIndex = isUncompacted ? 0 : -1;
    this.#expectedSequence = isUncompacted ? 1 : 0;
  }

  /**
   * Reads all segments and truncates a torn final block.
   * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED or DATA_DIR_FOREIGN, leaving all files closed and unchanged
   */
  async run(): Promise<RecoveredLog> {
    try {
      return await this.#readSegments();
    } catch (error) {
      for (const segment of this.#openSegments) await closeSegment(segment);
      throw error;
    }
  }

  /** The prefix of the log that `run` verified before it returned or threw. */
  get intactPrefix(): IntactPrefix {
    return {
      corruptSegmentNumber: this.#intactPrefixLastSegment,
      intactBytesInSegment: this.#intactBytesInLastSegment,
      connectsToSnapshot: this.#findStartProblem() === null,
      hardState: this.#hardState,
    };
  }

  async #readSegments(): Promise<RecoveredLog> {
    const [first = 1] = this.#segmentNumbers;
    const last = this.#segmentNumbers.at(-1) ?? first;
    for (let number = first; ; number++) {
      this.#intactPrefixLastSegment = number;
      this.#intactBytesInLastSegment = 0;
      if (!this.#segmentNumbers.includes(number)) throw this.#missingSegmentError(number, last);
      const segment = await this.#openSegment(number);
      this.#intactBytesInLastSegment = SECTOR_BYTES;
      const reader = new SegmentReader(segment, this.#readBuffer);
      const end = await this.#readBlocks(segment, reader);
      this.#readBuffer = reader.window;
      if (end.problem === null) {
        this.#sealedSegments.push({ number, bytes: segment.preallocatedEnd, hasStamps: segment.sectors.hasStamps });
        await this.#closeSegment(segment);
        continue;
      }
      const spares: Segment[] = [];
      for (let spare = number + 1; spare <= last; spare++) {
        if (!this.#segmentNumbers.includes(spare)) throw this.#missingSegmentError(spare, last);
        spares.push(await this.#openSegment(spare));
      }
      const tornBytes = await this.#truncateTail(segment, spares, end.position, end.problem, end.isTorn);
      return this.#buildResult(segment, spares, end.position, tornBytes);
    }
  }

  #buildResult(active: Segment, spares: readonly Segment[], position: number, tornBytes: number): RecoveredLog {
    return {
      active,
      spares,
      nextBlockPosition: position,
      nextSequence: Math.max(1, this.#expectedSequence),
      lastRecordCrc: this.#hasReadBlock ? this.#lastRecordCrc : active.saltCrc,
      hardState: this.#hardState,
      sealedSegments: this.#sealedSegments,
      locations: this.#locations,
      lastResetSegmentNumber: this.#lastResetSegmentNumber,
      report: {
        segments: this.#segmentNumbers.length,
        blocks: this.#blockCount,
        entries: this.#entryCount,
        tornBytes,
        damage: null,
      },
    };
  }

  #missingSegmentError(number: number, last: number): RaftkvError {
    const name = segmentName(number);
    if (number < last) return walCorruptError(this.#directory, 0, `the segment ${name} is missing`);
    return walCorruptError(this.#directory, 0, `the next segment ${name} is missing`);
  }

  async #openSegment(number: number): Promise<Segment> {
    const segment = await openSegment(this.#disk, this.#directory, number, this.#clusterName);
    this.#openSegments.push(segment);
    return segment;
  }

  async #closeSegment(segment: Segment): Promise<void> {
    this.#openSegments.splice(this.#openSegments.indexOf(segment), 1);
    await closeSegment(segment);
  }

  /** Replays a segment's valid blocks. Stops after the seal, or at the first position without a valid block. */
  async #readBlocks(segment: Segment, reader: SegmentReader): Promise<EndOfValidBlocks> {
    const { sectors } = segment;
    let position = SECTOR_BYTES;
    for (;;) {
      if (position + SECTOR_BYTES > segment.preallocatedEnd) {
        throw walCorruptError(
          segment.path,
          position,
          'the file was truncated: it ends where a block or free sector is expected',
        );
      }
      if (!reader.isInWindow(position, SECTOR_BYTES)) await reader.load(position, SECTOR_BYTES);
      const offset = reader.windowOffsetOf(position);
      const header = readBlockHeader(reader.window, offset, segment.saltCrc, segment.number, position);
      if (header === null) {
        const isTorn = sectors.isSectorUnwritten(reader.window, offset);
        return { position, problem: isTorn ? 'no block found' : 'the block header is corrupt', isTorn };
      }
      const length = sectors.diskBytesOf(header.byteLength);
      const headerProblem = this.#findHeaderProblem(header, position + length, segment);
      if (headerProblem !== null) return { position, problem: headerProblem, isTorn: false };
      if (!reader.isInWindow(position, length)) await reader.load(position, length);
      const start = reader.windowOffsetOf(position);
      const block = sectors.stripSectorStamps(reader.window, start, start + length);
      const reason =
        block === null ? 'a sector does not belong to this segment' : this.#findRecordProblem(header, block);
      if (block === null || reason !== null) {
        const isTorn = sectors.countUnwrittenSectors(reader.window, start, start + length) > header.blankSectors;
        return { position, problem: `block ${header.sequence}: ${reason}`, isTorn };
      }
      this.#replayBlock(header, block, segment, position);
      position += length;
      this.#intactBytesInLastSegment = position;
      if (header.seal) return { position, problem: null, isTorn: false };
    }
  }

  #findHeaderProblem(header: BlockHeader, end: number, segment: Segment): string | null {
    const isFirst = this.#expectedSequence === 0;
    if (header.sequence !== this.#expectedSequence && !(isFirst && header.sequence > 0)) {
      return `found block ${header.sequence}, expected block ${this.#expectedSequence}`;
    }
    if (header.byteLength < BLOCK_HEADER_BYTES) return 'a block is shorter than its header';
    if (end > segment.preallocatedEnd) return 'the file was truncated: it ends inside a block';
    if (!isFirst && header.sequence > 1 && header.chainBefore !== this.#lastRecordCrc) {
      return `block ${header.sequence} does not match the checksum chain of the block before it`;
    }
    return null;
  }

  /** Describes the first invalid record, or returns null. `block` has its sector stamps already removed. */
  #findRecordProblem(header: BlockHeader, block: Buffer): string | null {
    const end = header.byteLength;
    let chain = header.chainBefore;
    let offset = BLOCK_HEADER_BYTES;
    let base = this.#baseIndex;
    // If the start of the log is unknown, the first entry may have any index. Later entries must not leave a gap.
    let lastIndex = base < 0 && this.#locations.isEmpty ? Number.POSITIVE_INFINITY : this.#locations.lastIndex;
    for (let record = 1; record <= header.records; record++) {
      const length = verifyRecord(block, offset, end, chain);
      if (length === 0) return `record ${record} of ${header.records} is corrupt`;
      const type = block.readUInt32LE(offset + 8);
      const index = readUint64(block, offset + 12);
      switch (type) {
        case RECORD_ENTRY:
          if (index < 1 || index <= base || index > lastIndex + 1) return `entry ${index} follows entry ${lastIndex}`;
          lastIndex = index;
          break;
        case RECORD_LOG_RESET:
          if (length !== RECORD_HEADER_BYTES + LOG_RESET_BODY_BYTES) return `record ${record} is not a valid log reset`;
          base = index;
          lastIndex = index;
          break;
        case RECORD_HARD_STATE:
          break;
        default:
          return `record ${record} has unknown type ${type}`;
      }
      chain = block.readUInt32LE(offset);
      offset += length;
    }
    if (offset !== end) return 'the length of its records does not match its header';
    if (!isZero(block, end, block.length)) return 'its padding is not zero';
    return null;
  }

  #replayBlock(header: BlockHeader, block: Buffer, { number, sectors }: Segment, position: number): void {
    const contentOffset = sectors.contentCapacityOf(position);
    this.#lastRecordCrc = header.chainBefore;
    let offset = BLOCK_HEADER_BYTES;
    for (let record = 0; record < header.records; record++) {
      const length = RECORD_HEADER_BYTES + block.readUInt32LE(offset + 4);
      const body = block.subarray(offset + RECORD_HEADER_BYTES, offset + length);
      const type = block.readUInt32LE(offset + 8);
      const index = readUint64(block, offset + 12);
      if (type === RECORD_ENTRY) {
        this.#locations.put(index, number, contentOffset + offset, length, this.#lastRecordCrc);
        this.#entryCount++;
      } else if (type === RECORD_LOG_RESET) {
        this.#locations.resetAfter(index);
        this.#baseIndex = index;
        this.#lastResetSegmentNumber = number;
      } else {
        this.#hardState = Buffer.from(body);
      }
      this.#sink.deliver(type, index, body, this.#locations.firstIndex);
      this.#lastRecordCrc = block.readUInt32LE(offset);
      offset += length;
    }
    this.#hasReadBlock = true;
    this.#expectedSequence = header.sequence + 1;
    this.#blockCount++;
    this.#lastBlock = { segment: number, position, length: sectors.diskBytesOf(header.byteLength) };
  }

  /** Returns null if the start of the log is known and there is no gap between the newest snapshot and the log. */
  #findStartProblem(): string | null {
    if (this.#baseIndex < 0 && this.#locations.isEmpty)
      return 'the start of the log is unknown: it has no entry and no log reset';
    const { firstIndex } = this.#locations;
    const { index } = this.#sink.snapshotBase;
    if (firstIndex <= index + 1) return null;
    return `the log begins with entry ${firstIndex}, but the newest snapshot ends at ${index}`;
  }

  /**
   * Verifies that the log really ends at `position`, zeroes any torn block there, and makes everything that was read
   * durable. Returns the number of bytes truncated.
   */
  async #truncateTail(
    segment: Segment,
    spares: readonly Segment[],
    position: number,
    reason: string,
    isTorn: boolean,
  ): Promise<number> {
    const tornRanges: { readonly segment: Segment; readonly from: number; readonly to: number }[] = [];
    for (const each of [segment, ...spares]) {
      const from = each === segment ? position : SECTOR_BYTES;
      // Skip the sector at `position`: a header there belongs to the invalid block itself.
      const headersFrom = each === segment ? position + SECTOR_BYTES : SECTOR_BYTES;
      const reader = new SegmentReader(each, this.#readBuffer);
      const { blockPosition, writtenEnd } = await scanTail(each, reader, from, headersFrom);
      if (blockPosition >= 0) {
        const proof = `a valid block follows at byte ${blockPosition} of ${each.path}`;
        throw walCorruptError(segment.path, position, `${reason}, but ${proof}, so the corrupt data had been durable`);
      }
      if (writtenEnd > 0) tornRanges.push({ segment: each, from, to: writtenEnd });
    }
    if (!isTorn) throw walCorruptError(segment.path, position, reason);
    const problem = this.#findStartProblem();
    if (problem !== null) throw walCorruptError(this.#directory, 0, problem);
    let tornBytes = 0;
    for (const { segment: each, from, to } of tornRanges) {
      await writeZeros(each.bufferedFile, from, to);
      tornBytes += to - from;
    }
    await this.#makeDurable(segment, spares);
    return tornBytes;
  }

  /**
   * Syncs the open segments and rewrites the last block with the same bytes. That block may exist only in the page
   * cache, because the previous process may have died mid-write or exited after a failed sync. All earlier blocks are
   * durable, or the last one would not have been written.
   */
  async #makeDurable(segment: Segment, spares: readonly Segment[]): Promise<void> {
    for (const each of [segment, ...spares]) await each.bufferedFile.sync();
    await this.#disk.syncDirectory(this.#directory);
    const last = this.#lastBlock;
    if (last === null) return;
    const owner = last.segment === segment.number ? segment : await this.#openSegment(last.segment);
    const bytes = Buffer.alloc(last.length);
    await owner.bufferedFile.read(bytes, 0, bytes.length, last.position);
    await writeFully(owner.syncedFile, bytes, bytes.length, last.position);
    if (owner !== segment) await this.#closeSegment(owner);
  }
}
