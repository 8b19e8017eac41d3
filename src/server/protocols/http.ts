import { LIMIT_REMEDIES } from '../../base/errors.ts';
import type { RateLimitedLog } from '../../base/logger.ts';
import { CHUNK_END, chunkHeader } from '../../http/chunks.ts';
import { type AccessGuard, HttpParser, type ResponseOptions } from '../../http/parser.ts';
import {
  CONTINUE_RESPONSE,
  conditionFailed,
  connectionLimitReply,
  errorReply,
  ITEM_NOT_FOUND,
  JSON_HEADERS,
  jsonReply,
  NODE_STOPPING_REPLY,
  notDoneReply,
  outcomeUnknownReply,
  REQUEST_DELAYED,
  REQUEST_ID_REUSED,
  REQUEST_IDS_FULL,
  RESENT_WRITE_HINT,
  TOO_MANY_CLIENTS,
  TOO_MANY_CONNECTIONS_REPLY,
} from '../../http/replies.ts';
import { matchesEtagCondition } from '../../http/values.ts';
import { isReplay, type ResultCode } from '../../kv/operations/operations.ts';
import { ttlSecondsLeft } from '../../memcached/items.ts';
import { commandSpecOf } from '../../requests/commands.ts';
import type { ParserLimits } from '../../requests/request.ts';
import type { User } from '../access/credentials.ts';
import { DENIAL_REMEDY } from '../access/denials.ts';
import { QUOTA_REMEDY } from '../access/quotas.ts';
import { freshNowMs, itemReadBySlot, recordFetch } from '../requests/fetches.ts';
import { buildListingPage, hasPage, sendPage } from '../requests/listing.ts';
import { totalChunkBytes } from '../requests/page.ts';
import {
  type ConnectionReplyStatus,
  type Protocol,
  type ReplyContext,
  unreachableStatus,
} from '../requests/protocol.ts';
import type { FoundItem, Slot } from '../requests/slots.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import { JsonPage, serverSentEventsFormat } from './http-pages.ts';

/** The HTTP API (docs/reference/http-api.md). */

const DISK_FULL = errorReply({
  status: 503,
  error: 'nothing was changed: the disks are full',
  remedy: LIMIT_REMEDIES.DISK_FULL,
  reason: 'DISK_FULL',
});

const LOW_LEVEL = notDoneReply('the node cannot write until you run `raftkv upgrade finish`');

const FAILURE_REPLIES: Protocol['failures'] = {
  reads: {
    timeout: notDoneReply('a majority of the nodes did not respond in time'),
    stopping: NODE_STOPPING_REPLY,
    overtaken: notDoneReply('the node was behind'),
    outOfService: notDoneReply('the node is out of service'),
    diskFull: DISK_FULL,
    lowLevel: LOW_LEVEL,
  },
  writes: {
    timeout: outcomeUnknownReply('a majority of the nodes did not respond in time'),
    stopping: outcomeUnknownReply('the node is stopping'),
    overtaken: outcomeUnknownReply('the node was behind'),
    outOfService: outcomeUnknownReply('the node is out of service'),
    diskFull: DISK_FULL,
    lowLevel: LOW_LEVEL,
  },
};

const IDEMPOTENCY_KEY_IGNORED = new Error(
  'an HTTP write has an Idempotency-Key header, which is ignored, and no requestId, so a retry can take effect twice',
);

export function warnOfIdempotencyKeys(parser: HttpParser, log: RateLimitedLog): void {
  parser.onIdempotencyKeyIgnored = ({ fields }) =>
    log.warn('idempotency key', IDEMPOTENCY_KEY_IGNORED, {
      code: 'IDEMPOTENCY_KEY_IGNORED',
      remedy: "Add a requestId to the URL of each write. Go's net/http resends a request with this header by itself.",
      userAgent: fields.get('user-agent'),
    });
}

export function createHttpProtocol(
  limits: ParserLimits,
  guard: AccessGuard<User>,
  nowMs: () => number,
): Protocol & { readonly parser: HttpParser } {
  const parser = new HttpParser(limits, guard, nowMs);
  return {
    parser,
    login: null,
    requestLogin: parser,
    negotiate: () => null,
    capture: () => parser.responseOptions,
    subscriptionFormat: () => serverSentEventsFormat(parser.responseOptions.isChunked),
    writeReply: (slot, context) => writeReply(slot, context, limits),
    encodeStatus,
    failures: FAILURE_REPLIES,
    tooManyConnections: TOO_MANY_CLIENTS,
    requestsPerTimeCheck: THRESHOLDS.httpRequestsPerTimeCheck,
  };
}

