/**
 * Runtime validation of arguments and options, since JavaScript callers have no type checks. Unless stated otherwise,
 * each function throws a RaftkvError with the code REQUEST_INVALID.
 */
import { isPromise, isUint8Array } from 'node:util/types';
import { didYouMean, type ErrorCode, previewValue, RaftkvError } from '../base/errors.ts';
import type { CallOptions, IncrOptions, SetOptions, UpdateOptions, WriteOptions } from './api.ts';
import type { NodeAddress } from './nodes/connection.ts';

/** The constraint on one option. */
interface OptionRule {
  /** Completes the sentence "ttlSeconds must be …". */
  readonly expectation: string;
  accepts(value: unknown): boolean;
  readonly isRequired?: true;
  /** Whether the value may contain credentials, so that errors show only its type. */
  readonly isSecret?: true;
}

/** Requires a rule for every option, so that none goes unchecked. */
export type OptionRules<Options> = { readonly [Name in keyof Required<Options>]: OptionRule };

export type Rules = Readonly<Record<string, OptionRule>>;

const FLAGS_MAX = 2 ** 32 - 1;
export const KEY_BYTES_MAX = 250;
const PROTOCOL_SEPARATOR = /[ \r\n]/;
const DEFAULT_PORT = 11211;
export const UINT64_MAX = 2n ** 64n - 1n;

export const TEXT_RULE: OptionRule = { expectation: 'text', accepts: (value) => typeof value === 'string' };
export const OBJECT_RULE: OptionRule = {
  expectation: 'an object',
  accepts: (value) => typeof value === 'object' && value !== null,
};
export const SIGNAL_RULE: OptionRule = {
  expectation: 'an AbortSignal',
  accepts: (value) => value instanceof AbortSignal,
};
export const BOOLEAN_RULE: OptionRule = {
  expectation: 'true or false',
  accepts: (value) => typeof value === 'boolean',
};
export const NUMBER_RULE: OptionRule = { expectation: 'a number', accepts: (value) => typeof value === 'number' };
export const MILLISECONDS_RULE: OptionRule = {
  expectation: 'a number of milliseconds above 0, or Infinity for no limit',
  accepts: (value) => typeof value === 'number' && value > 0,
};
export const SECONDS_RULE: OptionRule = {
  expectation: 'a whole number from 1',
  accepts: (value) => Number.isSafeInteger(value) && Number(value) >= 1,
};
const FLAGS_RULE: OptionRule = {
  expectation: `a whole number from 0 to ${FLAGS_MAX}`,
  accepts: (value) => Number.isInteger(value) && Number(value) >= 0 && Number(value) <= FLAGS_MAX,
};
const BOUND_RULE: OptionRule = {
  expectation: 'a whole number from 0, or a bigint from 0 to 2^64 - 1',
  accepts: (value) =>
    typeof value === 'bigint' ? value >= 0n && value <= UINT64_MAX : Number.isSafeInteger(value) && Number(value) >= 0,
};
const MAX_RULE: OptionRule = {
  expectation: `${BOUND_RULE.expectation}, or Infinity for no limit`,
  accepts: (value) => value === Number.POSITIVE_INFINITY || BOUND_RULE.accepts(value),
};

export function asRequired(rule: OptionRule): OptionRule {
  return { ...rule, isRequired: true };
}

export function asSecret(rule: OptionRule): OptionRule {
  return { ...rule, isSecret: true };
}

export const WRITE_OPTION_RULES: OptionRules<WriteOptions> = { ttlSeconds: SECONDS_RULE, flags: FLAGS_RULE };
export const SET_OPTION_RULES: OptionRules<SetOptions> = { ...WRITE_OPTION_RULES, keepTtl: BOOLEAN_RULE };
export const INCR_OPTION_RULES: OptionRules<IncrOptions> = {
  ttlSeconds: SECONDS_RULE,
  min: BOUND_RULE,
  max: MAX_RULE,
};
export const CALL_OPTION_RULES: OptionRules<CallOptions> = { signal: SIGNAL_RULE };
export const UPDATE_OPTION_RULES: OptionRules<UpdateOptions> = {
  ttlSeconds: {
    expectation: 'a whole number from 1, or 0 for no TTL',
    accepts: (value) => value === 0 || SECONDS_RULE.accepts(value),
  },
  flags: FLAGS_RULE,
  ...CALL_OPTION_RULES,
};

