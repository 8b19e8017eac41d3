import { casOf, STALE, WON } from '../../kv/operations/meta.ts';
import type { Item, ResultCode, ResultDetail } from '../../kv/operations/operations.ts';
import {
  asksFor,
  encodedKey,
  type MetaResult,
  secondsLeft,
  writeDebugLine,
  writeMetaHit,
  writeMetaStatus,
} from '../../memcached/items.ts';
import { OBJECT_TOO_LARGE } from '../../memcached/replies.ts';
import { Command, type ReplyShape, specOf } from '../../requests/commands.ts';
import { proposeMetaRead, reread } from './meta-requests.ts';
import { SESSION_REFUSALS } from './session-answers.ts';
import { type AnswerContext, countGet, type FoundItem, recordFetch, type Slot } from './slots.ts';
import { countRefusal, countTouch, countWrite, REPLIES } from './write-results.ts';

type MetaShape = Extract<ReplyShape, `meta${string}`>;

/**
 * Writes the reply of a meta command that has not failed. False if it has to wait, for a write of its own or for its
 * turn.
 */
export function writeMetaAnswer(slot: Slot, shape: MetaShape, context: AnswerContext): boolean {
  const isWritten = write(slot, shape, context);
  if (isWritten) context.counters.cmd_meta++;
  return isWritten;
}

function write(slot: Slot, shape: MetaShape, context: AnswerContext): boolean {
  switch (shape) {
    case 'metaItem':
      return slot.found === null ? writeRead(slot, context) : writeFetched(slot, context);
    case 'metaDebug':
      return writeDebug(slot, context);
    case 'metaStored':
      writeStored(slot, context);
      return true;
    case 'metaNumber':
      writeCounted(slot, context);
      return true;
    case 'metaTooLarge':
      if (writeRefusal(slot.code, context)) return true;
      context.counters.store_too_large++;
      context.output.bytes(OBJECT_TOO_LARGE);
      return true;
    case 'metaDeleted':
      writeDeleted(slot, context);
      return true;
  }
}

/**
 * An item with a free token to win, or a miss that makes one, goes through the log; everything else is a plain read.
 */
function writeRead(slot: Slot, context: AnswerContext): boolean {
  const { replica } = context;
  const item = replica.get(slot.key);
  if (item === undefined ? asksFor(slot.metaFlags, 'N') : mayWin(slot, item, context)) {
    // From now on, its failure is that of its write.
    slot.confirms = false;
    proposeMetaRead(slot, replica);
    return false;
  }
  if (item === undefined) {
    writeMiss(slot, context);
    return true;
  }
  if (!context.mayWriteValue(item.valueLength)) return false;
  countGet(slot.key, item, context);
  const { metaFlags, key } = slot;
  const result = resultOf(item, null, isKnown(slot, item));
  const nowMs = asksFor(metaFlags, 't') ? freshNowMs(context) : context.nowMs;
  writeMetaHit(context.output, metaFlags, key, item, result, nowMs);
  if (!asksFor(metaFlags, 'u')) item.accessedAtSeconds = Math.trunc(context.nowMs / 1000);
  return true;
}

function mayWin(slot: Slot, item: Item, context: AnswerContext): boolean {
  if ((item.tokens & WON) !== 0) return false;
  if ((item.tokens & STALE) !== 0) return true;
  if (item.expiresAtMs === Number.POSITIVE_INFINITY || !asksFor(slot.metaFlags, 'R')) return false;
  const { recacheSeconds } = reread(slot);
  return recacheSeconds > 0 && secondsLeft(item.expiresAtMs, freshNowMs(context)) <= recacheSeconds;
}

/** mg after its write: what it found when that was applied. */
function writeFetched(slot: Slot, context: AnswerContext): boolean {
  const found = slot.found?.[0] ?? null;
  if (found === null) {
    countRefusal(slot.code, context.counters);
    if (!writeRefusal(slot.code, context)) writeMiss(slot, context);
    return true;
  }
  if (!context.mayWriteValue(found.valueLength)) return false;
  countFetch(slot, found, context);
  const result = resultOf(found, slot.detail, isKnown(slot, found));
  writeMetaHit(context.output, slot.metaFlags, slot.key, found, result, freshNowMs(context));
  if (slot.fetches) recordFetch(slot.key, found, context);
  return true;
}

/** As in memcached, an mg with T counts as a touch, not as a get. */
function countFetch(slot: Slot, item: FoundItem | null, context: AnswerContext): void {
  if (specOf(slot.command).counters !== 'touch') {
    countGet(slot.key, item, context);
    return;
  }
  countTouch(item !== null, context.counters);
  context.fetched(slot.key, item);
}

