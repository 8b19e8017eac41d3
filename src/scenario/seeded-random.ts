/**
 * Returns a generator of numbers in [0, 1) that depends only on `seed` and `stream`. It hashes a counter with the
 * finalizer of MurmurHash3. Saved links replay through it, so its output must never change.
 */
export function seededRandom(seed: number, stream: number): () => number {
  let counter = mix(mix(seed) + stream);
  return () => mix(++counter) / 2 ** 32;
}

function mix(value: number): number {
  const first = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return (second ^ (second >>> 16)) >>> 0;
}
