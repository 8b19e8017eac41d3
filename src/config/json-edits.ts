import { createScanner, findNodeAtLocation, parseTree } from 'jsonc-parser';

/** Edits valid JSON that may have comments and trailing commas, and leaves the rest of its text as it is. */

interface Span {
  readonly offset: number;
  readonly length: number;
}

/**
 * Removes a property, with the comments inside it. Strict JSON stays strict.
 * jsonc-parser's `modify` would also remove the comments between the property and its neighbor.
 */
export function removeProperty(text: string, path: readonly string[]): string {
  const root = parseTree(text);
  const property = root && findNodeAtLocation(root, [...path])?.parent;
  if (property === undefined) return text;
  const followingComma = commaAfter(text, property);
  if (followingComma !== null) return cut(cut(text, followingComma), property);
  const previous = property.parent?.children?.findLast(({ offset }) => offset < property.offset);
  const precedingComma = previous === undefined ? null : commaAfter(text, previous);
  return precedingComma === null ? cut(text, property) : cut(cut(text, property), precedingComma);
}

/** Returns the next token if it is a comma. Whitespace and comments are skipped. */
function commaAfter(text: string, { offset, length }: Span): Span | null {
  const scanner = createScanner(text, true);
  scanner.setPosition(offset + length);
  scanner.scan();
  const next = scanner.getTokenOffset();
  return text[next] === ',' ? { offset: next, length: 1 } : null;
}

/** Also removes the span's line if nothing else is on it. Only indentation is removed before the span. */
function cut(text: string, { offset, length }: Span): string {
  const [before, after] = [text.slice(0, offset), text.slice(offset + length)];
  const lineStart = before.lastIndexOf('\n') + 1;
  const blankEnd = /^[ \t]*\r?\n/.exec(after);
  if (blankEnd === null || before.slice(lineStart).trim() !== '') return before + after;
  return before.slice(0, lineStart) + after.slice(blankEnd[0].length);
}
