import { casFromHalves, RECACHE_WON_FLAG, STALE_FLAG } from '../../kv/operations/meta.ts';
import type { ResultCode, ResultDetail } from '../../kv/operations/operations.ts';
import { encodedKey, type MetaResult, writeDebugLine, writeMetaHit, writeMetaStatus } from '../../memcached/items.ts';
import { OBJECT_TOO_LARGE } from '../../memcached/replies.ts';
import type { ReplyShape } from '../../requests/commands.ts';
import { freshNowMs, itemReadBySlot, recordFetch } from '../requests/fetches.ts';
import type { ReplyContext } from '../requests/protocol.ts';
import type { FoundItem, ProtocolData, Slot } from '../requests/slots.ts';
import { REPLIES_BY_RESULT, SESSION_REFUSALS } from './text-replies.ts';

/** The replies to the meta commands of the text protocol. */

/** How a request wants its reply, for the text commands that have a choice. */
export class ReplyOptions implements ProtocolData {
  /** The flags as the client sent them, because the reply echoes them in that order. */
  readonly flags: string;
  /** Whether the routine part of the reply is omitted. */
  readonly isQuiet: boolean;
  /** The size of the value that an `ms` stores. */
  readonly valueBytes: number;

  constructor(flags: string, isQuiet: boolean, valueBytes: number) {
    this.flags = flags;
    this.isQuiet = isQuiet;
    this.valueBytes = valueBytes;
  }

  get heldBytes(): number {
    return this.flags.length;
  }
}

const NO_OPTIONS = new ReplyOptions('', false, 0);

export function replyOptionsOf({ protocolData }: Slot): ReplyOptions {
  return protocolData instanceof ReplyOptions ? protocolData : NO_OPTIONS;
}

type MetaShape = Extract<ReplyShape, `meta${string}`>;

/** Writes the reply to a meta command. Returns false if it has to wait for a time slice. */
export function writeMetaReply(slot: Slot, shape: MetaShape, context: ReplyContext): boolean {
  const isWritten = writeReplyForShape(slot, shape, context);
  if (isWritten) context.counters.cmd_meta++;
  return isWritten;
}

function writeReplyForShape(slot: Slot, shape: MetaShape, context: ReplyContext): boolean {
  switch (shape) {
    case 'metaItem':
      return writeMetaGetReply(slot, context);
    case 'metaDebug':
      return writeDebug(slot, context);
    case 'metaStored':
      writeMetaSetReply(slot, context);
      return true;
    case 'metaNumber':
      writeMetaArithmeticReply(slot, context);
      return true;
    case 'metaTooLarge':
      if (!writeRejection(slot.code, context)) context.output.bytes(OBJECT_TOO_LARGE);
      return true;
    case 'metaDeleted':
      writeMetaDeleteReply(slot, context);
      return true;
  }
}

function writeMetaGetReply(slot: Slot, context: ReplyContext): boolean {
  const item = itemReadBySlot(slot, context);
  if (item === null) {
    if (!writeRejection(slot.code, context)) writeMiss(slot, context);
    return true;
  }
  if (!context.continueOrYieldBeforeValue(item.valueLength)) return false;
  const result = buildMetaResult(item, slot.detail, isKnown(slot, item));
  const nowMs = slot.meta.has('t') ? freshNowMs(context) : context.nowMs;
  writeMetaHit(context.output, replyOptionsOf(slot).flags, slot.key, item, result, nowMs);
  recordFetch(slot, slot.key, item, context);
  return true;
}

function writeMiss(slot: Slot, context: ReplyContext): void {
  if (!replyOptionsOf(slot).isQuiet) writeMetaStatus(context.output, 'EN', replyOptionsOf(slot).flags, slot.key);
  recordFetch(slot, slot.key, null, context);
}

function writeDebug(slot: Slot, { replica, output, nowMs }: ReplyContext): boolean {
  const item = replica.get(slot.key);
  const encoded = replyOptionsOf(slot).flags === 'b';
  const waiters = replica.lockWaiters.queueLength(slot.key);
  if (item === undefined) output.latin1('EN\r\n');
  else writeDebugLine(output, slot.key, encoded ? `${encodedKey(slot.key)} b` : slot.key, item, nowMs, waiters);
  return true;
}

