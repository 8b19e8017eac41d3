/**
 * Keeps a read-modify-write from storing what decoding has damaged. Decoding turns bytes that are not UTF-8 into
 * U+FFFD, and rounds a JSON number that a double cannot hold, such as a 64-bit id from another language.
 */
import { isUtf8 } from 'node:buffer';
import { previewValue } from '../base/errors.ts';
import { parseJson } from './items.ts';
import { failureError } from './nodes/outcomes.ts';

const REPLACEMENT_CHARACTER = '\uFFFD';
/** Matches a JSON number that may be rounded. A double holds any with up to 15 digits, and two in its exponent. */
const LONG_NUMBER = /[:,[]\s*-?(\d(?:[\d.]{15}|[\d.]*[eE][+-]?\d{3})[\d.eE+-]*)/g;
/** Matches how JavaScript writes a number, inside a string too. JSON has `null` for one that has overflowed. */
const WRITTEN_NUMBER = /\d+(?:\.\d+)?(?:e[+-]\d+)?|null/g;
/** Also finds a large integer that is joined to other digits, as in a file name. */
const LONG_INTEGER = /\d{16,}/g;
/** C's `%.17g` writes every double with this many digits, although most need fewer. */
const DOUBLE_DIGITS_MAX = 17;

interface DecodedJson {
  readonly key: string;
  readonly text: string;
}

/** The values that one run of an application's function has received. */
export class DecodedValues {
  /** A key whose value is not UTF-8. */
  #binaryKey: string | undefined;
  /** Searched only at a write, so that a transaction that only reads pays nothing. */
  readonly #unsearched: DecodedJson[] = [];
  /** The stored numbers that were rounded, by the ways to write the result. All are without their signs. */
  #rounded: Map<string, { readonly key: string; readonly stored: string }[]> | undefined;

  /** Returns null for a missing value. */
  text(key: string, value: Buffer | null | undefined): string | null {
    if (!value) return null;
    if (!isUtf8(value)) this.#binaryKey = key;
    return value.toString();
  }

  /** Returns null for a missing value. @throws RaftkvError REQUEST_REFUSED */
  json(key: string, value: Buffer | null | undefined): ReturnType<typeof parseJson> {
    const text = this.text(key, value);
    const parsed = parseJson(key, text);
    if (text !== null) this.#unsearched.push({ key, text });
    return parsed;
  }

  /**
   * Returns a value that is about to be written, or a key that is about to be written or deleted.
   * @throws RaftkvError REQUEST_REFUSED if it contains what decoding has put in place of stored data
   */
  checkWrite<Data extends Uint8Array | string>(data: Data): Data {
    for (const decoded of this.#unsearched.splice(0)) this.#recordRoundedNumbers(decoded);
    if (this.#binaryKey === undefined && this.#rounded === undefined) return data;
    const bytes = Buffer.from(data);
    // Bytes that are not UTF-8 were not made from decoded text.
    const text = isUtf8(bytes) ? bytes.toString() : '';
    if (this.#binaryKey !== undefined && text.includes(REPLACEMENT_CHARACTER))
      throw replacedBytesError(this.#binaryKey);
    if (this.#rounded === undefined) return data;
    const numbers = new Set([...(text.match(WRITTEN_NUMBER) ?? []), ...(text.match(LONG_INTEGER) ?? [])]);
    const unquoted = withoutStrings(text);
    for (const written of numbers) {
      // A write that still has the stored number was made from the text. A copy in a string is another field.
      const lost = this.#rounded.get(written)?.find(({ stored }) => !unquoted.includes(stored));
      if (lost) throw roundedNumberError(lost.key, lost.stored, written);
    }
    return data;
  }

  /**
   * Like `checkWrite`, if one JSON value was read and this is the only write. Searching many fractions is slow, and the
   * numbers that are written back as they were need no search.
   */
  checkUpdate(json: string): Uint8Array {
    const stored = this.#unsearched[0]?.text ?? '';
    if (findRoundedNumbers(changedPartOf(stored, json)).length === 0) this.#unsearched.shift();
    return this.checkWrite(Buffer.from(json));
  }

  #recordRoundedNumbers({ key, text }: DecodedJson): void {
    if (findRoundedNumbers(text).length === 0) return;
    // Digits in a string are not decoded. Removing the strings is slow, so it only confirms a finding.
    for (const stored of findRoundedNumbers(withoutStrings(text))) {
      this.#rounded ??= new Map();
      const number = Number(stored);
      // `BigInt` and `toFixed` write all digits of a double, and `JSON.stringify` only as many as identify it.
      for (const written of Number.isInteger(number) ? [rewrite(stored), `${BigInt(number)}`] : [rewrite(stored)]) {
        const sources = this.#rounded.get(written) ?? [];
        sources.push({ key, stored });
        this.#rounded.set(written, sources);
      }
    }
  }
}

/** Leaves out the start and the end that the texts share. It cuts only at commas, and thus never within a number. */
function changedPartOf(stored: string, written: string): string {
  let [start, end] = [0, stored.length];
  const shift = written.length - stored.length;
  while (start < end && stored.charCodeAt(start) === written.charCodeAt(start)) start++;
  while (end > start && stored.charCodeAt(end - 1) === written.charCodeAt(end - 1 + shift)) end--;
  const nextComma = stored.indexOf(',', end);
  return stored.slice(stored.lastIndexOf(',', start - 1) + 1, nextComma === -1 ? undefined : nextComma);
}

function withoutStrings(json: string): string {
  return json.replace(/\\./g, '').replace(/"[^"]*"/g, '');
}

function findRoundedNumbers(json: string): string[] {
  const numbers: string[] = [];
  // The bracket also finds a value that is only a number.
  for (const [, stored = ''] of `[${json}`.matchAll(LONG_NUMBER)) {
    if (isRounded(stored)) numbers.push(stored);
  }
  return numbers;
}

function isRounded(stored: string): boolean {
  const written = rewrite(stored);
  if (written === stored) return false;
  const digits = significantDigitsOf(stored);
  if (digits === significantDigitsOf(written)) return false;
  // Every digit of an integer counts, but a fraction or an exponent may be a longer spelling of the same double.
  return /^\d+$/.test(stored) || digits !== significantDigitsOf(Number(stored).toPrecision(DOUBLE_DIGITS_MAX));
}

function rewrite(number: string): string {
  return JSON.stringify(Number(number));
}

/** The same for every spelling of a number. Rounding cannot move the decimal point without changing these digits. */
function significantDigitsOf(number: string): string {
  const digits = number.replace(/\.|[eE].*/g, '');
  let end = digits.length;
  while (digits[end - 1] === '0') end--;
  return digits.slice(0, end).replace(/^0+/, '');
}

function replacedBytesError(key: string): Error {
  return failureError('REQUEST_REFUSED', {
    message: `the value of ${previewValue(key)} is not UTF-8, and the write would store U+FFFD in place of its bytes`,
    reason: 'LOSSY_VALUE',
  });
}

function roundedNumberError(key: string, stored: string, written: string): Error {
  const number = previewValue(stored).replaceAll('"', '');
  return failureError('REQUEST_REFUSED', {
    message: `the value of ${previewValue(key)} has the number ${number}, which the write would store as ${written}`,
    reason: 'LOSSY_VALUE',
    remedy:
      'Read the value as text (update, or get in a transaction), and parse it with a library that keeps large ' +
      'numbers, or have its writer store them as strings. To replace the value, use setJson.',
  });
}
