import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { Command } from '../requests/commands.ts';
import { decodeKey, readMetaFlags } from './meta-flags.ts';
import {
  BAD_ARITHMETIC_MODE,
  BAD_KEY_ENCODING,
  BAD_LINE,
  BAD_SET_MODE,
  INVALID_OR_DUPLICATE_FLAG,
  OBJECT_TOO_LARGE,
  OPAQUE_TOO_LONG,
} from './replies.ts';
import type { TextRequest } from './text-request.ts';

/** The parsers of the lines of meta commands. Each returns what `RequestParser.parse` returns. */

export function readMetaGet(request: TextRequest, buffer: Buffer, consumed: number): number {
  const error = readKeyAndFlags(request, buffer, 2);
  if (error !== null) return request.replyWith(error, consumed);
  const { meta } = request;
  if (meta.has('T')) return request.complete(Command.metaTouch, consumed);
  return request.complete(meta.has('N') || meta.has('R') ? Command.metaRefresh : Command.metaGet, consumed);
}

export function readMetaSet(request: TextRequest, buffer: Buffer, start: number, next: number, end: number): number {
  const consumed = next - start;
  if (request.tokens.count < 3) return request.replyWith(BAD_LINE, consumed);
  const bytes = request.readValueLength(buffer, 2);
  if (bytes < 0) return request.rejectInvalidLength(BAD_LINE, consumed);
  const error = readKeyAndFlags(request, buffer, 3);
  const modeCounts = error === null || error === OPAQUE_TOO_LONG;
  if (modeCounts && !'SEAPR'.includes(request.meta.mode)) return request.rejectDataBlock(BAD_SET_MODE, bytes, consumed);
  if (error !== null) return request.rejectDataBlock(error, bytes, consumed);
  if (request.itemBytes(bytes) <= request.limits.itemBytesMax) {
    return request.readDataBlock(Command.metaSet, bytes, buffer, start, next, end);
  }
  const replaces = (request.meta.mode === '' || request.meta.mode === 'S') && !request.meta.has('C');
  if (!replaces) return request.rejectDataBlock(OBJECT_TOO_LARGE, bytes, consumed);
  return request.completeAndSkipBlock(Command.metaSetTooLarge, bytes, consumed);
}

export function readMetaDelete(request: TextRequest, buffer: Buffer, consumed: number): number {
  const error = readKeyAndFlags(request, buffer, 2);
  return error === null ? request.complete(Command.metaDelete, consumed) : request.replyWith(error, consumed);
}

/** As in memcached, most errors share one message, and an invalid mode takes precedence over a long opaque token. */
export function readMetaArithmetic(request: TextRequest, buffer: Buffer, consumed: number): number {
  if (request.tokens.count < 2) return request.replyWith(BAD_LINE, consumed);
  const error = readKeyAndFlags(request, buffer, 2);
  if (error !== null && error !== OPAQUE_TOO_LONG) return request.replyWith(INVALID_OR_DUPLICATE_FLAG, consumed);
  if (!'I+D-'.includes(request.meta.mode)) return request.replyWith(BAD_ARITHMETIC_MODE, consumed);
  return error === null ? request.complete(Command.metaArithmetic, consumed) : request.replyWith(error, consumed);
}

export function readMetaDebug(request: TextRequest, buffer: Buffer, consumed: number): number {
  const { tokens } = request;
  if (tokens.count < 2) return request.replyWith(BAD_LINE, consumed);
  const isWithinLimit = request.readKey();
  const isEncoded = tokens.count > 2 && tokens.is(2, buffer, 'b');
  if (isEncoded ? decodeKeyOf(request, buffer) : isWithinLimit) return request.complete(Command.metaDebug, consumed);
  return request.replyWith(BAD_LINE, consumed);
}

/**
 * Reads the key, and the flags, which begin at field `firstFlag`. Returns the error reply, or null if all are valid.
 */
function readKeyAndFlags(request: TextRequest, buffer: Buffer, firstFlag: number): Buffer | null {
  if (request.tokens.count < 2) return BAD_LINE;
  const isWithinLimit = request.readKey();
  const error = readMetaFlags(request.meta, request.tokens, buffer, firstFlag);
  const isEncoded = (error === null || error === OPAQUE_TOO_LONG) && request.meta.has('b');
  if (isEncoded ? decodeKeyOf(request, buffer) : isWithinLimit) return error;
  return isWithinLimit ? BAD_KEY_ENCODING : BAD_LINE;
}

/** The length limit applies to the decoded key, so the encoded one may exceed it. */
function decodeKeyOf(request: TextRequest, buffer: Buffer): boolean {
  request.decodedKey = decodeKey(buffer.toString('latin1', request.keyStart, request.keyEnd));
  if (request.decodedKey === null || request.decodedKey.length > KEY_BYTES_MAX) return false;
  request.keyStart = 0;
  request.keyEnd = request.decodedKey.length;
  return true;
}
