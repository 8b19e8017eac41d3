import { type Location, offsetOf, type RecordAllocator } from '../records/record-memory.ts';
import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES, Word } from '../records/segment.ts';

/** So many records can be sorted together. */
export const SORT_RECORDS_MAX = 512;

/** The bytes of a key that are compared at once. With their number and a place, they are a number below 2^53. */
const DIGIT_BYTES = 5;
const LENGTH_RADIX = 8;

/** Used again for each call. */
const sortKeys = new Float64Array(SORT_RECORDS_MAX);
const unsorted = new Uint32Array(SORT_RECORDS_MAX);

/**
 * Puts the records at `locations`, from `start` to `end`, in the order of the bytes of their keys. No two have the same
 * key, and all begin with the same `depth` bytes.
 *
 * A part of each key, followed by its place, is one number, and these are sorted without a call for each comparison.
 * Keys whose parts are equal are sorted by what follows.
 */
export function sortByKey(
  memory: RecordAllocator,
  locations: Uint32Array,
  start: number,
  end: number,
  depth: number,
): void {
  for (let slot = start; slot < end; slot++) {
    const location = locations[slot] as Location;
    unsorted[slot] = location;
    sortKeys[slot] = keyDigitOf(memory, location, depth) * SORT_RECORDS_MAX + slot;
  }
  sortKeys.subarray(start, end).sort();
  for (let slot = start; slot < end; slot++) {
    locations[slot] = unsorted[(sortKeys[slot] as number) - digitAt(slot) * SORT_RECORDS_MAX] as Location;
  }
  for (let first = start; first < end; ) {
    const digit = digitAt(first);
    let next = first + 1;
    while (next < end && digitAt(next) === digit) next++;
    if (next - first > 1) sortByKey(memory, locations, first, next, depth + DIGIT_BYTES);
    first = next;
  }
}

/** Returns the part of the key without its place. */
function digitAt(slot: number): number {
  return Math.floor((sortKeys[slot] as number) / SORT_RECORDS_MAX);
}

/** A key that ends within the part comes before those that go on, even if with zeros. */
function keyDigitOf(memory: RecordAllocator, location: Location, depth: number): number {
  const segment = memory.segmentOf(location);
  const at = offsetOf(location);
  const length = (segment.word(at, Word.lengths) & KEY_LENGTH_MASK) - depth;
  const { bytes } = segment;
  const from = at + RECORD_HEADER_BYTES + depth;
  let digit = 0;
  for (let i = 0; i < DIGIT_BYTES; i++) digit = digit * 256 + (i < length ? (bytes[from + i] as number) : 0);
  return digit * LENGTH_RADIX + Math.min(length, DIGIT_BYTES);
}
