import { isUtf8 } from 'node:buffer';
import { previewValue } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { DEFAULT_MAX, isBound, NO_CREATE_EXPTIME, SUM_DOWN_FLAGS, SUM_UP_FLAGS } from '../kv/operations/bound.ts';
import {
  CommandList,
  fitsTransaction,
  TRANSACTION_COMMANDS_MAX,
  TRANSACTION_EXTRA_BYTES_MAX,
} from '../kv/operations/command-list.ts';
import { Op, WriteCommand } from '../kv/operations/operations.ts';
import { decodeKey } from '../memcached/meta-flags.ts';
import type { TransactionRequest } from '../requests/arguments.ts';
import { Command } from '../requests/commands.ts';
import { FLAGS_RULE, readFlags, readTimeToLive, readUint64, TTL_RULE, TTL_SECONDS_MAX } from './values.ts';

/** Parses the JSON body of `POST /transactions`, whose operations are those of the text protocol. */

type Field = 'value' | 'ttl' | 'cas' | 'by' | 'keepTtl' | 'flags' | 'min' | 'max';

interface OperationTraits {
  readonly op: Op;
  readonly command: Command;
  readonly requiredFields?: readonly Field[];
  readonly optionalFields?: readonly Field[];
  /** What the operation becomes with `keepTtl: true`. */
  readonly keepingTtl?: Pick<OperationTraits, 'op' | 'command'>;
  /** The exptime if there is no `ttl`. By default, the item never expires. */
  readonly defaultExptime?: number;
  /** The bound in a sum's direction, and what the sum becomes if it has that bound. */
  readonly bound?: { readonly field: 'min' | 'max'; readonly command: Command; readonly direction: number };
}

export const OPERATIONS: Readonly<Record<string, OperationTraits>> = {
  set: {
    op: Op.set,
    command: Command.set,
    requiredFields: ['value'],
    optionalFields: ['ttl', 'keepTtl', 'flags'],
    keepingTtl: { op: Op.putKeepTtl, command: Command.putKeepTtl },
  },
  add: { op: Op.add, command: Command.add, requiredFields: ['value'], optionalFields: ['ttl', 'flags'] },
  replace: { op: Op.replace, command: Command.replace, requiredFields: ['value'], optionalFields: ['ttl', 'flags'] },
  cas: {
    op: Op.cas,
    command: Command.cas,
    requiredFields: ['value', 'cas'],
    optionalFields: ['ttl', 'keepTtl', 'flags'],
    keepingTtl: { op: Op.casKeepTtl, command: Command.casKeepTtl },
  },
  delete: { op: Op.delete, command: Command.delete },
  incr: { op: Op.incr, command: Command.incr, optionalFields: ['by'] },
  decr: { op: Op.decr, command: Command.decr, optionalFields: ['by'] },
  touch: { op: Op.touch, command: Command.touch, requiredFields: ['ttl'] },
  check: { op: Op.check, command: Command.check, requiredFields: ['cas'] },
  sumup: {
    op: Op.sumUp,
    command: Command.sumUp,
    optionalFields: ['by', 'ttl', 'min', 'max'],
    bound: { field: 'max', command: Command.boundedSumUp, direction: SUM_UP_FLAGS },
  },
  sumdown: {
    op: Op.sumDown,
    command: Command.sumDown,
    optionalFields: ['by', 'ttl', 'min', 'max'],
    // A refund after a quota's window must not leave a counter that never expires.
    defaultExptime: NO_CREATE_EXPTIME,
    bound: { field: 'min', command: Command.boundedSumDown, direction: SUM_DOWN_FLAGS },
  },
};

/**
 * The limit for objects, arrays and commas. `JSON.parse` would block the node for 300 ms on a MiB of empty objects.
 * An operation made from a listed item has up to 9, and the rest is for fields next to `operations`.
 */
const JSON_STRUCTURAL_CHARACTERS_MAX = 11 * TRANSACTION_COMMANDS_MAX;
const OPERATIONS_LIMIT = `a transaction can have at most ${TRANSACTION_COMMANDS_MAX} operations`;
const BODY_RULE =
  'the body has only operations. Put requestId and cluster into the URL, and conditions and TTLs into the operations';
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const OPEN_BRACE = 0x7b;
const OPEN_BRACKET = 0x5b;

const scratchCommand = new WriteCommand();

