import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { InvalidArgumentError } from 'commander';
import { printable } from '../../../base/printable.ts';
import { describeRepeat, parsePath, printWarning } from '../../terminal/command.ts';
import { parseId, parseItemFlags } from '../../terminal/options.ts';
import { UsageError } from '../../terminal/output.ts';

/** Splits a line of `raftkv cli` input into words and options. */

export interface StoreRequest {
  /** The command and its arguments. */
  readonly words: readonly string[];
  /** `--ttl`. */
  readonly ttlSeconds?: number | undefined;
  /** `--keep-ttl`. */
  readonly keepTtl?: boolean | undefined;
  /** `--flags`. */
  readonly itemFlags?: number | undefined;
  /** `--match`. */
  readonly match?: string | undefined;
  /** `--key-base64`. */
  readonly keyBase64?: boolean | undefined;
  /** `--prefix`: the key is a prefix. */
  readonly prefix?: boolean | undefined;
  /** `--exact`: the prefix is a key. */
  readonly exact?: boolean | undefined;
  /** `--yes`. */
  readonly yes?: boolean | undefined;
  /** `--file`: the file's contents, used as the value. */
  readonly fileValue?: Buffer | undefined;
}

/** Returns the options that a request uses. */
export function flagsOf(request: StoreRequest): string[] {
  const { ttlSeconds: ttl, keepTtl, itemFlags: flags, match, keyBase64, prefix, exact, yes, fileValue: file } = request;
  const values = { ttl, 'keep-ttl': keepTtl, flags, match, 'key-base64': keyBase64, prefix, exact, yes, file };
  return Object.entries(values).flatMap(([name, value]) => (value === undefined || value === false ? [] : `--${name}`));
}

/** Not an error, because released versions accept these options. */
export function warnOfUnusedFlags(flags: readonly string[], when: string): void {
  for (const flag of flags) printWarning(`${flag} has no effect ${when}`);
}

/**
 * Matches one segment of a quoted word. The quoting rules are:
 *
 * - An unquoted word is literal, including any quotes and backslashes in it, as in `{"a":[1,2]}`, `it's` and `C:\new`.
 * - A word that starts with a quote follows shell rules and may contain spaces and line breaks. Inside double quotes,
 *   `\n`, `\t` and `\"` mean the same as in JSON.
 */
const QUOTED_SEGMENT_PATTERN = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)|([^ \t\n'"\\]+)/sy;
/** Matches an option name followed by a quoted value, as in --file="my cat.jpg". */
const OPTION_BEFORE_QUOTE_PATTERN = /--[a-z]+=(?=['"])/y;
const UNQUOTED_WORD_PATTERN = /[^ \t\n]+/y;
const WHITESPACE_PATTERN = /[ \t\n]*/y;

/** Escape sequences inside double quotes. A backslash before any other character is literal. */
const ESCAPES: Readonly<Record<string, string>> = {
  n: '\n',
  t: '\t',
  r: '\r',
  f: '\f',
  b: '\b',
  '"': '"',
  "'": "'",
  '\\': '\\',
};

/** Splits text into words. Returns null if a quote is unclosed, meaning that the command continues on the next line. */
export function readWords(text: string): string[] | null {
  const words: string[] = [];
  let position = 0;
  const consume = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = position;
    const found = pattern.exec(text);
    if (found !== null) position = pattern.lastIndex;
    return found;
  };
  for (consume(WHITESPACE_PATTERN); position < text.length; consume(WHITESPACE_PATTERN)) {
    let word = consume(OPTION_BEFORE_QUOTE_PATTERN)?.[0] ?? '';
    if (!/['"]/.test(text.charAt(position))) {
      words.push(consume(UNQUOTED_WORD_PATTERN)?.[0] ?? '');
      continue;
    }
    while (position < text.length && !/[ \t\n]/.test(text.charAt(position))) {
      const part = consume(QUOTED_SEGMENT_PATTERN);
      if (part === null) return null;
      const [, single, double, escaped, plain] = part;
      word += single ?? escaped ?? plain ?? decodeEscapes(double ?? '');
    }
    words.push(word);
  }
  return words;
}

function decodeEscapes(text: string): string {
  return text.replace(/\\(?:u([0-9a-fA-F]{4})|(.))/gs, (whole, code: string | undefined, character: string) => {
    return code === undefined ? (ESCAPES[character] ?? whole) : String.fromCharCode(Number.parseInt(code, 16));
  });
}

/** Quotes a word if necessary, so that `readWords` parses it back unchanged. */
export function quoteWordIfNeeded(word: string): string {
  return /^[^\s'"-][^\s]*$/.test(word) && printable(word) === word ? word : printable(JSON.stringify(word));
}

/** Reverses `quoteWordIfNeeded`. */
export function unquoteWord(word: string): string {
  return word.startsWith('"') ? JSON.parse(word) : word;
}

/** Parses a command line into its words and options. @throws UsageError */
export function parseRequest(text: string): StoreRequest {
  const words = readWords(text);
  if (words === null) throw new UsageError('a quote is not closed');
  try {
    const options = {
      ttl: { type: 'string', multiple: true },
      file: { type: 'string', multiple: true },
      flags: { type: 'string', multiple: true },
      match: { type: 'string', multiple: true },
      'keep-ttl': { type: 'boolean' },
      'key-base64': { type: 'boolean' },
      prefix: { type: 'boolean' },
      exact: { type: 'boolean' },
      yes: { type: 'boolean' },
    } as const;
    const { values, positionals } = parseArgs({ args: words, options, allowPositionals: true });
    const ttlSeconds = parseLast('--ttl', values.ttl, parseId);
    const itemFlags = parseLast('--flags', values.flags, parseItemFlags);
    const match = parseLast('--match', values.match, String);
    // Unlike on the command line, `-` does not mean stdin here, because the commands themselves come from stdin.
    const fileValue = parseLast('--file', values.file, (text) => readFileSync(parsePath(text, '--file')));
    const { 'keep-ttl': keepTtl, 'key-base64': keyBase64, prefix, exact, yes } = values;
    return { words: positionals, ttlSeconds, keepTtl, itemFlags, match, keyBase64, prefix, exact, yes, fileValue };
  } catch (error) {
    if (error instanceof TypeError) throw new UsageError(error.message);
    throw error;
  }
}

/** Parses the last value of an option, and warns about the others. @throws UsageError */
function parseLast<T>(flag: string, texts: readonly string[] | undefined, parse: (text: string) => T): T | undefined {
  const last = texts?.at(-1);
  if (texts === undefined || last === undefined) return undefined;
  for (const text of texts) if (text !== last) printWarning(`${describeRepeat(flag, text, last)}; using the last`);
  try {
    return parse(last);
  } catch (error) {
    throw error instanceof InvalidArgumentError ? new UsageError(`${flag}: ${error.message}`) : error;
  }
}