function writeMiss(slot: Slot, context: AnswerContext): void {
  countFetch(slot, null, context);
  if (!slot.quiet) writeMetaStatus(context.output, 'EN', slot.metaFlags, slot.key);
}

function writeDebug(slot: Slot, { replica, output, nowMs }: AnswerContext): boolean {
  const item = replica.get(slot.key);
  const encoded = slot.metaFlags === 'b';
  if (item === undefined) output.latin1('EN\r\n');
  else writeDebugLine(output, slot.key, encoded ? `${encodedKey(slot.key)} b` : slot.key, item, nowMs);
  return true;
}

function writeStored(slot: Slot, context: AnswerContext): void {
  const { code, metaFlags, key } = slot;
  countWrite(asksFor(metaFlags, 'C') ? Command.cas : Command.set, code, context.counters);
  if (writeRefusal(code, context) || (code === 'stored' && slot.quiet)) return;
  const item = slot.found?.[0] ?? null;
  const valueBytes = item === null ? slot.valueBytes : item.valueLength;
  writeMetaStatus(context.output, statusOf(code), metaFlags, key, item === null ? 0 : item.cas, valueBytes);
}

function writeDeleted(slot: Slot, context: AnswerContext): void {
  const { counters, output } = context;
  const { code, metaFlags, key } = slot;
  if (writeRefusal(code, context)) return;
  if (code === 'deleted') counters.delete_hits++;
  else counters.delete_misses++;
  if (code === 'deleted' && slot.quiet) return;
  writeMetaStatus(output, statusOf(code), metaFlags, key);
}

function writeCounted(slot: Slot, context: AnswerContext): void {
  const { counters, output } = context;
  const { code, metaFlags, key, quiet } = slot;
  const isDown = asksFor(metaFlags, 'M') && 'D-'.includes(reread(slot).mode);
  countWrite(isDown ? Command.decr : Command.incr, code, counters);
  if (writeRefusal(code, context)) return;
  if (code !== 'number') {
    writeMetaStatus(output, statusOf(code), metaFlags, key);
    return;
  }
  if (quiet) return;
  const number = slot.text;
  const found = slot.found?.[0] ?? NO_ITEM;
  const item: FoundItem = { ...found, lastingValue: number, valueLength: number.length, tokens: 0 };
  const result = { ...resultOf(item, slot.detail, false), won: false };
  writeMetaHit(output, withoutReadFlags(metaFlags), key, item, result, freshNowMs(context));
}

/** For replies that show nothing but the number. */
const NO_ITEM: FoundItem = {
  lastingValue: '',
  valueLength: 0,
  flags: 0,
  cas: 0,
  expiresAtMs: Number.POSITIVE_INFINITY,
  accessedAtSeconds: 0,
  tokens: 0,
};

/** ma takes the flags of mg that it has no answer to, and leaves them out. */
function withoutReadFlags(flags: string): string {
  const kept = flags.split(' ').filter((flag) => !'sfhl'.includes(flag[0] ?? 's'));
  return kept.join(' ');
}

/** Writes the reply of a command that was refused as a classic one would be. Returns true if it did. */
function writeRefusal(code: ResultCode, { output }: AnswerContext): boolean {
  const isOfItem = code === 'tooLarge' || code === 'outOfMemory' || code === 'nonNumeric';
  if (!isOfItem && !(code in SESSION_REFUSALS)) return false;
  output.bytes(REPLIES[code]);
  return true;
}

function statusOf(code: ResultCode): string {
  if (code === 'notStored') return 'NS';
  if (code === 'exists') return 'EX';
  return code === 'notFound' ? 'NF' : 'HD';
}

/** Whether flag C of mg names the cas unique of the item. */
function isKnown(slot: Slot, { cas }: FoundItem): boolean {
  if (!asksFor(slot.metaFlags, 'C')) return false;
  const { high, low } = reread(slot).cas;
  return casOf(high, low) === cas;
}

/** @param detail null unless a meta operation went through the log */
function resultOf({ expiresAtMs, tokens }: FoundItem, detail: ResultDetail | null, isKnown: boolean): MetaResult {
  const meta = detail?.kind === 'meta' ? detail : null;
  const won = meta?.won ?? false;
  return {
    expiredAtMs: meta?.beforeMs ?? expiresAtMs,
    expiredBetweenMs: meta?.betweenMs ?? expiresAtMs,
    isStale: (tokens & STALE) !== 0,
    isWon: (tokens & WON) !== 0 && !won,
    won,
    isKnown,
  };
}

/** Cluster time stands still while there are no writes, and this node's clock may be behind: the later of the two. */
function freshNowMs({ replica, nowMs }: AnswerContext): number {
  return Math.max(replica.status().clusterTimeMs, nowMs);
}