function writeMetaSetReply(slot: Slot, context: ReplyContext): void {
  const { code, key } = slot;
  const { flags, isQuiet, valueBytes } = replyOptionsOf(slot);
  if (writeRejection(code, context) || (code === 'stored' && isQuiet)) return;
  const item = slot.found?.[0] ?? null;
  writeMetaStatus(context.output, metaStatusCodeOf(code), flags, key, item?.cas ?? 0, item?.valueLength ?? valueBytes);
}

function writeMetaDeleteReply(slot: Slot, context: ReplyContext): void {
  const { output } = context;
  const { code, key } = slot;
  if (writeRejection(code, context)) return;
  if (code === 'deleted' && replyOptionsOf(slot).isQuiet) return;
  writeMetaStatus(output, metaStatusCodeOf(code), replyOptionsOf(slot).flags, key);
}

function writeMetaArithmeticReply(slot: Slot, context: ReplyContext): void {
  const { output } = context;
  const { code, key } = slot;
  if (writeRejection(code, context)) return;
  if (code !== 'number') {
    writeMetaStatus(output, metaStatusCodeOf(code), replyOptionsOf(slot).flags, key);
    return;
  }
  if (replyOptionsOf(slot).isQuiet) return;
  const number = slot.text;
  const found = slot.found?.[0] ?? NO_ITEM;
  const item: FoundItem = { ...found, stableValue: number, valueLength: number.length, tokens: 0 };
  const result = { ...buildMetaResult(item, slot.detail, false), won: false };
  writeMetaHit(output, stripMetaGetOnlyFlags(replyOptionsOf(slot).flags), key, item, result, freshNowMs(context));
}

/** A placeholder for replies that contain only the number. */
const NO_ITEM: FoundItem = {
  stableValue: '',
  valueLength: 0,
  flags: 0,
  cas: 0,
  expiresAtMs: Number.POSITIVE_INFINITY,
  accessedAtSeconds: 0,
  tokens: 0,
};

/** `ma` accepts these flags of `mg`, but does not return them. */
function stripMetaGetOnlyFlags(flags: string): string {
  if (!/[sfhl]/.test(flags)) return flags;
  const kept = flags.split(' ').filter((flag) => !'sfhl'.includes(flag[0] ?? 's'));
  return kept.join(' ');
}

/** Writes the error line that a classic command would get, if the result has one. Returns whether it did. */
function writeRejection(code: ResultCode, { output }: ReplyContext): boolean {
  const isItemError = code === 'tooLarge' || code === 'outOfMemory' || code === 'nonNumeric';
  if (!isItemError && !(code in SESSION_REFUSALS)) return false;
  output.bytes(REPLIES_BY_RESULT[code]);
  return true;
}

function metaStatusCodeOf(code: ResultCode): string {
  if (code === 'notStored') return 'NS';
  if (code === 'exists') return 'EX';
  return code === 'notFound' ? 'NF' : 'HD';
}

/** Whether flag C of `mg` matches the item's CAS value. */
function isKnown(slot: Slot, { cas }: FoundItem): boolean {
  if (!slot.meta.has('C')) return false;
  const { high, low } = slot.meta.cas;
  return casFromHalves(high, low) === cas;
}

/** @param detail null unless a meta operation went through the log */
function buildMetaResult(
  { expiresAtMs, tokens }: FoundItem,
  detail: ResultDetail | null,
  isKnown: boolean,
): MetaResult {
  const meta = detail?.kind === 'meta' ? detail : null;
  const won = meta?.won ?? false;
  return {
    expiredAtMs: meta?.previousExpiryMs ?? expiresAtMs,
    expiredBetweenMs: meta?.intermediateExpiryMs ?? expiresAtMs,
    isStale: (tokens & STALE_FLAG) !== 0,
    isWon: (tokens & RECACHE_WON_FLAG) !== 0 && !won,
    won,
    isKnown,
  };
}
