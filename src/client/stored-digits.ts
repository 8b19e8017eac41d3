/**
 * Remembers how the numbers of JSON values were spelled, so that a read-modify-write keeps the digits of those that it
 * leaves alone.
 *
 * A double is recognized by its place, and never by its value alone: `99999999999999.99` and `99999999999999.98` are
 * one double. A place is a field of an object that was read, wherever that object has moved, or else the same path in
 * the same item. A `bigint` is recognized by its value, which is exact.
 */
import { fromJson, isUnsafeInteger, replaceTokens, type Spell } from './json.ts';

/** Has the shape of a stored object or array, with the digits of each double in its place, and no other strings. */
type Digits = Record<string, unknown>;

/** A shorter number without an exponent keeps its value as a double. Repeated, because V8 is slow at `\d{16}`. */
const MANY_DIGITS = new RegExp('[\\d.]'.repeat(16));
const LONG_NUMBERS = new RegExp(`[-:,[ \\t\\r\\n](${MANY_DIGITS.source}[\\d.eE+-]*)`, 'g');
/** Such as `1e400`, which is out of range, and `1e17`, which would be written as an integer. */
const NUMBERS_WITH_EXPONENT = /[eE][+-]?\d+(?=\s*[,\]}])(?<=[-:,[\s]([\d.]+[eE][+-]?\d+))/g;
/** C's `%.17g` writes every double with this many digits, although most need fewer. */
const DOUBLE_DIGITS_MAX = 17;

interface Read {
  readonly key: string;
  readonly text: string;
  readonly hasManyDigits: boolean;
  /**
   * The objects and arrays that the application has received, in the order of `containersOf`. Without many digits, this
   * is only the outermost, because listing them all would slow down every read.
   */
  readonly received: readonly object[];
}

/** A stored fraction that is certainly more than a spelling of a double. */
export interface RoundedNumber {
  readonly key: string;
  readonly stored: string;
}

export class StoredDigits {
  /** Searched only at a write, so that a transaction that only reads pays next to nothing. */
  readonly #unsearched: Read[] = [];
  readonly #rounded: RoundedNumber[] = [];
  readonly #bigints = new Set<bigint>();
  /** Each item's value is the field `''` of its root, as it is for the replacer of `JSON.stringify`. */
  readonly #rootsByKey = new Map<string, Digits>();
  readonly #digitsByObject = new Map<object, Digits>();
  #hasDigits = false;

  /** Call this before the application can change `value`, which is the parsed `text`. */
  remember(key: string, text: string, value: unknown): void {
    const hasManyDigits = MANY_DIGITS.test(text);
    const received = hasManyDigits ? containersOf(value) : [value].filter(isContainer);
    this.#unsearched.push({ key, text, hasManyDigits, received });
  }

  findRounded(): readonly RoundedNumber[] {
    this.#search();
    return this.#rounded;
  }

  /** Returns the speller for one write of `key`, or undefined if no value that was read needs one. */
  createSpeller(key: string): Spell | undefined {
    this.#search();
    if (!this.#hasDigits) return undefined;
    // An object may appear at several paths, but `JSON.stringify` finishes one before it enters the next.
    const entered = new Map<object, Digits | undefined>();
    return (holder, name, value) => {
      const stored = (entered.has(holder) ? entered.get(holder) : this.#rootsByKey.get(key))?.[name];
      if (isContainer(value))
        entered.set(value, withoutDoubtfulElements(value, this.#digitsByObject.get(value) ?? stored));
      // `value` is the result of `BigInt.prototype.toJSON`, if the application has defined that.
      const original: unknown = this.#bigints.size > 0 ? Reflect.get(holder, name) : undefined;
      if (typeof original === 'bigint' && this.#bigints.has(original)) return `${original}`;
      return typeof stored === 'string' && Object.is(Number(stored), value) ? stored : undefined;
    };
  }

  #search(): void {
    for (const read of this.#unsearched.splice(0)) {
      this.#rootsByKey.delete(read.key);
      const digits = hasFragileNumber(read) ? this.#collectDigits(read) : [];
      // Also without digits, so that an object gets none from the one that it replaces.
      for (const [index, object] of read.received.entries()) this.#digitsByObject.set(object, digits[index] ?? {});
    }
  }

  /** Returns the digits of each object and array, in the order of `containersOf`. */
  #collectDigits({ key, text }: Read): Digits[] {
    const root = { '': JSON.parse(replaceTokens(text, (token) => (/^[-\d]/.test(token) ? `"${token}"` : undefined))) };
    this.#rootsByKey.set(key, root);
    this.#hasDigits = true;
    const allDigits = containersOf(root);
    for (const [index, container] of containersOf({ '': fromJson(key, text) }).entries()) {
      const digits = allDigits[index] ?? {};
      for (const [name, field] of Object.entries(container)) {
        const stored = digits[name];
        if (typeof field === 'bigint') this.#bigints.add(field);
        if (typeof stored !== 'string') continue;
        if (typeof field !== 'number') digits[name] = undefined;
        else if (isRoundedFraction(stored)) this.#rounded.push({ key, stored });
      }
    }
    return allDigits.slice(1);
  }
}

/** Returns the objects and arrays of a parsed value, level by level. */
function containersOf(value: unknown): Digits[] {
  const containers = [value].filter(isContainer);
  for (const container of containers)
    for (const field of Object.values(container)) if (isContainer(field)) containers.push(field);
  return containers;
}

/** Spares most texts the slow scanner, including those with the long fractions that JavaScript writes. */
function hasFragileNumber({ text, hasManyDigits }: Read): boolean {
  // The brackets let the patterns find a value that is only a number.
  const enclosed = `[${text}]`;
  for (const pattern of hasManyDigits ? [LONG_NUMBERS, NUMBERS_WITH_EXPONENT] : [NUMBERS_WITH_EXPONENT])
    for (const [, number = ''] of enclosed.matchAll(pattern))
      if (isUnsafeInteger(number) || isRespelled(number)) return true;
  return false;
}

/**
 * Elements move when an array is sorted or shortened. If one spelling of a double has left its index, it may be the one
 * that is now at the index of another spelling, which must then not lend it its digits.
 */
function withoutDoubtfulElements(value: object, stored: unknown): Digits | undefined {
  if (!isContainer(stored)) return undefined;
  if (!Array.isArray(value) || !Array.isArray(stored)) return stored;
  const displaced = new Map<number, Set<string>>();
  for (const [index, digits] of stored.entries()) {
    if (typeof digits !== 'string' || Number(digits) === value[index]) continue;
    displaced.set(Number(digits), (displaced.get(Number(digits)) ?? new Set<string>()).add(digits));
  }
  if (displaced.size === 0) return stored;
  const isCertain = (digits: unknown) =>
    typeof digits !== 'string' || [...(displaced.get(Number(digits)) ?? [])].every((other) => other === digits);
  return Object.fromEntries([...stored.entries()].filter(([, digits]) => isCertain(digits)));
}

function isRoundedFraction(token: string): boolean {
  const [, mantissa] = /^-?(\d+(?=[.eE])[\d.]*)/.exec(token) ?? [];
  const digits = /[1-9](?:\d*[1-9])?/.exec(mantissa?.replace('.', '') ?? '')?.[0];
  if (digits === undefined) return false;
  return digits.length > DOUBLE_DIGITS_MAX || Number(token) === 0 || !Number.isFinite(Number(token));
}

function isRespelled(number: string): boolean {
  return `${Number(number)}` !== number;
}

function isContainer(value: unknown): value is Digits {
  return typeof value === 'object' && value !== null;
}
