/**
 * The keyed hash function for item keys: HalfSipHash-1-3 (Aumasson, Bernstein: "SipHash: a fast short-input PRF"). The
 * secret prevents hash flooding: without it, a client could choose thousands of colliding keys, and each command on one
 * of them would compare them all.
 */
const SIPHASH_V2_INITIAL = 0x6c796765;
const SIPHASH_V3_INITIAL = 0x74656462;
const SIPHASH_FINALIZATION_XOR = 0xff;
const SIPHASH_FINALIZATION_ROUNDS = 3;

/** The hash key, as two 32-bit numbers. It affects only the layout of the hash table, never a command's result. */
export interface HashSecret {
  readonly first: number;
  readonly second: number;
}

let processSecret: HashSecret = { first: 0, second: 0 };

/** Sets the secret for all stores created from now on. A node calls this at startup with random numbers. */
export function setHashSecret(secret: HashSecret): void {
  processSecret = secret;
}

export function hashSecret(): HashSecret {
  return processSecret;
}

/**
 * Returns an unsigned 32-bit hash. The SipHash round is inlined twice, because a helper could not return four numbers
 * without allocating.
 */
export function hashOf({ first, second }: HashSecret, bytes: Uint8Array, start: number, end: number): number {
  let v0 = first | 0;
  let v1 = second | 0;
  let v2 = SIPHASH_V2_INITIAL ^ v0;
  let v3 = SIPHASH_V3_INITIAL ^ v1;
  let at = start;
  for (const wholeEnd = end - 3; at < wholeEnd; at += 4) {
    const word =
      (bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24);
    v3 ^= word;
    v0 = (v0 + v1) | 0;
    v2 = (v2 + v3) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (((v0 << 16) | (v0 >>> 16)) + v3) | 0;
    v2 = (v2 + v1) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
    v0 ^= word;
  }
  let last = (end - start) << 24;
  for (let shift = 0; at < end; at++, shift += 8) last |= (bytes[at] as number) << shift;
  v3 ^= last;
  for (let round = 0; round <= SIPHASH_FINALIZATION_ROUNDS; round++) {
    v0 = (v0 + v1) | 0;
    v2 = (v2 + v3) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (((v0 << 16) | (v0 >>> 16)) + v3) | 0;
    v2 = (v2 + v1) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
    if (round > 0) continue;
    v0 ^= last;
    v2 ^= SIPHASH_FINALIZATION_XOR;
  }
  return (v1 ^ v3) >>> 0;
}
