import type { Cas } from './operations.ts';

/**
 * The binary format of the meta block, which precedes a meta command's value and holds the arguments that have no field
 * in the command header. All fields are little-endian:
 *
 * ```
 *  0  u16 flagBits     a MetaFlag bit for each flag in the request
 *  2  u8  mode         MetaMode; metaSet only
 *  3  u8  zero
 *  4  u32 zero
 *  8  f64 vivify       N: the exptime of an item created on a miss, in seconds
 * 16  f64 recache      R: the TTL below which a client wins the right to recache, in seconds
 * 24  u32 high, low    E: the new CAS value
 * 32  u32 high, low    J: the initial value of a counter created on a miss
 * 40  u32 high, low    D: the delta
 * 48  the value; metaSet only
 * ```
 *
 * The arguments of the F (flags), T (exptime) and C (arg) flags are in the command header.
 */
export const META_BLOCK_BYTES = 48;

export const MetaFlag = {
  exptime: 1,
  vivify: 2,
  recache: 4,
  cas: 8,
  newCas: 16,
  invalidate: 32,
  removeValue: 64,
  decrement: 128,
  /** R comes before T in the request, so R is compared with the TTL before T changes it. */
  recacheFirst: 256,
  /** N comes after T in the request, so N determines the TTL of a newly created item. */
  vivifyLast: 512,
} as const;

const META_FLAGS_ALL = 1023;

export const MetaMode = { set: 0, add: 1, replace: 2, append: 3, prepend: 4 } as const;
export type MetaMode = (typeof MetaMode)[keyof typeof MetaMode];

/** Bits of `Item.tokens`. STALE: the item was invalidated. WON: a client has won the right to recache it. */
export const STALE_FLAG = 1;
export const RECACHE_WON_FLAG = 2;

/** The decoded meta block of one command. Callers reuse one instance for all commands. */
export class MetaBlock {
  flagBits = 0;
  mode: MetaMode = MetaMode.set;
  vivifySeconds = 0;
  recacheSeconds = 0;
  newCasHigh = 0;
  newCasLow = 0;
  initialHigh = 0;
  initialLow = 0;
  deltaHigh = 0;
  deltaLow = 0;

  has(flag: number): boolean {
    return (this.flagBits & flag) !== 0;
  }

  read(bytes: Buffer, offset: number): void {
    this.flagBits = bytes.readUInt16LE(offset);
    this.mode = bytes.readUInt8(offset + 2) as MetaMode;
    this.vivifySeconds = bytes.readDoubleLE(offset + 8);
    this.recacheSeconds = bytes.readDoubleLE(offset + 16);
    this.newCasHigh = bytes.readUInt32LE(offset + 24);
    this.newCasLow = bytes.readUInt32LE(offset + 28);
    this.initialHigh = bytes.readUInt32LE(offset + 32);
    this.initialLow = bytes.readUInt32LE(offset + 36);
    this.deltaHigh = bytes.readUInt32LE(offset + 40);
    this.deltaLow = bytes.readUInt32LE(offset + 44);
  }

  write(bytes: Buffer, offset: number): void {
    bytes.writeUInt16LE(this.flagBits, offset);
    bytes.writeUInt8(this.mode, offset + 2);
    bytes.fill(0, offset + 3, offset + 8);
    bytes.writeDoubleLE(this.vivifySeconds, offset + 8);
    bytes.writeDoubleLE(this.recacheSeconds, offset + 16);
    bytes.writeUInt32LE(this.newCasHigh, offset + 24);
    bytes.writeUInt32LE(this.newCasLow, offset + 28);
    bytes.writeUInt32LE(this.initialHigh, offset + 32);
    bytes.writeUInt32LE(this.initialLow, offset + 36);
    bytes.writeUInt32LE(this.deltaHigh, offset + 40);
    bytes.writeUInt32LE(this.deltaLow, offset + 44);
  }
}

/** Describes why the block is invalid, or returns '' if it is valid. `bytes` must contain the entire block. */
export function findMetaBlockProblem(bytes: Buffer, offset: number): string {
  if (bytes.readUInt16LE(offset) > META_FLAGS_ALL) return 'has an unknown flag';
  if (bytes.readUInt8(offset + 2) > MetaMode.prepend) return 'has an unknown mode';
  if (bytes.readUInt8(offset + 3) !== 0 || bytes.readUInt32LE(offset + 4) !== 0) return 'has reserved bits set';
  const wholeSeconds =
    Number.isInteger(bytes.readDoubleLE(offset + 8)) && Number.isInteger(bytes.readDoubleLE(offset + 16));
  return wholeSeconds ? '' : 'has an exptime that is not an integer';
}

/** Combines two 32-bit halves into a CAS value: a number if it is below 2^53, otherwise a bigint. */
export function casFromHalves(high: number, low: number): Cas {
  return high < 0x20_0000 ? high * 0x1_0000_0000 + low : (BigInt(high) << 32n) | BigInt(low);
}