/** Returns an error message if the body is not a valid transaction. */
export function readTransaction(
  body: Buffer,
  itemBytesMax: number,
  nowMs: number,
  query: ReadonlyMap<string, string> = new Map(),
): TransactionRequest | string {
  if (!isWithinStructureLimit(body)) return `the body has too many JSON elements: ${OPERATIONS_LIMIT}`;
  if (!isUtf8(body)) return 'the body is not valid UTF-8';
  let content: unknown;
  try {
    content = JSON.parse(body.toString());
  } catch {
    return 'the body is not valid JSON';
  }
  const operations: unknown = Object(content).operations;
  if (!Array.isArray(operations) || operations.length === 0) return 'the body must be {"operations": [ … ]}';
  if (operations.length > TRANSACTION_COMMANDS_MAX) return `the transaction is too large: ${OPERATIONS_LIMIT}`;
  const unknown = findUnknownField(Object(content), query);
  if (unknown !== undefined) return `the field ${previewValue(unknown)} is unknown: ${BODY_RULE}`;
  const list = new CommandList(0, body.length);
  const commands: Command[] = [];
  for (const operation of operations) {
    const fields: Readonly<Record<string, unknown>> = Object(operation);
    const traits = traitsOf(fields);
    const problem =
      traits === undefined
        ? `op must be one of ${Object.keys(OPERATIONS).join(', ')}`
        : fillScratchCommand(traits, adaptListedItem(traits, fields), nowMs);
    if (traits === undefined || problem !== null) return `operation ${commands.length + 1}: ${problem}`;
    if (!fitsTransaction(list, scratchCommand, itemBytesMax))
      return `the transaction is too large: its keys and values exceed limits.itemBytesMax by over ${TRANSACTION_EXTRA_BYTES_MAX} bytes`;
    list.add(scratchCommand);
    commands.push(traits.command);
  }
  return { kind: 'transaction', commands, encoded: list.bytes.subarray(0, list.length) };
}

/** A field next to `operations` must ask for nothing: it is empty, or repeats a parameter of the URL. */
function findUnknownField(
  body: Readonly<Record<string, unknown>>,
  query: ReadonlyMap<string, string>,
): string | undefined {
  return Object.keys(body).find(
    (name) => name !== 'operations' && !isEmpty(body[name]) && body[name] !== query.get(name),
  );
}

/** Serializers write these for a field that the program has not set. False is not empty, as in `"commit": false`. */
function isEmpty(value: unknown): boolean {
  return value === null || value === '' || (value instanceof Object && Object.keys(value).length === 0);
}

function traitsOf(fields: Readonly<Record<string, unknown>>): OperationTraits | undefined {
  const { op, keepTtl } = fields;
  const traits = typeof op === 'string' && Object.hasOwn(OPERATIONS, op) ? OPERATIONS[op] : undefined;
  if (traits?.bound && boundsOf(fields)[traits.bound.field] !== undefined)
    return { ...traits, op: Op.boundedSum, command: traits.bound.command };
  return traits !== undefined && keepTtl === true ? { ...traits, ...traits.keepingTtl } : traits;
}

/** A sum's bounds as text, with the same defaults as in the client library. */
function boundsOf({ min, max }: Readonly<Record<string, unknown>>): { readonly min?: string; readonly max?: string } {
  const hasMax = max !== undefined && max !== 'Infinity';
  if (min === undefined) return hasMax ? { max: toDecimalString(max) } : {};
  return { min: toDecimalString(min), max: hasMax ? toDecimalString(max) : `${DEFAULT_MAX}` };
}

/** Returns an error message, or null if the bounds are valid. */
function checkBounds(bounds: ReturnType<typeof boundsOf>): string | null {
  for (const [name, text] of Object.entries(bounds)) {
    const bytes = Buffer.from(text);
    if (!isBound(bytes, 0, bytes.length))
      return `${name} must be an unsigned 64-bit integer; send large values as strings, and omit it for no bound`;
  }
  const { min = 0, max = DEFAULT_MAX } = bounds;
  return BigInt(min) > BigInt(max) ? 'min must not be greater than max' : null;
}

/**
 * Lets a program build an operation from a listed item, as in `{...item, op: 'cas', value}`, by keeping only the
 * metadata that the operation can use. `size` identifies such an item. Elsewhere, a `ttl` of null is a mistake.
 */
function adaptListedItem(
  { requiredFields = [], optionalFields = [] }: OperationTraits,
  fields: Readonly<Record<string, unknown>>,
): Readonly<Record<string, unknown>> {
  if (!Number.isInteger(fields['size'])) return fields;
  const { size: _, ttl = null, flags, ...adapted }: Record<string, unknown> = fields;
  const usable = [...requiredFields, ...optionalFields];
  if (usable.includes('flags')) adapted['flags'] = flags;
  // Memcached clients can set longer TTLs than HTTP accepts.
  if (usable.includes('ttl') && ttl !== null && fields['keepTtl'] !== true)
    adapted['ttl'] = typeof ttl === 'number' ? Math.min(ttl, TTL_SECONDS_MAX) : ttl;
  return adapted;
}

