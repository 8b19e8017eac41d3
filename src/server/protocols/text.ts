import { isBinaryMagicByte } from '../../memcached/binary-parser.ts';
import {
  type DumpFormat,
  KEY_DUMP_FORMAT,
  META_GET_DUMP_FORMAT,
  SIZE_DUMP_FORMAT,
  writeStats,
  writeValue,
} from '../../memcached/items.ts';
import { TextLoginParser } from '../../memcached/login.ts';
import { RequestParser } from '../../memcached/parser.ts';
import { END, META_NOOP, OBJECT_TOO_LARGE, TOO_MANY_CONNECTIONS } from '../../memcached/replies.ts';
import { argumentOf } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import type { KeyList } from '../../requests/key-list.ts';
import { COPIED_VALUE_BYTES_MAX, type Output } from '../../requests/output.ts';
import { recordFetch } from '../requests/fetches.ts';
import { buildListingPage, hasPage, sendPage } from '../requests/listing.ts';
import type { Protocol, ReplyContext } from '../requests/protocol.ts';
import { isInSnapshot, type SnapshotLimits } from '../requests/read-snapshot.ts';
import type { Slot } from '../requests/slots.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import type { MemcachedOptions } from './memcached-stats.ts';
import { ReplyOptions, replyOptionsOf, writeMetaReply } from './text-meta.ts';
import { encodeStatus, REPLIES_BY_RESULT, SESSION_REFUSALS, TEXT_FAILURES } from './text-replies.ts';
import { LinePage, lineFormat } from './text-streams.ts';

/**
 * memcached's text protocol, including its meta commands and raftkv's extensions
 * (docs/reference/memcached-protocol.md).
 */

const LINE_END = Buffer.from('\r\n', 'latin1');
const NO_PROGRESS = { kind: 'values', keyCount: 0, valueBytes: 0 } as const;

/** @param binary takes over the connections that start with its magic byte */
export function createTextProtocol(options: MemcachedOptions, binary: Protocol): Protocol {
  const { limits, users } = options;
  const parser = new RequestParser(limits);
  return {
    parser,
    login: users && new TextLoginParser(parser, users),
    requestLogin: null,
    negotiate: (firstByte) => (isBinaryMagicByte(firstByte) ? binary : null),
    capture: (command, input) => captureOptions(parser, command, input),
    subscriptionFormat: () => lineFormat(parser.listingFlags),
    writeReply: (slot, context) => writeReply(slot, context, options),
    encodeStatus,
    failures: TEXT_FAILURES,
    tooManyConnections: TOO_MANY_CONNECTIONS,
    requestsPerTimeCheck: THRESHOLDS.memcachedRequestsPerTimeCheck,
  };
}

/** Returns null, and so allocates nothing, for the classic commands. */
function captureOptions(parser: RequestParser, command: Command, input: Buffer): ReplyOptions | null {
  if (command === Command.list) return new ReplyOptions(parser.listingFlags, false, 0);
  // A retry of a numbered `commit` must get the same reply, and the results of its commands are not remembered.
  if (command === Command.commit) return new ReplyOptions('', parser.number > 0, 0);
  if (command === Command.metaDebug) return new ReplyOptions(parser.decodedKey === null ? '' : 'b', false, 0);
  if (!commandSpecOf(command).isMeta) return null;
  return new ReplyOptions(parser.meta.text(input), parser.meta.has('q'), parser.valueEnd - parser.valueStart);
}

function writeReply(slot: Slot, context: ReplyContext, { limits, stats }: MemcachedOptions): boolean {
  const shape = commandSpecOf(slot.command).reply;
  switch (shape) {
    case 'values':
    case 'valuesWithCas':
      return slot.execution === 'read'
        ? writeReadReply(slot, shape === 'valuesWithCas', context, limits)
        : writeFoundItems(slot, shape === 'valuesWithCas', context);
    case 'status':
    case 'tooLarge':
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
      return writeMetaReply(slot, shape, context);
    case 'stats': {
      const reply = stats(argumentOf(slot, 'stats').subject, slot.user);
      if (Buffer.isBuffer(reply)) context.output.bytes(reply);
      else writeStats(context.output, reply);
      return true;
    }
    case 'transaction':
      writeCommit(slot, context);
      return true;
    case 'keyDump':
      return writeDump(slot, KEY_DUMP_FORMAT, context);
    case 'mgDump':
      return writeDump(slot, META_GET_DUMP_FORMAT, context);
    case 'sizeDump':
      return writeDump(slot, SIZE_DUMP_FORMAT, context);
    case 'page':
      return writePage(slot, context, limits);
    case 'sync':
      context.output.bytes(META_NOOP);
      return true;
    case 'subscription':
    case 'none':
      return true;
  }
}

/**
 * Reads the keys from the store as it writes them. Within its snapshot, a multi-get does not wait for its client or for
 * a time slice, and leaves the excess to the socket's buffer. Only a value that is sent in pieces can suspend it there,
 * and it then keeps the rest of the snapshot.
 */
