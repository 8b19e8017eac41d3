import { join } from 'node:path';
import { type Disk, type DiskFile, moveFiles, withFile, writeFully } from '../disk/disk.ts';
import { createSegmentFile, repairName, segmentName, segmentNumbers, walDamaged } from '../segments/files.ts';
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
 * Repairs a damaged log: keeps the intact part before the damage, and moves aside the damaged segment and all later
 * ones.
 *
 * ```
 *  1 ok │ 2 damaged │ 3        prepare:  write 2.wal.repair durably: the intact blocks of 2, byte for byte, then zeros
 *  1 ok │           │          complete: move 3 and 2 to another folder, durably
 *  1 ok │ 2 ok                           rename 2.wal.repair to 2.wal
 * ```
 *
 * Once `2.wal.repair` exists, the content of the repaired log is decided: a start that finds it completes the repair
 * before it examines the log. If the repair is interrupted earlier, the next start finds the same damage.
 *
 * If the intact part begins after the end of the newest snapshot, its entries can't be used. Then the repaired segment
 * becomes the first one, and contains a log reset at the index of the snapshot and the newest hard state.
 *
 * The entries that a repair drops may have been acknowledged. So before it changes anything, the caller must have
 * recorded that this node must not vote (`RecoverLogOptions.onDamage`).
 */
export interface RepairContext {
  readonly disk: Disk;
  /** The folder of the log. */
  readonly directory: string;
  readonly clusterName: string;
  readonly segmentBytes: number;
  /** Returns random numbers, uniform in [0, 1). */
  readonly random: () => number;
}

/** The bytes that are copied at once. Bounds the memory of a repair. */
const COPY_BYTES = 1024 * 1024;

/**
 * Writes the segment that will replace the damaged one and all later ones, under the name of `repairName`.
 * @param numbers the numbers of all segments, ascending
 */
export async function prepareRepair(
  context: RepairContext,
  numbers: readonly number[],
  intact: IntactPrefix,
  snapshotBase: LogBase,
): Promise<void> {
  const { disk, directory } = context;
  const number = intact.connectsToSnapshot ? intact.number : (numbers[0] ?? 1);
  const path = join(directory, repairName(number));
  const repaired = await createSegmentFile(disk, directory, path, async (file) => {
    if (intact.connectsToSnapshot && intact.bytes > 0) await copyIntactBlocks(disk, directory, intact, file);
    else
      await writeNewSegment(context, number, intact.connectsToSnapshot ? null : snapshotBase, intact.hardState, file);
  });
  await repaired.close();
}

/** Copies the intact beginning of the damaged segment, and adds the sector of zeros that must follow the last block. */
async function copyIntactBlocks(disk: Disk, directory: string, intact: IntactPrefix, to: DiskFile): Promise<void> {
  const path = join(directory, segmentName(intact.number));
  await withFile(disk, path, async (from) => {
    const buffer = Buffer.allocUnsafe(Math.min(COPY_BYTES, intact.bytes));
    for (let position = 0; position < intact.bytes; position += buffer.length) {
      const length = Math.min(buffer.length, intact.bytes - position);
      const bytes = await from.read(buffer, 0, length, position);
      if (bytes < length) throw walDamaged(path, position + bytes, 'the file was truncated while it was copied');
      await writeFully(to, buffer, length, position);
    }
  });
  await writeFully(to, Buffer.alloc(SECTOR_BYTES), SECTOR_BYTES, intact.bytes);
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
  builder.put(RECORD_LOG_RESET, base.index, encodeLogReset(base.term));
  if (hardState !== null) builder.put(RECORD_HARD_STATE, 0, hardState);
  return builder.finish({ number, saltCrc, sectors: new SectorLayout(0) }, SECTOR_BYTES, 1, false);
}

/** Moves the damaged segments to `folder` and renames the prepared one. If it is interrupted, it must be repeated. */
export async function completeRepair(
  context: RepairContext,
  number: number,
  quarantineDirectory: string,
): Promise<void> {
  const { disk, directory } = context;
  const damaged = segmentNumbers(await disk.list(directory)).filter((each) => each >= number);
  const usedNames = new Set(await disk.list(quarantineDirectory));
  await moveFiles(disk, directory, damaged.reverse().map(segmentName), quarantineDirectory, (name) =>
    unusedName(name, usedNames),
  );
  await disk.rename(join(directory, repairName(number)), join(directory, segmentName(number)));
  await disk.syncDirectory(directory);
}

/** Returns a name that is free in the folder, so that files of an earlier repair are kept. */
function unusedName(name: string, usedNames: Set<string>): string {
  let free = name;
  for (let copy = 2; usedNames.has(free); copy++) free = `${name}.${copy}`;
  usedNames.add(free);
  return free;
}
