import { cachedViewOf } from '../../base/bytes.ts';
import { FIRST_LEVEL } from '../../base/versions.ts';
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  COMMAND_BYTES_MAX,
  COMMAND_HEADER_BYTES,
  invalidBatch,
  KEY_BYTES_MAX,
  readBatchHeader,
  SESSION_BLOCK_BYTES,
} from './batch.ts';
import { faultOfMetaBlock, META_BLOCK_BYTES } from './meta.ts';
import { Op, opTraits, traitsOfNumber } from './operations.ts';

/**
 * Checks the whole structure of the batch that runs from `offset` to the end of `bytes`. A batch that passes can be
 * applied without further checks.
 * @returns the header of the batch
 * @throws RaftkvError MESSAGE_INVALID if the batch is malformed
 */
export function validateBatch(bytes: Buffer, offset: number): BatchHeader {
  const header = readBatchHeader(bytes, offset);
  const start = offset + BATCH_HEADER_BYTES;
  header.level = validateCommands(bytes, start, bytes.length, header.count, false, offset);
  return header;
}

/**
 * Checks a command that came in parts as `validateBatch` does those of a batch. Returns the level that it needs; null
 * if it is malformed.
 */
export function levelOfAssembledCommand(bytes: Buffer): number | null {
  if (bytes[0] === Op.part) return null;
  try {
    return validateCommands(bytes, 0, bytes.length, 1, false, 0);
  } catch {
    return null;
  }
}

/** Checks so many commands, which run from `start` to `end`. Returns the highest level that one of them needs. */
function validateCommands(
  bytes: Buffer,
  start: number,
  end: number,
  count: number,
  isInTransaction: boolean,
  offset: number,
): number {
  const view = cachedViewOf(bytes);
  let level = FIRST_LEVEL;
  let at = start;
  for (let remaining = count; remaining > 0; remaining--) {
    if (at + COMMAND_HEADER_BYTES > end) throw invalidBatch('ends within a command', offset);
    const head = view.getUint32(at, true);
    const op = head & 0xff;
    const keyLength = head >>> 8;
    const isInSession = op === Op.inSession;
    const effectiveOp = isInSession && !isInTransaction ? opInSession(bytes, at, offset) : op;
    const traits = traitsOfNumber(effectiveOp);
    if (traits === undefined) throw invalidBatch(`has a command of unknown operation ${effectiveOp}`, offset);
    if (!(isInTransaction ? traits.isInTransaction : traits.isAllowedStandalone))
      throw invalidBatch(`has a command of operation ${effectiveOp} where it can't be`, offset);
    // `keyLength` includes the 16 reserved bits, so this also refuses a command in which they are not zero.
    if (keyLength > KEY_BYTES_MAX) throw invalidBatch('has a key that is too long', offset);
    if (keyLength === 0 && traits.hasKey) throw invalidBatch('has a command without a key', offset);
    if (!Number.isInteger(view.getFloat64(at + 8, true)))
      throw invalidBatch('has an exptime that is not whole seconds', offset);
    const valueAt = at + COMMAND_HEADER_BYTES + (isInSession ? SESSION_BLOCK_BYTES : 0) + keyLength;
    const valueLength = view.getUint32(at + 16, true);
    if (
      effectiveOp === Op.part &&
      view.getUint32(at + 24, true) + valueLength > Math.min(view.getUint32(at + 20, true), COMMAND_BYTES_MAX)
    )
      throw invalidBatch('has a part that is not within its command', offset);
    const innerCount = effectiveOp === Op.transaction ? view.getUint32(at + 24, true) : 0;
    if (traits.hasMetaBlock) validateMetaBlock(bytes, valueAt, valueLength, offset);
    level = Math.max(level, traits.level, isInSession ? opTraits(op).level : FIRST_LEVEL);
    at = valueAt + valueLength;
    if (effectiveOp === Op.transaction && at <= end)
      level = Math.max(level, validateCommands(bytes, valueAt, at, innerCount, true, offset));
  }
  if (at > end) throw invalidBatch('ends within a value', offset);
  if (at < end) throw invalidBatch('is longer than its commands', offset);
  return level;
}

/** The operation itself, of a write in the session of a client. The numbers of the session may be any. */
function opInSession(bytes: Buffer, at: number, offset: number): number {
  const op = bytes[at + COMMAND_HEADER_BYTES + SESSION_BLOCK_BYTES - 1] ?? 0;
  if (op === Op.beginSession || op === Op.inSession || op === Op.part)
    throw invalidBatch(`has a session with a command of operation ${op}`, offset);
  return op;
}

function validateMetaBlock(bytes: Buffer, blockStart: number, valueLength: number, offset: number): void {
  if (valueLength < META_BLOCK_BYTES) throw invalidBatch('has a meta command without its block', offset);
  if (blockStart + META_BLOCK_BYTES > bytes.length) throw invalidBatch('ends within a meta command', offset);
  const problem = faultOfMetaBlock(bytes, blockStart);
  if (problem !== '') throw invalidBatch(`has a meta command that ${problem}`, offset);
}
