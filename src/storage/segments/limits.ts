import { RaftkvError } from '../../base/errors.ts';
import { BLOCK_HEADER_BYTES, CLUSTER_NAME_BYTES_MAX, RECORD_HEADER_BYTES, SECTOR_BYTES } from './format.ts';
import { SectorLayout } from './sectors.ts';

/** The WAL's size limits, their defaults, and their validation. */

/** The WAL's size limits, all in bytes. */
export interface WalLimits {
  /** The segment size. Larger segments mean fewer files; smaller ones can be compacted sooner. */
  readonly walSegmentBytes: number;
  /** The maximum block size, unless a single record is larger. Larger blocks delay the `done` of their first write. */
  readonly walBlockBytesMax: number;
  /** The maximum entry size. Together with `walBlockBytesMax`, it bounds the memory of a block. */
  readonly walEntryBytesMax: number;
  /** How much of a new segment is preallocated at creation. Small, because the first startup waits for it. */
  readonly walFirstFillBytes: number;
  /** How much space is kept preallocated ahead of the write position. A burst of this size never stalls. */
  readonly walFillAheadBytes: number;
  /** The normal preallocation step. Smaller steps delay log writes less, but more often. */
  readonly walFillStepBytes: number;
  /** The largest preallocation step, used when preallocation is far behind and writes are about to stall. */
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

/** The maximum segment size. Positions within a segment are stored as 32 bits, so it must stay well below 4 GiB. */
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
  // Reserve one sector each for the header, the seal, and the hard state that is repeated at the segment's start.
  const bytes = new SectorLayout(1).contentCapacityOf(limits.walSegmentBytes - 3 * SECTOR_BYTES);
  const entryCapacity = bytes - BLOCK_HEADER_BYTES - 2 * RECORD_HEADER_BYTES;
  if (limits.walEntryBytesMax > entryCapacity)
    throw invalid('walSegmentBytes is too small for an entry of walEntryBytesMax');
}
