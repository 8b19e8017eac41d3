import type { ResultCode } from '../../kv/operations/operations.ts';
import {
  AUTHENTICATION_ERROR,
  ITEM_NOT_STORED,
  KEY_EXISTS,
  KEY_NOT_FOUND,
  NO_MEMORY,
  NON_NUMERIC_VALUE,
  OK_RESPONSE,
  Opcode,
  opcodeTraits,
  type PacketId,
  permissionDenied,
  quotaExceeded,
  TOO_LARGE,
  temporaryFailure,
  writeCounterResponse,
  writeItem,
  writeMissWithKey,
  writeMutationSuccess,
  writeResponse,
  writeStatPackets,
} from '../../memcached/binary-packets.ts';
import { BinaryParser } from '../../memcached/binary-parser.ts';
import { SaslParser } from '../../memcached/login.ts';
import { BAD_STATS_DETAIL, ERROR, OK, RESET, TOO_MANY_CONNECTIONS } from '../../memcached/replies.ts';
import { argumentOf } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import type { Output } from '../../requests/output.ts';
import { itemReadBySlot, recordFetch, recordTouch } from '../requests/fetches.ts';
import {
  type ConnectionReplyStatus,
  type FailureReplies,
  type Protocol,
  type ReplyContext,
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
function toBinaryFailureReplies(lines: FailureReplies): FailureReplies {
  const packets = Object.entries(lines).map(([failure, line]) => [failure, temporaryFailure(line)]);
  return Object.fromEntries(packets) as FailureReplies;
}

const FAILURE_REPLIES = {
  reads: toBinaryFailureReplies(TEXT_FAILURES.reads),
  writes: toBinaryFailureReplies(TEXT_FAILURES.writes),
};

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
    failures: FAILURE_REPLIES,
    tooManyConnections: TOO_MANY_CONNECTIONS,
    requestsPerTimeCheck: THRESHOLDS.memcachedRequestsPerTimeCheck,
  };
}

function encodeStatus(status: ConnectionReplyStatus): Buffer {
  if (status === 'tooManyConnections') return temporaryFailure(Buffer.from('too many open connections'));
  if (typeof status === 'object' && status.kind === 'userAtLimit') return temporaryFailure(Buffer.from(status.message));
  if (status === 'stopping') return FAILURE_REPLIES.reads.stopping;
  if (typeof status === 'object' && status.kind === 'denied') return permissionDenied(status.message);
  if (typeof status === 'object' && status.kind === 'quotaExceeded') return quotaExceeded(status.message);
  return status === 'flushDisabled' ? AUTHENTICATION_ERROR : unreachableStatus(status);
}

function writeReply(slot: Slot, context: ReplyContext, stats: MemcachedOptions['stats']): boolean {
  const header = slot.protocolData;
  if (!(header instanceof RequestHeader)) throw new Error('the slot does not hold a binary request');
  const shape = commandSpecOf(slot.command).reply;
  switch (shape) {
    case 'values':
      return writeReadReply(slot, header, context);
    case 'stats':
      writeStatsReply(context.output, header, stats(argumentOf(slot, 'stats').subject, slot.user));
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
    case 'valuesWithCas':
    case 'metaItem':
    case 'metaTooLarge':
    case 'metaDebug':
    case 'page':
    case 'subscription':
    case 'sync':
    case 'keyDump':
    case 'mgDump':
    case 'sizeDump':
    case 'transaction':
    case 'none':
      throw new Error(`the binary protocol has no reply of shape ${shape}`);
  }
}

function writeReadReply(slot: Slot, header: RequestHeader, context: ReplyContext): boolean {
  const { output } = context;
  const item = itemReadBySlot(slot, context);
  const returnsValue = header.opcode !== Opcode.touch;
  if (returnsValue && item !== null && !context.continueOrYieldBeforeValue(item.valueLength)) return false;
  if (item === null) writeMiss(output, header, slot.key);
  else writeItem(output, header, slot.key, item, opcodeTraits(header.opcode).showsKey, returnsValue);
  if (returnsValue) recordFetch(slot, slot.key, item, context);
  else recordTouch(slot.key, item, context);
  return true;
}

function writeMiss(output: Output, header: RequestHeader, key: string): void {
  const { isQuiet, showsKey } = opcodeTraits(header.opcode);
  if (isQuiet) return;
  if (showsKey) writeMissWithKey(output, header, key);
  else writeResponse(output, header, KEY_NOT_FOUND);
}

/** `stats reset` and the like send only the final packet. As in memcached, `detail dump` is a single statistic. */
function writeStatsReply(output: Output, header: RequestHeader, reply: StatsReply): void {
  if (!Buffer.isBuffer(reply)) writeStatPackets(output, header, reply);
  else if (reply === ERROR || reply === BAD_STATS_DETAIL) writeResponse(output, header, KEY_NOT_FOUND);
  else if (reply === OK || reply === RESET) writeResponse(output, header, OK_RESPONSE);
  else writeStatPackets(output, header, [['detailed', reply.toString('latin1')]]);
}

function writeResult(slot: Slot, header: RequestHeader, { output }: ReplyContext): void {
  const { command, code, cas } = slot;
  const { reply } = commandSpecOf(command);
  const traits = opcodeTraits(header.opcode);
  const refusal = reply === 'tooLarge' ? TOO_LARGE : rejectionReplyOf(code, traits.command);
  if (refusal !== null) writeResponse(output, header, refusal);
  else if (traits.isQuiet) return;
  else if (code === 'number') writeCounterResponse(output, header, slot.text, cas);
  else writeMutationSuccess(output, header, cas);
}

const REJECTIONS_BY_RESULT: Readonly<Partial<Record<ResultCode, Buffer>>> = {
  exists: KEY_EXISTS,
  notFound: KEY_NOT_FOUND,
  nonNumeric: NON_NUMERIC_VALUE,
  tooLarge: TOO_LARGE,
  outOfMemory: NO_MEMORY,
};

/** Returns null for a success. */
function rejectionReplyOf(code: ResultCode, command: Command): Buffer | null {
  if (code !== 'notStored') return REJECTIONS_BY_RESULT[code] ?? null;
  if (command === Command.add) return KEY_EXISTS;
  return command === Command.replace ? KEY_NOT_FOUND : ITEM_NOT_STORED;
}