const BOUNDS_UNAVAILABLE = errorReply({
  status: 501,
  error: 'nothing was changed: min and max do not work until the upgrade of the cluster is finished',
  remedy: 'Upgrade every node, and run `raftkv upgrade finish`.',
});

function encodeStatus(status: ConnectionReplyStatus): Buffer {
  if (status === 'tooManyConnections') return TOO_MANY_CONNECTIONS_REPLY;
  if (typeof status === 'object' && status.kind === 'userAtLimit') return connectionLimitReply(status.message);
  if (status === 'tooManyWaiters') return notDoneReply('too many requests are waiting for a lock on this node');
  if (status === 'retry') return notDoneReply('the client has closed its side of the connection');
  if (status === 'requestIdReused') return REQUEST_ID_REUSED;
  if (status === 'requestLate') return REQUEST_DELAYED;
  if (status === 'tooManyRequestIds') return REQUEST_IDS_FULL;
  if (status === 'boundsUnavailable') return BOUNDS_UNAVAILABLE;
  if (status === 'stopping') return NODE_STOPPING_REPLY;
  if (typeof status === 'object' && status.kind === 'quotaExceeded')
    return jsonReply(507, { code: 'QUOTA_EXCEEDED', error: status.message, remedy: QUOTA_REMEDY });
  if (typeof status === 'string' || status.kind !== 'denied') return unreachableStatus(status);
  return errorReply({
    status: 403,
    error: status.message,
    remedy: DENIAL_REMEDY,
    details: { operation: status.position },
  });
}

/**
 * Returns the request properties that determine how the response is written, such as whether the method was HEAD. The
 * cast is safe because the HTTP protocol stores `ResponseOptions` in every request slot (see `Protocol.capture`).
 */
function slotResponseOptions(slot: Slot): ResponseOptions {
  return slot.protocolData as ResponseOptions;
}

function writeReply(slot: Slot, context: ReplyContext, limits: ParserLimits): boolean {
  const shape = commandSpecOf(slot.command).reply;
  switch (shape) {
    case 'fixed':
      if (slot.reply !== CONTINUE_RESPONSE) writeEncodedResponse(slot, slot.reply, context);
      else context.output.bytes(slot.reply);
      return true;
    case 'valuesWithCas':
      return writeReadReply(slot, context);
    case 'page':
      return writeListing(slot, context, limits);
    case 'subscription':
      writeStreamHead(slot, context);
      return true;
    case 'transaction':
      writeTransaction(slot, context);
      return true;
    case 'status':
    case 'metaDeleted':
      writeResult(slot, context);
      return true;
    case 'values':
    case 'tooLarge':
    case 'metaItem':
    case 'metaStored':
    case 'metaTooLarge':
    case 'metaNumber':
    case 'metaDebug':
    case 'sync':
    case 'keyDump':
    case 'mgDump':
    case 'sizeDump':
    case 'stats':
    case 'none':
      throw new Error(`HTTP has no reply of shape ${shape}`);
  }
}

/** Without the charset, Python's requests decodes the stream as ISO-8859-1. */
const EVENT_STREAM_HEADERS =
  'content-type: text/event-stream; charset=utf-8\r\ncache-control: no-store\r\nx-accel-buffering: no\r\n';
/** Browsers never reconnect after an error response, but they do after a stream ends, with this delay. */
const SSE_RETRY_FIELD = 'retry: 1000\n\n';
const SSE_UNAVAILABLE_MESSAGE = `: this node is temporarily unavailable\n${SSE_RETRY_FIELD}`;

/**
 * Writes a response that is already encoded. A temporary error for a stream request becomes an empty stream instead, so
 * that browsers reconnect.
 */
function writeEncodedResponse(slot: Slot, response: Buffer, context: ReplyContext): void {
  const { output } = context;
  const isTemporary = response.toString('latin1', 0, 3) === '503';
  if (slotResponseOptions(slot).isStream && isTemporary) {
    writeHead(slot, '200 OK\r\n', context);
    output.latin1(
      `${EVENT_STREAM_HEADERS}content-length: ${SSE_UNAVAILABLE_MESSAGE.length}\r\n\r\n${SSE_UNAVAILABLE_MESSAGE}`,
    );
    return;
  }
  const statusEnd = response.indexOf('\r\n') + 2;
  writeHead(slot, response.toString('latin1', 0, statusEnd), context);
  const end = slotResponseOptions(slot).isHead ? response.indexOf('\r\n\r\n') + 4 : response.length;
  output.bytes(response.subarray(statusEnd, end));
}

