import { printable } from '../../base/printable.ts';
import { formatTable, wrapLines } from './output.ts';

/** Fits tables and sentences to the width of a terminal, without omitting anything or splitting words. */

/** Wraps a line that is too long, and indents its continuation lines. */
export function fitLine(line: string, width: number, indent = 2): string {
  if (line.length <= width) return line;
  const lines = wrapLines(line.slice(indent).split(' '), ' ', width - indent);
  return line.slice(0, indent) + lines.join(`\n${' '.repeat(indent)}`);
}

/** Like `formatTable`, but columns that do not fit continue in another table, which repeats the first column. */
export function fitTable(rows: readonly (readonly string[])[], width: number): string {
  const count = rows[0]?.length ?? 0;
  const linesOf = (columns: number) => formatTable(rows.map((row) => row.slice(0, columns))).split('\n');
  let shown = count;
  while (shown > 2 && linesOf(shown).some((line) => line.length > width)) shown -= 1;
  const indent = Math.max(...rows.map(([first = '']) => `${printable(first)}  `.length));
  const table = linesOf(shown)
    .map((line) => fitLine(line, width, indent))
    .join('\n');
  if (shown === count) return table;
  const rest = rows.map((row) => [...row.slice(0, 1), ...row.slice(shown)]);
  return `${table}\n\n${fitTable(rest, width)}`;
}
