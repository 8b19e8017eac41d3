import { cachedViewOf } from '../../base/bytes.ts';
import { FIRST_LEVEL } from '../../base/versions.ts';
import {
  AUTHOR_BYTES_MAX,
  AUTHOR_HEADER_BYTES,
  BATCH_HEADER_BYTES,
  type BatchHeader,
  COMMAND_BYTES_MAX,
  COMMAND_HEADER_BYTES,
  invalidBatchError,
  KEY_BYTES_MAX,
  readBatchHeader,
  SESSION_BLOCK_BYTES,
} from './batch.ts';
import { isBound, SUM_DOWN_FLAGS } from './bound.ts';
import { findMetaBlockProblem, META_BLOCK_BYTES } from './meta.ts';
import { AUTHOR_LEVEL, findOpTraits, isSessionOp, Op, opTraits } from './operations.ts';
import { REQUEST_BLOCK_BYTES } from './request-id.ts';

/** Validates the structure of a write batch before any of it is applied, so that a malformed batch has no effect. */

/**
 * Validates the entire batch that runs from `offset` to the end of `bytes`. A valid batch can be applied without
 * further checks.
 * @returns the batch header
 * @throws RaftkvError MESSAGE_INVALID if the batch is malformed
 */
export function validateBatch(bytes: Buffer, offset: number): BatchHeader {
  const header = readBatchHeader(bytes, offset);
  const start = offset + BATCH_HEADER_BYTES;
  header.level = validateCommands(bytes, start, bytes.length, header.count, false, offset);
  return header;
}

/**
 * Validates a command that was assembled from parts, with the same rules as `validateBatch`. Returns the cluster level
 * that the command requires, or null if it is malformed.
 */
export function validateAssembledCommand(bytes: Buffer): number | null {
  if (bytes[0] === Op.part || bytes[0] === Op.author) return null;
  try {
    return validateCommands(bytes, 0, bytes.length, 1, false, 0);
  } catch {
    return null;
  }
}

/** Validates `count` commands between `start` and `end`. Returns the highest cluster level that they require. */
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
    if (at + AUTHOR_HEADER_BYTES <= end && bytes[at] === Op.author && !isInTransaction) {
      // The length includes the 8 reserved bits, so this also rejects a marker in which they are not zero.
      const authorLength = view.getUint32(at, true) >>> 8;
      if (authorLength > AUTHOR_BYTES_MAX) throw invalidBatchError('has an author that is too long', offset);
      level = Math.max(level, AUTHOR_LEVEL);
      at += AUTHOR_HEADER_BYTES + authorLength;
    }
    if (at + COMMAND_HEADER_BYTES > end) throw invalidBatchError('ends in the middle of a command', offset);
    const head = view.getUint32(at, true);
    const op = head & 0xff;
    const keyLength = head >>> 8;
    const blockBytes = op === Op.inSession ? SESSION_BLOCK_BYTES : op === Op.withRequestId ? REQUEST_BLOCK_BYTES : 0;
    const effectiveOp = blockBytes > 0 && !isInTransaction ? readWrappedOp(bytes, at, blockBytes, offset) : op;
    const traits = findOpTraits(effectiveOp);
    if (traits === undefined) throw invalidBatchError(`has a command with unknown operation ${effectiveOp}`, offset);
    if (!(isInTransaction ? traits.isAllowedInTransaction : traits.isAllowedStandalone))
      throw invalidBatchError(`has operation ${effectiveOp} where it is not allowed`, offset);
    // `keyLength` includes the 16 reserved bits, so this also rejects a command in which they are not zero.
    if (keyLength > KEY_BYTES_MAX) throw invalidBatchError('has a key that is too long', offset);
    if (keyLength === 0 && traits.hasKey) throw invalidBatchError('has a command without a key', offset);
    if (!Number.isInteger(view.getFloat64(at + 8, true)))
      throw invalidBatchError('has an exptime that is not an integer', offset);
    const valueAt = at + COMMAND_HEADER_BYTES + blockBytes + keyLength;
    const valueLength = view.getUint32(at + 16, true);
    if (
      effectiveOp === Op.part &&
      view.getUint32(at + 24, true) + valueLength > Math.min(view.getUint32(at + 20, true), COMMAND_BYTES_MAX)
    )
      throw invalidBatchError('has a part that extends beyond its command', offset);
    const innerCount = effectiveOp === Op.transaction ? view.getUint32(at + 24, true) : 0;
    if (traits.hasMetaBlock) validateMetaBlock(bytes, valueAt, valueLength, offset);
    if (effectiveOp === Op.boundedSum && !isValidBoundedSum(bytes, at, valueAt, valueLength))
      throw invalidBatchError('has a sum with an invalid direction or bound', offset);
    level = Math.max(level, traits.level, blockBytes > 0 ? opTraits(op as Op).level : FIRST_LEVEL);
    at = valueAt + valueLength;
    if (effectiveOp === Op.transaction && at <= end)
      level = Math.max(level, validateCommands(bytes, valueAt, at, innerCount, true, offset));
  }
  if (at > end) throw invalidBatchError('ends in the middle of a value', offset);
  if (at < end) throw invalidBatchError('has extra bytes after its commands', offset);
  return level;
}

/** Returns the actual operation, which ends the block of a session or a request ID. The rest needs no validation. */
function readWrappedOp(bytes: Buffer, at: number, blockBytes: number, offset: number): number {
  const op = bytes[at + COMMAND_HEADER_BYTES + blockBytes - 1] ?? 0;
  const isInSession = bytes[at] === Op.inSession;
  const isWrapper = op === Op.inSession || op === Op.withRequestId || op === Op.part;
  if (isWrapper || (isInSession ? op === Op.beginSession || op === Op.reject : isSessionOp(op as Op))) {
    const place = isInSession ? 'in a session' : 'with a request ID';
    throw invalidBatchError(`has operation ${op} ${place}, where it is not allowed`, offset);
  }
  return op;
}

function isValidBoundedSum(bytes: Buffer, at: number, valueAt: number, valueLength: number): boolean {
  return bytes.readUInt32LE(at + 4) <= SUM_DOWN_FLAGS && isBound(bytes, valueAt, valueAt + valueLength);
}

function validateMetaBlock(bytes: Buffer, blockStart: number, valueLength: number, offset: number): void {
  if (valueLength < META_BLOCK_BYTES) throw invalidBatchError('has a meta command without its block', offset);
  if (blockStart + META_BLOCK_BYTES > bytes.length)
    throw invalidBatchError('ends in the middle of a meta command', offset);
  const problem = findMetaBlockProblem(bytes, blockStart);
  if (problem !== '') throw invalidBatchError(`has a meta command that ${problem}`, offset);
}
