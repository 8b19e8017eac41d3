import { expect } from 'vitest';

// Speeds up `toEqual` on buffers, which it otherwise compares byte by byte in JavaScript. Unequal buffers still get a
// diff.
expect.addEqualityTesters([
  (a: unknown, b: unknown) => (Buffer.isBuffer(a) && Buffer.isBuffer(b) ? a.equals(b) : undefined),
]);
