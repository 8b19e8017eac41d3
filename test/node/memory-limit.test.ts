import { totalmem } from 'node:os';
import { describe, expect, it, vi } from 'vitest';
import { describeMemoryShortage, readMemoryBytesMax } from '../../src/node/memory-limit.ts';

const MIB = 1024 * 1024;
const warningFor = (storeBytesMax: number, memoryMib: number, hasHttp = false) =>
  describeMemoryShortage({ storeBytesMax, itemBytesMax: MIB }, memoryMib * MIB, hasHttp);

describe('the memory warning', () => {
  it.each([256, 511.5, 2048])('names a store limit and a memory size that each end it, with %d MiB', (memoryMib) => {
    for (const hasHttp of [false, true]) {
      const warning = warningFor(1024 * MIB, memoryMib, hasHttp);
      const suggested = Number(/storeBytesMax to (\d+)/.exec(warning)?.[1]);
      expect(warningFor(suggested, memoryMib, hasHttp)).toBe('');
      expect(warningFor(suggested + MIB, memoryMib, hasHttp)).not.toBe('');
      expect(warningFor(1024 * MIB, Number(/at least (\d+) MiB/.exec(warning)?.[1]), hasHttp)).toBe('');
    }
  });

  it('counts the records of request IDs only in a cluster that has HTTP', () => {
    expect(warningFor(1024 * MIB, 3000)).toBe('');
    expect(warningFor(1024 * MIB, 3000, true)).toMatch(/at least 3296 MiB of memory, including HTTP request IDs/);
  });

  it('suggests no store limit that a node would reject', () => {
    for (const memoryMib of [128, 226]) expect(warningFor(64 * MIB, memoryMib)).toMatch(/add memory$/);
  });

  it.each([16, 512, 1024, 32_768])('accepts the memory that the sizing guide gives a store of %d MiB', (mib) => {
    const formula = (dataMib: number) => Math.max(1.5 * dataMib + 768, 2 * dataMib + 256);
    expect(warningFor(mib * MIB, formula(mib))).toBe('');
    expect(warningFor(mib * MIB, formula(1.5 * mib), true)).toBe('');
  });

  it.each([
    [256 * MIB, 256 * MIB],
    [0, totalmem()],
    [2 ** 64, totalmem()],
  ])("uses the lower of the machine's memory and a reported limit of %d", (reported, expected) => {
    vi.spyOn(process, 'constrainedMemory').mockReturnValue(reported);
    expect(readMemoryBytesMax()).toBe(expected);
  });
});
