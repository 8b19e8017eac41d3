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
  walDamaged,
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
import type { GuardedSink } from './guarded-sink.ts';
import type { IntactPrefix, RecoveredLog } from './types.ts';

/**
 * Reads the log at a start, passes its content to the sink, and distinguishes an unfinished last write (a torn block)
 * from damage.
 *
 * Block k + 1 is written only after block k is durable, and into sectors that are known to be unwritten
 * (`segments/sectors.ts`). So a power loss can affect only the last block, and only by leaving some of its sectors
 * unwritten. Hence:
 *
 * - If a block doesn't verify, and a valid block follows in this segment or a later one, the first was durable: damage.
 * - The last block is torn if more of its sectors look unwritten than its header says, or that of its header. It was
 *   not acknowledged, so it is truncated. If the last block is invalid in any other way, that is damage.
 * - A segment that is followed by another one with blocks ends with a seal. So a lost segment leaves a gap in the
 *   numbers, or a seal without a next segment: damage. A file that ends before an unwritten sector or a seal was
 *   truncated: damage.
 * - Old segments are removed oldest first, each one durably before the next, and the rest always contains an entry or a
 *   log reset. So removals leave no gap in the numbers. If the first segment is not number 1 and the log has neither an
 *   entry nor a log reset, something was lost: damage. If the log begins after the end of the newest snapshot, too many
 *   segments or a snapshot were lost: damage.
 *
 * Nothing on the disk is changed before the whole log was examined. If there is damage, the log stays as it is, or is
 * repaired after the caller was informed (`wal/salvage.ts`).
 *
 * One fault is not detected: if the disk turns a whole sector of the last block into zeros, or into what was there
 * before, the block looks torn.
 * Another one is detected late: if the disk fails to store the zeros that truncate a torn block, this start fails, but
 * the next one reads them from the cache of the system. After a power loss, the rest of the block is there again, and
 * counts as damage.
 */

/** The position of a valid block. */
interface BlockLocation {
  readonly segment: number;
  readonly position: number;
  /** On the disk. */
  readonly length: number;
}

/** Where the valid blocks of a segment end. */
interface BlocksEnd {
  readonly position: number;
  /** Why there is no valid block; null behind a seal. */
  readonly problem: string | null;
  /** Whether an unfinished write, or none, may have left it like that. */
  readonly isTorn: boolean;
}

/** Reads the segments of a log once. */
export class LogScan {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #clusterName: string;
  readonly #segmentNumbers: readonly number[];
  readonly #sink: GuardedSink;

  readonly #locations = new EntryLocations();
  /** The index before the first entry of the log; -1 if earlier segments were removed, so that it is unknown. */
  #baseIndex: number;
  /** The segment of the newest log reset; 0 if there is none. */
  #resetSegment = 0;
  /** The sequence number of the next block. 0 means any: for the first one, if earlier segments were removed. */
  #sequence: number;
  /** The CRC of the last record that was read. The first block of the log may begin with any chain. */
  #chain = 0;
  #hasReadBlock = false;
  #hardState: Buffer | null = null;
  #lastBlock: BlockLocation | null = null;
  #blocks = 0;
  #entries = 0;
  readonly #sealed: SealedSegment[] = [];
  #window: Buffer | undefined;
  readonly #openSegments: Segment[] = [];
  #intactSegment: number;
  #intactBytes = 0;

  /** @param numbers the numbers of the existing segments, ascending; at least one */
  constructor(disk: Disk, directory: string, clusterName: string, numbers: readonly number[], sink: GuardedSink) {
    this.#disk = disk;
    this.#directory = directory;
    this.#clusterName = clusterName;
    this.#segmentNumbers = numbers;
    this.#sink = sink;
    this.#intactSegment = numbers[0] ?? 1;
    const isUncompacted = this.#intactSegment === 1;
    this.#baseIndex = isUncompacted ? 0 : -1;
    this.#sequence = isUncompacted ? 1 : 0;
  }