/** Writes the status line and the headers that depend on the request. The caller adds the rest of the head. */
function writeHead(slot: Slot, status: string, context: ReplyContext): void {
  context.output.latin1(`HTTP/1.1 ${status}`);
  writeCommonHeaders(slot, context);
}

function writeCommonHeaders(slot: Slot, { output, nowMs }: ReplyContext): void {
  output.latin1(`date: ${formatHttpDate(nowMs)}\r\n`);
  const { closesConnection, origin } = slotResponseOptions(slot);
  if (closesConnection) output.latin1('connection: close\r\n');
  const isReplayed = isReplay(slot.detail);
  if (isReplayed) output.latin1('idempotent-replayed: true\r\n');
  if (origin === '') return;
  output.latin1(`access-control-allow-origin: ${origin}\r\naccess-control-allow-credentials: true\r\n`);
  const exposed = isReplayed ? 'etag, idempotent-replayed' : 'etag, raftkv-ttl';
  output.latin1(`access-control-expose-headers: ${exposed}\r\nvary: origin\r\n`);
}

let cachedHttpDate = '';
let cachedHttpDateSeconds = 0;

function formatHttpDate(nowMs: number): string {
  const seconds = Math.trunc(nowMs / 1000);
  if (seconds !== cachedHttpDateSeconds) cachedHttpDate = new Date(seconds * 1000).toUTCString();
  cachedHttpDateSeconds = seconds;
  return cachedHttpDate;
}

function writeReadReply(slot: Slot, context: ReplyContext): boolean {
  const item = itemReadBySlot(slot, context);
  if (item !== null && !context.continueOrYieldBeforeValue(item.valueLength)) return false;
  if (item === null) writeEncodedResponse(slot, missingItemReply(slot), context);
  else writeItem(slot, item, context);
  recordFetch(slot, slot.key, item, context);
  return true;
}

function missingItemReply(slot: Slot): Buffer {
  const { ifMatch } = slotResponseOptions(slot);
  return ifMatch === '' ? ITEM_NOT_FOUND : conditionFailed(ifMatch);
}

/**
 * ETags begin again in a new cluster at the same address, so a cache that revalidated its copy could get a 304 for
 * another cluster's value. On a 304, this header makes a browser drop a copy that an older node let it store.
 */
const NO_STORE = 'cache-control: no-store\r\n';
const NOT_MODIFIED_HEADERS = `${NO_STORE}\r\n`;
const VALUE_HEADERS = `content-type: application/octet-stream\r\n${NO_STORE}x-content-type-options: nosniff\r\ncontent-length: `;

function writeItem(slot: Slot, item: FoundItem, context: ReplyContext): void {
  const { isHead, ifMatch, ifNoneMatch } = slotResponseOptions(slot);
  if (ifMatch !== '' && !matchesEtagCondition(ifMatch, item.cas)) {
    writeEncodedResponse(slot, conditionFailed(ifMatch), context);
    return;
  }
  const { output } = context;
  const isNotModified = ifNoneMatch !== '' && matchesEtagCondition(ifNoneMatch.replaceAll('W/', ''), item.cas);
  writeHead(slot, isNotModified ? '304 Not Modified\r\n' : '200 OK\r\n', context);
  // Always sent: a client may keep the headers that a 304 omits, and `touch` can remove a TTL without a new ETag.
  const ttlSeconds = Number.isFinite(item.expiresAtMs) ? ttlSecondsLeft(item.expiresAtMs, freshNowMs(context)) : -1;
  output.latin1(`etag: "${item.cas}"\r\nraftkv-ttl: ${ttlSeconds}\r\n`);
  output.latin1(isNotModified ? NOT_MODIFIED_HEADERS : `${VALUE_HEADERS}${item.valueLength}\r\n\r\n`);
  if (!isNotModified && !isHead) output.value(slot.key, item);
}

const OK_STATUS_LINE = 'HTTP/1.1 200 OK\r\n';

/**
 * Only output tells a close from a half-close: a client that has left responds with a reset, so that the next write
 * fails and ends the scan. A listing therefore sends its status line early, one byte each time that the wait doubles.
 */
function earlyStatusBytes({ yieldsSinceClientEnded }: Slot): number {
  return Math.floor(Math.log2(yieldsSinceClientEnded + 1));
}

