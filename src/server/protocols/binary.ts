import type { ResultCode } from '../../kv/operations/operations.ts';
import {
  AUTHENTICATION_ERROR,
  DONE,
  ITEM_NOT_STORED,
  KEY_EXISTS,
  NO_KEY,
  NO_MEMORY,
  NO_NUMBER,
  Opcode,
  opcodeTraits,
  type PacketId,
  permissionDenied,
  TOO_LARGE,
  temporaryFailure,
  writeItem,
  writeMissOf,
  writeNumber,
  writeResponse,
  writeStatPackets,
  writeWritten,
} from '../../memcached/binary-packets.ts';
import { BinaryParser } from '../../memcached/binary-parser.ts';
import { SaslParser } from '../../memcached/login.ts';
import { BAD_STATS_DETAIL, ERROR, OK, RESET, TOO_MANY_CONNECTIONS } from '../../memcached/replies.ts';
import { Command, specOf } from '../../requests/commands.ts';
import type { Output } from '../../requests/output.ts';
import { countWrite } from '../requests/counters.ts';
import {
  countGet,
  type FailureReplies,
  foundBy,
  type Protocol,
  type ReplyContext,
  recordFetch,
  type Status,
  unreachableStatus,
} from '../requests/protocol.ts';
import type { ProtocolData, Slot } from '../requests/slots.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import type { MemcachedOptions, StatsReply } from './memcached-stats.ts';
import { TEXT_FAILURES } from './text-replies.ts';

/** memcached's binary protocol. */

/** The header fields that a response echoes. The object is reused along with its slot. */
class RequestHeader implements PacketId, ProtocolData {
  readonly heldBytes = 0;
  opcode = 0;
  opaque = 0;
}

/** Failures have the same messages as in the text protocol. */
function asPackets(lines: FailureReplies): FailureReplies {
  const packets = Object.entries(lines).map(([failure, line]) => [failure, temporaryFailure(line)]);
  return Object.fromEntries(packets) as FailureReplies;
}

const FAILURES = { reads: asPackets(TEXT_FAILURES.reads), writes: asPackets(TEXT_FAILURES.writes) };

export function createBinaryProtocol({ limits, users, stats }: MemcachedOptions): Protocol {
  const parser = new BinaryParser(limits);
  return {
    parser,
    login: users && new SaslParser(parser, users),
    requestLogin: null,
    negotiate: () => null,
    capture(_command, _input, recycled) {
      const header = recycled instanceof RequestHeader ? recycled : new RequestHeader();
      header.opcode = parser.opcode;
      header.opaque = parser.opaque;
      return header;
    },
    subscriptionFormat: () => null,
    writeReply: (slot, context) => writeReply(slot, context, stats),
    encodeStatus,
    failures: FAILURES,
    tooManyConnections: TOO_MANY_CONNECTIONS,
    requestsPerTimeCheck: THRESHOLDS.memcachedRequestsPerTimeCheck,
  };
}

function encodeStatus(status: Status): Buffer {
  if (status === 'stopping') return FAILURES.reads.stopping;
  if (typeof status === 'object' && status.kind === 'denied') return permissionDenied(status.message);
  return status === 'flushDisabled' ? AUTHENTICATION_ERROR : unreachableStatus(status);
}

function writeReply(slot: Slot, context: ReplyContext, stats: MemcachedOptions['stats']): boolean {
  const header = slot.protocolData;
  if (!(header instanceof RequestHeader)) throw new Error('the slot does not hold a binary request');
  const shape = specOf(slot.command).reply;
  switch (shape) {
    case 'values':
      return writeRead(slot, header, context);
    case 'stats':
      writeStatsReply(context.output, header, stats(slot.subject));
      return true;
    case 'fixed':
      if (slot.reply === TOO_LARGE) context.counters.store_too_large++;
      writeResponse(context.output, header, slot.reply);
      return true;
    case 'status':
    case 'tooLarge':
    case 'metaStored':
    case 'metaDeleted':
    case 'metaNumber':
      writeResult(slot, header, context);
      return true;
    default:
      throw new Error(`the binary protocol has no reply of shape ${shape}`);
  }
}

function writeRead(slot: Slot, header: RequestHeader, context: ReplyContext): boolean {
  const { output, counters } = context;
  const item = foundBy(slot, context.replica);
  const returnsValue = header.opcode !== Opcode.touch;
  if (returnsValue && item !== null && !context.mayWriteValue(item.valueLength)) return false;
  countWrite(slot.command, item === null ? 'notFound' : 'value', counters);
  if (returnsValue) countGet(slot.key, item, context);
  if (item === null) {
    writeMiss(output, header, slot.key);
    return true;
  }
  writeItem(output, header, slot.key, item, opcodeTraits(header.opcode).showsKey, returnsValue);
  recordFetch(slot.key, item, context);
  return true;
}

function writeMiss(output: Output, header: RequestHeader, key: string): void {
  const { isQuiet, showsKey } = opcodeTraits(header.opcode);
  if (isQuiet) return;
  if (showsKey) writeMissOf(output, header, key);
  else writeResponse(output, header, NO_KEY);
}

/** `stats reset` and the like send only the final packet. As in memcached, `detail dump` is a single statistic. */
function writeStatsReply(output: Output, header: RequestHeader, reply: StatsReply): void {
  if (!Buffer.isBuffer(reply)) writeStatPackets(output, header, reply);
  else if (reply === ERROR || reply === BAD_STATS_DETAIL) writeResponse(output, header, NO_KEY);
  else if (reply === OK || reply === RESET) writeResponse(output, header, DONE);
  else writeStatPackets(output, header, [['detailed', reply.toString('latin1')]]);
}

function writeResult(slot: Slot, header: RequestHeader, { output, counters }: ReplyContext): void {
  const { command, code, cas } = slot;
  const { isMeta, reply } = specOf(command);
  const traits = opcodeTraits(header.opcode);
  // A request that was translated to a meta command counts as the command that the client sent.
  countWrite(isMeta ? traits.command : command, code, counters);
  const refusal = reply === 'tooLarge' ? TOO_LARGE : refusalOf(code, traits.command);
  if (refusal !== null) writeResponse(output, header, refusal);
  else if (traits.isQuiet) return;
  else if (code === 'number') writeNumber(output, header, slot.text, cas);
  else writeWritten(output, header, cas);
}

const REFUSALS: Readonly<Partial<Record<ResultCode, Buffer>>> = {
  exists: KEY_EXISTS,
  notFound: NO_KEY,
  nonNumeric: NO_NUMBER,
  tooLarge: TOO_LARGE,
  outOfMemory: NO_MEMORY,
};

/** Returns null for a success. */
function refusalOf(code: ResultCode, command: Command): Buffer | null {
  if (code !== 'notStored') return REFUSALS[code] ?? null;
  if (command === Command.add) return KEY_EXISTS;
  return command === Command.replace ? NO_KEY : ITEM_NOT_STORED;
}
