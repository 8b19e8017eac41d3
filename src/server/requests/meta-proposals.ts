import { META_BLOCK_BYTES, MetaBlock, MetaFlag, MetaMode } from '../../kv/operations/meta.ts';
import { isMetaOp, Op, WriteCommand } from '../../kv/operations/operations.ts';
import type { Replica } from '../../replica/replica.ts';
import { Command } from '../../requests/commands.ts';
import type { MetaFlags } from '../../requests/meta-flags.ts';
import type { Request } from '../../requests/request.ts';
import type { Slot } from './slots.ts';

/** The initial size of the buffer in which a proposal is assembled: meta block, value and key. */
const SCRATCH_BYTES_INITIAL = 4096;
/** A scratch buffer that has grown beyond this size is released after use. */
const SCRATCH_BYTES_KEPT_MAX = 1024 * 1024;
let scratch = Buffer.allocUnsafeSlow(SCRATCH_BYTES_INITIAL);
const block = new MetaBlock();
const NO_BYTES = Buffer.alloc(0);
/** Reused for every request. */
const write = new WriteCommand();

const MODES: Readonly<Record<string, MetaMode>> = {
  S: MetaMode.set,
  E: MetaMode.add,
  R: MetaMode.replace,
  A: MetaMode.append,
  P: MetaMode.prepend,
};
const CLASSIC_OPS: Readonly<Record<MetaMode, Op>> = [Op.set, Op.add, Op.replace, Op.append, Op.prepend];

/** Copies the key and flags of a meta command into its slot, because the input buffer will be reused. */
export function keepMeta(slot: Slot, parser: Request, input: Buffer): void {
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
  keepMeta(slot, parser, input);
  slot.awaited = 1;
  const { meta, command } = parser;
  const keySource = parser.decodedKey ?? input;
  if (!isMetaOp(op)) {
    replica.propose(write.begin(op, keySource, parser.keyStart, parser.keyEnd), slot);
    return;
  }
  if (isClassic(parser)) {
    proposeClassic(slot, parser, input, replica);
    return;
  }
  slot.found = [];
  slot.expect(slot.key);
  slot.fetches = command === Command.metaTouch && !meta.has('u');
  fillBlock(meta, command);
  const key = keySource.subarray(parser.keyStart, parser.keyEnd);
  const value = command === Command.metaSet ? input.subarray(parser.valueStart, parser.valueEnd) : NO_BYTES;
  proposeWithBlock(slot, op, meta, key, value, replica);
}

/** Proposes an `mg` that started as a read, but has to change its item or take effect in log order. */
export function proposeMetaRead(slot: Slot, replica: Pick<Replica, 'propose'>): void {
  const { meta } = slot;
  slot.awaited++;
  slot.found = [];
  slot.expect(slot.key);
  slot.fetches = !meta.has('u');
  fillBlock(meta, Command.metaGet);
  proposeWithBlock(slot, Op.metaGet, meta, Buffer.from(slot.key, 'latin1'), NO_BYTES, replica);
}

/** Whether a meta command uses no flag that needs a meta operation, so that a cheaper classic one will do. */
function isClassic({ command, meta, decodedKey }: Request): boolean {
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
    write.begin(CLASSIC_OPS[modeOf(meta)], input, keyStart, keyEnd);
    write.store(meta.clientFlags, meta.exptimeSeconds, parser.valueStart, parser.valueEnd);
  } else {
    write.begin(isDelete ? Op.delete : isDecrement(meta) ? Op.decr : Op.incr, decodedKey ?? input, keyStart, keyEnd);
    if (!isDelete) write.arg(meta.delta.high, meta.delta.low);
  }
  replica.propose(write, slot);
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
  if (scratch.length < end) scratch = Buffer.allocUnsafeSlow(end);
  block.write(scratch, 0);
  value.copy(scratch, META_BLOCK_BYTES);
  key.copy(scratch, valueBytes);
  const { clientFlags, exptimeSeconds, cas } = meta;
  write.begin(op, scratch, valueBytes, end).store(clientFlags, exptimeSeconds, 0, valueBytes);
  if (meta.has('C')) write.arg(cas.high, cas.low);
  replica.propose(write, slot);
  // The replica has copied the bytes.
  if (scratch.length > SCRATCH_BYTES_KEPT_MAX) scratch = Buffer.allocUnsafeSlow(SCRATCH_BYTES_INITIAL);
}

function fillBlock(meta: MetaFlags, command: Command): void {
  block.flagBits =
    (meta.has('T') ? MetaFlag.exptime : 0) |
    (meta.has('N') ? MetaFlag.vivify : 0) |
    (meta.has('R') ? MetaFlag.recache : 0) |
    (meta.has('C') ? MetaFlag.cas : 0) |
    (meta.has('E') ? MetaFlag.newCas : 0) |
    (meta.has('I') ? MetaFlag.invalidate : 0) |
    (meta.has('x') ? MetaFlag.removeValue : 0) |
    (isDecrement(meta) ? MetaFlag.decrement : 0) |
    (meta.recacheFirst ? MetaFlag.recacheFirst : 0) |
    (meta.vivifyLast ? MetaFlag.vivifyLast : 0);
  block.mode = command === Command.metaSet ? modeOf(meta) : MetaMode.set;
  block.vivifySeconds = meta.vivifySeconds;
  block.recacheSeconds = meta.recacheSeconds;
  block.newCasHigh = meta.has('E') ? meta.newCas.high : 0;
  block.newCasLow = meta.has('E') ? meta.newCas.low : 0;
  block.initialHigh = meta.initial.high;
  block.initialLow = meta.initial.low;
  block.deltaHigh = meta.delta.high;
  block.deltaLow = meta.delta.low;
}

function modeOf(meta: MetaFlags): MetaMode {
  return MODES[meta.mode] ?? MetaMode.set;
}

function isDecrement({ mode }: MetaFlags): boolean {
  return mode === 'D' || mode === '-';
}
