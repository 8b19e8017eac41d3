import { hasLockId, LOCK_ID_PREFIX_BYTES, lockIdOf } from '../../base/lock-id.ts';
import type { Segment } from '../records/segment.ts';
import { KeyOrder } from './key-order.ts';
import { ItemView, type StoredItem } from './stored-item.ts';

/** How every lock's value starts. Comparing these bytes rules out other items without allocating a string. */
const LOCK_START = Buffer.from(lockIdOf('')).readInt32LE();

export function isListedLock(item: StoredItem): boolean {
  if (!Number.isFinite(item.expiresAtMs) || item.valueLength < Int32Array.BYTES_PER_ELEMENT) return false;
  if ((item.largeValue?.bytes.readInt32LE() ?? item.segment.bytes.readInt32LE(item.valueOffset)) !== LOCK_START)
    return false;
  return hasLockId(item.bytes.toString('latin1', 0, LOCK_ID_PREFIX_BYTES));
}

/**
 * An ordered index of the locks alone, so that listing them does not scan the other keys. Such scans would pile up for
 * callers that have left: a closed connection looks like a half-closed one until the node sends something, and the text
 * protocol has nothing to send before the scan ends.
 *
 * Any change can turn an item into a lock or back, so the store reports each one, before and after.
 */
export class LockOrder extends KeyOrder {
  beforeChange(item: StoredItem): void {
    if (isListedLock(item)) this.remove(item.segment, item.recordOffset);
  }

  afterChange(item: StoredItem): void {
    if (isListedLock(item)) this.add(item.segment, item.recordOffset);
  }

  protected override addScanned(segment: Segment, at: number): void {
    const item = new ItemView(segment, at);
    // A lock that was changed in place, ahead of the scan, is already in the index.
    this.beforeChange(item);
    this.afterChange(item);
  }
}
