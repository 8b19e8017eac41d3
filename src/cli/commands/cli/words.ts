import { isUtf8 } from 'node:buffer';
import { parseArgs } from 'node:util';
import { InvalidArgumentError } from 'commander';
import { printable } from '../../../base/printable.ts';
import { describeRepeat, parsePath } from '../../terminal/command.ts';
import { parseBound, parseId, parseItemFlags, parseMax } from '../../terminal/options.ts';
import { UsageError } from '../../terminal/output.ts';
import { readValueFile, tooManyWordsError } from './input-limits.ts';
import { readWords } from './quoting.ts';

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
  /** `--min`. */
  readonly min?: bigint | undefined;
  /** `--max`. */
  readonly max?: bigint | number | undefined;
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
  const {
    ttlSeconds: ttl,
    keepTtl,
    itemFlags: flags,
    min,
    max,
    match,
    keyBase64,
    prefix,
    exact,
    yes,
    fileValue: file,
  } = request;
  const values = {
    ttl,
    'keep-ttl': keepTtl,
    flags,
    min,
    max,
    match,
    'key-base64': keyBase64,
    prefix,
    exact,
    yes,
    file,
  };
  return Object.entries(values).flatMap(([name, value]) => (value === undefined || value === false ? [] : `--${name}`));
}

/** @throws UsageError if there are any `flags` */
export function rejectFlags(flags: readonly string[], when: string): void {
  if (flags.length > 0) throw new UsageError(`${flags.join(' and ')} cannot be used ${when}`);
}

/** Quotes a word if necessary, so that `readWords` parses it back unchanged. */
export function quoteWordIfNeeded(word: string): string {
  return /^[^\s'"-][^\s]*$/.test(word) && printable(word) === word ? word : printable(JSON.stringify(word));
}

/** Quotes a key for display. Keys are arbitrary bytes, so those that are not valid UTF-8 are shown in base64. */
export function formatKey(key: string): string {
  const bytes = Buffer.from(key, 'latin1');
  return isUtf8(bytes) ? quoteWordIfNeeded(bytes.toString()) : `(not text, in base64: ${bytes.toString('base64')})`;
}

/** Reverses `quoteWordIfNeeded`. */
export function unquoteWord(word: string): string {
  return word.startsWith('"') ? JSON.parse(word) : word;
}

const OPTIONS = {
  ttl: { type: 'string', multiple: true },
  file: { type: 'string', multiple: true },
  flags: { type: 'string', multiple: true },
  min: { type: 'string', multiple: true },
  max: { type: 'string', multiple: true },
  match: { type: 'string', multiple: true },
  'keep-ttl': { type: 'boolean' },
  'key-base64': { type: 'boolean' },
  prefix: { type: 'boolean' },
  exact: { type: 'boolean' },
  yes: { type: 'boolean' },
} as const;
const OPTIONS_WITH_VALUE = Object.entries(OPTIONS).flatMap(([name, { type }]) =>
  type === 'string' ? `--${name}` : [],
);

/** `parseArgs` takes quadratic time in the number of words, so it gets only the options. */
function separateOptions(words: readonly string[]): { optionWords: string[]; positionals: string[] } {
  const optionWords: string[] = [];
  const positionals: string[] = [];
  for (const [i, word] of words.entries()) {
    if (OPTIONS_WITH_VALUE.includes(words[i - 1] ?? '')) optionWords.push(word);
    else if (word === '--') return { optionWords, positionals: positionals.concat(words.slice(i + 1)) };
    else if (word === '-' || !word.startsWith('-')) positionals.push(word);
    else if (word.startsWith('--')) optionWords.push(word);
    // There are no short options, so this fails. `parseArgs` would first turn each character into an option.
    else return { optionWords: [...optionWords, word.slice(0, '-x'.length)], positionals };
  }
  return { optionWords, positionals };
}

/** Returns the words of a command without its options. The last word may be unfinished, even inside quotes. */
export function positionalsSoFar(text: string): string[] {
  const words = readWords(`${text}x'`) ?? readWords(`${text}x"`) ?? readWords(`${text}x`);
  return separateOptions(words ?? []).positionals;
}

/** A short word takes many times its length in memory. Only `get` accepts more than a few. */
const WORDS_MAX = 1_000_000;

/** Parses a command line into its words and options. @throws UsageError; RaftkvError REQUEST_REFUSED */
export function parseRequest(text: string): StoreRequest {
  const words = readWords(text, WORDS_MAX);
  if (words === null) throw new UsageError('a quote is not closed');
  if (words.length > WORDS_MAX) throw tooManyWordsError(WORDS_MAX);
  // UTF-8 cannot represent it, so it would be stored as U+FFFD.
  if (words.some((word) => /\p{Surrogate}/u.test(word)))
    throw new UsageError('a \\u escape is half of a surrogate pair; add the other half, or pass the value with --file');
  try {
    const { optionWords, positionals } = separateOptions(words);
    const { values } = parseArgs({ args: optionWords, options: OPTIONS, allowPositionals: true });
    const ttlSeconds = parseOnly('--ttl', values.ttl, parseId);
    const itemFlags = parseOnly('--flags', values.flags, parseItemFlags);
    const min = parseOnly('--min', values.min, parseBound);
    const max = parseOnly('--max', values.max, parseMax);
    const match = parseOnly('--match', values.match, String);
    // Unlike on the command line, `-` does not mean stdin here, because the commands themselves come from stdin.
    const fileValue = parseOnly('--file', values.file, (text) => readValueFile(parsePath(text, '--file')));
    const { 'keep-ttl': keepTtl, 'key-base64': keyBase64, prefix, exact, yes } = values;
    return {
      words: positionals,
      ttlSeconds,
      keepTtl,
      itemFlags,
      min,
      max,
      match,
      keyBase64,
      prefix,
      exact,
      yes,
      fileValue,
    };
  } catch (error) {
    if (error instanceof TypeError) throw new UsageError(error.message);
    throw error;
  }
}

/** Parses the value of an option, which may be repeated only with the same value. @throws UsageError */
function parseOnly<T>(flag: string, texts: readonly string[] | undefined, parse: (text: string) => T): T | undefined {
  const [first, other] = new Set(texts);
  if (first === undefined) return undefined;
  if (other !== undefined) throw new UsageError(describeRepeat(flag, first, other));
  try {
    return parse(first);
  } catch (error) {
    throw error instanceof InvalidArgumentError ? new UsageError(`${flag}: ${error.message}`) : error;
  }
}