function writeReadReply(slot: Slot, withCas: boolean, context: ReplyContext, limits: SnapshotLimits): boolean {
  const { output, replica } = context;
  const { keys, progress, kept } = slot;
  let { keyCount, valueBytes } = progress?.kind === 'values' ? progress : NO_PROGRESS;
  const hasManyKeys = keys !== null && keys.bytes.length >= THRESHOLDS.largeKeyListBytes;
  if (hasManyKeys && keyCount === 0 && !context.continueOrYield()) return false;
  let maySuspend = keyCount > 0 || !hasManyKeys;
  for (;;) {
    const key = keys === null ? slot.key : keys.next();
    const item = (kept?.length ? kept[0]?.item : replica.get(key)) ?? null;
    const itemBytes = item === null ? 0 : item.valueLength;
    if (!context.continueOrYieldBeforeValue(itemBytes) && maySuspend) {
      keys?.undoNext();
      return saveProgressAndYield(slot, keyCount, valueBytes);
    }
    keyCount++;
    valueBytes += itemBytes;
    if (item !== null) writeValue(output, key, item, withCas);
    recordFetch(slot, key, item, context);
    if (kept?.length) slot.releaseKeptItems();
    if (keys === null || keys.isAtEnd) break;
    maySuspend = kept !== null || !isInSnapshot(keyCount, valueBytes, limits);
    if (context.continueOrYieldAfterKey() || (!maySuspend && itemBytes <= COPIED_VALUE_BYTES_MAX)) continue;
    if (!maySuspend) keepRestOfSnapshot(slot, keys.newIterator(), keyCount, valueBytes, context, limits);
    return saveProgressAndYield(slot, keyCount, valueBytes);
  }
  output.bytes(END);
  return true;
}

function keepRestOfSnapshot(
  slot: Slot,
  keys: KeyList,
  writtenCount: number,
  writtenBytes: number,
  { replica }: ReplyContext,
  limits: SnapshotLimits,
): void {
  let valueBytes = writtenBytes;
  for (let keyCount = 0; !keys.isAtEnd && isInSnapshot(keyCount, valueBytes, limits); keyCount++) {
    const key = keys.next();
    if (keyCount < writtenCount) continue;
    const item = replica.get(key);
    slot.keepItem(key, item);
    valueBytes += item?.valueLength ?? 0;
  }
}

/** Writes the items that a request found when it was applied from the log. */
function writeFoundItems(slot: Slot, withCas: boolean, context: ReplyContext): boolean {
  const { output } = context;
  const { found, keys, progress } = slot;
  const total = found === null ? 0 : found.length;
  let keyCount = progress?.kind === 'values' ? progress.keyCount : 0;
  while (keyCount < total) {
    const item = found?.[keyCount] ?? null;
    if (item !== null && !context.continueOrYieldBeforeValue(item.valueLength))
      return saveProgressAndYield(slot, keyCount, 0);
    const key = keys === null ? slot.key : keys.next();
    keyCount++;
    if (item !== null) writeValue(output, key, item, withCas);
    recordFetch(slot, key, item, context);
    if (keyCount < total && !context.continueOrYieldAfterKey()) return saveProgressAndYield(slot, keyCount, 0);
  }
  output.bytes(END);
  return true;
}

function saveProgressAndYield(slot: Slot, keyCount: number, valueBytes: number): false {
  slot.progress = { kind: 'values', keyCount, valueBytes };
  return false;
}

/** The iterator stays valid while the store changes. It skips items that are deleted in the meantime. */
function writeDump(slot: Slot, format: DumpFormat, context: ReplyContext): boolean {
  if (slot.progress?.kind !== 'dump') {
    context.output.bytes(format.begin);
    slot.progress = { kind: 'dump', entries: context.replica.view.entries(), itemCount: 0 };
  }
  const { progress } = slot;
  const { itemsMax } = argumentOf(slot, 'dump');
  while (progress.itemCount < itemsMax) {
    const next = progress.entries.next();
    if (next.done) break;
    const [key, item] = next.value;
    const { length } = context.output;
    format.writeItem(context.output, key, item);
    // An item that this format cannot show does not count against the limit.
    if (context.output.length > length) progress.itemCount++;
    if (!context.continueOrYieldAfterKey()) return false;
  }
  context.output.bytes(format.end);
  return true;
}

function writePage(slot: Slot, context: ReplyContext, limits: SnapshotLimits): boolean {
  const { flags } = replyOptionsOf(slot);
  const waiters = argumentOf(slot, 'listing').isLocksOnly ? context.replica.lockWaiters : undefined;
  if (
    !hasPage(slot) &&
    buildListingPage(slot, context, limits, (_, nowMs) => new LinePage(flags, nowMs, waiters)) === null
  )
    return false;
  return sendPage(slot, context);
}

function writeResult(slot: Slot, isTooLarge: boolean, output: Output): void {
  if (isTooLarge && !(slot.code in SESSION_REFUSALS)) {
    output.bytes(OBJECT_TOO_LARGE);
  } else if (slot.code === 'number') {
    output.latin1(slot.text);
    output.bytes(LINE_END);
  } else {
    output.bytes(REPLIES_BY_RESULT[slot.code]);
  }
}

function writeCommit(slot: Slot, { output }: ReplyContext): void {
  const { detail } = slot;
  if (detail?.kind === 'commit') {
    for (const { code, text } of replyOptionsOf(slot).isQuiet ? [] : detail.results) {
      if (code === 'number') output.latin1(`${text}\r\n`);
      else output.bytes(REPLIES_BY_RESULT[code]);
    }
    output.latin1(`COMMITTED ${detail.cas}\r\n`);
  } else if (detail?.kind === 'refusal') {
    output.bytes(encodeStatus({ kind: 'notCommitted', position: detail.position, cause: detail.reason }));
  } else output.bytes(REPLIES_BY_RESULT[slot.code]);
}
