import { RaftkvError } from '../base/errors.ts';

/** JSON parsing with helpful errors: when `JSON.parse` fails, a small scanner locates the first syntax error. */

/** Deeper than any configuration; keeps the scanner's recursion bounded. */
const DEPTH_MAX = 64;

/** Parses JSON; throws CONFIG_INVALID with line and column, which `JSON.parse` doesn't reliably give. */
export function parseJson(text: string, name: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    const problem = findSyntaxProblem(text);
    const { line, column } = positionOf(text, problem.offset);
    throw new RaftkvError(
      'CONFIG_INVALID',
      `${name} is not valid JSON: line ${line}, column ${column}: ${problem.description}`,
      'JSON needs double quotes around names and strings, no comma after the last element, and no comments.',
      cause,
    );
  }
}

interface SyntaxProblem {
  readonly offset: number;
  readonly description: string;
}

function positionOf(text: string, offset: number): { line: number; column: number } {
  const before = text.slice(0, offset).split('\n');
  return { line: before.length, column: (before.at(-1)?.length ?? 0) + 1 };
}

/** Locates the first syntax error in text that `JSON.parse` rejected. */
function findSyntaxProblem(text: string): SyntaxProblem {
  const after = scanValue(text, skipWhitespace(text, 0), 0);
  if (typeof after !== 'number') return after;
  return expected(text, skipWhitespace(text, after), 'the end of the file');
}

/** The offset just after the scanned text, or the syntax error that stopped the scan. */
type ScanResult = number | SyntaxProblem;

function scanValue(text: string, index: number, depth: number): ScanResult {
  if (depth > DEPTH_MAX) return { offset: index, description: `nested more than ${DEPTH_MAX} deep` };
  const first = text[index];
  if (first === '{') return scanList(text, index, depth, '}', scanMember);
  if (first === '[') return scanList(text, index, depth, ']', scanValue);
  if (first === '"') return scanString(text, index);
  return scanPattern(
    text,
    index,
    /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w.])/y,
    'a value',
  );
}

function scanMember(text: string, index: number, depth: number): ScanResult {
  if (text[index] !== '"') return expected(text, index, 'a name in double quotes');
  const afterName = scanString(text, index);
  if (typeof afterName !== 'number') return afterName;
  const colon = skipWhitespace(text, afterName);
  if (text[colon] !== ':') return expected(text, colon, 'a colon');
  return scanValue(text, skipWhitespace(text, colon + 1), depth);
}

type ScanElement = (text: string, index: number, depth: number) => ScanResult;

function scanList(text: string, start: number, depth: number, close: string, element: ScanElement): ScanResult {
  let index = skipWhitespace(text, start + 1);
  if (text[index] === close) return index + 1;
  for (;;) {
    const after = element(text, index, depth + 1);
    if (typeof after !== 'number') return after;
    index = skipWhitespace(text, after);
    if (text[index] === close) return index + 1;
    if (text[index] !== ',') return expected(text, index, `a comma or ${close}`);
    index = skipWhitespace(text, index + 1);
  }
}

function scanString(text: string, index: number): ScanResult {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: JSON forbids exactly these inside a string.
  const pattern = /"(?:[^"\\\u0000-\u001f]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*"/y;
  return scanPattern(text, index, pattern, 'a string that ends with a double quote on the same line');
}

function scanPattern(text: string, index: number, pattern: RegExp, description: string): ScanResult {
  pattern.lastIndex = index;
  return pattern.test(text) ? pattern.lastIndex : expected(text, index, description);
}

function expected(text: string, offset: number, description: string): SyntaxProblem {
  const found = offset >= text.length ? 'the end of the file' : JSON.stringify(text[offset]);
  return { offset, description: `expected ${description}, found ${found}` };
}

function skipWhitespace(text: string, index: number): number {
  let end = index;
  while (end < text.length && ' \t\r\n'.includes(text.charAt(end))) end++;
  return end;
}
