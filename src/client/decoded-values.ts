/**
 * Keeps a read-modify-write from storing what decoding has damaged. Decoding turns bytes that are not UTF-8 into
 * U+FFFD, and rounds a JSON fraction that no double can hold.
 */
import { isUtf8 } from 'node:buffer';
import { previewValue } from '../base/errors.ts';
import { fromJson, tokensOf } from './json.ts';
import { failureError } from './nodes/outcomes.ts';

/** C's `%.17g` writes every double with this many digits, although most need fewer. */
const DOUBLE_DIGITS_MAX = 17;
/** Finds a number with more digits, or with very many zeros. Repeated, because V8 is slow at `\d{17}`. */
const LONG_NUMBER = new RegExp(
  `[:,[][\\s-]*(?:[1-9]${'[\\d.]'.repeat(18)}|(?:0\\.0*)?[1-9]${'\\d'.repeat(17)}|0\\.0{200})`,
);
const LARGE_EXPONENT = /[eE][+-]?\d\d\d+\s*[,\]}]/;

/** The values that one run of an application's function has received. */
export class DecodedValues {
  /** A key whose value is not UTF-8. */
  #binaryKey: string | undefined;
  /** Searched only at a write, so that a transaction that only reads pays nothing. */
  readonly #unsearched: { readonly key: string; readonly text: string }[] = [];
  readonly #rounded: { readonly key: string; readonly stored: string }[] = [];

  /** Returns null for a missing value. */
  text(key: string, value: Buffer | null | undefined): string | null {
    if (!value) return null;
    if (!isUtf8(value)) this.#binaryKey = key;
    return value.toString();
  }

  /** Returns null for a missing value. @throws RaftkvError REQUEST_REFUSED */
  json(key: string, value: Buffer | null | undefined): ReturnType<typeof fromJson> {
    const text = this.text(key, value);
    const parsed = fromJson(key, text);
    if (text !== null) this.#unsearched.push({ key, text });
    return parsed;
  }

  /** @throws RaftkvError REQUEST_REFUSED if the value has what decoding has put in place of stored data */
  checkWrite(value: Uint8Array): Uint8Array {
    for (const { key, text } of this.#unsearched.splice(0)) {
      // The searches spare most texts the slow scanner. The brackets let them find a value that is only a number.
      if (![LONG_NUMBER, LARGE_EXPONENT].some((pattern) => pattern.test(`[${text}]`))) continue;
      for (const { token } of tokensOf(text)) if (isRoundedFraction(token)) this.#rounded.push({ key, stored: token });
    }
    // Bytes that are not UTF-8 were not made from decoded text.
    if ((this.#binaryKey === undefined && this.#rounded.length === 0) || !isUtf8(value)) return value;
    const text = Buffer.from(value).toString();
    if (this.#binaryKey !== undefined && text.includes('\uFFFD'))
      throw lossError(this.#binaryKey, 'is not UTF-8, and the write would store U+FFFD in place of its bytes');
    const written = new Set(Array.from(tokensOf(text), ({ token }) => token));
    for (const { key, stored } of this.#rounded) {
      const rounded = JSON.stringify(Number(stored));
      // A write that still has the stored number was made from the text.
      if (!written.has(rounded) || written.has(stored)) continue;
      const number = previewValue(stored).replaceAll('"', '');
      throw lossError(key, `has the number ${number}, which the write would store as ${rounded}`, FRACTION_REMEDY);
    }
    return value;
  }
}

function isRoundedFraction(token: string): boolean {
  const [, mantissa] = /^-?(\d+(?=[.eE])[\d.]*)/.exec(token) ?? [];
  const digits = /[1-9](?:\d*[1-9])?/.exec(mantissa?.replace('.', '') ?? '')?.[0];
  if (digits === undefined) return false;
  return digits.length > DOUBLE_DIGITS_MAX || Number(token) === 0 || !Number.isFinite(Number(token));
}

const FRACTION_REMEDY =
  'Edit the value as text (update, or get in a transaction), or have its writer store such numbers as strings.';

function lossError(key: string, loss: string, remedy?: string): Error {
  const message = `the value of ${previewValue(key)} ${loss}`;
  return failureError('REQUEST_REFUSED', { message, reason: 'LOSSY_VALUE', ...(remedy && { remedy }) });
}
