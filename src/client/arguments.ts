import { type ConnectionOptions, createSecureContext } from 'node:tls';
import { isUint8Array } from 'node:util/types';
import { didYouMean, type ErrorCode, RaftkvError, shown } from '../base/errors.ts';
import type { SetOptions, UpdateOptions, WriteOptions } from './api.ts';
import type { NodeAddress } from './nodes/connection.ts';

/** What an option must be. */
interface Rule {
  /** As in "must be a whole number from 1". */
  readonly is: string;
  holds(value: unknown): boolean;
  readonly isRequired?: true;
}

/** A rule for each option that a function takes, so that none can be forgotten. */
export type Rules<Options> = { readonly [Name in keyof Required<Options>]: Rule };

const FLAGS_MAX = 2 ** 32 - 1;
export const KEY_BYTES_MAX = 250;
const DEFAULT_PORT = 11211;
const UINT64_MAX = 2n ** 64n - 1n;

export const TEXT: Rule = { is: 'text', holds: (value) => typeof value === 'string' };
export const OBJECT: Rule = { is: 'an object', holds: (value) => typeof value === 'object' && value !== null };
export const SIGNAL: Rule = { is: 'an AbortSignal', holds: (value) => value instanceof AbortSignal };
export const BOOLEAN: Rule = { is: 'true or false', holds: (value) => typeof value === 'boolean' };
export const NUMBER: Rule = { is: 'a number', holds: (value) => typeof value === 'number' };
export const MILLISECONDS: Rule = {
  is: 'a number of milliseconds above 0, or Infinity for no limit',
  holds: (value) => typeof value === 'number' && value > 0,
};
export const SECONDS: Rule = {
  is: 'a whole number from 1',
  holds: (value) => Number.isSafeInteger(value) && Number(value) >= 1,
};
const FLAGS: Rule = {
  is: `a whole number from 0 to ${FLAGS_MAX}`,
  holds: (value) => Number.isInteger(value) && Number(value) >= 0 && Number(value) <= FLAGS_MAX,
};

export function required(rule: Rule): Rule {
  return { ...rule, isRequired: true };
}

export const WRITE: Rules<WriteOptions> = { ttlSeconds: SECONDS, flags: FLAGS };
const SET: Rules<SetOptions> = { ...WRITE, keepTtl: BOOLEAN };
export const UPDATE: Rules<UpdateOptions> = {
  ttlSeconds: { is: 'a whole number from 1, or 0 for no TTL', holds: (value) => value === 0 || SECONDS.holds(value) },
  flags: FLAGS,
};

/** @throws RaftkvError REQUEST_INVALID */
export function checkSetOptions(options: SetOptions): void {
  checkOptions(options, SET);
  if (options.keepTtl && options.ttlSeconds !== undefined)
    throw new RaftkvError('REQUEST_INVALID', 'keepTtl cannot be combined with ttlSeconds', 'Pass only one of them.');
}

/** Checks the options of a call, as they may come from a program without types. @throws RaftkvError `code` */
export function checkOptions(
  options: object | undefined,
  rules: Readonly<Record<string, Rule>>,
  code: ErrorCode = 'REQUEST_INVALID',
): void {
  if (options !== undefined && (!OBJECT.holds(options) || Array.isArray(options)))
    throw new RaftkvError(code, `options are an object as in { ${Object.keys(rules)[0]}: … }, not ${shown(options)}`);
  for (const name in options) {
    if (!Object.hasOwn(rules, name))
      throw new RaftkvError(code, `the option ${shown(name)} is unknown${didYouMean(name, Object.keys(rules))}`);
  }
  for (const name in rules) {
    const rule = rules[name];
    const value: unknown = options === undefined ? undefined : Reflect.get(options, name);
    if (rule !== undefined && (value === undefined ? rule.isRequired : !rule.holds(value)))
      throw new RaftkvError(code, `${name} must be ${rule.is}, not ${shown(value)}`);
  }
}

/** @throws RaftkvError REQUEST_INVALID */
export function checkClient(client: unknown): void {
  if (typeof Object(client).getItem !== 'function')
    throw invalid(`the first argument must be what connect returned, not ${shown(client)}`);
}

/** @throws RaftkvError REQUEST_INVALID */
export function checkFunction(what: string, value: unknown): void {
  if (typeof value !== 'function') throw invalid(`${what} must be a function, not ${shown(value)}`);
}