export function checkSetOptions(options: SetOptions, rules = SET_OPTION_RULES): void {
  checkOptions(options, rules);
  if (options.keepTtl && options.ttlSeconds !== undefined)
    throw new RaftkvError('REQUEST_INVALID', 'keepTtl cannot be combined with ttlSeconds', 'Pass only one of them.');
}

/** @throws RaftkvError `code` if an option is unknown, missing or invalid */
export function checkOptions(options: unknown, rules: Rules, code: ErrorCode = 'REQUEST_INVALID'): void {
  if (options !== undefined && !isOptionsObject(options)) {
    const isSecret = Object.values(rules).some((rule) => rule.isSecret);
    const className = options instanceof Object && !Array.isArray(options) ? options.constructor.name : '';
    const actual = className ? `an instance of ${className}` : isSecret ? describeType(options) : previewValue(options);
    throw new RaftkvError(code, `options must be an object such as { ${Object.keys(rules)[0]}: … }, not ${actual}`);
  }
  for (const name in options) {
    if (!Object.hasOwn(rules, name)) throw new RaftkvError(code, describeUnknownOption(name, rules));
  }
  for (const name in rules) {
    const rule = rules[name];
    const value: unknown = options === undefined ? undefined : Reflect.get(options, name);
    if (rule === undefined || (value === undefined ? !rule.isRequired : rule.accepts(value))) continue;
    throw new RaftkvError(
      code,
      `${name} must be ${rule.expectation}, not ${rule.isSecret ? describeType(value) : previewValue(value)}`,
    );
  }
}

/**
 * False for arrays, and for dates, promises, signals and other built-in objects, whose content is not in properties.
 */
function isOptionsObject(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  if (value.constructor === Object || Object.prototype.toString.call(value) === '[object Object]') return true;
  // A module's namespace is a built-in object too, but has properties.
  return Object.keys(value).length > 0;
}

/** Compares the name, because under Jest an object literal may belong to another realm. */
export function isPlainObject(value: unknown): value is object {
  return isOptionsObject(value) && (value.constructor?.name ?? 'Object') === 'Object';
}

function describeUnknownOption(name: string, rules: Rules): string {
  const known = Object.keys(rules);
  const hint = didYouMean(name, known) || (known.length > 0 ? `; the valid options are ${known.join(', ')}` : '');
  return `the option ${previewValue(name)} is unknown${hint}`;
}

export function describeType(value: unknown): string {
  if (value === null || value === undefined) return `${value}`;
  if (typeof value === 'object') return Array.isArray(value) ? 'an array' : 'an object';
  return `a ${typeof value}`;
}

export function checkClient(client: unknown): void {
  // The argument may be a connection URL or options with a password.
  if (typeof Object(client).getItem !== 'function')
    throw invalidRequestError(`the first argument must be what connect returned, not ${describeType(client)}`);
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw invalidRequestError(`${name} must be a function, not ${previewValue(value)}`);
}

/** The text protocol separates keys by spaces and commands by line breaks. */
export function needsBase64(key: string): boolean {
  return PROTOCOL_SEPARATOR.test(key);
}

/** Returns the key as it is stored. For writes and transactions, which cannot send a key in base64. */
export function checkKey(key: string, keyPrefix = ''): string {
  const stored = checkListedKey(key, keyPrefix);
  if (needsBase64(key)) throw new InvalidKeyError(`a key must not contain spaces or line breaks: ${previewValue(key)}`);
  return stored;
}

