/**
 * Keeps a read-modify-write from storing what decoding has damaged. Decoding turns bytes that are not UTF-8 into
 * U+FFFD, and rounds a JSON fraction that no double can hold.
 */
import { isUtf8 } from 'node:buffer';
import { previewValue } from '../base/errors.ts';
import { fromJson, type Spell, toJson, tokensOf } from './json.ts';
import { failureError } from './nodes/outcomes.ts';
import { type RoundedNumber, StoredDigits } from './stored-digits.ts';

/** The values that one run of an application's function has received. Each check throws REQUEST_REFUSED. */
export class DecodedValues {
  /** A key whose value is not UTF-8. */
  #binaryKey: string | undefined;
  readonly #digits = new StoredDigits();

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
    if (text !== null) this.#digits.remember(key, text, parsed);
    return parsed;
  }

  /** Serializes a value with the stored digits of the numbers that it has kept, and checks it as `checkWrite` does. */
  encodeJson(key: string, value: unknown): Uint8Array {
    const keepDigits = this.#digits.createSpeller(key);
    const text = keepDigits ? this.#stringifyChecked(key, value, keepDigits) : toJson(key, value);
    this.#checkText(text);
    return Buffer.from(text);
  }

  /** Refuses a value that has what decoding has put in place of stored data. */
  checkWrite(value: Uint8Array): Uint8Array {
    const rounded = this.#digits.findRounded();
    // Bytes that are not UTF-8 were not made from decoded text.
    if ((this.#binaryKey === undefined && rounded.length === 0) || !isUtf8(value)) return value;
    const text = Buffer.from(value).toString();
    this.#checkText(text);
    const written = new Set(Array.from(tokensOf(text), ({ token }) => token));
    // A write that still has the stored number was made from the text.
    const lost = rounded.find(({ stored }) => written.has(roundedOf(stored)) && !written.has(stored));
    if (lost !== undefined) throw roundingError(lost);
    return value;
  }

  /** Refuses a key that may be built from damaged text, and would then be shared by different values. */
  checkKey(key: string): void {
    if (this.#binaryKey !== undefined && `${key}`.includes('\uFFFD'))
      throw lossError(
        this.#binaryKey,
        `is not UTF-8, and the key ${previewValue(key)} has U+FFFD in place of its bytes`,
        KEY_REMEDY,
      );
  }

  #checkText(text: string): void {
    if (this.#binaryKey !== undefined && text.includes('\uFFFD'))
      throw lossError(this.#binaryKey, 'is not UTF-8, and the write would store U+FFFD in place of its bytes');
  }

  #stringifyChecked(key: string, value: unknown, keepDigits: Spell): string {
    const roundedByText = new Map(this.#digits.findRounded().map((each) => [roundedOf(each.stored), each]));
    let lost: RoundedNumber | undefined;
    const text = toJson(key, value, (holder, name, field) => {
      const digits = keepDigits(holder, name, field);
      const isUnspelled = digits === undefined && (typeof field === 'number' || field === null);
      if (isUnspelled && roundedByText.size > 0) lost ??= roundedByText.get(JSON.stringify(field));
      return digits;
    });
    if (lost !== undefined) throw roundingError(lost);
    return text;
  }
}

const FRACTION_REMEDY =
  'Edit the value as text (update, or get in a transaction), or have its writer store such numbers as strings.';
const KEY_REMEDY = 'Read the bytes with getItem, and decode them in their own encoding before you build the key.';

function roundedOf(stored: string): string {
  return JSON.stringify(Number(stored));
}

function roundingError({ key, stored }: RoundedNumber): Error {
  const number = previewValue(stored).replaceAll('"', '');
  return lossError(
    key,
    `has the number ${number}, which the write would store as ${roundedOf(stored)}`,
    FRACTION_REMEDY,
  );
}

function lossError(key: string, loss: string, remedy?: string): Error {
  const message = `the value of ${previewValue(key)} ${loss}`;
  return failureError('REQUEST_REFUSED', { message, reason: 'LOSSY_VALUE', ...(remedy && { remedy }) });
}
