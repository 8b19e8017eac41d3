import {
  META_BLOCK_BYTES,
  MetaBlock,
  MetaFlag,
  MetaMode,
  RECACHE_WON_FLAG,
  STALE_FLAG,
} from '../../kv/operations/meta.ts';
import { isMetaOp, Op, WriteCommand } from '../../kv/operations/operations.ts';
import type { Replica } from '../../replica/replica.ts';
import { Command } from '../../requests/commands.ts';
import type { MetaFlags } from '../../requests/meta-flags.ts';
import type { Request } from '../../requests/request.ts';
import { freshNowMs } from './fetches.ts';
import type { ReplyContext } from './protocol.ts';
import type { Slot } from './slots.ts';

/** The initial size of the buffer in which a proposal is assembled: meta block, value and key. */
const SCRATCH_BYTES_INITIAL = 4096;
/** A scratch buffer that has grown beyond this size is released after use. */
const SCRATCH_BYTES_KEPT_MAX = 1024 * 1024;
let scratchBuffer = Buffer.allocUnsafeSlow(SCRATCH_BYTES_INITIAL);
const scratchMetaBlock = new MetaBlock();
const NO_BYTES = Buffer.alloc(0);
/** Reused for every request. */
const scratchCommand = new WriteCommand();

const META_MODES_BY_LETTER: Readonly<Record<string, MetaMode>> = {
  S: MetaMode.set,
  E: MetaMode.add,
  R: MetaMode.replace,
  A: MetaMode.append,
  P: MetaMode.prepend,
};
const CLASSIC_OPS: Readonly<Record<MetaMode, Op>> = [Op.set, Op.add, Op.replace, Op.append, Op.prepend];

/** Copies the key and flags of a meta command into its slot, because the input buffer will be reused. */
export function copyMetaArgumentsToSlot(slot: Slot, parser: Request, input: Buffer): void {
  slot.key = parser.key(input);
  slot.argument = parser.meta.copy();
}

/** Proposes the meta write that the parser holds. */
export function proposeMeta(
  slot: Slot,
  op: Op,
  parser: Request,
  input: Buffer,
  replica: Pick<Replica, 'propose'>,
): void {
  copyMetaArgumentsToSlot(slot, parser, input);
  slot.startProposal();
  const { meta, command } = parser;
  const keySource = parser.decodedKey ?? input;
  if (!isMetaOp(op)) {
    replica.propose(scratchCommand.begin(op, keySource, parser.keyStart, parser.keyEnd), slot);
    return;
  }
  if (hasClassicEquivalent(parser)) {
    proposeClassic(slot, parser, input, replica);
    return;
  }
  slot.found = [];
  slot.reserveValueBytes(slot.key);
  slot.updatesAccessTime = command === Command.metaTouch && !meta.has('u');
  fillMetaBlock(meta, command);
  const key = keySource.subarray(parser.keyStart, parser.keyEnd);
  const value = command === Command.metaSet ? input.subarray(parser.valueStart, parser.valueEnd) : NO_BYTES;
  proposeWithBlock(slot, op, meta, key, value, replica);
}

/** Whether an `mg` would create its item or might win its recache token, which it can only do through the log. */
export function metaGetMustWrite({ key, meta }: Slot, context: ReplyContext): boolean {
  const item = context.replica.get(key);
  if (item === undefined) return meta.has('N');
  if ((item.tokens & RECACHE_WON_FLAG) !== 0) return false;
  if ((item.tokens & STALE_FLAG) !== 0) return true;
  if (!meta.has('R') || meta.recacheSeconds <= 0) return false;
  return item.expiresAtMs - freshNowMs(context) <= meta.recacheSeconds * 1000;
}

/** Proposes an `mg` that started as a read, but has to change its item or take effect in log order. */
export function proposeMetaRead(slot: Slot, replica: Pick<Replica, 'propose'>): void {
  const { meta } = slot;
  slot.startProposal();
  slot.found = [];
  slot.reserveValueBytes(slot.key);
  slot.updatesAccessTime = !meta.has('u');
  fillMetaBlock(meta, Command.metaGet);
  proposeWithBlock(slot, Op.metaGet, meta, Buffer.from(slot.key, 'latin1'), NO_BYTES, replica);
}

