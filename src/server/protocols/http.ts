import { CHUNK_END, chunkHeader } from '../../http/chunks.ts';
import { type AccessGuard, type HttpForm, HttpParser } from '../../http/parser.ts';
import {
  CONTINUE,
  conditionFailed,
  JSON_FIELDS,
  jsonReply,
  NO_ITEM,
  notDone,
  outcomeUnknown,
  problem,
  STOPPING,
  TOO_MANY_CLIENTS,
} from '../../http/replies.ts';
import { isMatch } from '../../http/values.ts';
import type { ResultCode } from '../../kv/operations/operations.ts';
import { specOf } from '../../requests/commands.ts';
import type { ParserLimits } from '../../requests/request.ts';
import type { User } from '../access/credentials.ts';
import { DENIAL_REMEDY } from '../access/denials.ts';
import { countCommit, countWrite } from '../requests/counters.ts';
import { gatherPage, hasPage, sendPage } from '../requests/listing.ts';
import { partBytes } from '../requests/page.ts';
import {
  countGet,
  foundBy,
  type Protocol,
  type ReplyContext,
  recordFetch,
  type Status,
  unreachableStatus,
} from '../requests/protocol.ts';
import type { FoundItem, Slot } from '../requests/slots.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import { eventFormat, JsonPage } from './http-pages.ts';

/** The HTTP API (docs/reference/http-api.md). */

const DISK_FULL = notDone('the disks are full');

const FAILURES: Protocol['failures'] = {
  reads: {
    timeout: notDone('a majority of the nodes did not respond in time'),
    stopping: STOPPING,
    overtaken: notDone('the node was behind'),
    outOfService: notDone('the node is out of service'),
    diskFull: DISK_FULL,
  },
  writes: {
    timeout: outcomeUnknown('a majority of the nodes did not respond in time'),
    stopping: outcomeUnknown('the node is stopping'),
    overtaken: outcomeUnknown('the node was behind'),
    outOfService: outcomeUnknown('the node is out of service'),
    diskFull: DISK_FULL,
  },
};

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
    capture: () => parser.form,
    subscriptionFormat: () => eventFormat(parser.form.isChunked),
    writeReply,
    encodeStatus,
    failures: FAILURES,
    tooManyConnections: TOO_MANY_CLIENTS,
    requestsPerTimeCheck: THRESHOLDS.httpRequestsPerTimeCheck,
  };
}

function encodeStatus(status: Status): Buffer {
  if (status === 'stopping') return STOPPING;
  if (typeof status === 'string' || status.kind !== 'denied') return unreachableStatus(status);
  return problem({
    status: 403,
    error: status.message,
    remedy: DENIAL_REMEDY,
    details: { operation: status.position },
  });
}

/** Every slot of an HTTP connection has its form from `capture`. */
function formOf(slot: Slot): HttpForm {
  return slot.protocolData as HttpForm;
}

function writeReply(slot: Slot, context: ReplyContext): boolean {
  const shape = specOf(slot.command).reply;
  switch (shape) {
    case 'fixed':
      if (slot.reply !== CONTINUE) writeEncoded(slot, slot.reply, context);
      else context.output.bytes(slot.reply);
      return true;
    case 'valuesWithCas':
      return writeRead(slot, context);
    case 'page':
      return writeListing(slot, context);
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
    default:
      throw new Error(`HTTP has no reply of shape ${shape}`);
  }
}

/** Without the charset, Python's requests decodes the stream as ISO-8859-1. */
const EVENT_FIELDS =
  'content-type: text/event-stream; charset=utf-8\r\ncache-control: no-store\r\nx-accel-buffering: no\r\n';
/** Browsers never reconnect after an error response, but they do after a stream ends, with this delay. */
const RETRY = 'retry: 1000\n\n';
const UNAVAILABLE = `: this node is temporarily unavailable\n${RETRY}`;

/**
 * Writes a response that is already encoded. A temporary error for a stream request becomes an empty stream instead, so
 * that browsers reconnect.
 */
function writeEncoded(slot: Slot, made: Buffer, context: ReplyContext): void {
  const { output } = context;
  const isTemporary = made.toString('latin1', 0, 3) === '503';
  if (formOf(slot).isStream && isTemporary) {
    writeHead(slot, '200 OK\r\n', context);
    output.latin1(`${EVENT_FIELDS}content-length: ${UNAVAILABLE.length}\r\n\r\n${UNAVAILABLE}`);
    return;
  }
  const statusEnd = made.indexOf('\r\n') + 2;
  writeHead(slot, made.toString('latin1', 0, statusEnd), context);
  const end = formOf(slot).isHead ? made.indexOf('\r\n\r\n') + 4 : made.length;
  output.bytes(made.subarray(statusEnd, end));
}

/** Writes the status line and the headers that depend on the request. The caller adds the rest of the head. */
function writeHead(slot: Slot, status: string, { output, nowMs }: ReplyContext): void {
  output.latin1(`HTTP/1.1 ${status}date: ${dateAt(nowMs)}\r\n`);
  const { closes, origin } = formOf(slot);
  if (closes) output.latin1('connection: close\r\n');
  if (origin === '') return;
  output.latin1(`access-control-allow-origin: ${origin}\r\naccess-control-allow-credentials: true\r\n`);
  output.latin1('access-control-expose-headers: etag\r\nvary: origin\r\n');
}

let date = '';
let dateSeconds = 0;

