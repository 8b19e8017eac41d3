import { join } from 'node:path';
import { type Disk, type DiskFile, moveFiles, withFile, writeFully } from '../disk/disk.ts';
import { createSegmentFile, repairFileName, segmentName, segmentNumbers, walCorruptError } from '../segments/files.ts';
import {
  encodeLogReset,
  encodeSegmentHeader,
  RECORD_HARD_STATE,
  RECORD_LOG_RESET,
  readSegmentHeader,
  SECTOR_BYTES,
} from '../segments/format.ts';
import { SectorLayout } from '../segments/sectors.ts';
import { BlockBuilder } from './blocks.ts';
import type { IntactPrefix, LogBase } from './types.ts';

/**
 * Repairs a corrupt log by keeping the intact prefix and quarantining the corrupt segment and all later ones.
 *
 * ```
 *  1 ok │ 2 corrupt │ 3        prepare:  durably write 2.wal.repair: a copy of the intact blocks of 2, then zeros
 *  1 ok │           │          complete: durably move 3 and 2 to the quarantine directory
 *  1 ok │ 2 ok                           rename 2.wal.repair to 2.wal
 * ```
 *
 * Creating `2.wal.repair` is the commit point: a startup that finds the file completes the repair before scanning the
 * log. If the repair is interrupted earlier, the next startup finds the same corruption.
 *
 * If there is a gap between the newest snapshot and the intact prefix, the prefix's entries are unusable. The repaired
 * segment then becomes the first one, and contains only a log reset at the snapshot index and the latest hard state.
 *
 * A repair may drop acknowledged entries, so the caller must first record that this node is not eligible to vote
 * (`RecoverLogOptions.onDamage`).
 */
export interface RepairContext {
  readonly disk: Disk;
  /** The WAL directory. */
  readonly directory: string;
  readonly clusterName: string;
  readonly segmentBytes: number;
  /** Returns random numbers, uniform in [0, 1). */
  readonly random: () => number;
}

/** The size of the copy buffer, which bounds the memory that a repair uses. */
const COPY_BUFFER_BYTES = 1024 * 1024;

/**
 * Writes the `.repair` file that will replace the corrupt segment and all later ones.
 * @param numbers the numbers of all segments, ascending
 */
export async function prepareRepair(
  context: RepairContext,
  numbers: readonly number[],
  intact: IntactPrefix,
  snapshotBase: LogBase,
): Promise<void> {
  const { disk, directory } = context;
  const number = intact.connectsToSnapshot ? intact.corruptSegmentNumber : (numbers[0] ?? 1);
  const path = join(directory, repairFileName(number));
  const repaired = await createSegmentFile(disk, directory, path, async (file) => {
    if (intact.connectsToSnapshot && intact.intactBytesInSegment > 0)
      await copyIntactBlocks(disk, directory, intact, file);
    else
      await writeNewSegment(context, number, intact.connectsToSnapshot ? null : snapshotBase, intact.hardState, file);
  });
  await repaired.close();
}

/** Copies the intact prefix of the corrupt segment, plus the zeroed sector that must follow the last block. */
async function copyIntactBlocks(disk: Disk, directory: string, intact: IntactPrefix, to: DiskFile): Promise<void> {
  const path = join(directory, segmentName(intact.corruptSegmentNumber));
  await withFile(disk, path, async (from) => {
    const buffer = Buffer.allocUnsafe(Math.min(COPY_BUFFER_BYTES, intact.intactBytesInSegment));
    for (let position = 0; position < intact.intactBytesInSegment; position += buffer.length) {
      const length = Math.min(buffer.length, intact.intactBytesInSegment - position);
      const bytes = await from.read(buffer, 0, length, position);
      if (bytes < length) throw walCorruptError(path, position + bytes, 'the file was truncated while it was copied');
      await writeFully(to, buffer, length, position);
    }
  });
  await writeFully(to, Buffer.alloc(SECTOR_BYTES), SECTOR_BYTES, intact.intactBytesInSegment);
}

/** Writes a segment without entries. If `base` is not null, it contains a log reset and the hard state. */
async function writeNewSegment(
  { segmentBytes, clusterName, random }: RepairContext,
  number: number,
  base: LogBase | null,
  hardState: Buffer | null,
  to: DiskFile,
): Promise<void> {
  const header = encodeSegmentHeader(1, number, segmentBytes, clusterName, random);
  const saltCrc = readSegmentHeader(header)?.saltCrc ?? 0;
  const block = base === null ? Buffer.alloc(0) : encodeFirstBlock(number, saltCrc, base, hardState);
  const bytes = Buffer.concat([header, block, Buffer.alloc(SECTOR_BYTES)]);
  await writeFully(to, bytes, bytes.length, 0);
}

function encodeFirstBlock(number: number, saltCrc: number, base: LogBase, hardState: Buffer | null): Buffer {
  const builder = new BlockBuilder(saltCrc);
  builder.appendRecord(RECORD_LOG_RESET, base.index, encodeLogReset(base.term));
  if (hardState !== null) builder.appendRecord(RECORD_HARD_STATE, 0, hardState);
  return builder.finish({ number, saltCrc, sectors: new SectorLayout(0) }, SECTOR_BYTES, 1, false);
}

/** Quarantines the corrupt segments and renames the `.repair` file into place. Must be rerun if interrupted. */
export async function completeRepair(
  context: RepairContext,
  number: number,
  quarantineDirectory: string,
): Promise<void> {
  const { disk, directory } = context;
  const corruptSegments = segmentNumbers(await disk.list(directory)).filter((each) => each >= number);
  const usedNames = new Set(await disk.list(quarantineDirectory));
  await moveFiles(disk, directory, corruptSegments.reverse().map(segmentName), quarantineDirectory, (name) =>
    unusedName(name, usedNames),
  );
  await disk.rename(join(directory, repairFileName(number)), join(directory, segmentName(number)));
  await disk.syncDirectory(directory);
}

/** Picks a name that is not in use in the quarantine directory, so that files from an earlier repair survive. */
function unusedName(name: string, usedNames: Set<string>): string {
  let candidate = name;
  for (let copy = 2; usedNames.has(candidate); copy++) candidate = `${name}.${copy}`;
  usedNames.add(candidate);
  return candidate;
}
