import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { addDelta, NUMERIC_VALUE_BYTES_MAX } from '../../src/kv/arithmetic.ts';

const UINT64_MAX = 2n ** 64n - 1n;
const add = (value: string, delta: bigint, direction: 'up' | 'down') =>
  addDelta(value, Number(delta >> 32n), Number(delta & 0xffff_ffffn), direction);

describe('addDelta', () => {
  it('uses 64-bit arithmetic: incrementing wraps, and decrementing stops at 0', () => {
    const around = (center: bigint) => fc.bigInt({ min: -3n, max: 3n }).map((d) => (center + d) & UINT64_MAX);
    const uint64 = fc.oneof(
      fc.bigInt({ min: 0n, max: UINT64_MAX }),
      fc.constantFrom(0n, 10n ** 15n, 2n ** 32n, 2n ** 53n, 10n ** 19n, UINT64_MAX).chain(around),
    );
    const exact = (number: bigint, delta: bigint) => {
      expect(add(`${number}`, delta, 'up')).toBe(`${(number + delta) & UINT64_MAX}`);
      expect(add(`${number}`, delta, 'down')).toBe(`${delta > number ? 0n : number - delta}`);
    };
    fc.assert(fc.property(uint64, uint64, exact), { numRuns: 2000 });
  });

  const numbers = { ' 12': 12, '12 ': 12, '\t\n\v\f\r7': 7, '+5': 5, '0005': 5, '5 apples': 5, '5\0x': 5, '5\t': 5 };
  for (const [text, number] of Object.entries(numbers)) {
    it(`parses ${JSON.stringify(text)} as ${number}`, () => {
      expect(add(text, 1n, 'up')).toBe(`${number + 1}`);
    });
  }
  it('accepts leading zeros and white space only up to the maximum length', () => {
    const padded = (text: string, padding: string) => text.padStart(NUMERIC_VALUE_BYTES_MAX, padding);
    expect(add(padded('18446744073709551614', '0'), 1n, 'up')).toBe('18446744073709551615');
    expect(add(padded('7', ' '), 1n, 'up')).toBe('8');
    expect(add(`0${padded('7', '0')}`, 1n, 'up')).toBeNull();
    expect(add(`${padded('7', ' ')} `, 1n, 'up')).toBeNull();
  });

  const others = ['', ' ', '+', '-', '-1', '-0', '+-1', '++1', 'x', '1x', '0x10', '1.5', '1e3', '18446744073709551616'];
  for (const text of [...others, '99999999999999999999', '1'.repeat(400), '\u00a01', '1\u00a0', '1\x1c']) {
    it(`rejects ${JSON.stringify(text.slice(0, 30))} as non-numeric`, () => {
      expect(add(text, 1n, 'up')).toBeNull();
      expect(add(text, 2n ** 40n, 'down')).toBeNull();
    });
  }
});
