import { durationText } from '../../base/format.ts';
import { type Bytes, decodeUtf8, hexOf } from './bytes.ts';

/** Formats values and TTLs for reading. */

const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
const JSON_STRING_OR_SPACE = /("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g;
/** Without a limit, the indentation of deeply nested arrays would take quadratic space. */
const INDENT_LEVELS_MAX = 20;
const HEX_ROW = /.{1,16}/gs;

/**
 * Indents a JSON object or array, and returns null for any other text. It copies the tokens, because parsing would
 * round large numbers and drop duplicate keys.
 */
export function formatJson(text: string): string | null {
  if (!isJsonContainer(text)) return null;
  let depth = 0;
  const newLine = (levels: number) => `\n${'  '.repeat(Math.min(levels, INDENT_LEVELS_MAX))}`;
  const spaced = (text.match(JSON_TOKEN) ?? []).map((token) => {
    if (token === '{' || token === '[') return token + newLine(++depth);
    if (token === '}' || token === ']') return newLine(--depth) + token;
    if (token === ',') return token + newLine(depth);
    return token === ':' ? ': ' : token;
  });
  return spaced.join('');
}

/** The inverse of `formatJson`: removes the white space between tokens, and changes nothing else. */
export function compactJson(text: string): string | null {
  return isJsonContainer(text) ? text.replace(JSON_STRING_OR_SPACE, '$1') : null;
}

export function isJsonContainer(text: string): boolean {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

/** Adds the hours to a number of days, or a week's TTL would read "6 days" a second after it was set. */
export function ttlText(seconds: number): string {
  const text = durationText(seconds);
  const hours = Math.floor(seconds / 3600) % 24;
  return text.endsWith('days') && hours > 0 ? `${text} ${hours} h` : text;
}

export const isBinary = (value: Bytes): boolean => value.includes('\0') || decodeUtf8(value) === null;

export function hexDump(value: Bytes): string {
  const rows = [...value.matchAll(HEX_ROW)].map(({ 0: row, index }) => {
    const offset = index.toString(16).padStart(4, '0');
    return `${offset}  ${[...row].map(hexOf).join(' ').padEnd(47)}  ${row.replace(/[^ -~]/g, '.')}`;
  });
  return rows.join('\n');
}
