import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { writeStats, writeValue } from '../../src/memcached/items.ts';
import { END, STORED } from '../../src/memcached/replies.ts';
import { Output, type ReplyItem } from '../../src/requests/output.ts';

/** An item that never expires, without flags. */
const itemWith = (value: string | Buffer, changes: Partial<ReplyItem>): ReplyItem => ({
  ...{ valueLength: value.length, stableValue: value, flags: 0, cas: 1, expiresAtMs: Number.POSITIVE_INFINITY },
  accessedAtSeconds: 0,
  ...changes,
});
const textOf = (output: Output) => output.bufferedBytes().toString('latin1');

describe('Output', () => {
  it('writes any whole number in decimal', () => {
    const edges = [0, 9, 10, 99, 100, 4294967295, 4294967296, 4294967297, Number.MAX_SAFE_INTEGER];
    const output = new Output();
    const check = (value: number) => {
      output.clear();
      output.writeSpaceAndNumber(value);
      expect(textOf(output)).toBe(` ${value}`);
    };
    for (const value of edges) check(value);
    fc.assert(fc.property(fc.maxSafeNat(), check));
    fc.assert(fc.property(fc.nat(), check));
  });

  it('keeps its contents while it grows', () => {
    const texts = fc.array(fc.string({ unit: fc.constantFrom('a', '\xff', '\0', 'xyz'.repeat(2000)), maxLength: 30 }));
    fc.assert(
      fc.property(texts, (parts) => {
        const output = new Output();
        for (const part of parts) {
          output.latin1(part);
          output.bytes(Buffer.from(part, 'latin1'));
        }
        expect(textOf(output)).toBe(parts.map((part) => part + part).join(''));
      }),
      { numRuns: 50 },
    );
  });

  it('uses a new buffer after detach', () => {
    const output = new Output();
    output.bytes(STORED);
    const given = output.bufferedBytes();
    output.detachBuffer();
    output.latin1('overwritten?');
    expect(given.toString()).toBe('STORED\r\n');
  });

  it('writes into the same memory once it was cleared', () => {
    const output = new Output();
    output.bytes(STORED);
    const { buffer } = output.bufferedBytes();
    output.clear();
    output.bytes(STORED);
    expect(output.bufferedBytes().buffer).toBe(buffer);
  });

  it('hands over a large value without copying it, with the output after it', () => {
    const output = new Output();
    const capacity = output.underlyingBuffer.length;
    const value = Buffer.alloc(1_000_000, 'x');
    writeValue(output, 'k', itemWith(value, { cas: 1 }), true);
    output.bytes(END);
    expect([output.isFull, output.underlyingBuffer.length]).toEqual([true, capacity]);
    expect(output.takeLargeValue()).toEqual({
      key: 'k',
      value,
      rest: Buffer.from('\r\nEND\r\n'),
    });
    expect(textOf(output)).toBe('VALUE k 0 1000000 1\r\n');
    expect([output.isFull, output.takeLargeValue()]).toEqual([false, null]);
  });

  it('writes a value directly from where it is stored', () => {
    const output = new Output();
    const kept = Buffer.alloc(60_000, 'v');
    const copyValue = (target: Buffer, at: number) => void kept.copy(target, at);
    for (let i = 0; i < 2; i++) writeValue(output, 'k', itemWith(kept, { copyValue }), false);
    expect(textOf(output)).toBe(`VALUE k 0 60000\r\n${kept}\r\n`.repeat(2));
  });

  it('lays out values and statistics as memcached does', () => {
    const output = new Output();
    writeValue(output, 'k\xff', itemWith('v\r\n', { flags: 7 }), false);
    writeValue(output, 'k', itemWith('', { flags: 4294967295, cas: 9007199254740991 }), true);
    writeStats(output, [
      ['pid', 12],
      ['version', '1.6.45'],
    ]);
    expect(textOf(output)).toBe(
      'VALUE k\xff 7 3\r\nv\r\n\r\nVALUE k 4294967295 0 9007199254740991\r\n\r\nSTAT pid 12\r\nSTAT version 1.6.45\r\nEND\r\n',
    );
  });
});