  /**
   * Reads all segments and truncates a torn block at the end.
   * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN. Then all files are closed and none was
   * changed.
   */
  async run(): Promise<RecoveredLog> {
    try {
      return await this.#readSegments();
    } catch (error) {
      for (const segment of this.#openSegments) await closeSegment(segment);
      throw error;
    }
  }

  /** The part of the log that was intact when `run` ended. */
  get intactPrefix(): IntactPrefix {
    return {
      number: this.#intactSegment,
      bytes: this.#intactBytes,
      connectsToSnapshot: this.#findStartProblem() === null,
      hardState: this.#hardState,
    };
  }

  async #readSegments(): Promise<RecoveredLog> {
    const [first = 1] = this.#segmentNumbers;
    const last = this.#segmentNumbers.at(-1) ?? first;
    for (let number = first; ; number++) {
      this.#intactSegment = number;
      this.#intactBytes = 0;
      if (!this.#segmentNumbers.includes(number)) throw this.#missingSegmentError(number, last);
      const segment = await this.#openSegment(number);
      this.#intactBytes = SECTOR_BYTES;
      const reader = new SegmentReader(segment, this.#window);
      const end = await this.#readBlocks(segment, reader);
      this.#window = reader.window;
      if (end.problem === null) {
        this.#sealed.push({ number, bytes: segment.filledTo, hasStamps: segment.sectors.hasStamps });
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
      position,
      nextSequence: Math.max(1, this.#sequence),
      chain: this.#hasReadBlock ? this.#chain : active.saltCrc,
      hardState: this.#hardState,
      sealed: this.#sealed,
      locations: this.#locations,
      resetSegment: this.#resetSegment,
      report: {
        segments: this.#segmentNumbers.length,
        blocks: this.#blocks,
        entries: this.#entries,
        tornBytes,
        damage: null,
      },
    };
  }

  #missingSegmentError(number: number, last: number): RaftkvError {
    const name = segmentName(number);
    if (number < last) return walDamaged(this.#directory, 0, `the segment ${name} is missing`);
    return walDamaged(this.#directory, 0, `the next segment ${name} is missing`);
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

  /** Records the valid blocks of a segment. Stops after the seal, or at the first position without a valid block. */
  async #readBlocks(segment: Segment, reader: SegmentReader): Promise<BlocksEnd> {
    const { sectors } = segment;
    let position = SECTOR_BYTES;
    for (;;) {
      if (position + SECTOR_BYTES > segment.filledTo) {
        throw walDamaged(segment.path, position, 'the file was truncated: it ends without room for a block');
      }
      if (!reader.has(position, SECTOR_BYTES)) await reader.load(position, SECTOR_BYTES);
      const offset = reader.offsetOf(position);
      const header = readBlockHeader(reader.window, offset, segment.saltCrc, segment.number, position);
      if (header === null) {
        const isTorn = sectors.isUnwritten(reader.window, offset);
        return { position, problem: isTorn ? 'no block found' : 'the block header is corrupt', isTorn };
      }
      const length = sectors.diskBytesOf(header.byteLength);
      const headerProblem = this.#findHeaderProblem(header, position + length, segment);
      if (headerProblem !== null) return { position, problem: headerProblem, isTorn: false };
      if (!reader.has(position, length)) await reader.load(position, length);
      const start = reader.offsetOf(position);
      const block = sectors.contentOf(reader.window, start, start + length);
      const reason = block === null ? 'a sector is not of this segment' : this.#findRecordProblem(header, block);
      if (block === null || reason !== null) {
        const isTorn = sectors.countUnwritten(reader.window, start, start + length) > header.blankSectors;
        return { position, problem: `block ${header.sequence}: ${reason}`, isTorn };
      }
      this.#replayBlock(header, block, segment, position);
      position += length;
      this.#intactBytes = position;
      if (header.seal) return { position, problem: null, isTorn: false };
    }
  }

  #findHeaderProblem(header: BlockHeader, end: number, segment: Segment): string | null {
    const isFirst = this.#sequence === 0;
    if (header.sequence !== this.#sequence && !(isFirst && header.sequence > 0)) {
      return `found block ${header.sequence}, expected block ${this.#sequence}`;
    }
    if (header.byteLength < BLOCK_HEADER_BYTES) return 'a block is shorter than its header';
    if (end > segment.filledTo) return 'the file was truncated: it ends inside a block';
    if (!isFirst && header.sequence > 1 && header.chainBefore !== this.#chain) {
      return `block ${header.sequence} does not match the checksum chain of the block before it`;
    }
    return null;
  }

  /** `block` is the content of its sectors. */
  #findRecordProblem(header: BlockHeader, block: Buffer): string | null {
    const end = header.byteLength;
    let chain = header.chainBefore;
    let offset = BLOCK_HEADER_BYTES;
    let base = this.#baseIndex;
    // If the beginning of the log is unknown, the first entry may have any index. Every other one must follow an entry.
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
    const contentOffset = sectors.contentBytesIn(position);
    this.#chain = header.chainBefore;
    let offset = BLOCK_HEADER_BYTES;
    for (let record = 0; record < header.records; record++) {
      const length = RECORD_HEADER_BYTES + block.readUInt32LE(offset + 4);
      const body = block.subarray(offset + RECORD_HEADER_BYTES, offset + length);
      const type = block.readUInt32LE(offset + 8);
      const index = readUint64(block, offset + 12);
      if (type === RECORD_ENTRY) {
        this.#locations.put(index, number, contentOffset + offset, length, this.#chain);
        this.#entries++;
      } else if (type === RECORD_LOG_RESET) {
        this.#locations.restart(index);
        this.#baseIndex = index;
        this.#resetSegment = number;
      } else {
        this.#hardState = Buffer.from(body);
      }
      this.#sink.deliver(type, index, body, this.#locations.firstIndex);
      this.#chain = block.readUInt32LE(offset);
      offset += length;
    }
    this.#hasReadBlock = true;
    this.#sequence = header.sequence + 1;
    this.#blocks++;
    this.#lastBlock = { segment: number, position, length: sectors.diskBytesOf(header.byteLength) };
  }

  /** Returns null if the beginning of the log is known, and is not after the end of the newest snapshot. */
  #findStartProblem(): string | null {
    if (this.#baseIndex < 0 && this.#locations.isEmpty)
      return 'the start of the log is unknown: it has no entry and no log reset';
    const { firstIndex } = this.#locations;
    const { index } = this.#sink.begin;
    if (firstIndex <= index + 1) return null;
    return `the log begins with entry ${firstIndex}, but the newest snapshot ends at ${index}`;
  }

  /**
   * Checks that the log ends at `position`, truncates a torn block there, and makes everything that was read durable.
   * Returns the number of bytes that were truncated.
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
      // A block header at `position` belongs to the block that was judged invalid.
      const headersFrom = each === segment ? position + SECTOR_BYTES : SECTOR_BYTES;
      const reader = new SegmentReader(each, this.#window);
      const { blockPosition: blockAt, writtenEnd } = await scanTail(each, reader, from, headersFrom);
      if (blockAt >= 0) {
        const proof = `a valid block follows at byte ${blockAt} of ${each.path}`;
        throw walDamaged(segment.path, position, `${reason}, but ${proof}, so the damaged data was durable`);
      }
      if (writtenEnd > 0) tornRanges.push({ segment: each, from, to: writtenEnd });
    }
    if (!isTorn) throw walDamaged(segment.path, position, reason);
    const problem = this.#findStartProblem();
    if (problem !== null) throw walDamaged(this.#directory, 0, problem);
    let tornBytes = 0;
    for (const { segment: each, from, to } of tornRanges) {
      await writeZeros(each.bufferedFile, from, to);
      tornBytes += to - from;
    }
    await this.#makeDurable(segment, spares);
    return tornBytes;
  }

  /**
   * The last block may exist only in the cache of the system: the previous process may have died during its last write,
   * or have stopped after a failed sync. So that block is written once more with the same bytes. All earlier blocks are
   * durable, otherwise the last one would not have been written.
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
