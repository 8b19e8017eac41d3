import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { InvalidArgumentError } from 'commander';
import { parseId } from '../terminal/options.ts';
import { UsageError } from '../terminal/output.ts';

export interface StoreRequest {
  /** The command and its arguments. */
  readonly words: readonly string[];
  /** `--ttl`. */
  readonly ttlSeconds?: number | undefined;
  /** `--keep-ttl`. */
  readonly keepTtl?: boolean | undefined;
  /** `--file`: the content of the file takes the place of the value. */
  readonly fileValue?: Buffer | undefined;
}

/**
 * How `raftkv cli` reads what is typed:
 *
 * - A word stands for itself, with its quotes and backslashes, as in `{"a":[1,2]}`, `it's` and `C:\new`.
 * - A word that begins with a quote is one of a shell: it may contain spaces and line breaks. `\n`, `\t` and `\"` mean
 *   in "double quotes" what they mean in JSON.
 */
const QUOTED = /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)|([^ \t\n'"\\]+)/sy;
/** An option may hold a quoted word, as in --file="my cat.jpg". */
const OPTION = /--[a-z]+=(?=['"])/y;
const PLAIN = /[^ \t\n]+/y;
const SPACE = /[ \t\n]*/y;

/** What a backslash and a character mean in double quotes. Before any other character, a backslash is one. */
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

/** Returns the words; null if a quote is not closed, so that more lines belong to them. */
export function readWords(text: string): string[] | null {
  const words: string[] = [];
  let position = 0;
  const consume = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = position;
    const found = pattern.exec(text);
    if (found !== null) position = pattern.lastIndex;
    return found;
  };
  for (consume(SPACE); position < text.length; consume(SPACE)) {
    let word = consume(OPTION)?.[0] ?? '';
    if (!/['"]/.test(text.charAt(position))) {
      words.push(consume(PLAIN)?.[0] ?? '');
      continue;
    }
    while (position < text.length && !/[ \t\n]/.test(text.charAt(position))) {
      const part = consume(QUOTED);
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

/** Writes a word so that `readWords` reads the same one. */
export function quoted(word: string): string {
  return /^[^\s'"-][^\s]*$/.test(word) ? word : JSON.stringify(word);
}

/** Reads a request, which may have options. @throws UsageError */
export function parseRequest(text: string): StoreRequest {
  const words = readWords(text);
  if (words === null) throw new UsageError('a quote is not closed');
  try {
    const options = { ttl: { type: 'string' }, file: { type: 'string' }, 'keep-ttl': { type: 'boolean' } } as const;
    const { values, positionals } = parseArgs({ args: words, options, allowPositionals: true });
    const ttlSeconds = values.ttl === undefined ? undefined : parseId(values.ttl);
    // No `-` as on the command line: the commands themselves come from there.
    const fileValue = values.file === undefined ? undefined : readFileSync(values.file);
    return { words: positionals, ttlSeconds, keepTtl: values['keep-ttl'], fileValue };
  } catch (error) {
    if (error instanceof InvalidArgumentError) throw new UsageError(`--ttl: ${error.message}`);
    if (error instanceof TypeError) throw new UsageError(error.message);
    throw error;
  }
}