function dateAt(nowMs: number): string {
  const seconds = Math.trunc(nowMs / 1000);
  if (seconds !== dateSeconds) date = new Date(seconds * 1000).toUTCString();
  dateSeconds = seconds;
  return date;
}

function writeRead(slot: Slot, context: ReplyContext): boolean {
  const item = foundBy(slot, context.replica);
  if (item !== null && !context.mayWriteValue(item.valueLength)) return false;
  countGet(slot.key, item, context);
  if (item === null) {
    writeEncoded(slot, missingItem(slot), context);
  } else {
    writeItem(slot, item, context);
    recordFetch(slot.key, item, context);
  }
  return true;
}

function missingItem(slot: Slot): Buffer {
  const { ifMatch } = formOf(slot);
  return ifMatch === '' ? NO_ITEM : conditionFailed(ifMatch);
}

const VALUE_FIELDS =
  'content-type: application/octet-stream\r\ncache-control: no-cache\r\nx-content-type-options: nosniff\r\ncontent-length: ';

function writeItem(slot: Slot, item: FoundItem, context: ReplyContext): void {
  const { isHead, ifMatch, ifNoneMatch } = formOf(slot);
  if (ifMatch !== '' && !isMatch(ifMatch, item.cas)) {
    writeEncoded(slot, conditionFailed(ifMatch), context);
    return;
  }
  const { output } = context;
  const isKnown = ifNoneMatch !== '' && isMatch(ifNoneMatch.replaceAll('W/', ''), item.cas);
  writeHead(slot, isKnown ? '304 Not Modified\r\n' : '200 OK\r\n', context);
  output.latin1(`etag: "${item.cas}"\r\n`);
  output.latin1(isKnown ? 'cache-control: no-cache\r\n\r\n' : `${VALUE_FIELDS}${item.valueLength}\r\n\r\n`);
  if (!isKnown && !isHead) output.value(slot.key, item);
}

function writeListing(slot: Slot, context: ReplyContext): boolean {
  if (!hasPage(slot)) {
    const parts = gatherPage(slot, context, (listing) => new JsonPage(listing));
    if (parts === null) return false;
    writeHead(slot, '200 OK\r\n', context);
    context.output.latin1(`${JSON_FIELDS}content-length: ${partBytes(parts)}\r\n\r\n`);
    if (formOf(slot).isHead) return true;
  }
  return sendPage(slot, context);
}

function writeStreamHead(slot: Slot, context: ReplyContext): void {
  writeHead(slot, '200 OK\r\n', context);
  const rest = formOf(slot).isChunked
    ? `transfer-encoding: chunked\r\n\r\n${chunkHeader(RETRY.length)}${RETRY}${CHUNK_END}`
    : `\r\n${RETRY}`;
  context.output.latin1(`${EVENT_FIELDS}${rest}`);
}

const MAKE_ROOM = 'Delete items, or raise limits.storeBytesMax on every node.';
const SEND_LESS = 'Send less data, or raise limits.itemBytesMax on every node.';
const NO_ROOM = problem({ status: 507, error: 'the store is full', remedy: MAKE_ROOM });
const TOO_LARGE = problem({ status: 413, error: 'the item is too large', remedy: SEND_LESS });

function writeResult(slot: Slot, context: ReplyContext): void {
  const { command, code, cas } = slot;
  countWrite(command, code, context.counters);
  const refusal = refusalOf(slot, code);
  if (refusal !== null) {
    writeEncoded(slot, refusal, context);
    return;
  }
  writeHead(slot, '204 No Content\r\n', context);
  context.output.latin1(code === 'stored' && cas !== 0 ? `etag: "${cas}"\r\n\r\n` : '\r\n');
}

/** Returns null for a success. */
function refusalOf(slot: Slot, code: ResultCode): Buffer | null {
  switch (code) {
    case 'stored':
    case 'deleted':
      return null;
    case 'tooLarge':
      return TOO_LARGE;
    case 'outOfMemory':
      return NO_ROOM;
    case 'notFound':
      return missingItem(slot);
    case 'exists':
    case 'notStored':
      return conditionFailed(formOf(slot).ifMatch);
    default:
      throw new Error(`no HTTP write has the result ${code}`);
  }
}

const NO_TRANSACTIONS = notDone('this node has just started, the disks are full, or an upgrade is not finished');

function writeTransaction(slot: Slot, context: ReplyContext): void {
  const { detail } = slot;
  countCommit(detail, slot.subject, context.counters);
  if (detail?.kind === 'commit') {
    const results = detail.results.map(({ code, text }) => (code === 'number' ? text : code));
    writeEncoded(slot, jsonReply(200, { cas: `${detail.cas}`, results }), context);
  } else if (detail?.kind === 'refusal') writeEncoded(slot, notCommitted(detail.position, detail.reason), context);
  else writeEncoded(slot, NO_TRANSACTIONS, context);
}

/** Remedies for some of the reasons why an operation of a transaction can fail. */
const REMEDIES: Readonly<Record<string, string>> = {
  writtenTwice: 'Write each item once.',
  nonNumeric: 'Use incr and decr only on items whose value is a number.',
  tooLarge: SEND_LESS,
  outOfMemory: MAKE_ROOM,
};

function notCommitted(operation: number, reason: string): Buffer {
  return problem({
    status: 409,
    error: `nothing was changed: operation ${operation} failed (${reason})`,
    remedy: REMEDIES[reason] ?? 'Read the items again.',
    details: { operation, reason },
  });
}
