import { presentableDiff } from '@codemirror/merge';
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { comparableText, compare } from '../../../src/page/editor/comparison.ts';
import { SEED } from '../../support/seed.ts';

/** The deleted and inserted text of each mark that the view shows. */
function marksOf(stored: string, mine: string): string[][] | null {
  const comparison = compare(stored, mine);
  if (comparison === null) return null;
  const changes = presentableDiff(stored, mine, { override: () => [...comparison.changes] });
  return changes.map(({ fromA, toA, fromB, toB }) => [stored.slice(fromA, toA), mine.slice(fromB, toB)]);
}

const json = (value: unknown) => JSON.stringify(value, null, 2);
const recordsOf = (length: number, state: string) => json(Array.from({ length }, (_, id) => ({ id, state })));

it.each([
  [json({ color: 'green', size: 10 }), json({ color: 'red', size: 10 }), [['green', 'red']]],
  [json({ a: 1 }), json({ a: 1, b: 2 }), [['', ',\n  "b": 2']]],
  ['one\ntwo\nthree\n', 'one\nthree\n', [['two\n', '']]],
  ['ok 😀', 'ok 😁', [['😀', '😁']]],
  ['', 'new', [['', 'new']]],
  ['same', 'same', []],
])('marks only the words that differ between %j and %j', (stored, mine, marks) => {
  expect(marksOf(stored, mine)).toEqual(marks);
});

it('finds changes that turn any small text into any other', () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b', ' ', '\n', '😀', '😁'), maxLength: 20, size: 'max' });
  fc.assert(
    fc.property(text, text, (stored, mine) => {
      let result = stored;
      for (const { fromA, toA, fromB, toB } of compare(stored, mine)?.changes ?? [])
        result = result.slice(0, fromB) + mine.slice(fromB, toB) + result.slice(fromB + toA - fromA);
      expect(result).toBe(mine);
    }),
    { seed: SEED, numRuns: 1000 },
  );
});

it('marks one field in each of a thousand records', () => {
  expect(marksOf(recordsOf(1000, 'old'), recordsOf(1000, 'new'))).toEqual(Array(1000).fill(['old', 'new']));
});

it.each(['0', '0\n'])('marks both ends of 100 kB of %j', (unit) => {
  const zeros = unit.repeat(100_000 / unit.length);
  expect(marksOf(`a ${zeros} b`, `c ${zeros} d`)).toEqual([
    ['a', 'c'],
    ['b', 'd'],
  ]);
});

it('marks one changed word in a line of 250 kB', () => {
  const half = 'word '.repeat(25_000);
  expect(marksOf(`${half}old ${half}`, `${half}new ${half}`)).toEqual([['old', 'new']]);
});

it('marks unrelated lines as a whole', () => {
  const [stored, mine] = ['ab'.repeat(5000), 'cd'.repeat(5000)];
  expect(marksOf(stored, mine)).toEqual([[stored, mine]]);
});

it.each([
  ['a giant changed line', `a${'0'.repeat(300_000)}`, `b${'0'.repeat(300_000)}`],
  ['a giant line that another is joined to', `a\n${'0'.repeat(300_000)}`, `a${'0'.repeat(300_000)}`],
  ['a long deleted line that keeps changing direction', 'a\u0639'.repeat(20_000), ''],
  ['too many changed lines', '', '\n'.repeat(20_000)],
  ['too many lines', '\n'.repeat(300_000), `a${'\n'.repeat(300_000)}`],
  ['too many characters', `a\n${'0'.repeat(5_000_000)}`, `b\n${'0'.repeat(5_000_000)}`],
])('declines to show %s', (_, stored, mine) => {
  expect(compare(stored, mine) === null).toBe(true);
});

it('does not convert a stored value that is too large to compare', () => {
  expect(comparableText('\xff'.repeat(8 * 1024 * 1024), false) === null).toBe(true);
});
