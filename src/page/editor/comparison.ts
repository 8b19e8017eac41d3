import { Change, Chunk } from '@codemirror/merge';
import { Text } from '@codemirror/state';
import { type Bytes, escapeHidden } from '../store/bytes.ts';
import { diff, type Span } from '../store/diff.ts';
import { toEditable } from '../store/editable.ts';

/** Decides what the view of a difference shows. It runs at every pause in typing, so each stage has a limit. */

export interface Comparison {
  readonly stored: Text;
  readonly mine: string;
  readonly changes: readonly Change[];
}

/** Converting a value to text takes time for each byte. This is twice the default limit of an item. */
const STORED_BYTES_MAX = 2 * 1024 * 1024;
/** Each text is loaded whole into CodeMirror. Formatted JSON of the default item limit usually fits. */
const TEXT_CHARACTERS_MAX = 4 * 1024 * 1024;
const TEXT_LINES_MAX = 250_000;
/** The changed lines of each text. CodeMirror lays out deleted lines even if they are out of view. */
const CHANGED_CHARACTERS_MAX = 256 * 1024;
/** Of both texts together. */
const CHANGED_LINES_MAX = 10_000;
/** A browser takes quadratic time to lay out a deleted line that keeps changing its script or direction. */
const DELETED_NON_ASCII_CHARACTERS_MAX = 16 * 1024;
/** Enough to find about 5,000 deleted or inserted lines one by one. */
const LINE_STEPS_MAX = 16_000_000;
/** Shared by all changed lines. Enough to find about 2,000 deleted or inserted characters in a single run of lines. */
const CHARACTER_STEPS_MAX = 2_500_000;

/** Includes every character that CodeMirror counts as part of a word. */
const WORD_CHARACTER = /[\p{Alphabetic}\p{Number}]/u;

/** Returns the text that the user's is compared with, or null if the value is too large. */
export function comparableText(stored: Bytes, isFormatted: boolean): string | null {
  return stored.length > STORED_BYTES_MAX ? null : toEditable(stored, isFormatted).text;
}

/** Returns null if the texts, or their differences, are too large to show. */
export function compare(storedText: string, myText: string): Comparison | null {
  const a = linesOf(storedText);
  const b = a && linesOf(myText);
  const changes = a && b && changesOf(a, b);
  if (!changes) return null;
  const [stored, mine] = [Text.of(a), Text.of(b)];
  // CodeMirror widens the changes to chunks of whole lines, which can take in an unchanged neighbor.
  const chunks = Chunk.build(stored, mine, { override: () => [...changes] });
  return canLayOut(chunks, stored, mine) ? { stored, mine: mine.toString(), changes } : null;
}

function canLayOut(chunks: readonly Chunk[], stored: Text, mine: Text): boolean {
  const lineSpans = chunks.map(({ fromA, endA, fromB, endB }) => ({
    fromA: stored.lineAt(Math.min(fromA, stored.length)).number,
    toA: stored.lineAt(Math.min(endA, stored.length)).number + 1,
    fromB: mine.lineAt(Math.min(fromB, mine.length)).number,
    toB: mine.lineAt(Math.min(endB, mine.length)).number + 1,
  }));
  if (largerSideOf(chunks) > CHANGED_CHARACTERS_MAX || sizeOf(lineSpans) > CHANGED_LINES_MAX) return false;
  const deleted = chunks.map(({ fromA, endA }) => stored.sliceString(fromA, endA)).join('');
  return deleted.replace(/\p{ASCII}+/gu, '').length <= DELETED_NON_ASCII_CHARACTERS_MAX;
}

/** Invisible characters are escaped, because CodeMirror does not mark them in deleted lines. */
function linesOf(text: string): string[] | null {
  if (text.length > TEXT_CHARACTERS_MAX) return null;
  const escaped = escapeHidden(text);
  const lines = escaped.split('\n', TEXT_LINES_MAX + 1);
  return escaped.length > TEXT_CHARACTERS_MAX || lines.length > TEXT_LINES_MAX ? null : lines;
}

/** Finds the changed lines, and then the changed characters within each run of them. */
function changesOf(linesA: readonly string[], linesB: readonly string[]): Change[] | null {
  const [a, b] = [withLineEnds(linesA), withLineEnds(linesB)];
  const runs = inCharacters(diff(a, b, LINE_STEPS_MAX), a, b);
  if (largerSideOf(runs) > CHANGED_CHARACTERS_MAX) return null;
  const size = sizeOf(runs);
  const [textA, textB] = [a.join(''), b.join('')];
  return runs.flatMap((run) => {
    // By code point, so that no mark splits a surrogate pair.
    const [deleted, inserted] = [[...textA.slice(run.fromA, run.toA)], [...textB.slice(run.fromB, run.toB)]];
    const spans = diff(deleted, inserted, (CHARACTER_STEPS_MAX * sizeOf([run])) / size);
    return inCharacters(spans, deleted, inserted).map(({ fromA, toA, fromB, toB }) =>
      anchored(new Change(run.fromA + fromA, run.fromA + toA, run.fromB + fromB, run.fromB + toB), textA, textB),
    );
  });
}

/**
 * CodeMirror mishandles a pure insertion or deletion that has a line break, in two places:
 * - Inside a word, it moves the change to the start or end of the word, and then to that of a line. It checks only
 *   each move against the free distance, so both together can pass a neighboring change or the start of the text.
 * - On a blank line, it drops a leading line break, and so leaves one line unmarked.
 *
 * It handles replacements correctly, so such a change takes in the unchanged character after it.
 */
function anchored(change: Change, a: string, b: string): Change {
  const { fromA, toA, fromB, toB } = change;
  if (fromA < toA && fromB < toB) return change;
  const text = a.slice(fromA, toA) + b.slice(fromB, toB);
  const [before, after] = [[...a.slice(Math.max(0, fromA - 2), fromA)].at(-1), [...a.slice(toA, toA + 2)].at(0)];
  if (after === undefined || !text.includes('\n')) return change;
  const isInsideWord = WORD_CHARACTER.test(before ?? '') && WORD_CHARACTER.test(after);
  const isOnBlankLine = (before ?? '\n') === '\n' && after === '\n' && text.startsWith('\n');
  return isInsideWord || isOnBlankLine ? new Change(fromA, toA + after.length, fromB, toB + after.length) : change;
}

const withLineEnds = (lines: readonly string[]) =>
  lines.map((line, at) => (at + 1 < lines.length ? `${line}\n` : line));

const deletedBy = (spans: readonly Span[]): number => spans.reduce((sum, { fromA, toA }) => sum + toA - fromA, 0);
const insertedBy = (spans: readonly Span[]): number => spans.reduce((sum, { fromB, toB }) => sum + toB - fromB, 0);
const sizeOf = (spans: readonly Span[]): number => deletedBy(spans) + insertedBy(spans);
const largerSideOf = (spans: readonly Span[]): number => Math.max(deletedBy(spans), insertedBy(spans));

/** Converts indexes in two lists to positions in their joined texts. */
function inCharacters(spans: readonly Span[], a: readonly string[], b: readonly string[]): Span[] {
  const [inA, inB] = [positionCounter(a), positionCounter(b)];
  return spans.map((span) => ({
    fromA: inA(span.fromA),
    toA: inA(span.toA),
    fromB: inB(span.fromB),
    toB: inB(span.toB),
  }));
}

/** The returned function must be called with ascending indexes. */
function positionCounter(parts: readonly string[]): (index: number) => number {
  let [counted, position] = [0, 0];
  return (index) => {
    while (counted < index) position += parts[counted++]?.length ?? 0;
    return position;
  };
}
