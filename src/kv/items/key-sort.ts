import { offsetOf, type RecordAllocator, type RecordLocation } from '../records/record-allocator.ts';
import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES, WordField } from '../records/segment.ts';

/** Sorts records by key without a comparison callback, by packing key bytes into doubles and sorting those natively. */

/** The maximum number of records in one sort. */
export const SORT_RECORDS_MAX = 512;

/** The key bytes compared per pass (one radix digit). Packed with their count and a slot, they stay below 2^53. */
const RADIX_DIGIT_BYTES = 5;
const LENGTH_RADIX = 8;

/** Scratch arrays, reused across calls. */
const sortKeys = new Float64Array(SORT_RECORDS_MAX);
const unsortedLocations = new Uint32Array(SORT_RECORDS_MAX);

/**
 * Sorts `locations` from `start` to `end` in bytewise key order. The keys must be distinct and share their first
 * `depth` bytes.
 *
 * This is a most-significant-digit radix sort: the next few bytes of each key and the record's slot are packed into one
 * number, and the numbers are sorted natively. Runs of equal digits are sorted recursively by the next bytes.
 */
export function sortByKey(
  allocator: RecordAllocator,
  locations: Uint32Array,
  start: number,
  end: number,
  depth: number,
): void {
  for (let slot = start; slot < end; slot++) {
    const location = locations[slot] as RecordLocation;
    unsortedLocations[slot] = location;
    sortKeys[slot] = packRadixDigit(allocator, location, depth) * SORT_RECORDS_MAX + slot;
  }
  sortKeys.subarray(start, end).sort();
  for (let slot = start; slot < end; slot++) {
    locations[slot] = unsortedLocations[
      (sortKeys[slot] as number) - radixDigitAt(slot) * SORT_RECORDS_MAX
    ] as RecordLocation;
  }
  for (let first = start; first < end; ) {
    const digit = radixDigitAt(first);
    let next = first + 1;
    while (next < end && radixDigitAt(next) === digit) next++;
    if (next - first > 1) sortByKey(allocator, locations, first, next, depth + RADIX_DIGIT_BYTES);
    first = next;
  }
}

/** Returns the key digit packed into the sort key at `slot`. */
function radixDigitAt(slot: number): number {
  return Math.floor((sortKeys[slot] as number) / SORT_RECORDS_MAX);
}

/** Packs the key bytes at `depth` with their count, so that a key sorts before the same key followed by zeros. */
function packRadixDigit(allocator: RecordAllocator, location: RecordLocation, depth: number): number {
  const segment = allocator.segmentOf(location);
  const at = offsetOf(location);
  const length = (segment.word(at, WordField.lengths) & KEY_LENGTH_MASK) - depth;
  const { bytes } = segment;
  const from = at + RECORD_HEADER_BYTES + depth;
  let digit = 0;
  for (let i = 0; i < RADIX_DIGIT_BYTES; i++) digit = digit * 256 + (i < length ? (bytes[from + i] as number) : 0);
  return digit * LENGTH_RADIX + Math.min(length, RADIX_DIGIT_BYTES);
}