/** Returns the key. @throws RaftkvError REQUEST_INVALID if it would not arrive as one word of a line */
export function checkKey(key: string): string {
  if (/[ \r\n]/.test(checkListedKey(key)))
    throw invalid(`a key is text without spaces or line breaks, not ${shown(key)}`);
  return key;
}

/**
 * Returns a key that some other client may have stored, or the beginning of such keys: any text. It travels in base64.
 * @throws RaftkvError REQUEST_INVALID
 */
export function checkListedKey(key: string): string {
  // A lone surrogate has no bytes in UTF-8, and would become another key.
  if (typeof key !== 'string' || key === '' || /\p{Surrogate}/u.test(key))
    throw invalid(`a key is text, not ${shown(key)}`);
  if (Buffer.byteLength(key) > KEY_BYTES_MAX) throw invalid(`a key has at most ${KEY_BYTES_MAX} bytes: ${shown(key)}`);
  return key;
}

/** The same; nothing stands for all keys. @throws RaftkvError REQUEST_INVALID */
export function checkPrefix(prefix: string): string {
  return prefix === '' ? '' : checkListedKey(prefix);
}

export function checkKeys(keys: Iterable<string>): string[] {
  if (typeof keys === 'string' || typeof Object(keys)[Symbol.iterator] !== 'function')
    throw invalid(`keys are a list of text, not ${shown(keys)}`);
  return [...new Set(keys)].map(checkKey);
}

export function checkUnique(unique: string): string {
  if (typeof unique !== 'string' || !/^[1-9]\d{0,19}$/.test(unique))
    throw invalid(`${shown(unique)} is not the \`unique\` of an item`);
  return unique;
}

export function toBytes(value: string | Uint8Array): Uint8Array {
  if (typeof value === 'string') return Buffer.from(value);
  if (isUint8Array(value)) return value;
  throw invalid(`a value is text or a Uint8Array, not ${shown(value)}; for JSON there is setJson`);
}

/** @throws RaftkvError REQUEST_INVALID if nothing of the value would be stored */
export function toJson(value: unknown): string {
  const type = Object(value).constructor?.name ?? 'Object';
  let why = `of type ${value === undefined ? 'undefined' : type}`;
  try {
    const text = JSON.stringify(value);
    // A promise that was not awaited, or a Map, becomes `{}`.
    if (text !== undefined && (text !== '{}' || type === 'Object')) return text;
  } catch (error) {
    why = error instanceof Error ? error.message : String(error);
  }
  throw invalid(`the value can't be stored as JSON: ${why}`);
}

/** Whether `by` counts up or down, and how much. */
export function stepOf(by: number | bigint): ['I' | 'D', bigint] {
  if (typeof by !== 'bigint' && !Number.isSafeInteger(by)) throw invalid(`a counter cannot change by ${shown(by)}`);
  const step = BigInt(by);
  const delta = step < 0n ? -step : step;
  if (delta > UINT64_MAX) throw invalid(`a counter has 64 bits, and cannot change by ${by}`);
  return [step < 0n ? 'D' : 'I', delta];
}

/** Checks the certificates and the key. @throws RaftkvError CONFIG_INVALID */
export function checkTls(tls: ConnectionOptions): void {
  try {
    if (tls.secureContext === undefined) createSecureContext(tls);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new RaftkvError('CONFIG_INVALID', `tls can't be used: ${why}`, 'Check ca, cert and key.', error);
  }
}

/** Reads `host`, `host:port`, `[IPv6]` or `[IPv6]:port`. @throws RaftkvError CONFIG_INVALID */
export function parseAddress(text: string): NodeAddress {
  const [, bracketed, plain, port = `${DEFAULT_PORT}`] =
    /^(?:\[([^\]]+)\]|([^:[\]\s]+))(?::(\d{1,5}))?$/.exec(typeof text === 'string' ? text : '') ?? [];
  const host = bracketed ?? plain;
  if (host !== undefined && Number(port) > 0 && Number(port) < 65_536) return { host, port: Number(port) };
  throw new RaftkvError('CONFIG_INVALID', `${shown(text)} is no address of a node`, 'Write it as in 10.0.0.1:11211.');
}

function invalid(what: string): RaftkvError {
  return new RaftkvError('REQUEST_INVALID', what);
}
