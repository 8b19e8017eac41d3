/** A browser polyfill for the part of `node:zlib` that the Raft core uses. */

const POLYNOMIAL = 0xedb88320;

export function crc32(bytes: Uint8Array, initial = 0): number {
  let checksum = ~initial;
  for (const byte of bytes) {
    checksum ^= byte;
    for (let bit = 0; bit < 8; bit++) checksum = (checksum & 1) === 0 ? checksum >>> 1 : (checksum >>> 1) ^ POLYNOMIAL;
  }
  return ~checksum >>> 0;
}
