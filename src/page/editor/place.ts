import { Compartment, EditorSelection, type Extension, Text } from '@codemirror/state';
import type { EditorView } from '@codemirror/view';

/** Replaces the text of a view, and keeps the reader's place: the scroll position and the selection. */

/** How many lines are compared to find a place again. One is not enough, because lines like `},` repeat. */
const CONTEXT_LINES = 10;

const perText = new Compartment();

/** Every view that `replaceText` is used on needs this extension. */
export const REPLACEABLE: Extension = perText.of([]);

/**
 * Unlike a new state, a change keeps the measured heights of the lines, and an open search.
 * @param extensions start afresh with the new text, in place of those of the previous call
 * @returns a function that maps a position in the old text to the new one
 */
export function replaceText(view: EditorView, text: string, extensions: Extension): (position: number) => number {
  const { doc, selection } = view.state;
  const next = Text.of(text.split('\n'));
  const follow = (position: number) => positionIn(next, doc, position);
  const scroll = view.scrollSnapshot();
  // The view scrolls with its top line, so no change may span the start of that line.
  const top = doc.lineAt(scroll.value.range.head).from;
  const [old, nextTop] = [doc.toString(), follow(top)];
  const changes = view.state.changes([
    changeOf(old.slice(0, top), text.slice(0, nextTop), 0),
    changeOf(old.slice(top), text.slice(nextTop), top),
  ]);
  view.dispatch({
    changes,
    selection: EditorSelection.single(follow(selection.main.anchor), follow(selection.main.head)),
    effects: perText.reconfigure([]),
  });
  view.dispatch({ effects: [perText.reconfigure(extensions), scroll.map(changes) ?? scroll] });
  return follow;
}

/** Leaves out the common end, and then the common start. */
function changeOf(old: string, next: string, offset: number): { from: number; to: number; insert: string } {
  const shorter = Math.min(old.length, next.length);
  let [start, end] = [0, 0];
  while (end < shorter && old[old.length - 1 - end] === next[next.length - 1 - end]) end++;
  while (start < shorter - end && old[start] === next[start]) start++;
  return { from: offset + start, to: offset + old.length - end, insert: next.slice(start, next.length - end) };
}

function positionIn(next: Text, old: Text, position: number): number {
  if (position === 0) return 0;
  const line = old.lineAt(position);
  const nextLine = next.line(lineNumberIn(next, old, line.number));
  const column = position - line.from;
  const { to } = changeOf(line.text, nextLine.text, 0);
  const isAfterChange = column > 0 && column >= to;
  return nextLine.from + (isAfterChange ? column + nextLine.length - line.length : Math.min(column, nextLine.length));
}

/**
 * A line moves by at most the number of lines that the text has gained or lost, to where its context fits best. A full
 * comparison could take quadratic time, and finds false matches in a list of numbers that have all changed.
 */
function lineNumberIn(next: Text, old: Text, number: number): number {
  const context = [...old.iterLines(number, Math.min(number + CONTEXT_LINES, old.lines + 1))];
  const lines = next.toJSON();
  const gained = next.lines - old.lines;
  let best = { number: Math.min(number, next.lines), matches: 0 };
  for (let distance = 0; distance <= Math.abs(gained); distance++) {
    const candidate = number + distance * Math.sign(gained);
    const matches = context.filter((line, at) => line === lines[candidate - 1 + at]).length;
    if (candidate >= 1 && matches > best.matches) best = { number: candidate, matches };
  }
  return best.number;
}
