import type { StoredItem } from '../../src/kv/items/stored-item.ts';
import type { Item } from '../../src/kv/operations/operations.ts';

/** Flips a bit in the value of a stored item, as faulty memory would. The value must be 1 byte to 16 KiB long. */
export function flipBitOfValue(item: Item | undefined): void {
  if (item === undefined) throw new Error('there is no such item');
  const { segment, valueOffset: valueAt } = item as StoredItem;
  segment.bytes.writeUInt8(segment.bytes.readUInt8(valueAt) ^ 1, valueAt);
}