/** Like `checkKey`, but allows any text. For listings, reads and deletes, since other clients may store such keys. */
export function checkListedKey(key: string, keyPrefix = ''): string {
  // A lone surrogate cannot be encoded in UTF-8, and would turn into a different key.
  if (typeof key !== 'string' || key === '' || /\p{Surrogate}/u.test(key))
    throw new InvalidKeyError(`a key must be non-empty, well-formed text, not ${previewValue(key)}`);
  const stored = keyPrefix + key;
  if (Buffer.byteLength(stored) > KEY_BYTES_MAX)
    throw new InvalidKeyError(
      `a key must have at most ${KEY_BYTES_MAX} bytes${keyPrefix && ', including keyPrefix'}: ${previewValue(key)}`,
    );
  return stored;
}

/** Like `checkListedKey`, but also allows the empty prefix, which matches all keys. */
export function checkPrefix(prefix: string, keyPrefix: string): string {
  return prefix === '' ? keyPrefix : checkListedKey(prefix, keyPrefix);
}

/** Like `checkListedKey` for each key, without duplicates. */
export function checkKeys(keys: Iterable<string>, keyPrefix: string): string[] {
  if (typeof keys === 'string' || typeof Object(keys)[Symbol.iterator] !== 'function')
    throw invalidRequestError(`keys must be a list of strings, not ${previewValue(keys)}`);
  return [...new Set(keys)].map((key) => checkListedKey(key, keyPrefix));
}

export function checkCasValue(unique: string): string {
  if (typeof unique !== 'string' || !/^[1-9]\d{0,19}$/.test(unique))
    throw invalidRequestError(`${previewValue(unique)} is not the \`unique\` of an item`);
  return unique;
}

export function toBytes(value: string | Uint8Array): Uint8Array {
  if (typeof value === 'string') return Buffer.from(value);
  if (isUint8Array(value)) return value;
  // Suggesting `setJson` would turn an `add` or `cas` into an unconditional write.
  throw invalidRequestError(
    `a value must be text or a Uint8Array, not ${previewValue(value)}; use stringifyJson for JSON`,
  );
}

/** Returns what the function of `update` or `updateJson` has returned. */
export function checkChangeResult<Result>(result: Result): Result {
  if (result === undefined)
    throw new RaftkvError(
      'REQUEST_INVALID',
      'the function returned nothing',
      'Return the new value, or null to delete the item.',
    );
  if (isPromise(result))
    throw new RaftkvError(
      'REQUEST_INVALID',
      'the function returned a promise',
      'Remove async, or use transact, which awaits its function.',
    );
  return result;
}

/** Returns the signed amount of an `incr`. */
export function checkDelta(by: number | bigint): bigint {
  if (typeof by !== 'bigint' && !Number.isSafeInteger(by))
    throw invalidRequestError(`a counter cannot change by ${previewValue(by)}`);
  if (by > UINT64_MAX || -by > UINT64_MAX)
    throw invalidRequestError(`a counter has 64 bits, and cannot change by ${by}`);
  return BigInt(by);
}

/** Parses `host`, `host:port`, `[IPv6]` or `[IPv6]:port`. @throws RaftkvError CONFIG_INVALID */
export function parseAddress(text: string): NodeAddress {
  const [, bracketed, plain, port = `${DEFAULT_PORT}`] =
    /^(?:\[([^\]]+)\]|([^:[\]\s@]+))(?::(\d{1,5}))?$/.exec(typeof text === 'string' ? text : '') ?? [];
  const host = bracketed ?? plain;
  if (host !== undefined && Number(port) > 0 && Number(port) < 65_536) return { host, port: Number(port) };
  // A URL that was passed as an address may contain a password.
  const actual = typeof text === 'string' ? previewValue(text.replace(/^.*@|\/\/.*/s, '…')) : describeType(text);
  throw new RaftkvError('CONFIG_INVALID', `${actual} is not a node address`, 'Use host:port, as in 10.0.0.1:11211.');
}

function invalidRequestError(message: string): RaftkvError {
  return new RaftkvError('REQUEST_INVALID', message);
}

export class InvalidKeyError extends RaftkvError {
  constructor(message: string) {
    super('REQUEST_INVALID', message, "To use any text in a key, import keyPart from raftkv: 'user:' + keyPart(name).");
  }
}
