/**
 * Reads and writes unsigned little-endian 32-bit and 64-bit integers as JavaScript numbers, which are exact below 2^53.
 * Terms, indexes and sequence numbers stay below that. A larger value is read as an unsafe integer, so that decoders
 * can reject it.
 */

const TWO_TO_32 = 0x1_0000_0000;

/**
 * The largest term, index, sequence number or other counter that a node accepts from a peer or a file. It leaves ample
 * headroom below 2^53, where incrementing a number stops working.
 */
export const COUNTER_VALUE_MAX = 2 ** 52;

/**
 * A faster `Buffer.readUInt32LE` that skips the argument type check.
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
 * A faster `Buffer.writeUInt32LE` that writes the low 32 bits of `value`.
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
  return new RangeError(`a buffer of ${buffer.length} bytes is too short for an integer at offset ${offset}`);
}

/** @throws RangeError if the buffer is too short, or `value` is negative or too large */
export function writeUint64(buffer: Buffer, value: number, offset: number): void {
  if (value < 0 || value >= TWO_TO_32 * TWO_TO_32) throw new RangeError(`${value} is not an unsigned 64-bit integer`);
  writeUint32(buffer, value, offset);
  writeUint32(buffer, value / TWO_TO_32, offset + 4);
}

export function readUint64(buffer: Buffer, offset: number): number {
  return readUint32(buffer, offset) + readUint32(buffer, offset + 4) * TWO_TO_32;
}