function writeListing(slot: Slot, context: ReplyContext, limits: ParserLimits): boolean {
  if (!hasPage(slot)) {
    const { lockWaiters } = context.replica;
    const parts = buildListingPage(
      slot,
      context,
      limits,
      (listing, nowMs) => new JsonPage(listing, nowMs, lockWaiters),
    );
    const sentBytes = earlyStatusBytes(slot);
    if (parts === null) {
      if (context.hasClientEnded) slot.yieldsSinceClientEnded++;
      context.output.latin1(OK_STATUS_LINE.slice(sentBytes, earlyStatusBytes(slot)));
      return false;
    }
    context.output.latin1(OK_STATUS_LINE.slice(sentBytes));
    writeCommonHeaders(slot, context);
    context.output.latin1(`${JSON_HEADERS}content-length: ${totalChunkBytes(parts)}\r\n\r\n`);
    if (slotResponseOptions(slot).isHead) return true;
  }
  return sendPage(slot, context);
}

function writeStreamHead(slot: Slot, context: ReplyContext): void {
  writeHead(slot, '200 OK\r\n', context);
  const rest = slotResponseOptions(slot).isChunked
    ? `transfer-encoding: chunked\r\n\r\n${chunkHeader(SSE_RETRY_FIELD.length)}${SSE_RETRY_FIELD}${CHUNK_END}`
    : `\r\n${SSE_RETRY_FIELD}`;
  context.output.latin1(`${EVENT_STREAM_HEADERS}${rest}`);
}

const TOO_LARGE_REMEDY = 'Send less data, or raise limits.itemBytesMax on every node.';
const STORE_FULL = errorReply({
  status: 507,
  error: 'the store is full',
  remedy: LIMIT_REMEDIES.STORE_FULL,
  reason: 'STORE_FULL',
});
const TOO_LARGE = errorReply({ status: 413, error: 'the item is too large', remedy: TOO_LARGE_REMEDY });

function writeResult(slot: Slot, context: ReplyContext): void {
  const { code, detail } = slot;
  const cas = detail?.kind === 'replay' ? detail.cas : slot.cas;
  const refusal = rejectionReplyOf(slot, code);
  if (refusal !== null) {
    writeEncodedResponse(slot, refusal, context);
    return;
  }
  writeHead(slot, '204 No Content\r\n', context);
  context.output.latin1(code === 'stored' && cas !== 0 ? `etag: "${cas}"\r\n\r\n` : '\r\n');
}

/** Returns null for a success. */
function rejectionReplyOf(slot: Slot, code: ResultCode): Buffer | null {
  switch (code) {
    case 'stored':
    case 'deleted':
      return null;
    case 'tooLarge':
      return TOO_LARGE;
    case 'outOfMemory':
      return STORE_FULL;
    case 'notFound':
      return missingItemReply(slot);
    case 'exists':
    case 'notStored':
      return conditionFailed(slotResponseOptions(slot).ifMatch);
    default:
      throw new Error(`no HTTP write has the result ${code}`);
  }
}

function writeTransaction(slot: Slot, context: ReplyContext): void {
  const { detail } = slot;
  if (detail?.kind === 'commit') {
    const results = detail.results.map(({ code, text }) => (code === 'number' ? text : code));
    writeEncodedResponse(slot, jsonReply(200, { cas: `${detail.cas}`, results }), context);
  } else if (detail?.kind === 'refusal')
    writeEncodedResponse(slot, notCommittedReply(detail.position, detail.reason), context);
  else throw new Error(`no HTTP transaction has the result ${slot.code}`);
}

/** Remedies for some of the reasons why an operation of a transaction can fail. */
const TRANSACTION_REMEDIES: Readonly<Record<string, string>> = {
  writtenTwice: 'Write each item once.',
  nonNumeric: 'Use incr, decr, sumup and sumdown only on items whose value is a number.',
  outOfBounds: 'The counter would cross its min or max. Repeating the transaction helps only after it has changed.',
  tooLarge: TOO_LARGE_REMEDY,
  outOfMemory: LIMIT_REMEDIES.STORE_FULL,
};

function notCommittedReply(operation: number, reason: string): Buffer {
  return errorReply({
    status: 409,
    error: `nothing was changed: operation ${operation} failed (${reason})`,
    remedy: TRANSACTION_REMEDIES[reason] ?? `Read the items again. ${RESENT_WRITE_HINT}`,
    details: { operation, reason },
  });
}
