import { Text } from '@codemirror/state';
import { expect, it } from 'vitest';
import { trackPositions } from '../../../src/page/editor/positions.ts';

/** A space stands for a line break, and `|` for the position. */
it.each([
  ['lines are added above and removed below', 'a |b c d e', 'x y a |b c'],
  ['lines are added just below', 'a |b c d', 'a |b x y c d'],
  ['its own line changes and moves', 'a n=9,o|k c d', 'x a n=10,o|k c d'],
  ['a line among equal ones changes', '0 |0 0 0 0 0', '0 |0 1 0 0 0'],
  ['numbers are equal by chance', '1 |2 3 4', '7 |9 8 2'],
  ['the text ends before it', 'a b c|', 'x|'],
  ['it is at the very start', '|a b', '|x a b'],
])('keeps a position when %s', (_, old, next) => {
  const textOf = (marked: string) => Text.of(marked.replace('|', '').split(' '));
  expect(trackPositions(textOf(old), textOf(next))(old.indexOf('|'))).toBe(next.indexOf('|'));
});
