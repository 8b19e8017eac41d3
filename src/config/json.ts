import { RaftkvError } from '../base/errors.ts';

/** JSON parsing with helpful errors: when `JSON.parse` fails, a small scanner locates the first syntax error. */

/** Deeper than any configuration; keeps the scanner's recursion bounded. */
const NESTING_DEPTH_MAX = 64;

/** Parses JSON; throws CONFIG_INVALID with line and column, which `JSON.parse` doesn't reliably give. */
export function parseJson(text: string, name: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    const problem = findSyntaxProblem(text);
    const { line, column } = lineAndColumnAt(text, problem.offset);
    throw new RaftkvError(
      'CONFIG_INVALID',
      `${name} is not valid JSON: line ${line}, column ${column}: ${problem.description}`,
      'JSON needs double quotes around names and strings, no comma after the last element, and no comments.',
      cause,
    );
  }
}

type JsonPath = readonly (string | number)[];

/** A string, a punctuation mark, a line break, or a number or keyword. */
const JSON_TOKEN_PATTERN = /"(?:[^"\\]|\\.)*"|[{}[\],:\n]|[^\s{}[\],:"]+/g;

interface Location {
  readonly line: number;
  children?: Map<string | number, Location>;
}

/** Finds the line of each value in valid JSON, and the names that `JSON.parse` would silently overwrite. */
export function locateValues(text: string): { lineOf(path: JsonPath): number; readonly duplicates: JsonPath[] } {
  let root: Location = { line: 1 };
  const duplicates: JsonPath[] = [];
  /** The enclosing objects and arrays, each with the name or index of the value being read. */
  const open: { readonly location: Location; key: string | number }[] = [];
  const addValue = (location: Location, parent = open.at(-1)) => {
    if (parent === undefined) root = location;
    else if (open.length <= NESTING_DEPTH_MAX) {
      parent.location.children ??= new Map();
      if (parent.location.children.has(parent.key)) duplicates.push(open.map(({ key }) => key));
      parent.location.children.set(parent.key, location);
    }
  };
  let line = 1;
  let previous = '';
  for (const [token] of text.matchAll(JSON_TOKEN_PATTERN)) {
    const current = open.at(-1);
    if (token === '\n') {
      line++;
      continue;
    }
    if (token === '}' || token === ']') open.pop();
    else if ((previous === '{' || previous === ',') && typeof current?.key === 'string')
      current.key = JSON.parse(token);
    else if (token === ',') {
      if (typeof current?.key === 'number') current.key++;
    } else if (token !== ':') {
      const location = { line };
      addValue(location);
      if (token === '{' || token === '[') open.push({ location, key: token === '{' ? '' : 0 });
    }
    previous = token;
  }
  return { lineOf: (path) => lineWithin(root, path), duplicates };
}

/** A value that is missing is reported at the line of its parent. */
function lineWithin(location: Location, [key, ...rest]: JsonPath): number {
  const child = key === undefined ? undefined : location.children?.get(key);
  return child === undefined ? location.line : lineWithin(child, rest);
}

interface SyntaxProblem {
  readonly offset: number;
  readonly description: string;
}

function lineAndColumnAt(text: string, offset: number): { line: number; column: number } {
  const before = text.slice(0, offset).split('\n');
  return { line: before.length, column: (before.at(-1)?.length ?? 0) + 1 };
}

/** Locates the first syntax error in text that `JSON.parse` rejected. */
function findSyntaxProblem(text: string): SyntaxProblem {
  const after = scanValue(text, skipWhitespace(text, 0), 0);
  if (typeof after !== 'number') return after;
  return expectedTokenProblem(text, skipWhitespace(text, after), 'the end of the file');
}

/** The offset just after the scanned text, or the syntax error that stopped the scan. */
type ScanResult = number | SyntaxProblem;

function scanValue(text: string, index: number, depth: number): ScanResult {
  if (depth > NESTING_DEPTH_MAX) return { offset: index, description: `nested more than ${NESTING_DEPTH_MAX} deep` };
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
  if (text[index] !== '"') return expectedTokenProblem(text, index, 'a name in double quotes');
  const afterName = scanString(text, index);
  if (typeof afterName !== 'number') return afterName;
  const colon = skipWhitespace(text, afterName);
  if (text[colon] !== ':') return expectedTokenProblem(text, colon, 'a colon');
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
    if (text[index] !== ',') return expectedTokenProblem(text, index, `a comma or ${close}`);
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
  return pattern.test(text) ? pattern.lastIndex : expectedTokenProblem(text, index, description);
}

function expectedTokenProblem(text: string, offset: number, description: string): SyntaxProblem {
  const found = offset >= text.length ? 'the end of the file' : JSON.stringify(text[offset]);
  return { offset, description: `expected ${description}, found ${found}` };
}

function skipWhitespace(text: string, index: number): number {
  let end = index;
  while (end < text.length && ' \t\r\n'.includes(text.charAt(end))) end++;
  return end;
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
