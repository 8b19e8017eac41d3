/**
 * Remembers how the numbers of JSON values were spelled, so that a read-modify-write keeps the digits of those that it
 * leaves alone.
 *
 * A double is recognized by its place, and never by its value alone: `99999999999999.99` and `99999999999999.98` are
 * one double. A place is a field of an object that was read, wherever that object has moved, or else the same path in
 * the same item. A `bigint` is recognized by its value, which is exact.
 */
import { isUnsafeInteger, replaceTokens, type Spell } from './json.ts';

/** Has the shape of a stored object or array, with the digits of each double in its place, and no other strings. */
type Digits = Record<string, unknown>;

/**
 * Capture the numbers that writing could spell differently: those with many digits, and those with an exponent, such
 * as `1e17`, which would become an integer. The class is repeated, because V8 is slow at `\d{16}`.
 */
const FRAGILE_NUMBERS = [
  new RegExp(`[-:,[ \\t\\r\\n](${'[\\d.]'.repeat(16)}[\\d.eE+-]*)`, 'g'),
  /[eE][+-]?\d+(?=\s*[,\]}])(?<=[-:,[\s]([\d.]+[eE][+-]?\d+))/g,
];

export class StoredDigits {
  readonly #bigints = new Set<bigint>();
  /** Each item's value is the field `''` of its root, as it is for the replacer of `JSON.stringify`. */
  readonly #rootsByKey = new Map<string, Digits>();
  readonly #digitsByObject = new Map<object, Digits>();
  #hasDigits = false;

  /**
   * Call this before the application can change `value`, which is the parsed `text`. Returns the stored digits of the
   * doubles that `JSON.stringify` would spell differently.
   */
  remember(key: string, text: string, value: unknown): string[] {
    this.#rootsByKey.delete(key);
    if (!hasFragileNumber(text)) {
      // If it is written to another key, it must not get the digits of the value that it replaces.
      if (isContainer(value)) this.#digitsByObject.set(value, {});
      return [];
    }
    this.#hasDigits = true;
    const root = { '': JSON.parse(replaceTokens(text, (token) => (/^[-\d]/.test(token) ? `"${token}"` : undefined))) };
    this.#rootsByKey.set(key, root);
    const respelled: string[] = [];
    const containers: [object, Digits][] = [[{ '': value }, root]];
    for (const [container, digits] of containers) {
      this.#digitsByObject.set(container, digits);
      for (const [name, field] of Object.entries(container)) {
        const stored = digits[name];
        if (isContainer(stored)) containers.push([field, stored]);
        else if (typeof field !== 'number') digits[name] = undefined;
        else if (isRespelled(`${stored}`)) respelled.push(`${stored}`);
        if (typeof field === 'bigint') this.#bigints.add(field);
      }
    }
    return respelled;
  }

  /** Returns the speller for one write of `key`, or undefined if no value that was read needs one. */
  createSpeller(key: string): Spell | undefined {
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
}

/** Spares most texts the slow scanner, including those with the long fractions that JavaScript writes. */
function hasFragileNumber(text: string): boolean {
  // The brackets let the patterns find a value that is only a number.
  const enclosed = `[${text}]`;
  for (const pattern of FRAGILE_NUMBERS)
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

function isRespelled(number: string): boolean {
  return `${Number(number)}` !== number;
}

function isContainer(value: unknown): value is Digits {
  return typeof value === 'object' && value !== null;
}
