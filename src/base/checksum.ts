import { crc32 } from 'node:zlib';

/**
 * The CRC-32 of bytes of which several checksums are made. A log entry is part of a frame to each follower and of a
 * record in the log, and the next entry names its digest. For a value of 64 KiB each pass over the bytes takes about
 * 17 µs. So each node reads a long entry once, and its CRC-32 is combined with that of what stands before it.
 */

/** Up to this length another pass takes hardly longer than to combine two checksums, which takes up to 2 µs. */
const CACHED_BYTES_MIN = 16 * 1024;

/** Up to this length a loop takes less time than a call into zlib. Headers and most messages are so short. */
const LOOP_BYTES_MAX = 64;

const checksumCache = new WeakMap<Buffer, number>();

/**
 * Returns the CRC-32 of some bytes whose CRC-32 is `before`, followed by `bytes`.
 * @param bytes must not change before the last call for them, or for their end
 */
export function checksumOfFinal(bytes: Buffer, seed = 0): number {
  if (bytes.length <= LOOP_BYTES_MAX) return checksumOfShort(bytes, 0, bytes.length, seed);
  if (bytes.length < CACHED_BYTES_MIN) return crc32(bytes, seed);
  let checksum = checksumCache.get(bytes);
  if (checksum === undefined) {
    checksum = crc32(bytes);
    checksumCache.set(bytes, checksum);
  }
  return seed === 0 ? checksum : combineChecksums(seed, checksum, bytes.length);
}

/**
 * To be called if `end` is the end of `bytes`, behind little else. Whoever has the CRC-32 of `bytes` then has that of
 * `end`, too, without reading it again.
 */
export function expectChecksumOf(suffix: Buffer, bytes: Buffer): void {
  const checksum = checksumCache.get(bytes);
  const headBytes = bytes.length - suffix.length;
  if (checksum === undefined || suffix.length < CACHED_BYTES_MIN || headBytes >= CACHED_BYTES_MIN) return;
  // What is combined is exclusive-or, which undoes itself.
  checksumCache.set(suffix, combineChecksums(crc32(bytes.subarray(0, headBytes)), checksum, suffix.length));
}

/**
 * A CRC is the remainder of a polynomial over GF(2), whose coefficients are the bits;
 * the highest bit of the number is that of x^0. To append `n` bytes multiplies it by
 * x^(8n). The method is that of zlib's `crc32_combine`, which Node does not offer.
 */
const POLYNOMIAL = 0xedb88320;
const ONE = 0x8000_0000;

function multiply(a: number, b: number): number {
  let product = 0;
  let shifted = b;
  for (let bit = ONE; bit !== 0; bit >>>= 1) {
    if ((a & bit) !== 0) product ^= shifted;
    shifted = (shifted & 1) === 0 ? shifted >>> 1 : (shifted >>> 1) ^ POLYNOMIAL;
  }
  return product;
}

/** The remainder of each byte. */
const BYTE_REMAINDERS = Int32Array.from({ length: 256 }, (_, byte) => multiply(ONE >>> 8, byte));

/** Returns the CRC-32 of some bytes whose CRC-32 is `before`, followed by the few from `start` to `end` of `bytes`. */
export function checksumOfShort(bytes: Buffer, start: number, end: number, seed = 0): number {
  let crc = ~seed;
  for (let at = start; at < end; at++)
    crc = (BYTE_REMAINDERS[(crc ^ (bytes[at] as number)) & 0xff] as number) ^ (crc >>> 8);
  return ~crc >>> 0;
}

/** x^(8·2^k), by k. */
const POWERS: number[] = [ONE >>> 8];
for (let k = 1; k < 32; k++) POWERS.push(multiply(POWERS[k - 1] ?? 0, POWERS[k - 1] ?? 0));

/** Returns the CRC-32 of two parts, one behind the other, from those of each. */
export function combineChecksums(first: number, second: number, secondBytes: number): number {
  let shifted = first;
  for (let k = 0, left = secondBytes; left > 0; k++, left >>>= 1) {
    if ((left & 1) === 1) shifted = multiply(POWERS[k] ?? 0, shifted);
  }
  return (shifted ^ second) >>> 0;
}
