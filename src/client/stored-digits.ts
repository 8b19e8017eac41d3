/**
 * Remembers how the numbers of JSON values were spelled, so that a read-modify-write keeps the digits of those that it
 * leaves alone.
 *
 * A double is recognized by its place, and never by its value alone: `99999999999999.99` and `99999999999999.98` are
 * one double. A place is a field of an object that was read, wherever that object has moved, or else the same path in
 * the same item. A `bigint` is recognized by its value, which is exact.
 */
import { fromJson, isUnsafeInteger, replaceTokens, type Spell } from './json.ts';

/** A double in a stored value. */
class Spelling {
  readonly digits: string;
  readonly double: number;

  constructor(digits: string) {
    this.digits = digits;
    this.double = Number(digits);
  }
}

/** An object or array. In a stored one, each double is a `Spelling`. */
type Container = Record<string, unknown>;

/** What is known about an object or array that is being written. */
interface Place {
  readonly stored: Container | undefined;
  /** Whether another spelling of this double may have moved to its path. */
  isDoubtful(spelling: Spelling): boolean;
}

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
  readonly #rootsByKey = new Map<string, Container>();
  readonly #storedByObject = new Map<object, Container>();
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
    const root: Place = { stored: this.#rootsByKey.get(key), isDoubtful: () => false };
    // An object may appear at several paths, but `JSON.stringify` finishes one before it enters the next.
    const places = new Map<object, Place>();
    return (holder, name, value) => {
      const place = places.get(holder) ?? root;
      const stored = place.stored?.[name];
      if (isContainer(value)) places.set(value, this.#placeOf(value, stored, place));
      // `value` is the result of `BigInt.prototype.toJSON`, if the application has defined that.
      const original: unknown = this.#bigints.size > 0 ? Reflect.get(holder, name) : undefined;
      if (typeof original === 'bigint' && this.#bigints.has(original)) return `${original}`;
      // Any other null may be what is left of a number that is out of range.
      if (stored === null && value === null) return 'null';
      return stored instanceof Spelling && isKept(stored, value) && !place.isDoubtful(stored)
        ? stored.digits
        : undefined;
    };
  }

  #placeOf(value: Container, storedAtPath: unknown, parent: Place): Place {
    const own = this.#storedByObject.get(value);
    const stored = own ?? (isContainer(storedAtPath) ? storedAtPath : undefined);
    const isDoubtful = own ? () => false : parent.isDoubtful;
    if (!Array.isArray(value) || !Array.isArray(stored)) return { stored, isDoubtful };
    // An index does not identify an element, because the array may have been sorted or shortened.
    const displaced = findDisplacedDigits(stored, value);
    const received = new Set(value.map((element) => this.#storedByObject.get(element)));
    return {
      // An element that is known to be elsewhere has no digits for the one that has taken its index.
      stored: Object.fromEntries([...stored.entries()].filter(([, element]) => !received.has(element))),
      isDoubtful(spelling) {
        const twins = displaced.get(spelling.double);
        return (twins !== undefined && (twins.size > 1 || !twins.has(spelling.digits))) || isDoubtful(spelling);
      },
    };
  }

  #search(): void {
    for (const read of this.#unsearched.splice(0)) {
      this.#rootsByKey.delete(read.key);
      const stored = hasFragileNumber(read) ? this.#parseWithSpellings(read) : [];
      // Also without digits, so that an object gets none from the one that it replaces.
      for (const [index, object] of read.received.entries()) this.#storedByObject.set(object, stored[index] ?? {});
    }
  }

  /** Returns the stored objects and arrays, in the order of `containersOf`. */
  #parseWithSpellings({ key, text }: Read): Container[] {
    const root = { '': fromJson(key, text) };
    this.#rootsByKey.set(key, root);
    this.#hasDigits = true;
    const quoted = replaceTokens(text, (token) => (/^[-\d]/.test(token) ? `"${token}"` : undefined));
    const allDigits = containersOf({ '': JSON.parse(quoted) });
    const containers = containersOf(root);
    for (const [index, container] of containers.entries()) {
      for (const [name, field] of Object.entries(container)) {
        if (typeof field === 'bigint') this.#bigints.add(field);
        if (typeof field !== 'number') continue;
        const digits = `${allDigits[index]?.[name]}`;
        container[name] = new Spelling(digits);
        if (isRoundedFraction(digits)) this.#rounded.push({ key, stored: digits });
      }
    }
    return containers.slice(1);
  }
}

/** Returns the objects and arrays of a parsed value, level by level. */
function containersOf(value: unknown): Container[] {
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

/** Returns the spellings of each double in the stored elements that are no longer at their index, or have changed. */
function findDisplacedDigits(stored: readonly unknown[], array: readonly unknown[]): Map<number, Set<string>> {
  const displaced = new Map<number, Set<string>>();
  for (const container of containersOf(stored.filter((element, index) => !isKept(element, array[index]))))
    for (const field of Object.values(container))
      if (field instanceof Spelling)
        displaced.set(field.double, (displaced.get(field.double) ?? new Set<string>()).add(field.digits));
  return displaced;
}

/** Whether `value` has everything that is stored. It may have further fields. */
function isKept(stored: unknown, value: unknown): boolean {
  if (stored instanceof Spelling) return Object.is(stored.double, value);
  if (!isContainer(stored)) return stored === value;
  return isContainer(value) && Object.entries(stored).every(([name, field]) => isKept(field, value[name]));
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

function isContainer(value: unknown): value is Container {
  return typeof value === 'object' && value !== null && !(value instanceof Spelling);
}
