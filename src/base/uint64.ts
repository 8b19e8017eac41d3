/**
 * Unsigned little-endian integers of 64 bits, and of 32, as JavaScript numbers, which
 * are exact below 2^53. Terms, indexes and sequences stay below that. A larger
 * integer is read as a number that is not a safe integer, so a decoder can refuse it.
 */

const TWO_TO_32 = 0x1_0000_0000;

/**
 * The largest term, index, sequence or other count that a node takes from a peer or a file. It leaves room above for as
 * many more: a node that has the largest exact number could never go on to the next.
 */
export const COUNT_MAX = 2 ** 52;

/**
 * Does the same as `Buffer.readUInt32LE`, which calls a function to check the type of its argument. That takes 7 ns
 * for each number.
 * @throws RangeError if the buffer is too short
 */
export function readUint32(buffer: Buffer, offset: number): number {
  const last = buffer[offset + 3];
  if (last === undefined) throw outOfBoundsError(buffer, offset);
  const lowBytes =
    (buffer[offset] as number) | ((buffer[offset + 1] as number) << 8) | ((buffer[offset + 2] as number) << 16);
  return (lowBytes | (last << 24)) >>> 0;
}

/**
 * Likewise for `Buffer.writeUInt32LE`. Writes the lowest 32 bits of `value`.
 * @throws RangeError if the buffer is too short
 */
export function writeUint32(buffer: Buffer, value: number, offset: number): void {
  if (buffer[offset + 3] === undefined) throw outOfBoundsError(buffer, offset);
  buffer[offset] = value;
  buffer[offset + 1] = value >>> 8;
  buffer[offset + 2] = value >>> 16;
  buffer[offset + 3] = value >>> 24;
}

function outOfBoundsError(buffer: Buffer, offset: number): RangeError {
  return new RangeError(`a buffer of ${buffer.length} bytes has no number at ${offset}`);
}

/** @throws RangeError if the buffer is too short, or `value` is negative or too large */
export function writeUint64(buffer: Buffer, value: number, offset: number): void {
  if (value < 0 || value >= TWO_TO_32 * TWO_TO_32) throw new RangeError(`${value} is no unsigned integer of 64 bits`);
  writeUint32(buffer, value, offset);
  writeUint32(buffer, value / TWO_TO_32, offset + 4);
}

export function readUint64(buffer: Buffer, offset: number): number {
  return readUint32(buffer, offset) + readUint32(buffer, offset + 4) * TWO_TO_32;
}
