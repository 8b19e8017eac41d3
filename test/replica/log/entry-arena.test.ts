import { describe, expect, it } from 'vitest';
import { EntryArena } from '../../../src/replica/log/entry-arena.ts';
import { baselineBufferBytes, bufferBytesAtMost } from '../../support/garbage.ts';

const PIECE_BYTES = 1_000_000;
const ENTRY_BYTES = 100_000;
const entry = (index: number, bytes = ENTRY_BYTES) => Buffer.alloc(bytes, index);

describe('the entry arena', () => {
  it('preserves the copies that are still needed, whatever their size', () => {
    const memory = new EntryArena(PIECE_BYTES);
    const pairs: { readonly bytes: Buffer; readonly copy: Buffer }[] = [];
    for (let index = 1; index <= 200; index++) {
      const bytes = entry(index, index % 50 === 0 ? 3_000_000 : (index * 7919) % ENTRY_BYTES);
      const firstNeeded = Math.max(1, index - 20);
      pairs.push({ bytes, copy: memory.copy(bytes, index, firstNeeded) });
      expect(pairs.slice(firstNeeded - 1).every(({ bytes, copy }) => copy.equals(bytes))).toBe(true);
    }
  });

  it('preserves a needed copy if a later entry has a lower index', () => {
    const memory = new EntryArena(PIECE_BYTES);
    const needed = memory.copy(entry(200), 200, 1);
    for (let index = 100; index < 200; index++) memory.copy(entry(index), index, index);
    expect(needed.equals(entry(200))).toBe(true);
  });

  it('preserves the first needed copy if it is the last in its slab', () => {
    const memory = new EntryArena(PIECE_BYTES);
    const lastOfPiece = PIECE_BYTES / ENTRY_BYTES;
    const copies = Array.from({ length: lastOfPiece }, (_, i) => memory.copy(entry(i + 1), i + 1, 1));
    for (let i = 1; i <= lastOfPiece; i++) memory.copy(entry(lastOfPiece + i), lastOfPiece + i, lastOfPiece);
    expect(copies.at(-1)?.equals(entry(lastOfPiece))).toBe(true);
  });

  it('reuses slabs for later entries', () => {
    const memory = new EntryArena(PIECE_BYTES);
    const pieces = new Set<ArrayBufferLike>();
    for (let index = 1; index <= 1000; index++) pieces.add(memory.copy(entry(index), index, index - 20).buffer);
    expect(pieces.size).toBeLessThan(6);
  });

  it('does not retain large entries that are no longer needed', { tags: 'long' }, async () => {
    const memory = new EntryArena(PIECE_BYTES);
    for (let index = 1; index <= 100; index++) memory.copy(entry(index), index, 1);
    const long = entry(101, 5 * PIECE_BYTES);
    const bytesMax = (await baselineBufferBytes()) + PIECE_BYTES;
    for (let index = 101; index <= 120; index++) memory.copy(long, index, index);
    expect(await bufferBytesAtMost(bytesMax)).toBeLessThanOrEqual(bytesMax);
    expect(memory.copy(entry(121), 121, 121).equals(entry(121))).toBe(true);
  });
});
