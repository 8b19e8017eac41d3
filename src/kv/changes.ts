import type { MachineState } from './machine-state.ts';
import type { CommandReader } from './operations/command-reader.ts';
import { META_BLOCK_BYTES, type MetaBlock, MetaFlag, MetaMode } from './operations/meta.ts';
import { exptimeToExpiryMs, Op, opTraits, type ResultCode } from './operations/operations.ts';

/** Describes applied commands as change events, which the `watch mutations` command streams to clients. */

/**
 * The outcome of a storage command, incr, decr or delete. A storage command is reported even if it was rejected, and
 * `code` gives the reason. The other commands are reported only if they changed or deleted the item.
 */
export interface Change {
  /** The cluster time of the log entry. */
  readonly timeMs: number;
  readonly key: string;
  readonly verb: ChangeVerb;
  readonly code: ResultCode;
  /** The item's expiration in cluster time, or the requested one if nothing was stored. `Infinity` means never. */
  readonly expiresAtMs: number;
  /** The length of the stored value, of the command's value if nothing was stored, or of the deleted value. */
  readonly valueBytes: number;
  /** The user who sent the command; null if the log does not name one. */
  readonly author: string | null;
}

type ChangeVerb = 'set' | 'add' | 'replace' | 'append' | 'prepend' | 'cas' | 'incr' | 'decr' | 'delete';

/** Receives each change as it is applied, in log order. Must not throw. */
export interface ChangeObserver {
  onChange(change: Change): void;
}

/**
 * Builds the change event for a command that finished with `code`. Returns null if there is nothing to report.
 * @param block the command's arguments, if it is a meta command
 * @param bytesBefore the length of the item's value before the command
 */
export function buildChangeEvent(
  command: CommandReader,
  payload: Buffer,
  code: ResultCode,
  { timeMs, store }: MachineState,
  block: MetaBlock,
  bytesBefore: number,
): Change | null {
  if (!opTraits(command.op).hasKey) return null;
  const key = command.key(payload);
  const item = store.get(key);
  const verb = verbOf(command.op, block, code, bytesBefore > 0, item !== undefined);
  if (verb === null) return null;
  const written = code === 'stored' || code === 'number' ? item : undefined;
  const expiresAtMs = written?.expiresAtMs ?? exptimeToExpiryMs(command.exptimeSeconds, timeMs);
  const valueBytes = verb === 'delete' ? bytesBefore : (written?.valueLength ?? commandValueBytes(command));
  return { timeMs, key, verb, code, expiresAtMs, valueBytes, author: command.author.name };
}

/** The verb reported for each operation: `byFlags` if it depends on the meta flags, null if never reported. */
const VERBS_BY_OP: Readonly<Record<Op, ChangeVerb | 'byFlags' | null>> = {
  [Op.set]: 'set',
  [Op.add]: 'add',
  [Op.replace]: 'replace',
  [Op.append]: 'append',
  [Op.prepend]: 'prepend',
  [Op.cas]: 'cas',
  [Op.put]: 'set',
  [Op.putKeepTtl]: 'set',
  [Op.casKeepTtl]: 'cas',
  [Op.incr]: 'incr',
  [Op.decr]: 'decr',
  [Op.sumUp]: 'incr',
  [Op.sumDown]: 'decr',
  [Op.delete]: 'delete',
  [Op.metaDelete]: 'delete',
  [Op.metaSet]: 'byFlags',
  [Op.metaArithmetic]: 'byFlags',
  [Op.touch]: null,
  [Op.getAndTouch]: null,
  [Op.flushAll]: null,
  [Op.metaGet]: null,
  [Op.get]: null,
  [Op.beginSession]: null,
  [Op.resumeSession]: null,
  [Op.endSession]: null,
  [Op.inSession]: null,
  [Op.withRequestId]: null,
  [Op.reject]: null,
  [Op.transaction]: null,
  [Op.check]: null,
  [Op.guard]: null,
  [Op.part]: null,
  [Op.author]: null,
  [Op.boundedSum]: null,
};

const VERBS_BY_MODE: Readonly<Record<MetaMode, ChangeVerb>> = ['set', 'add', 'replace', 'append', 'prepend'];

/**
 * @param hadValue whether the key had a value before the command
 * @param itemExists whether the key is in the store after the command
 */
function verbOf(op: Op, block: MetaBlock, code: ResultCode, hadValue: boolean, itemExists: boolean): ChangeVerb | null {
  const tableVerb = VERBS_BY_OP[op];
  const verb = tableVerb === 'byFlags' ? metaVerbOf(op, block) : tableVerb;
  switch (verb) {
    case null:
      return null;
    case 'incr':
    case 'decr':
      // A sum succeeds on a missing counter even if it does not create it.
      return code === 'number' && (hadValue || itemExists) ? verb : null;
    case 'delete':
      // A meta delete that only marks the item as stale, or empties its value, leaves the item in the store.
      return code === 'deleted' && !itemExists ? verb : null;
    case 'set':
    case 'add':
    case 'replace':
    case 'append':
    case 'prepend':
    case 'cas':
      return verb;
  }
}

function metaVerbOf(op: Op, block: MetaBlock): ChangeVerb {
  if (op === Op.metaArithmetic) return block.has(MetaFlag.decrement) ? 'decr' : 'incr';
  return block.mode === MetaMode.set && block.has(MetaFlag.cas) ? 'cas' : VERBS_BY_MODE[block.mode];
}

/** Returns the length of the value carried by the command, excluding any meta block. */
function commandValueBytes(command: CommandReader): number {
  if (command.op === Op.metaSet) return command.valueLength - META_BLOCK_BYTES;
  return opTraits(command.op).storesValue ? command.valueLength : 0;
}
