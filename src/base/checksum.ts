import { crc32 } from 'node:zlib';

/**
 * CRC-32 helpers that avoid reading the same bytes repeatedly. A log entry is checksummed in the frame to each
 * follower, in its WAL record, and for the digest that the next entry refers to. The CRC-32 of a large entry is
 * therefore computed once, cached, and combined with the CRC-32 of whatever precedes it.
 *
 * Checksumming only headers would require a new proof that torn writes can be told from corruption.
 */

/** Below this length, recomputing a checksum is about as fast as combining two, so it is not cached. */
const CACHED_BYTES_MIN = 16 * 1024;

/** Up to this length, a JavaScript loop is faster than a call into zlib. This covers headers and most messages. */
const JS_CRC_BYTES_MAX = 64;

const checksumCache = new WeakMap<Buffer, number>();

/**
 * Returns the CRC-32 of `bytes`, continuing from the CRC-32 `seed`. Caches the checksum of large buffers.
 * @param bytes must not change while its checksum, or that of a suffix, may still be requested
 */
export function checksumOfImmutable(bytes: Buffer, seed = 0): number {
  if (bytes.length <= JS_CRC_BYTES_MAX) return checksumOfSmallRange(bytes, 0, bytes.length, seed);
  if (bytes.length < CACHED_BYTES_MIN) return crc32(bytes, seed);
  let checksum = checksumCache.get(bytes);
  if (checksum === undefined) {
    checksum = crc32(bytes);
    checksumCache.set(bytes, checksum);
  }
  return seed === 0 ? checksum : combineChecksums(seed, checksum, bytes.length);
}

/**
 * Derives and caches the CRC-32 of `suffix` from the cached CRC-32 of `bytes`, without reading `suffix` again. `bytes`
 * must end with `suffix`. Does nothing unless the suffix is large and the prefix before it is small.
 */
export function cacheSuffixChecksum(suffix: Buffer, bytes: Buffer): void {
  const checksum = checksumCache.get(bytes);
  const headBytes = bytes.length - suffix.length;
  if (checksum === undefined || suffix.length < CACHED_BYTES_MIN || headBytes >= CACHED_BYTES_MIN) return;
  // Combining is an XOR, which is its own inverse, so combining with the prefix again removes it.
  checksumCache.set(suffix, combineChecksums(crc32(bytes.subarray(0, headBytes)), checksum, suffix.length));
}

/**
 * A CRC is the remainder of a polynomial over GF(2) whose coefficients are the message bits; the highest bit of the
 * number is the coefficient of x^0. Appending `n` bytes multiplies it by x^(8n). This is the method of zlib's
 * `crc32_combine`, which Node.js does not expose.
 */
const POLYNOMIAL = 0xedb88320;
const POLYNOMIAL_ONE = 0x8000_0000;

function multiplyPolynomials(a: number, b: number): number {
  let product = 0;
  let shifted = b;
  for (let bit = POLYNOMIAL_ONE; bit !== 0; bit >>>= 1) {
    if ((a & bit) !== 0) product ^= shifted;
    shifted = (shifted & 1) === 0 ? shifted >>> 1 : (shifted >>> 1) ^ POLYNOMIAL;
  }
  return product;
}

/** The CRC-32 lookup table, indexed by byte value. */
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => multiplyPolynomials(POLYNOMIAL_ONE >>> 8, byte));

/** Returns the CRC-32 of a small range of `bytes`, continuing from the CRC-32 `seed`. */
export function checksumOfSmallRange(bytes: Buffer, start: number, end: number, seed = 0): number {
  let crc = ~seed;
  for (let at = start; at < end; at++) crc = (CRC_TABLE[(crc ^ (bytes[at] as number)) & 0xff] as number) ^ (crc >>> 8);
  return ~crc >>> 0;
}

/** Element k is x^(8·2^k) modulo the polynomial. */
const CRC_SHIFT_POLYNOMIALS: number[] = [POLYNOMIAL_ONE >>> 8];
for (let k = 1; k < 32; k++)
  CRC_SHIFT_POLYNOMIALS.push(multiplyPolynomials(CRC_SHIFT_POLYNOMIALS[k - 1] ?? 0, CRC_SHIFT_POLYNOMIALS[k - 1] ?? 0));

/** Returns the CRC-32 of two concatenated byte sequences, given the CRC-32 of each and the length of the second. */
export function combineChecksums(first: number, second: number, secondBytes: number): number {
  let shifted = first;
  for (let k = 0, left = secondBytes; left > 0; k++, left >>>= 1) {
    if ((left & 1) === 1) shifted = multiplyPolynomials(CRC_SHIFT_POLYNOMIALS[k] ?? 0, shifted);
  }
  return (shifted ^ second) >>> 0;
}
