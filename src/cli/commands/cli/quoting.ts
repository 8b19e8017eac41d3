/**
 * The quoting rules of `raftkv cli` input:
 *
 * - An unquoted word is literal, including any quotes and backslashes in it, as in `{"a":[1,2]}`, `it's` and `C:\new`.
 * - A word that starts with a quote follows shell rules and may contain spaces and line breaks. Inside double quotes,
 *   `\n`, `\t` and `\"` mean the same as in JSON.
 * - So does the value of an option, as in `--file="my cat.jpg"`.
 *
 * They are a state machine, so that a reader can resume in the middle of a command instead of scanning it again. A
 * regular expression would also overflow its stack on a large value.
 */

export type QuoteState =
  | 'space'
  | 'plain'
  // The start of a word that may still become `--name=`.
  | 'dash'
  | 'dashes'
  | 'optionName'
  | 'optionValue'
  // In a word that has had a quote, but outside of quotes.
  | 'quotedWord'
  | 'escape'
  | 'single'
  | 'double'
  | 'doubleEscape';

export function nextQuoteState(state: QuoteState, character: string): QuoteState {
  switch (state) {
    case 'double':
      if (character === '\\') return 'doubleEscape';
      return character === '"' ? 'quotedWord' : state;
    case 'doubleEscape':
      return 'double';
    case 'single':
      return character === "'" ? 'quotedWord' : state;
    case 'escape':
      return 'quotedWord';
    case 'plain':
      return unlessSpace(character, state);
    case 'space':
      return openedQuote(character) ?? (character === '-' ? 'dash' : unlessSpace(character, 'plain'));
    case 'dash':
      return character === '-' ? 'dashes' : unlessSpace(character, 'plain');
    case 'dashes':
    case 'optionName':
      if (character >= 'a' && character <= 'z') return 'optionName';
      return character === '=' && state === 'optionName' ? 'optionValue' : unlessSpace(character, 'plain');
    case 'optionValue':
      return openedQuote(character) ?? unlessSpace(character, 'plain');
    case 'quotedWord':
      return openedQuote(character) ?? (character === '\\' ? 'escape' : unlessSpace(character, state));
  }
}

function unlessSpace(character: string, state: QuoteState): QuoteState {
  return character === ' ' || character === '\t' || character === '\n' ? 'space' : state;
}

function openedQuote(character: string): QuoteState | null {
  if (character === '"') return 'double';
  return character === "'" ? 'single' : null;
}

/** Returns `space` if the command ends with this line. Otherwise, pass the result along with the next line. */
export function quoteStateAfterLine(start: QuoteState, line: string): QuoteState {
  let state = start;
  for (const character of line) state = nextQuoteState(state, character);
  return nextQuoteState(state, '\n');
}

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
const UNICODE_ESCAPE = /u[0-9a-fA-F]{4}/y;
const UNICODE_ESCAPE_DIGITS = 4;
const UTF16_UNIT_BYTES = 2;

/**
 * Splits text into words. Returns null if a quote is unclosed, meaning that the command continues on the next line.
 * Stops early once it has more than `countMax` words.
 */
export function readWords(text: string, countMax = Number.POSITIVE_INFINITY): string[] | null {
  const words: string[] = [];
  // A string that grows by one character at a time would take dozens of bytes for each.
  const word = Buffer.allocUnsafe(text.length * UTF16_UNIT_BYTES);
  let length = 0;
  const append = (code: number) => {
    length = word.writeUInt16LE(code, length);
  };
  let state: QuoteState = 'space';
  // The end of the text counts as a line break.
  for (let i = 0; i <= text.length && words.length <= countMax; i++) {
    const character = i < text.length ? text.charAt(i) : '\n';
    const previous: QuoteState = state;
    state = nextQuoteState(previous, character);
    if (state === 'space') {
      if (previous !== 'space') words.push(word.toString('utf16le', 0, length));
      length = 0;
    } else if (i === text.length) {
      return null;
    } else if (previous !== 'doubleEscape') {
      if (!isQuoteOrEscape(previous, state)) append(text.charCodeAt(i));
    } else if (isUnicodeEscape(text, i)) {
      append(Number.parseInt(text.slice(i + 1, i + 1 + UNICODE_ESCAPE_DIGITS), 16));
      i += UNICODE_ESCAPE_DIGITS;
    } else {
      for (const each of (ESCAPES[character] ?? `\\${character}`).split('')) append(each.charCodeAt(0));
    }
  }
  return words;
}

/** Whether the character that caused this transition is syntax, and not part of the word. */
function isQuoteOrEscape(from: QuoteState, to: QuoteState): boolean {
  if (from === to) return false;
  return from === 'single' || from === 'double' || to === 'single' || to === 'double' || to === 'escape';
}

function isUnicodeEscape(text: string, index: number): boolean {
  UNICODE_ESCAPE.lastIndex = index;
  return UNICODE_ESCAPE.test(text);
}
