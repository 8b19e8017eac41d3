import { Command } from '../requests/commands.ts';
import type { Output, ReplyItem } from '../requests/output.ts';
import type { Stat } from './items.ts';
import { PROTOCOL_VERSION } from './replies.ts';

/**
 * The packets of memcached's binary protocol. A request and a response have the same header, big-endian:
 *
 * ```
 *  0  u8  magic          0x80 for a request, 0x81 for a response
 *  1  u8  opcode
 *  2  u16 keyLength
 *  4  u8  extrasLength
 *  5  u8  data type      always 0
 *  6  u16 status         of a response; a request has the number of its vbucket, which has no meaning here
 *  8  u32 bodyLength     extras, key and value together
 * 12  u32 opaque         the response has that of its request
 * 16  u64 cas            a request that has one applies only to an item with this CAS value
 * 24  extras, key, value
 * ```
 */
export const PACKET_HEADER_BYTES = 24;
export const REQUEST_MAGIC = 0x80;
const RESPONSE_MAGIC = 0x81;

export const Opcode = {
  get: 0x00,
  set: 0x01,
  add: 0x02,
  replace: 0x03,
  delete: 0x04,
  increment: 0x05,
  decrement: 0x06,
  quit: 0x07,
  flush: 0x08,
  getQ: 0x09,
  noop: 0x0a,
  version: 0x0b,
  getK: 0x0c,
  getKQ: 0x0d,
  append: 0x0e,
  prepend: 0x0f,
  stat: 0x10,
  setQ: 0x11,
  addQ: 0x12,
  replaceQ: 0x13,
  deleteQ: 0x14,
  incrementQ: 0x15,
  decrementQ: 0x16,
  quitQ: 0x17,
  flushQ: 0x18,
  appendQ: 0x19,
  prependQ: 0x1a,
  verbosity: 0x1b,
  touch: 0x1c,
  getAndTouch: 0x1d,
  getAndTouchQ: 0x1e,
  saslList: 0x20,
  saslAuth: 0x21,
  saslStep: 0x22,
  getAndTouchK: 0x23,
  getAndTouchKQ: 0x24,
} as const;

/** The commands that have an opcode. */
type BinaryCommand = (typeof Command)[
  | 'get'
  | 'gat'
  | 'set'
  | 'add'
  | 'replace'
  | 'append'
  | 'prepend'
  | 'delete'
  | 'incr'
  | 'decr'
  | 'flushAll'
  | 'stats'
  | 'reply'
  | 'lastReply'
  | 'quit'];

export interface OpcodeTraits {
  /** The command, if the request has neither a CAS value nor an initial value. */
  readonly command: BinaryCommand;
  readonly extrasBytes: number;
  readonly hasKey: boolean;
  readonly hasValue: boolean;
  /** Whether routine responses are omitted: a miss for a get, and success for a write. */
  readonly isQuiet: boolean;
  /** Whether the response includes the key, even for a miss. */
  readonly showsKey: boolean;
}

const defineTraits = (command: BinaryCommand, extrasBytes: number, more: Partial<OpcodeTraits> = {}): OpcodeTraits => ({
  command,
  extrasBytes,
  hasKey: true,
  hasValue: false,
  isQuiet: false,
  showsKey: false,
  ...more,
});

/** The traits of every opcode that is not in the table, including the SASL ones after the login. */
export const UNKNOWN_OPCODE_TRAITS = defineTraits(Command.reply, 0, { hasKey: false });

/** By the name of the opcode, without the letters K and Q at its end. */
const TRAITS_BY_NAME: Readonly<Record<string, OpcodeTraits>> = {
  get: defineTraits(Command.get, 0),
  set: defineTraits(Command.set, 8, { hasValue: true }),
  add: defineTraits(Command.add, 8, { hasValue: true }),
  replace: defineTraits(Command.replace, 8, { hasValue: true }),
  append: defineTraits(Command.append, 0, { hasValue: true }),
  prepend: defineTraits(Command.prepend, 0, { hasValue: true }),
  delete: defineTraits(Command.delete, 0),
  increment: defineTraits(Command.incr, 20),
  decrement: defineTraits(Command.decr, 20),
  touch: defineTraits(Command.gat, 4),
  getAndTouch: defineTraits(Command.gat, 4),
  flush: defineTraits(Command.flushAll, 4, { hasKey: false }),
  noop: defineTraits(Command.reply, 0, { hasKey: false }),
  version: defineTraits(Command.reply, 0, { hasKey: false }),
  verbosity: defineTraits(Command.reply, 4, { hasKey: false }),
  stat: defineTraits(Command.stats, 0),
  quit: defineTraits(Command.lastReply, 0, { hasKey: false }),
};

const TRAITS_BY_OPCODE: OpcodeTraits[] = Array.from({ length: 256 }, () => UNKNOWN_OPCODE_TRAITS);
for (const [name, opcode] of Object.entries(Opcode)) {
  const loud = TRAITS_BY_NAME[name.replace(/K?Q?$/, '')];
  if (loud !== undefined)
    TRAITS_BY_OPCODE[opcode] = { ...loud, isQuiet: name.endsWith('Q'), showsKey: /KQ?$/.test(name) };
}
// A quiet quit gets no response.
TRAITS_BY_OPCODE[Opcode.quitQ] = defineTraits(Command.quit, 0, { hasKey: false, isQuiet: true });