/** Whether a meta command uses no flag that needs a meta operation, so that a cheaper classic one will do. */
function hasClassicEquivalent({ command, meta, decodedKey }: Request): boolean {
  if (meta.has('C') || meta.has('E') || meta.has('N')) return false;
  if (command === Command.metaDelete) return !meta.has('x') && !meta.has('I');
  if (command === Command.metaArithmetic) return !meta.has('c') && !meta.has('t') && !meta.has('T');
  // A classic operation needs key and value in one buffer, which is not the case for a decoded key.
  return command === Command.metaSet && decodedKey === null && !meta.has('c') && !meta.has('s');
}

function proposeClassic(slot: Slot, parser: Request, input: Buffer, replica: Pick<Replica, 'propose'>): void {
  const { meta, command, decodedKey, keyStart, keyEnd } = parser;
  const isDelete = command === Command.metaDelete;
  if (command === Command.metaSet) {
    scratchCommand.begin(CLASSIC_OPS[modeOf(meta)], input, keyStart, keyEnd);
    scratchCommand.setStorageFields(meta.clientFlags, meta.exptimeSeconds, parser.valueStart, parser.valueEnd);
  } else {
    scratchCommand.begin(
      isDelete ? Op.delete : meta.isDecrement ? Op.decr : Op.incr,
      decodedKey ?? input,
      keyStart,
      keyEnd,
    );
    if (!isDelete) scratchCommand.setArg(meta.delta.high, meta.delta.low);
  }
  replica.propose(scratchCommand, slot);
}

function proposeWithBlock(
  slot: Slot,
  op: Op,
  meta: MetaFlags,
  key: Buffer,
  value: Buffer,
  replica: Pick<Replica, 'propose'>,
): void {
  const valueBytes = META_BLOCK_BYTES + value.length;
  const end = valueBytes + key.length;
  if (scratchBuffer.length < end) scratchBuffer = Buffer.allocUnsafeSlow(end);
  scratchMetaBlock.write(scratchBuffer, 0);
  value.copy(scratchBuffer, META_BLOCK_BYTES);
  key.copy(scratchBuffer, valueBytes);
  const { clientFlags, exptimeSeconds, cas } = meta;
  scratchCommand.begin(op, scratchBuffer, valueBytes, end).setStorageFields(clientFlags, exptimeSeconds, 0, valueBytes);
  if (meta.has('C')) scratchCommand.setArg(cas.high, cas.low);
  replica.propose(scratchCommand, slot);
  // The replica has copied the bytes.
  if (scratchBuffer.length > SCRATCH_BYTES_KEPT_MAX) scratchBuffer = Buffer.allocUnsafeSlow(SCRATCH_BYTES_INITIAL);
}

function fillMetaBlock(meta: MetaFlags, command: Command): void {
  scratchMetaBlock.flagBits =
    (meta.has('T') ? MetaFlag.exptime : 0) |
    (meta.has('N') ? MetaFlag.vivify : 0) |
    (meta.has('R') ? MetaFlag.recache : 0) |
    (meta.has('C') ? MetaFlag.cas : 0) |
    (meta.has('E') ? MetaFlag.newCas : 0) |
    (meta.has('I') ? MetaFlag.invalidate : 0) |
    (meta.has('x') ? MetaFlag.removeValue : 0) |
    (meta.isDecrement ? MetaFlag.decrement : 0) |
    (meta.isRecacheBeforeTtl ? MetaFlag.recacheFirst : 0) |
    (meta.vivifyLast ? MetaFlag.vivifyLast : 0);
  scratchMetaBlock.mode = command === Command.metaSet ? modeOf(meta) : MetaMode.set;
  scratchMetaBlock.vivifySeconds = meta.vivifySeconds;
  scratchMetaBlock.recacheSeconds = meta.recacheSeconds;
  scratchMetaBlock.newCasHigh = meta.has('E') ? meta.newCas.high : 0;
  scratchMetaBlock.newCasLow = meta.has('E') ? meta.newCas.low : 0;
  scratchMetaBlock.initialHigh = meta.initialValue.high;
  scratchMetaBlock.initialLow = meta.initialValue.low;
  scratchMetaBlock.deltaHigh = meta.delta.high;
  scratchMetaBlock.deltaLow = meta.delta.low;
}

function modeOf(meta: MetaFlags): MetaMode {
  return META_MODES_BY_LETTER[meta.mode] ?? MetaMode.set;
}
