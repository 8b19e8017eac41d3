import { diff } from './diff.ts';

/** Changes the white space of JSON. It copies the tokens, as parsing would round numbers and drop duplicate keys. */

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:]+/g;
/** Without a limit, the indentation of deeply nested arrays would take quadratic space. */
const INDENT_LEVELS_MAX = 20;
/** Even so, indentation can make a value 40 times as large. This is enough for the largest item of ordinary records. */
const INDENTATION_CHARACTERS_MAX = 8 * 1024 * 1024;
/** Enough to find about 2,000 changed tokens one by one. A coarser result can only misplace a space. */
const TOKEN_STEPS_MAX = 4_000_000;

export function isJsonContainer(text: string): boolean {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

const isOneLineJson = (text: string): boolean => !/[\r\n]/.test(text.trim()) && isJsonContainer(text);

export const canFormatJson = (text: string): boolean =>
  indentationOf(text) <= INDENTATION_CHARACTERS_MAX && isOneLineJson(text);

/** Estimates how many characters `formatJson` would add, without building the text. */
function indentationOf(json: string): number {
  let [characters, depth, isInString] = [0, 0, false];
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === '"') isInString = !isInString;
    else if (character === '\\') at++;
    else if (!isInString && (character === ',' || isOpener(character) || isCloser(character))) {
      if (character !== ',') depth += isOpener(character) ? 1 : -1;
      characters += 1 + 2 * Math.min(depth, INDENT_LEVELS_MAX);
    }
  }
  return characters;
}

const tokensOf = (json: string): string[] => json.match(TOKEN) ?? [];

/** Indents a JSON object or array, and returns null for any other text. */
export function formatJson(text: string): string | null {
  if (!isJsonContainer(text)) return null;
  let depth = 0;
  const newLine = (levels: number) => `\n${'  '.repeat(Math.min(levels, INDENT_LEVELS_MAX))}`;
  const spaced = tokensOf(text).map((token, at, tokens) => {
    if (token === '{' || token === '[') return isCloser(tokens[at + 1]) ? token : token + newLine(++depth);
    if (isCloser(token)) return isOpener(tokens[at - 1]) ? token : newLine(--depth) + token;
    if (token === ',') return token + newLine(depth);
    return token === ':' ? ': ' : token;
  });
  return spaced.join('');
}

const isOpener = (token?: string): boolean => token === '{' || token === '[';
const isCloser = (token?: string): boolean => token === '}' || token === ']';
/** Punctuation stands for itself, and `v` for any string, number or literal. */
const shapeOf = (token = ''): string => (/^[{}[\],:]$/.test(token) ? token : 'v');

/**
 * The inverse of `formatJson`: gives `text` the white space of `original`, or returns null if it is not a JSON object
 * or array. Punctuation that the original has too keeps its own spaces, and new punctuation gets the usual ones.
 */
export function respaceJson(text: string, original: string): string | null {
  if (!isJsonContainer(text)) return null;
  const [tokens, oldTokens] = [tokensOf(text), tokensOf(original)];
  const spaces = original.split(TOKEN);
  // A line that was typed or pasted has its own spacing. Only an empty container is on one line when formatted.
  if (tokens.length > 2 && isOneLineJson(text)) return spaces[0] + text.trim() + spaces.at(-1);
  const usual = usualSpaces(oldTokens, spaces);
  const origins = originsOf(tokens, oldTokens);
  const spaced = tokens.map((token, at) => {
    if (at === 0) return spaces[0] + token;
    const { kind, owner } = gapBefore(tokens, at);
    const origin = origins[owner];
    const oldAt = origin === undefined ? 0 : origin + at - owner;
    const isKept = oldAt > 0 && oldAt < oldTokens.length && gapBefore(oldTokens, oldAt).kind === kind;
    return ((isKept ? spaces[oldAt] : usual.get(kind)) ?? '') + token;
  });
  return spaced.join('') + spaces.at(-1);
}

/** Whether the gaps of each kind are all empty or all a single space, as in the output of any JSON library. */
export function hasRegularSpacing(json: string): boolean {
  const [tokens, spaces] = [tokensOf(json), json.split(TOKEN)];
  const usual = usualSpaces(tokens, spaces);
  if ([...usual.values()].some((space) => space && space !== ' ')) return false;
  return tokens.every((_, at) => at === 0 || spaces[at] === usual.get(gapBefore(tokens, at).kind));
}

/** The gap between two tokens belongs to one of them, which is punctuation. Its kind has `_` in place of the gap. */
function gapBefore(tokens: readonly string[], at: number): { kind: string; owner: number } {
  const [previous, next] = [tokens[at - 1], tokens[at]];
  if (isOpener(previous) && isCloser(next)) return { kind: `${previous}_${next}`, owner: at };
  if (isOpener(previous) || previous === ',' || previous === ':') return { kind: `${previous}_`, owner: at - 1 };
  return { kind: `_${next}`, owner: at };
}

/** Returns the first white space of each kind of gap. If there is no comma, colons stand in for it, and vice versa. */
function usualSpaces(tokens: readonly string[], spaces: readonly string[]): Map<string, string | undefined> {
  const usual = new Map<string, string | undefined>();
  for (let at = tokens.length - 1; at > 0; at--) usual.set(gapBefore(tokens, at).kind, spaces[at]);
  const [comma, colon] = [usual.get(',_'), usual.get(':_')];
  return usual.set(',_', comma ?? colon).set(':_', colon ?? comma);
}

/** Returns the index that each token had among `oldTokens`, unless it is new. */
function originsOf(tokens: readonly string[], oldTokens: readonly string[]): (number | undefined)[] {
  // A comparison would take `[1, 2,3]` to `[2, 3,4]` for a deletion and an insertion.
  if (tokens.map(shapeOf).join('') === oldTokens.map(shapeOf).join('')) return tokens.map((_, at) => at);
  const origins: (number | undefined)[] = [];
  let origin = 0;
  for (const { fromA, toA, toB } of diff(oldTokens, tokens, TOKEN_STEPS_MAX)) {
    while (origin < fromA) origins.push(origin++);
    while (origins.length < toB) origins.push(undefined);
    origin = toA;
  }
  while (origin < oldTokens.length) origins.push(origin++);
  return origins;
}
