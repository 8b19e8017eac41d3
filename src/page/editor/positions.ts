import type { Text } from '@codemirror/state';

/** Finds the same place in another version of a text. */

/** How far below a line to look for one that can be recognized. About a screenful. */
const LOOKAHEAD_LINES = 40;

/** Returns a function that maps a position in `old` to one in `next`. The start of the text stays the start. */
export function trackPositions(old: Text, next: Text): (position: number) => number {
  const [oldLines, nextLines] = [old.toJSON(), next.toJSON()];
  return (position) => {
    if (position === 0) return 0;
    const line = old.lineAt(position);
    const number = line.number + shiftOf(line.number - 1, oldLines, nextLines);
    const nextLine = next.line(Math.max(1, Math.min(number, next.lines)));
    const column = position - line.from;
    const isAfterChange = column > 0 && column >= changeOf(line.text, nextLine.text, 0).to;
    return nextLine.from + (isAfterChange ? column + nextLine.length - line.length : Math.min(column, nextLine.length));
  };
}

/**
 * A line moves with the first line at or below it that occurs once in each text, and has kept a neighbor. A full
 * comparison would also match lines like `},`, or numbers that are equal by chance, and so make the view drift.
 */
function shiftOf(index: number, old: readonly string[], next: readonly string[]): number {
  for (const line of old.slice(index, index + LOOKAHEAD_LINES)) {
    const [from, to] = [old.indexOf(line), next.indexOf(line)];
    const isUnique = to >= 0 && from === old.lastIndexOf(line) && to === next.lastIndexOf(line);
    if (isUnique && (old[from - 1] === next[to - 1] || old[from + 1] === next[to + 1])) return to - from;
  }
  return 0;
}

/** Returns the change from `old` to `next`, without their common end, and then without their common start. */
export function changeOf(old: string, next: string, offset: number): { from: number; to: number; insert: string } {
  const shorter = Math.min(old.length, next.length);
  let [start, end] = [0, 0];
  while (end < shorter && old[old.length - 1 - end] === next[next.length - 1 - end]) end++;
  while (start < shorter - end && old[start] === next[start]) start++;
  return { from: offset + start, to: offset + old.length - end, insert: next.slice(start, next.length - end) };
}
