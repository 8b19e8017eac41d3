import fc from 'fast-check';
import { expect, it } from 'vitest';
import { diff, type Span } from '../../../src/page/store/diff.ts';
import { SEED } from '../../support/seed.ts';

const list = fc.array(fc.constantFrom('a', 'b', 'c', ''), { maxLength: 20, size: 'max' });

function apply(spans: readonly Span[], a: readonly string[], b: readonly string[]): string[] {
  const result = [...a];
  for (const { fromA, toA, fromB, toB } of spans) result.splice(fromB, toA - fromA, ...b.slice(fromB, toB));
  return result;
}

function commonLength(a: readonly string[], b: readonly string[]): number {
  let row = [0, ...b.map(() => 0)];
  for (const element of a) {
    const next = [0];
    for (const [at, other] of b.entries())
      next.push(element === other ? (row[at] ?? 0) + 1 : Math.max(row[at + 1] ?? 0, next[at] ?? 0));
    row = next;
  }
  return row.at(-1) ?? 0;
}

it('turns one list into the other, however few steps it may take', () => {
  fc.assert(
    fc.property(list, list, fc.nat(300), (a, b, stepsMax) => {
      expect(apply(diff(a, b, stepsMax), a, b)).toEqual(b);
    }),
    { seed: SEED, numRuns: 1000 },
  );
});

it('finds the fewest edits if it has enough steps', () => {
  fc.assert(
    fc.property(list, list, (a, b) => {
      const edits = diff(a, b, 10_000).reduce((sum, span) => sum + span.toA - span.fromA + span.toB - span.fromB, 0);
      expect(edits).toBe(a.length + b.length - 2 * commonLength(a, b));
    }),
    { seed: SEED, numRuns: 1000 },
  );
});

it.each([
  ['too many edits', (at: number) => `a${at}`, (at: number) => (at % 2 ? `a${at}` : `b${at}`), 1000],
  ['repetitive lists', (at: number) => (at % 100 ? '0' : 'a'), (at: number) => (at % 99 ? '0' : 'b'), 5000],
  [
    'long elements',
    (at: number) => `${at}`.padStart(6400),
    (at: number) => `${at % 50 ? at : 'b'}`.padStart(6400),
    200,
  ],
])('gives up at its limit with %s', (_, elementOfA, elementOfB, length) => {
  const a = Array.from({ length }, (_, at) => elementOfA(at));
  const b = Array.from({ length }, (_, at) => elementOfB(at));
  expect(diff(a, b, 10_000)).toHaveLength(1);
  expect(diff(a, b, 1_000_000).length).toBeGreaterThan(1);
});