/** Fills `scratchCommand`. Returns an error message, or null if the operation is valid. */
function fillScratchCommand(
  traits: OperationTraits,
  fields: Readonly<Record<string, unknown>>,
  nowMs: number,
): string | null {
  const { op, requiredFields = [], optionalFields = [], defaultExptime = 0 } = traits;
  const known = ['op', 'key', ...requiredFields, ...optionalFields];
  const unknown = Object.keys(fields).find((name) => !known.includes(name.replace(/^(key|value)Base64$/, '$1')));
  if (unknown !== undefined) return `${previewValue(unknown)} is not a field of this operation`;
  const illFormed = ['key', 'value'].find((name) => hasLoneSurrogate(fields[name]));
  if (illFormed !== undefined)
    return `${illFormed} is not valid Unicode, because it has half of a surrogate pair; send other bytes in ${illFormed}Base64`;
  const key = readTextOrBase64(fields, 'key');
  if (key === null || key.length === 0 || key.length > KEY_BYTES_MAX)
    return `key must be a string of 1 to ${KEY_BYTES_MAX} bytes`;
  const bounds = boundsOf(fields);
  const boundsProblem = checkBounds(bounds);
  if (boundsProblem !== null) return boundsProblem;
  const bound = op === Op.boundedSum ? traits.bound : undefined;
  const boundText = bound ? Buffer.from(bounds[bound.field] ?? '') : NO_BYTES;
  const value = requiredFields.includes('value') ? readTextOrBase64(fields, 'value') : boundText;
  if (value === null) return 'exactly one of value (a string) and valueBase64 (a base64 string) is required';
  const { keepTtl = false } = fields;
  if (typeof keepTtl !== 'boolean') return 'keepTtl must be true or false';
  if (keepTtl && fields['ttl'] !== undefined) return 'keepTtl cannot be combined with ttl';
  const omitsTtl = fields['ttl'] === undefined && !requiredFields.includes('ttl');
  const ttl = omitsTtl ? defaultExptime : readTimeToLive(toDecimalString(fields['ttl']), nowMs);
  if (ttl === null) return TTL_RULE;
  const flags = fields['flags'] === undefined ? 0 : readFlags(toDecimalString(fields['flags']));
  if (flags === null) return FLAGS_RULE;
  const name = requiredFields.includes('cas') ? 'cas' : 'by';
  // Only a missing field has a default. Null is how `JSON.stringify` writes NaN.
  const { cas, by = 1 } = fields;
  if (by === null) return 'by must be an unsigned 64-bit integer, not null; omit it to count by 1';
  const number = readUint64(toDecimalString(name === 'cas' ? cas : by));
  if (number === null) return `${name} must be an unsigned 64-bit integer; send large values as strings`;
  scratchCommand
    .begin(op, Buffer.concat([key, value]), 0, key.length)
    .setStorageFields(bound?.direction ?? flags, ttl, key.length, key.length + value.length);
  if (requiredFields.includes('cas') || optionalFields.includes('by')) scratchCommand.setArg(number.high, number.low);
  return null;
}

const NO_BYTES = Buffer.alloc(0);

/** Returns an empty string unless the value is a string or a safe integer. JSON parsing has rounded larger ones. */
function toDecimalString(value: unknown): string {
  if (typeof value === 'string') return value;
  return Number.isSafeInteger(value) ? `${value}` : '';
}

/** A JSON escape can spell a lone surrogate, but UTF-8 cannot: it would be stored as U+FFFD. */
function hasLoneSurrogate(text: unknown): boolean {
  return typeof text === 'string' && /\p{Surrogate}/u.test(text);
}

/** Reads `name` as text or `nameBase64` as base64. Returns null unless exactly one of them is present and valid. */
function readTextOrBase64(fields: Readonly<Record<string, unknown>>, name: string): Buffer | null {
  const text = fields[name];
  const encoded = fields[`${name}Base64`];
  if (typeof text === 'string' && encoded === undefined) return Buffer.from(text);
  return typeof encoded === 'string' && text === undefined ? decodeKey(encoded) : null;
}

function isWithinStructureLimit(body: Buffer): boolean {
  let signs = 0;
  for (let at = 0; at < body.length; at++) {
    const byte = body[at];
    if (byte === QUOTE) at = endOfJsonString(body, at);
    else if (byte === COMMA || byte === OPEN_BRACE || byte === OPEN_BRACKET) signs++;
    if (signs > JSON_STRUCTURAL_CHARACTERS_MAX) return false;
  }
  return true;
}

/** Returns the end of the JSON string that begins at `start`, or the end of the body. */
function endOfJsonString(body: Buffer, start: number): number {
  for (let at = body.indexOf(QUOTE, start + 1); at !== -1; at = body.indexOf(QUOTE, at + 1)) {
    let slashes = 0;
    while (body[at - 1 - slashes] === BACKSLASH) slashes++;
    if (slashes % 2 === 0) return at;
  }
  return body.length;
}