export function opcodeTraits(opcode: number): OpcodeTraits {
  return TRAITS_BY_OPCODE[opcode] ?? UNKNOWN_OPCODE_TRAITS;
}

const Status = {
  ok: 0x00,
  notFound: 0x01,
  exists: 0x02,
  tooLarge: 0x03,
  invalid: 0x04,
  notStored: 0x05,
  nonNumeric: 0x06,
  authenticationError: 0x20,
  authenticationContinues: 0x21,
  unknownCommand: 0x81,
  outOfMemory: 0x82,
  /** From Couchbase's extension of the protocol; memcached has no temporary failures. */
  temporaryFailure: 0x86,
} as const;

/** A constant response: its status, two bytes, and its text. */
function response(status: number, text = ''): Buffer {
  return Buffer.from(String.fromCharCode(status >> 8, status & 0xff) + text, 'latin1');
}

export const OK_RESPONSE = response(Status.ok);
export const VERSION_TEXT = response(Status.ok, PROTOCOL_VERSION);
export const KEY_NOT_FOUND = response(Status.notFound, 'Not found');
export const KEY_EXISTS = response(Status.exists, 'Data exists for key.');
export const TOO_LARGE = response(Status.tooLarge, 'Too large.');
export const INVALID_ARGUMENTS = response(Status.invalid, 'Invalid arguments');
export const ITEM_NOT_STORED = response(Status.notStored, 'Not stored.');
export const NON_NUMERIC_VALUE = response(Status.nonNumeric, 'Non-numeric server-side value for incr or decr');
export const UNKNOWN_COMMAND = response(Status.unknownCommand, 'Unknown command');
export const NO_MEMORY = response(Status.outOfMemory, 'Out of memory');
export const SASL_MECHANISMS_RESPONSE = response(Status.ok, 'PLAIN');
export const AUTHENTICATED = response(Status.ok, 'Authenticated');
export const AUTHENTICATION_ERROR = response(Status.authenticationError, 'Auth failure.');
export const AUTHENTICATION_CONTINUES = response(Status.authenticationContinues);

/** Returns the response that says the same as a `SERVER_ERROR` line of the text protocol. */
export function temporaryFailure(line: Buffer): Buffer {
  return response(Status.temporaryFailure, line.toString('latin1').replace(/^SERVER_ERROR |\r\n$/g, ''));
}

export function permissionDenied(message: string): Buffer {
  return response(Status.authenticationError, Buffer.from(message).toString('latin1'));
}

export function quotaExceeded(message: string): Buffer {
  return response(Status.outOfMemory, message);
}

/** The fields that a response echoes from its request. */
export interface PacketId {
  readonly opcode: number;
  readonly opaque: number;
}

function writeHeader(
  output: Output,
  { opcode, opaque }: PacketId,
  status: number,
  extrasBytes: number,
  keyBytes: number,
  valueBytes: number,
  cas: number | bigint,
): void {
  output.writeUint32((RESPONSE_MAGIC << 24) | (opcode << 16) | keyBytes);
  output.writeUint32((extrasBytes << 24) | status);
  output.writeUint32(extrasBytes + keyBytes + valueBytes);
  output.writeUint32(opaque);
  output.writeUint64(cas);
}

/** Writes one of the constant responses; nothing for an empty buffer. */
export function writeResponse(output: Output, request: PacketId, response: Buffer): void {
  if (response.length === 0) return;
  writeHeader(output, request, response.readUInt16BE(0), 0, 0, response.length - 2, 0);
  if (response.length > 2) output.bytes(response.subarray(2));
}

/** Writes the response to a write that succeeded. */
export function writeMutationSuccess(output: Output, request: PacketId, cas: number | bigint): void {
  writeHeader(output, request, Status.ok, 0, 0, 0, cas);
}

/** @param digits a decimal number below 2^64 */
export function writeCounterResponse(output: Output, request: PacketId, digits: string, cas: number | bigint): void {
  writeHeader(output, request, Status.ok, 0, 0, 8, cas);
  const number = Number(digits);
  output.writeUint64(Number.isSafeInteger(number) ? number : BigInt(digits));
}

/** Writes an item, with its key and its value if they are asked for. */
export function writeItem(
  output: Output,
  request: PacketId,
  key: string,
  item: ReplyItem,
  showsKey: boolean,
  showsValue: boolean,
): void {
  const valueBytes = showsValue ? item.valueLength : 0;
  writeHeader(output, request, Status.ok, 4, showsKey ? key.length : 0, valueBytes, item.cas);
  output.writeUint32(item.flags);
  if (showsKey) output.latin1(key);
  if (showsValue) output.value(key, item);
}

/** Writes a miss whose body is the key instead of a message. */
export function writeMissWithKey(output: Output, request: PacketId, key: string): void {
  writeHeader(output, request, Status.notFound, 0, key.length, 0, 0);
  output.latin1(key);
}

/** Writes a packet for each statistic, and an empty one. */
export function writeStatPackets(output: Output, request: PacketId, stats: readonly Stat[]): void {
  for (const [name, value] of stats) {
    const text = String(value);
    writeHeader(output, request, Status.ok, 0, name.length, text.length, 0);
    output.latin1(name);
    output.latin1(text);
  }
  writeResponse(output, request, OK_RESPONSE);
}
