import type { ResultCode } from '../../kv/operations/operations.ts';
import {
  DONE,
  ITEM_NOT_STORED,
  KEY_EXISTS,
  NO_KEY,
  NO_MEMORY,
  NO_NUMBER,
  Opcode,
  type OpcodeTraits,
  opcodeTraits,
  TOO_LARGE,
  writeItem,
  writeMissOf,
  writeNumber,
  writeResponse,
  writeStatPackets,
  writeWritten,
} from '../../memcached/binary-packets.ts';
import { BAD_STATS_DETAIL, ERROR, OK, RESET } from '../../memcached/replies.ts';
import { Command, specOf } from '../../requests/commands.ts';
import { type AnswerContext, countGet, foundBy, recordFetch, type Slot } from './slots.ts';
import { countWrite } from './write-results.ts';

/**
 * Writes the response of the binary protocol to an answered slot, and counts it. False if it has to wait for its turn.
 */
export function writeBinaryAnswer(slot: Slot, context: AnswerContext): boolean {
  const traits = opcodeTraits(slot.opcode);
  const shape = specOf(slot.command).reply;
  switch (shape) {
    case 'values':
      return writeRead(slot, traits, context);
    case 'stats':
      writeStatsReply(slot, context);
      return true;
    case 'fixed':
      if (slot.reply === TOO_LARGE) context.counters.store_too_large++;
      writeResponse(context.output, slot, slot.reply);
      return true;
    case 'status':
    case 'tooLarge':
    case 'metaStored':
    case 'metaDeleted':
    case 'metaNumber':
      writeResult(slot, traits, context);
      return true;
    default:
      throw new Error(`the binary protocol has no reply of shape ${shape}`);
  }
}

function writeRead(slot: Slot, traits: OpcodeTraits, context: AnswerContext): boolean {
  const { output, counters } = context;
  const item = foundBy(slot, context.replica);
  const isShown = slot.opcode !== Opcode.touch;
  if (isShown && item !== null && !context.mayWriteValue(item.valueLength)) return false;
  countWrite(slot.command, item === null ? 'notFound' : 'value', counters);
  if (isShown) countGet(slot.key, item, context);
  if (item === null) {
    writeMiss(slot, traits, context);
    return true;
  }
  writeItem(output, slot, item, traits.showsKey, isShown);
  recordFetch(slot.key, item, context);
  return true;
}

function writeMiss(slot: Slot, traits: OpcodeTraits, { output }: AnswerContext): void {
  if (traits.isQuiet) return;
  if (traits.showsKey) writeMissOf(output, slot, slot.key);
  else writeResponse(output, slot, NO_KEY);
}

/** `stats reset` and the like have no statistics, only the end. As in memcached, `detail dump` is one of them. */
function writeStatsReply(slot: Slot, context: AnswerContext): void {
  const reply = context.stats(slot.text);
  if (!Buffer.isBuffer(reply)) writeStatPackets(context.output, slot, reply);
  else if (reply === ERROR || reply === BAD_STATS_DETAIL) writeResponse(context.output, slot, NO_KEY);
  else if (reply === OK || reply === RESET) writeResponse(context.output, slot, DONE);
  else writeStatPackets(context.output, slot, [['detailed', reply.toString('latin1')]]);
}

function writeResult(slot: Slot, traits: OpcodeTraits, { output, counters }: AnswerContext): void {
  const { command, code, cas } = slot;
  const { isMeta, reply } = specOf(command);
  // A meta command counts as what the client asked for.
  countWrite(isMeta ? traits.command : command, code, counters);
  const refusal = reply === 'tooLarge' ? TOO_LARGE : refusalOf(code, traits.command);
  if (refusal !== null) writeResponse(output, slot, refusal);
  else if (traits.isQuiet) return;
  else if (code === 'number') writeNumber(output, slot, slot.text, cas);
  else writeWritten(output, slot, cas);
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
