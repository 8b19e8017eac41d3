/**
 * JSON whose integers are exact. `JSON.parse` and `JSON.stringify` do all the work unless a value has an integer that
 * they would round or reject, so every other value reads and writes exactly as it does with them.
 */
import { randomUUID } from 'node:crypto';
import { isPromise } from 'node:util/types';
import { createScanner } from 'jsonc-parser';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { failureError } from './nodes/outcomes.ts';
import { checkUnused } from './unused-arguments.ts';

type Parsed = ReturnType<typeof JSON.parse>;

/** Returns the digits to write for the field `name` of `holder`, or undefined to write `value` as usual. */
export type Spell = (holder: object, name: string, value: unknown) => string | undefined;

/** Shorter integers are always safe. */
const LONG_INTEGER = /^-?\d{16,}$/;
// These two searches cost a fraction of parsing, because V8 is several times faster at `\d\d\d` than at `\d{3}`.
/** Skips quickly through most texts, but also finds a long fraction. */
const SIXTEEN_DIGITS = new RegExp('\\d'.repeat(16));
/**
 * Finds an integer from 9 × 10^15, just below the first unsafe one, in an array or object. It starts with a single
 * character for speed, and only then looks behind, to rule out a text such as `order-1234…`.
 */
const UNSAFE_INTEGER = new RegExp(
  `[-:,[ \\t\\r\\n]${SIXTEEN_DIGITS.source}(?<=[:,[][\\s-]*\\d{16})(?:\\d|(?<=9\\d{15}))`,
);

/**
 * Parses JSON as `getJson` does, keeping large integers exact. An integer outside the safe range of a number becomes a
 * `bigint`.
 * @throws RaftkvError REQUEST_REFUSED with the reason `INVALID_JSON`
 */
export function parseJson<Value = Parsed>(text: string | Buffer): Value {
  checkUnused('parseJson', 1, arguments);
  if (typeof text === 'string' || Buffer.isBuffer(text)) return fromJson(null, text);
  throw new RaftkvError('REQUEST_INVALID', `parseJson needs text or a Buffer, not ${previewValue(text)}`);
}

/**
 * Returns the JSON text that `setJson` would store, with each `bigint` as a number.
 * @throws RaftkvError REQUEST_INVALID if JSON cannot hold the value
 */
export function stringifyJson(value: unknown): string {
  checkUnused('stringifyJson', 1, arguments);
  return toJson(null, value);
}

function parseExactly(text: string): Parsed {
  // Also rejects an invalid text that the marks would make valid, as in a property name without quotes.
  const parsed = JSON.parse(text);
  if (!SIXTEEN_DIGITS.test(text)) return parsed;
  return typeof parsed === 'number' || UNSAFE_INTEGER.test(text) ? parseWithBigints(text, parsed) : parsed;
}

function stringifyExactly(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch {
    return stringifyWithDigits(value);
  }
}

function stringifyWithDigits(value: unknown, spell?: Spell): string | undefined {
  // Only `JSON.rawJSON` could write the digits directly, and Node.js 20 lacks it. No text can contain a new UUID.
  const mark = randomUUID();
  const marked: string | undefined = JSON.stringify(value, function (this: object, name, each) {
    const digits = spell?.(this, name, each) ?? (typeof each === 'bigint' ? each : undefined);
    return digits === undefined ? each : `${mark}${digits}${mark}`;
  });
  return marked?.replaceAll(`"${mark}`, '').replaceAll(`${mark}"`, '');
}

export function isUnsafeInteger(token: string): boolean {
  return LONG_INTEGER.test(token) && !Number.isSafeInteger(Number(token));
}

/** Returns the text with a replacement for each token for which `replace` returns one. */
export function replaceTokens(text: string, replace: (token: string) => string | undefined): string {
  let replaced = '';
  let copiedLength = 0;
  for (const { token, offset } of tokensOf(text)) {
    const replacement = replace(token);
    if (replacement === undefined) continue;
    replaced += text.slice(copiedLength, offset) + replacement;
    copiedLength = offset + token.length;
  }
  return replaced + text.slice(copiedLength);
}

function parseWithBigints(text: string, rounded: Parsed): Parsed {
  const mark = randomUUID();
  const marked = replaceTokens(text, (token) => (isUnsafeInteger(token) ? `"${mark}${token}"` : undefined));
  if (marked.length === text.length) return rounded;
  const root = [JSON.parse(marked)];
  // A reviver would be recursive, and JSON may nest deeper than calls can.
  const containers: Parsed[] = [root];
  for (const container of containers) {
    for (const [key, value] of Object.entries(container)) {
      if (typeof value === 'string' && value.startsWith(mark)) container[key] = BigInt(value.slice(mark.length));
      else if (typeof value === 'object' && value !== null) containers.push(value);
    }
  }
  return root[0];
}

/** Yields each number, string, word and punctuation mark as it is spelled. The text need not be valid JSON. */
export function* tokensOf(text: string): Generator<{ readonly token: string; readonly offset: number }> {
  const scanner = createScanner(text, true);
  while (scanner.getPosition() < text.length) {
    scanner.scan();
    const offset = scanner.getTokenOffset();
    yield { token: text.slice(offset, scanner.getPosition()), offset };
  }
}

/** Parses an item's value. Returns null for a missing one. @throws RaftkvError REQUEST_REFUSED */
export function fromJson(key: string | null, value: Buffer | string | null | undefined): Parsed {
  const text = value?.toString() ?? 'null';
  try {
    return parseExactly(text);
  } catch {
    throw failureError('REQUEST_REFUSED', {
      message: `${describeValue(key)} is not valid JSON: ${previewValue(text)}`,
      reason: 'INVALID_JSON',
    });
  }
}

/** Returns an item's value. @throws RaftkvError REQUEST_INVALID, also if the content would be lost entirely */
export function toJson(key: string | null, value: unknown, spell?: Spell): string {
  const type = Object(value).constructor?.name ?? 'Object';
  let reason = `its type is ${value === undefined ? 'undefined' : type}`;
  try {
    const text = spell ? stringifyWithDigits(value, spell) : stringifyExactly(value);
    // A Map, or a promise that was not awaited, serializes to `{}`.
    if (text !== undefined && (text !== '{}' || type === 'Object')) return text;
  } catch (error) {
    reason = error instanceof Error ? error.message : String(error);
  }
  throw new RaftkvError(
    'REQUEST_INVALID',
    `${describeValue(key)} can't be stored as JSON: ${reason}`,
    isPromise(value) ? 'Await it first.' : 'Pass a plain object, an array, text, a number, a boolean or null.',
  );
}

function describeValue(key: string | null): string {
  return key === null ? 'the value' : `the value of ${previewValue(key)}`;
}
