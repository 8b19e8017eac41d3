import type { MachineState } from './machine-state.ts';
import type { CommandReader } from './operations/command-reader.ts';
import { META_BLOCK_BYTES, type MetaBlock, MetaFlag, MetaMode } from './operations/meta.ts';
import { expiryOf, Op, opTraits, type ResultCode } from './operations/operations.ts';

/**
 * The outcome of a storage command, incr, decr or delete, for `watch mutations`. A storage command is reported even if
 * it was refused, and `code` says why. The others are reported only if they changed or deleted the item.
 */
export interface Change {
  /** Cluster time of the entry. */
  readonly timeMs: number;
  readonly key: string;
  readonly verb: ChangeVerb;
  readonly code: ResultCode;
  /** When the item expires now, or would have expired if it had been stored, in cluster time. `Infinity` for never. */
  readonly expiresAtMs: number;
  /**
   * The length of the value that is stored now, or of the command's
   * value if nothing was stored, or of the deleted value.
   */
  readonly valueBytes: number;
}

type ChangeVerb = 'set' | 'add' | 'replace' | 'append' | 'prepend' | 'cas' | 'incr' | 'decr' | 'delete';

/** Receives each change when it is applied, in the order of the log. Must not throw. */
export interface ChangeObserver {
  changed(change: Change): void;
}

/**
 * Returns what a command whose result was `code` has changed; null if no change is to be reported.
 * @param block that of the command, if it is a meta command
 * @param bytesBefore the length of the value before the command
 */
export function changeOf(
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
  const verb = verbOf(command.op, block, code, item !== undefined);
  if (verb === null) return null;
  const written = code === 'stored' || code === 'number' ? item : undefined;
  const expiresAtMs = written?.expiresAtMs ?? expiryOf(command.exptimeSeconds, timeMs);
  const valueBytes = verb === 'delete' ? bytesBefore : (written?.valueLength ?? commandValueBytes(command));
  return { timeMs, key, verb, code, expiresAtMs, valueBytes };
}

/** Null for an operation that is not reported. */
const VERBS: Readonly<Record<Op, ChangeVerb | 'byFlags' | null>> = {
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
  [Op.transaction]: null,
  [Op.check]: null,
  [Op.part]: null,
};

const VERBS_BY_MODE: Readonly<Record<MetaMode, ChangeVerb>> = ['set', 'add', 'replace', 'append', 'prepend'];

/** @param itemExists whether the store has an item of this key after the command */
function verbOf(op: Op, block: MetaBlock, code: ResultCode, itemExists: boolean): ChangeVerb | null {
  const tableVerb = VERBS[op];
  const verb = tableVerb === 'byFlags' ? metaVerbOf(op, block) : tableVerb;
  switch (verb) {
    case null:
      return null;
    case 'incr':
    case 'decr':
      return code === 'number' ? verb : null;
    case 'delete':
      // A delete that only marks its item as stale, or empties it, leaves the item in the store.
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

/** Returns the length of the value that the command itself has. */
function commandValueBytes(command: CommandReader): number {
  if (command.op === Op.metaSet) return command.valueLength - META_BLOCK_BYTES;
  return opTraits(command.op).stores ? command.valueLength : 0;
}
