/**
 * A read of several keys sees a single moment if one transaction could have written what it returns. A larger read sees
 * that moment up to the first item beyond these bounds, so a result within them is always a snapshot.
 */
import { TRANSACTION_COMMANDS_MAX, TRANSACTION_EXTRA_BYTES_MAX } from '../../kv/operations/command-list.ts';
import type { ParserLimits } from '../../requests/request.ts';

export type SnapshotLimits = Pick<ParserLimits, 'itemBytesMax'>;

/** Whether the next key belongs to the snapshot, after this many keys and bytes of values. */
export function isInSnapshot(keyCount: number, valueBytes: number, { itemBytesMax }: SnapshotLimits): boolean {
  return keyCount < TRANSACTION_COMMANDS_MAX && valueBytes <= itemBytesMax + TRANSACTION_EXTRA_BYTES_MAX;
}
