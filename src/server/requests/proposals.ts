import { KEY_BYTES_MAX } from '../../kv/operations/batch.ts';
import { SUM_DOWN_FLAGS, SUM_UP_FLAGS } from '../../kv/operations/bound.ts';
import { Op, opTraits, WriteCommand } from '../../kv/operations/operations.ts';
import type { Replica } from '../../replica/replica.ts';
import { LISTED_KEY_BYTES, type TransactionRequest } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import { copyMetaArgumentsToSlot, proposeMeta, proposeMetaRead } from './meta-proposals.ts';
import type { Slot } from './slots.ts';

export type Proposer = Pick<Replica, 'propose'>;

/** Reused, so that a request allocates no object. */
const scratchCommand = new WriteCommand();

/** Proposes the admitted write that the parser holds. Its ranges refer to `input`. */
export function propose(slot: Slot, parser: Request, input: Buffer, replica: Proposer): void {
  const { op, isMeta, reply } = commandSpecOf(slot.command);
  if (op === null) throw new Error(`command ${slot.command} has no operation to propose`);
  if (isMeta) {
    proposeMeta(slot, op, parser, input, replica);
  } else if (reply === 'values' || reply === 'valuesWithCas') {
    copyArguments(slot, parser, input);
    proposeFetches(slot, op, opTraits(op).hasExptime ? parser.exptimeSeconds : 0, replica);
  } else {
    slot.startProposal();
    replica.propose(buildWriteCommand(op, parser, input), slot);
  }
}

/** Proposes a transaction as one write, whose value is the encoded commands. */
export function proposeTransaction(slot: Slot, { commands, encoded }: TransactionRequest, replica: Proposer): void {
  slot.argument = { kind: 'proposedTransaction', commands };
  slot.startProposal();
  scratchCommand.begin(Op.transaction, encoded, 0, 0).setStorageFields(0, 0, 0, encoded.length);
  replica.propose(scratchCommand.setArg(0, commands.length), slot);
}

/** Returns the classic write that the parser holds. The object is valid until the next call. */
export function buildWriteCommand(op: Op, parser: Request, input: Buffer): WriteCommand {
  const { hasKey, storesValue, hasExptime } = opTraits(op);
  scratchCommand.begin(op, input, hasKey ? parser.keyStart : 0, hasKey ? parser.keyEnd : 0);
  if (storesValue)
    scratchCommand.setStorageFields(parser.flags, parser.exptimeSeconds, parser.valueStart, parser.valueEnd);
  else if (op === Op.guard) scratchCommand.setStorageFields(0, 0, parser.valueStart, parser.valueEnd);
  else if (op === Op.boundedSum) {
    const direction = parser.command === Command.boundedSumDown ? SUM_DOWN_FLAGS : SUM_UP_FLAGS;
    scratchCommand.setStorageFields(direction, parser.exptimeSeconds, parser.valueStart, parser.valueEnd);
  } else if (hasExptime) scratchCommand.exptimeSeconds = parser.exptimeSeconds;
  return scratchCommand.setArg(parser.argHigh, parser.argLow);
}

const keyScratchBuffer = Buffer.alloc(KEY_BYTES_MAX);

/** Proposes one operation per key of the slot, which collects the items that they find. */
function proposeFetches(slot: Slot, op: Op, exptimeSeconds: number, replica: Proposer): void {
  const keys = slot.keys?.newIterator() ?? null;
  slot.found = [];
  slot.updatesAccessTime = true;
  do {
    const key = keys === null ? slot.key : keys.next();
    slot.reserveValueBytes(key);
    slot.startProposal();
    // For a short string, a loop is faster than a call into native code.
    for (let i = 0; i < key.length; i++) keyScratchBuffer[i] = key.charCodeAt(i);
    scratchCommand.begin(op, keyScratchBuffer, 0, key.length);
    scratchCommand.exptimeSeconds = exptimeSeconds;
    replica.propose(scratchCommand, slot);
  } while (keys !== null && !keys.isAtEnd);
}

/**
 * Proposes a pending read, so that a write after it need not wait: both then take effect in log order. Returns false if
 * the read has to be executed first.
 */
export function proposeRead(slot: Slot, replica: Proposer): boolean {
  const { op, isMeta } = commandSpecOf(slot.command);
  if (op === null) return false;
  if (isMeta) {
    proposeMetaRead(slot, replica);
    return true;
  }
  if (slot.keys !== null && slot.keys.bytes.length > THRESHOLDS.proposedKeyListBytesMax) return false;
  proposeFetches(slot, op, 0, replica);
  return true;
}

/** Copies the arguments of a read into its slot, because the input buffer will be reused. */
export function copyArguments(slot: Slot, parser: Request, input: Buffer): void {
  const { keys, isMeta } = commandSpecOf(slot.command);
  switch (keys) {
    case 'many':
      if (parser.hasMoreKeys) {
        const list = parser.keyList(input);
        slot.keys = list;
        // The keys may retain a buffer of up to twice their length.
        slot.chargeMemory(2 * list.bytes.length);
      } else slot.key = parser.key(input);
      return;
    case 'one':
      if (isMeta) copyMetaArgumentsToSlot(slot, parser, input);
      else slot.key = parser.key(input);
      return;
    case 'prefix':
    case 'all':
      slot.argument = parser.argument;
      if (slot.argument?.kind === 'listing')
        slot.chargeMemory(LISTED_KEY_BYTES * (slot.argument.namedKeys?.length ?? 0));
      return;
    case 'nested':
    case 'none':
      return;
    default:
      keys satisfies never;
  }
}
