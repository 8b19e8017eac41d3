import {
  KEY_LISTING,
  type Listing,
  META_GET_LISTING,
  SIZE_LISTING,
  writeStats,
  writeValue,
} from '../../memcached/items.ts';
import type { Output } from '../../memcached/output.ts';
import { END, META_NOOP, OBJECT_TOO_LARGE } from '../../memcached/replies.ts';
import { specOf } from '../../requests/commands.ts';
import { writeMetaAnswer } from './meta-answers.ts';
import { writePage } from './pages.ts';
import { SESSION_REFUSALS, writeSession } from './session-answers.ts';
import { type AnswerContext, countGet, recordFetch, type Slot } from './slots.ts';
import { writeCommit } from './transaction-answers.ts';
import { countWrite, REPLIES } from './write-results.ts';

/**
 * A `get` of at most so many keys, whose values have at most so many bytes, shows one moment: its reply is written
 * without a stop. So nobody sees a part of a transaction.
 */
const MOMENT_KEYS_MAX = 100;
const MOMENT_BYTES_MAX = 64 * 1024;
/** A read of more keys than so many bytes is long work also without values. It can be put off before it begins. */
const LONG_KEYS_BYTES = 512;

const LINE_END = Buffer.from('\r\n', 'latin1');

/** Writes the reply of an answered slot and counts it. False if it has stopped in the middle of it. */
export function writeAnswer(slot: Slot, context: AnswerContext): boolean {
  const shape = specOf(slot.command).reply;
  switch (shape) {
    case 'values':
    case 'valuesWithCas':
      return slot.found === null
        ? writeRead(slot, shape === 'valuesWithCas', context)
        : writeFoundItems(slot, shape === 'valuesWithCas', context);
    case 'status':
    case 'tooLarge':
      countWrite(slot.command, slot.code, context.counters);
      if (!slot.noreply) writeResult(slot, shape === 'tooLarge', context.output);
      return true;
    case 'fixed':
      if (slot.reply === OBJECT_TOO_LARGE) context.counters.store_too_large++;
      context.output.bytes(slot.reply);
      return true;
    case 'metaItem':
    case 'metaStored':
    case 'metaTooLarge':
    case 'metaDeleted':
    case 'metaNumber':
    case 'metaDebug':
      return writeMetaAnswer(slot, shape, context);
    case 'stats':
      writeStatsReply(slot, context);
      return true;
    case 'begin':
      context.output.bytes(context.transaction.confirm());
      return true;
    case 'transaction':
      writeCommit(slot, context);
      return true;
    case 'session':
      if (slot.code === 'number' || slot.code === 'ok') writeSession(slot, context);
      else context.output.bytes(REPLIES[slot.code]);
      return true;
    case 'keyDump':
      return writeListing(slot, KEY_LISTING, context);
    case 'mgDump':
      return writeListing(slot, META_GET_LISTING, context);
    case 'sizeDump':
      return writeListing(slot, SIZE_LISTING, context);
    case 'page':
      return writePage(slot, context);
    case 'subscription':
      if (slot.asked !== null) context.following?.begin(slot.asked);
      return true;
    case 'sync':
      context.output.bytes(META_NOOP);
      context.following?.oweEnd();
      return true;
    case 'none':
      return true;
  }
}

function writeStatsReply(slot: Slot, context: AnswerContext): void {
  const reply = context.stats(slot.text);
  if (Buffer.isBuffer(reply)) context.output.bytes(reply);
  else writeStats(context.output, reply);
}

function writeRead(slot: Slot, withCas: boolean, context: AnswerContext): boolean {
  const { output, replica } = context;
  const { keys } = slot;
  const accessedAtSeconds = Math.trunc(context.nowMs / 1000);
  const isLong = keys !== null && keys.bytes.length >= LONG_KEYS_BYTES;
  if (isLong && slot.keysAnswered === 0 && !context.mayGoOn()) return false;
  for (;;) {
    const key = keys === null ? slot.key : keys.next();
    const item = replica.get(key) ?? null;
    const valueBytes = item === null ? 0 : item.valueLength;
    const mayStop = slot.keysAnswered === 0 ? !isLong : slot.valueBytes + valueBytes > MOMENT_BYTES_MAX;
    if (!context.mayWriteValue(valueBytes) && mayStop) {
      keys?.back();
      return false;
    }
    slot.keysAnswered++;
    slot.valueBytes += valueBytes;
    countGet(key, item, context);
    if (item !== null) {
      writeValue(output, key, item, withCas);
      item.accessedAtSeconds = accessedAtSeconds;
    }
    if (keys === null || keys.isAtEnd) break;
    // Behind a large value, which is sent in pieces, nothing may be written yet.
    const isLonger = slot.keysAnswered >= MOMENT_KEYS_MAX || slot.valueBytes > MOMENT_BYTES_MAX;
    if (!context.mayWriteMore() && isLonger) return false;
  }
  output.bytes(END);
  return true;
}

/** What each key had when the request was applied. */
function writeFoundItems(slot: Slot, withCas: boolean, context: AnswerContext): boolean {
  const { output } = context;
  const { found, command } = slot;
  const keyCount = found === null ? 0 : found.length;
  while (slot.keysAnswered < keyCount) {
    const item = found?.[slot.keysAnswered] ?? null;
    if (item !== null && !context.mayWriteValue(item.valueLength)) return false;
    const key = slot.keys === null ? slot.key : slot.keys.next();
    slot.keysAnswered++;
    countGet(key, item, context);
    countWrite(command, item === null ? 'notFound' : 'value', context.counters);
    if (item !== null) {
      writeValue(output, key, item, withCas);
      recordFetch(key, item, context);
    }
    if (slot.keysAnswered < keyCount && !context.mayWriteMore()) return false;
  }
  output.bytes(END);
  return true;
}

/** The iterator stays valid while the store changes. Items that are deleted meanwhile are left out. */
function writeListing(slot: Slot, listing: Listing, context: AnswerContext): boolean {
  if (slot.listing === null) context.output.bytes(listing.begin);
  slot.listing ??= context.replica.view.entries();
  const itemsMax = Number(slot.text) || Number.POSITIVE_INFINITY;
  while (slot.keysAnswered < itemsMax) {
    const next = slot.listing.next();
    if (next.done) break;
    const [key, item] = next.value;
    const { length } = context.output;
    listing.writeItem(context.output, key, item);
    // An item that this form can't show does not count.
    if (context.output.length > length) slot.keysAnswered++;
    if (!context.mayWriteMore()) return false;
  }
  context.output.bytes(listing.end);
  return true;
}

function writeResult(slot: Slot, isTooLarge: boolean, output: Output): void {
  if (isTooLarge && !(slot.code in SESSION_REFUSALS)) {
    output.bytes(OBJECT_TOO_LARGE);
  } else if (slot.code === 'number') {
    output.latin1(slot.text);
    output.bytes(LINE_END);
  } else {
    output.bytes(REPLIES[slot.code]);
  }
}
