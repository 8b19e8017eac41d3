import { createScanner, type JSONVisitor, printParseErrorCode, visit } from 'jsonc-parser';
import { RaftkvError } from '../base/errors.ts';

/** Parses the JSON of settings, and finds the lines of its values and mistakes. Errors never quote the text. */

/** Deeper than any configuration. `visit` is recursive, and would overflow the stack. */
const NESTING_DEPTH_MAX = 64;

const SYNTAX_PROBLEMS: Readonly<Record<ReturnType<typeof printParseErrorCode>, string>> = {
  InvalidSymbol: 'unexpected text outside of double quotes',
  InvalidNumberFormat: 'invalid number',
  PropertyNameExpected: 'expected a name in double quotes',
  ValueExpected: 'expected a value',
  ColonExpected: 'expected a colon',
  CommaExpected: 'expected a comma',
  CloseBraceExpected: 'expected a comma or }',
  CloseBracketExpected: 'expected a comma or ]',
  EndOfFileExpected: 'expected the end of the file',
  InvalidCommentToken: 'comments are not allowed',
  UnexpectedEndOfComment: 'expected */ at the end of the comment',
  UnexpectedEndOfString: 'expected a string that ends with a double quote on the same line',
  UnexpectedEndOfNumber: 'invalid number',
  InvalidUnicode: 'the string has an invalid \\u escape; write a backslash as \\\\',
  InvalidEscapeCharacter: 'the string has an invalid escape; write a backslash as \\\\',
  InvalidCharacter: 'the string has a tab or another control character',
  '<unknown ParseErrorCode>': 'syntax error',
};

type JsonPath = readonly (string | number)[];

/** `jsonc` also allows comments and trailing commas. */
type Dialect = 'json' | 'jsonc';

const SYNTAX_REMEDIES: Readonly<Record<Dialect, string>> = {
  json: 'JSON needs double quotes around names and strings, no comma after the last element, and no comments.',
  jsonc: 'Put double quotes around names and strings, and commas between elements. Write comments with // or /* */.',
};

export interface ParsedJson {
  readonly value: unknown;
  /** The names that appear more than once, of which `value` has only the last. */
  readonly duplicates: readonly JsonPath[];
  lineOf(path: JsonPath): number;
}

interface Location {
  readonly line: number;
  children?: Map<string | number, Location>;
}

/** @throws RaftkvError CONFIG_INVALID with line and column, which `JSON.parse` doesn't reliably give */
export function parseJson(text: string, name: string, dialect: Dialect = 'json'): ParsedJson {
  const isStrict = dialect === 'json';
  /** `line` and `column` start at 0. */
  const syntaxError = (line: number, column: number, problem: string): RaftkvError => {
    const message = `${name} is not valid JSON: line ${line + 1}, column ${column + 1}: ${problem}`;
    return new RaftkvError('CONFIG_INVALID', message, SYNTAX_REMEDIES[dialect]);
  };
  let root: Location = { line: 1 };
  const duplicates: JsonPath[] = [];
  /** The enclosing objects and arrays. */
  const open: Location[] = [];
  const addValue = (line: number, path: JsonPath): Location => {
    const location = { line: line + 1 };
    const [parent, key] = [open.at(-1), path.at(-1)];
    if (parent === undefined || key === undefined) root = location;
    else {
      parent.children ??= new Map();
      if (parent.children.has(key)) duplicates.push(path);
      parent.children.set(key, location);
    }
    return location;
  };
  const onBegin: JSONVisitor['onArrayBegin'] = (_offset, _length, line, column, pathOf) => {
    if (open.length > NESTING_DEPTH_MAX) throw syntaxError(line, column, `nested more than ${NESTING_DEPTH_MAX} deep`);
    open.push(addValue(line, pathOf()));
  };
  const visitor: JSONVisitor = {
    onObjectBegin: onBegin,
    onArrayBegin: onBegin,
    onObjectEnd: () => open.pop(),
    onArrayEnd: () => open.pop(),
    onLiteralValue: (_value, _offset, _length, line, _column, pathOf) => addValue(line, pathOf()),
    onError: (code, _offset, _length, line, column) => {
      const found = printParseErrorCode(code);
      const problem = isStrict && found === 'UnexpectedEndOfComment' ? 'InvalidCommentToken' : found;
      throw syntaxError(line, column, SYNTAX_PROBLEMS[problem]);
    },
  };
  visit(text, visitor, { disallowComments: isStrict, allowTrailingComma: !isStrict });
  const value: unknown = JSON.parse(isStrict ? text : toStrictJson(text));
  return { value, duplicates, lineOf: (path) => lineWithin(root, path) };
}

/** `text` must be valid. */
function toStrictJson(text: string): string {
  const scanner = createScanner(text);
  const tokens: string[] = [];
  /** The index of the latest token that is neither whitespace nor a comment. */
  let previous = 0;
  while (scanner.getPosition() < text.length) {
    scanner.scan();
    const token = text.slice(scanner.getTokenOffset(), scanner.getPosition());
    const isComment = token.startsWith('/');
    if ((token === '}' || token === ']') && tokens[previous] === ',') tokens[previous] = ' ';
    if (!isComment && token.trim() !== '') previous = tokens.length;
    tokens.push(isComment ? ' ' : token);
  }
  return tokens.join('');
}

/** A value that is missing is reported at the line of its parent. */
function lineWithin(location: Location, [key, ...rest]: JsonPath): number {
  const child = key === undefined ? undefined : location.children?.get(key);
  return child === undefined ? location.line : lineWithin(child, rest);
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
