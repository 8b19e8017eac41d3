import { KEY_BYTES_MAX } from '../operations/batch.ts';

/** The order of a listing. "First" and "after" refer to that order, and a returned key need not exist or be valid. */
export interface Direction {
  /** Multiplying a bytewise comparison by this gives the comparison in this order. */
  readonly sign: 1 | -1;
  /** Returns the first possible key that starts with `prefix`. */
  firstKeyWith(prefix: Buffer): Buffer;
  /** Returns the first possible key after `key`. */
  keyAfter(key: Buffer): Buffer;
  /** Returns the first possible key after all that start with `prefix`, or null if there is none. */
  keyAfterAllWith(prefix: Buffer): Buffer | null;
}

const NUL_BYTE = Buffer.alloc(1);

export const ASCENDING: Direction = {
  sign: 1,
  firstKeyWith: (prefix) => prefix,
  keyAfter: (key) => Buffer.concat([key, NUL_BYTE]),
  keyAfterAllWith(prefix) {
    const last = prefix.findLastIndex((byte) => byte !== 0xff);
    return last === -1 ? null : withLastByteChanged(prefix.subarray(0, last + 1), 1);
  },
};

export const DESCENDING: Direction = {
  sign: -1,
  firstKeyWith: highestKeyWith,
  keyAfter: highestKeyBelow,
  keyAfterAllWith: highestKeyBelow,
};

/** Such a key exists only because keys have a maximum length. */
function highestKeyWith(prefix: Buffer): Buffer {
  return Buffer.concat([prefix, Buffer.alloc(Math.max(0, KEY_BYTES_MAX - prefix.length), 0xff)]);
}

/** For the lowest key, the result is empty, and so below every item. */
function highestKeyBelow(key: Buffer): Buffer {
  return key.at(-1) === 0 ? key.subarray(0, -1) : highestKeyWith(withLastByteChanged(key, -1));
}

function withLastByteChanged(key: Buffer, by: 1 | -1): Buffer {
  return Buffer.from([...key.subarray(0, -1), key.readUInt8(key.length - 1) + by]);
}
