import { RaftkvError } from '../../base/errors.ts';
import { BLOCK_HEADER_BYTES, CLUSTER_NAME_BYTES_MAX, RECORD_HEADER_BYTES, SECTOR_BYTES } from './format.ts';
import { SectorLayout } from './sectors.ts';

/** The limits of a log, in bytes. */
export interface WalLimits {
  /** The length of a segment. Longer segments mean fewer files; shorter ones are removed sooner. */
  readonly walSegmentBytes: number;
  /**
   * The largest disk write, except for a single larger record. A larger write delays the `done` of its first record.
   */
  readonly walBlockBytesMax: number;
  /** The longest entry. Together with `walBlockBytesMax`, it bounds the memory of a block. */
  readonly walEntryBytesMax: number;
  /** So much of a segment is made ready when it is created. Little, because the first start waits for it. */
  readonly walFirstFillBytes: number;
  /** So much is kept ready ahead of the log: a burst of writes this large doesn't wait for the filler. */
  readonly walFillAheadBytes: number;
  /** So much is made ready at once while little is missing. Less delays a log write less, but more often. */
  readonly walFillStepBytes: number;
  /** The same while much is missing, because the log then waits for the filler. */
  readonly walFillStepBytesMax: number;
}

const MiB = 1024 * 1024;

export const WAL_LIMITS: WalLimits = {
  walSegmentBytes: 64 * MiB,
  walBlockBytesMax: 4 * MiB,
  walEntryBytesMax: 16 * MiB,
  walFirstFillBytes: 2 * MiB,
  walFillAheadBytes: 8 * MiB,
  walFillStepBytes: MiB,
  walFillStepBytesMax: 4 * MiB,
};

/** The longest segment, in bytes. Positions in a segment are 32 bits on the disk, so it must be far below 4 GiB. */
const SEGMENT_BYTES_MAX = 1024 * MiB;

/** @throws RaftkvError CONFIG_INVALID */
export function checkLimits(limits: WalLimits, clusterName: string): void {
  const invalid = (message: string) => new RaftkvError('CONFIG_INVALID', message, 'Correct the configuration.');
  if (Buffer.byteLength(clusterName) > CLUSTER_NAME_BYTES_MAX) {
    throw invalid(`the cluster name is longer than ${CLUSTER_NAME_BYTES_MAX} bytes`);
  }
  for (const name of Object.keys(WAL_LIMITS) as (keyof WalLimits)[]) {
    const bytes = limits[name];
    if (!Number.isSafeInteger(bytes) || bytes < SECTOR_BYTES) throw invalid(`${name} must be at least ${SECTOR_BYTES}`);
  }
  for (const name of ['walSegmentBytes', 'walFirstFillBytes', 'walFillStepBytes'] as const) {
    if (limits[name] % SECTOR_BYTES !== 0) throw invalid(`${name} must be a multiple of ${SECTOR_BYTES}`);
  }
  if (limits.walFirstFillBytes < 2 * SECTOR_BYTES)
    throw invalid('walFirstFillBytes is too small: no zeros remain after the header');
  if (limits.walSegmentBytes > SEGMENT_BYTES_MAX) throw invalid(`walSegmentBytes is above ${SEGMENT_BYTES_MAX}`);
  // The header and the seal take one sector each. The third is for the hard state that is repeated before the entry.
  const bytes = new SectorLayout(1).contentBytesIn(limits.walSegmentBytes - 3 * SECTOR_BYTES);
  const entryCapacity = bytes - BLOCK_HEADER_BYTES - 2 * RECORD_HEADER_BYTES;
  if (limits.walEntryBytesMax > entryCapacity)
    throw invalid('walSegmentBytes leaves no room for an entry of walEntryBytesMax');
}
