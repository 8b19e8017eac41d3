import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { type Chunk, getChunks, unifiedMergeView } from '@codemirror/merge';
import { EditorState } from '@codemirror/state';
import { expect, it } from 'vitest';
import { compare } from '../../../src/page/editor/comparison.ts';
import { Random } from '../../support/random.ts';
import { SEED } from '../../support/seed.ts';
import { sampleOf } from '../../support/sweep.ts';

/** CodeMirror moves and widens the changes that it is given, so these tests check the chunks of its merge view. */

const PAIRS = Number(process.env['RAFTKV_PAIRS'] ?? sampleOf(100_000));

/** With so few characters, most changes fit in several places, which is when CodeMirror moves them. */
const ALPHABETS = ['a\n', 'abcd\n', 'aaab\n\n ', 'a0,\n', 'aé𝐀𝐁\n', 'a😀😁 \n'].map((letters) => [...letters]);
/** Words that start alike, so that changes start inside a word, and close to each other. */
const WORDS = ['ab ', 'ac\n', 'acc\n', 'ad\n', ' '];

const listOf = (random: Random, parts: readonly string[], lengthMax: number): string[] =>
  Array.from({ length: random.below(lengthMax) }, () => random.pick(parts));

/** Returns two unrelated texts, or a text and a copy with a few edits, in either order. */
function pairOf(random: Random): [string, string] {
  const lists = random.chance(0.5) ? [listOf(random, WORDS, 4), listOf(random, WORDS, 12)] : editedLists(random);
  const [a = '', b = ''] = lists.map((list) => list.join(''));
  return random.chance(0.5) ? [a, b] : [b, a];
}

function editedLists(random: Random): string[][] {
  const alphabet = random.pick(ALPHABETS);
  const original = listOf(random, alphabet, random.pick([8, 16, 60]));
  const edited = [...original];
  for (let edits = random.below(6); edits >= 0; edits--)
    edited.splice(random.below(edited.length + 1), random.below(3), ...listOf(random, alphabet, 12));
  return [original, edited];
}

function chunksOf(stored: string, mine: string): readonly Chunk[] {
  const comparison = compare(stored, mine);
  ok(comparison, 'is not shown');
  const extensions = unifiedMergeView({
    original: comparison.stored,
    collapseUnchanged: { margin: 1, minSize: 3 },
    diffConfig: { override: () => [...comparison.changes] },
  });
  return getChunks(EditorState.create({ doc: comparison.mine, extensions }))?.chunks ?? [];
}

type Range = readonly [from: number, to: number];

/** Returns the text before, between and after the ranges, which must be in order and must not split a character. */
function outside(text: string, ranges: readonly Range[]): string[] {
  const bounds = [0, ...ranges.flat(), text.length];
  const parts = bounds.slice(1).map((to, at) => text.slice(bounds[at], to));
  strictEqual(parts.join(''), text, 'has ranges that overlap');
  ok(Math.min(...bounds) === 0 && Math.max(...bounds) === text.length, 'has a range outside the text');
  ok(!parts.some((part) => /\p{Surrogate}/u.test(part)), 'splits a character');
  return parts.filter((_, at) => at % 2 === 0);
}

/** If all that is unmarked is equal, then replacing each deleted range with its inserted one gives the user's text. */
function checkMarks(stored: string, mine: string): void {
  const chunks = chunksOf(stored, mine);
  // A chunk includes the end of its last line, even at the end of the text.
  const [a, b] = [`${stored}\n`, `${mine}\n`];
  const linesA = chunks.map(({ fromA, toA }): Range => [fromA, toA]);
  const linesB = chunks.map(({ fromB, toB }): Range => [fromB, toB]);
  deepStrictEqual(outside(a, linesA), outside(b, linesB), 'leaves different lines unmarked');
  const isLineStart = (text: string) => (at: number) => at === 0 || text[at - 1] === '\n';
  ok(linesA.flat().every(isLineStart(a)) && linesB.flat().every(isLineStart(b)), 'shows only a part of a line');
  const wordsA = chunks.flatMap(({ fromA: at, changes }) => changes.map((c): Range => [at + c.fromA, at + c.toA]));
  const wordsB = chunks.flatMap(({ fromB: at, changes }) => changes.map((c): Range => [at + c.fromB, at + c.toB]));
  deepStrictEqual(outside(stored, wordsA), outside(mine, wordsB), 'leaves different characters unmarked');
}

function failureOf([stored, mine]: readonly [string, string]): string | null {
  try {
    checkMarks(stored, mine);
    return null;
  } catch (error) {
    return `${JSON.stringify(stored)} to ${JSON.stringify(mine)}: ${error}`;
  }
}

it.each([
  [
    'inserted lines that start inside a word',
    'error\nof 100 1\nand',
    'false disabled\nserver error\nand\nhost disabled to null',
  ],
  ['a blank line that is inserted next to another', 'a\naa\n\n', 'a\naaa\naa\n\n\n'],
  ['a blank line that is deleted next to another', 'a\n\naa\n\n\n', 'aa\n\n'],
])('marks %s', (_, stored, mine) => {
  expect(failureOf([stored, mine])).toBeNull();
});

it('marks what turns the stored text into the edited one, and leaves only equal text unmarked', () => {
  const random = new Random(SEED);
  const failures = Array.from({ length: PAIRS }, () => failureOf(pairOf(random))).filter((failure) => failure !== null);
  expect(failures.slice(0, 5), `${failures.length} of ${PAIRS} pairs`).toEqual([]);
});
