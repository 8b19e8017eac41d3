import { afterEach, describe, expect, it } from 'vitest';
import { NewValue } from '../../../src/kv/items/new-value.ts';
import { Store } from '../../../src/kv/items/store.ts';
import { hashOf, hashSecret, setHashSecret } from '../../../src/kv/records/key-hash.ts';

const NONE = { first: 0, second: 0 };

describe('the key hash', () => {
  afterEach(() => setHashSecret(NONE));

  // The published HalfSipHash-1-3 test vectors: the first n of the bytes 0, 1, 2 …, with the bytes 0 to 7 as the key.
  it('is HalfSipHash-1-3', () => {
    const secret = { first: 0x03020100, second: 0x07060504 };
    const bytes = Uint8Array.from({ length: 9 }, (_, i) => i);
    const hashes = Array.from({ length: 9 }, (_, length) => hashOf(secret, bytes, 0, length));
    expect(hashes).toEqual([
      0x5814c896, 0xe7e864ca, 0xbc4b0e30, 0x01539939, 0x7e059ea6, 0x88e3d89b, 0xa0080b65, 0x9d38d9d6, 0x577999b1,
    ]);
  });

  it('does not depend on the offset of the key in its buffer', () => {
    const bytes = Buffer.from('...a key of some length');
    const length = bytes.length - 3;
    expect(hashOf(NONE, bytes.subarray(3), 0, length)).toBe(hashOf(NONE, bytes, 3, bytes.length));
  });

  it('keeps its secret for an existing store, because several nodes may start in one process', () => {
    const store = new Store();
    store.insert(Buffer.from('key'), 0, 3, new NewValue().setToText('value'), 0, Number.POSITIVE_INFINITY, 1, 0);
    setHashSecret({ first: 1, second: 2 });
    expect(store.get('key')?.value).toBe('value');
    expect(hashSecret()).toEqual({ first: 1, second: 2 });
  });
});
