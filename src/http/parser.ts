import { isUtf8 } from 'node:buffer';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { Command } from '../requests/commands.ts';
import { EMPTY_REPLY, ITEM_OVERHEAD_BYTES, type ParserLimits, Request, type RequestId } from '../requests/request.ts';
import { parseWait, WAIT_MS_MAX, WAITING_VALUE_BYTES_MAX } from '../requests/wait.ts';
import { countChunkDataBytes, FRAMING_BYTES_MAX, findChunkedBodyEnd, joinChunks } from './chunks.ts';
import { type OwnCluster, rejectionOfCluster } from './cluster-check.ts';
import { prefersEventStream } from './events.ts';
import { bodyLengthOf, canBeginRequest, type RequestHead, readHead } from './head.ts';
import { NEXT_PAGE_REMEDY, readListing } from './listings.ts';
import { OPENAPI_RESPONSE } from './openapi.ts';
import {
  BAD_KEY,
  badRequestReply,
  CONTINUE_RESPONSE,
  conditionFailed,
  encodeHttpResponse,
  errorReply,
} from './replies.ts';
import { fingerprintedParts, hasIdempotencyKey, rejectionOfRequestId } from './request-ids.ts';
import {
  acceptsRequestId,
  ITEM_PATH,
  type Method,
  matchRoutePath,
  type Operation,
  ROUTES,
  WRITE_PARAMETERS,
} from './routes.ts';
import { readTransaction } from './transactions.ts';
import { decodeUri, readQuery } from './uri.ts';
import { FLAGS_RULE, isValidConditionHeader, readFlags, readTimeToLive, readUint64, TTL_RULE } from './values.ts';

/**
 * The wire format of the HTTP API.
 *
 *   socket bytes ──▶ HttpParser.parse ─ head.ts, chunks.ts ─▶ routes.ts ─▶ the fields of a `Request` ─▶ the server
 *
 * This folder guarantees that the result does not depend on how the bytes are split into chunks, that a request with
 * ambiguous framing is rejected and ends the connection, and that parsing takes time linear in the request's size.
 */

/** The limit for the request line and headers. Browsers send a few hundred bytes, and proxies add some more. */
const HEAD_BYTES_MAX = 8 * 1024;
const HEAD_END = Buffer.from('\r\n\r\n');
const CARRIAGE_RETURN = 0x0d;
const NEWLINE = 0x0a;
const NO_BYTES = Buffer.alloc(0);

/** Where a body ends, 0 if it is incomplete, or the response that rejects it. */
type BodyEnd = number | Buffer;

/** The access checks, which run before a request's body is read. */
export interface AccessGuard<User> {
  /** Returns the origin that CORS allows to read the response, or an empty string. */
  originOf(head: RequestHead): string;
  /** Returns the request's user, null if it needs none, or the response that rejects it. Called once per request. */
  check(head: RequestHead): User | null | Buffer | FailedLogin;
}

/** Rejects a request that has a wrong user name or password. */
export class FailedLogin {
  readonly user: string;
  readonly response: Buffer;

  constructor(user: string, response: Buffer) {
    this.user = user;
    this.response = response;
  }
}

/** The properties of a request that determine its response. */
export interface ResponseOptions {
  /** Whether the method is HEAD, so that the response has no body. */
  readonly isHead: boolean;
  /** Whether the connection closes after the response. */
  readonly closesConnection: boolean;
  /** Whether the client expects an event stream. */
  readonly isStream: boolean;
  /**
   * Whether the event stream uses chunked transfer coding, as it always does over HTTP/1.1. Without chunks, clients
   * such as Python's requests hold events back until their read buffer is full.
   */
  readonly isChunked: boolean;
  /** The allowed origin for CORS; empty if the request does not come from a web page. */
  readonly origin: string;
  /** Empty if the header is absent. */
  readonly ifMatch: string;
  readonly ifNoneMatch: string;
  /** The conditions are substrings of the request head, and keep all of it in memory. */
  readonly heldBytes: number;
}

/** The form of a malformed request, after which the connection is closed. */
const MALFORMED_REQUEST_OPTIONS: ResponseOptions = {
  isHead: false,
  closesConnection: true,
  isStream: false,
  isChunked: false,
  origin: '',
  ifMatch: '',
  ifNoneMatch: '',
  heldBytes: 0,
};

export class HttpParser<User = unknown> extends Request {
  responseOptions: ResponseOptions = MALFORMED_REQUEST_OPTIONS;
  /**
   * Whether the last call to `parse` has authenticated a request, as `user`. That happens once per request, and other
   * connections use this parser before the body is complete, so the caller must keep the user.
   */
  hasAuthenticated = false;
  user: User | null = null;
  /** The user name, if the last call to `parse` has found a wrong name or password. */
  failedUser: string | null = null;
  /** Called for a write that has an `Idempotency-Key` header, but no request ID. */
  onIdempotencyKeyIgnored: (head: RequestHead) => void = () => {};
  /** Returns the response to `GET /data`. */
  dataPage: () => Buffer = () => NO_ROUTE;
  /** Returns the response to `GET /whoami`. */
  whoami: (head: RequestHead) => Buffer = () => NO_ROUTE;
  cluster: OwnCluster = { name: '', id: '' };
  readonly #accessGuard: AccessGuard<User>;
  readonly #nowMs: () => number;
  /** The buffer that holds the body, from `valueStart` to `valueEnd`. */
  #body: Buffer = NO_BYTES;

  constructor(limits: ParserLimits, guard: AccessGuard<User>, nowMs: () => number) {
    super(limits);
    this.#accessGuard = guard;
    this.#nowMs = nowMs;
  }

  override get isLastOnConnection(): boolean {
    return this.responseOptions.closesConnection;
  }

  /** Some clients send an empty line after a body. */
  override paddingBytes(buffer: Buffer, start: number, end: number): number {
    return end >= start + 2 && buffer[start] === CARRIAGE_RETURN && buffer[start + 1] === NEWLINE ? 2 : 0;
  }

  override peekRequestId(buffer: Buffer, start: number, end: number): RequestId | null {
    const headStart = start + this.paddingBytes(buffer, start, end);
    const head = readHead(buffer.toString('latin1', headStart, buffer.indexOf(HEAD_END, headStart)));
    if (head === null) return null;
    const query = readQuery(head.query, WRITE_PARAMETERS);
    const id = typeof query === 'string' ? undefined : query.get('requestId');
    return id === undefined ? null : { id, authorization: head.fields.get('authorization') };
  }

  parse(buffer: Buffer, start: number, end: number, scanned: number): number {
    this.needBytes = 0;
    this.scannedBytes = 0;
    this.interimReply = EMPTY_REPLY;
    this.source = null;
    this.identity = null;
    this.hasAuthenticated = false;
    this.failedUser = null;
    this.responseOptions = MALFORMED_REQUEST_OPTIONS;
    const headStart = start + this.paddingBytes(buffer, start, end);
    const headEnd = buffer.indexOf(HEAD_END, headStart);
    const bodyStart = headEnd + HEAD_END.length;
    // The buffer may contain stale bytes after `end`.
    const isComplete = headEnd !== -1 && bodyStart <= end && bodyStart - headStart <= HEAD_BYTES_MAX;
    if (!isComplete) return this.#awaitHead(buffer, headStart, end);
    const head = readHead(buffer.toString('latin1', headStart, headEnd));
    const length = head === null ? null : bodyLengthOf(head);
    if (head === null || length === null) return this.replyWith(BAD_HEAD, end - start);
    // The head is parsed again with each chunk of the body, and when a waiting request is retried.
    const checked = scanned > 0 ? null : this.#accessGuard.check(head);
    this.responseOptions = responseOptionsOf(head, this.#accessGuard.originOf(head));
    if (checked instanceof FailedLogin) {
      this.failedUser = checked.user;
      return this.#rejectAndClose(checked.response, end - start);
    }
    if (Buffer.isBuffer(checked)) return this.#rejectAndClose(checked, end - start);
    // Must not be set for a rejected request, which would then skip the checks on the next attempt.
    this.scannedBytes = bodyStart - start;
    this.hasAuthenticated = scanned === 0 && head.method !== 'OPTIONS';
    this.user = checked;
    const operation = findOperation(head);
    if (Buffer.isBuffer(operation)) {
      return length === 0 ? this.replyWith(operation, bodyStart - start) : this.#rejectAndClose(operation, end - start);
    }
    const bodyBytesMax = this.#bodyBytesMax(operation);
    const bodyEnd =
      length === 'chunks'
        ? this.#joinChunks(buffer, start, bodyStart, end, scanned, bodyBytesMax)
        : this.#awaitBody(buffer, start, bodyStart, end, length, bodyBytesMax);
    if (typeof bodyEnd !== 'number') {
      return this.#rejectAndClose(operation.requestBodyType === undefined ? UNEXPECTED_BODY : bodyEnd, end - start);
    }
    if (bodyEnd === 0) {
      // An HTTP/1.0 client would mistake an interim response for the final one.
      const expectsContinue = !head.isHttp10 && head.fields.get('expect')?.toLowerCase() === '100-continue';
      if (expectsContinue) this.interimReply = CONTINUE_RESPONSE;
      return 0;
    }
    return this.#translateToCommand(operation, head, buffer, headStart, bodyEnd - start);
  }

  #awaitHead(buffer: Buffer, start: number, end: number): number {
    if (end - start >= HEAD_BYTES_MAX) return this.replyWith(HEAD_TOO_LONG, end - start);
    // Rejects early, because a client that uses another protocol would wait forever.
    return canBeginRequest(buffer.toString('latin1', start, end)) ? 0 : this.replyWith(BAD_HEAD, end - start);
  }

  #awaitBody(buffer: Buffer, start: number, bodyStart: number, end: number, length: number, bytesMax: number): BodyEnd {
    if (length > bytesMax) return TOO_LARGE;
    this.#body = buffer;
    this.valueStart = bodyStart;
    this.valueEnd = bodyStart + length;
    if (this.valueEnd <= end) return this.valueEnd;
    this.needBytes = this.valueEnd - start;
    return 0;
  }

  /** Like `#awaitBody`, for a chunked body. */
  #joinChunks(
    buffer: Buffer,
    start: number,
    bodyStart: number,
    end: number,
    scanned: number,
    bytesMax: number,
  ): BodyEnd {
    const { at, state } = findChunkedBodyEnd(buffer, Math.max(bodyStart, start + scanned), end);
    // More requests may follow the body.
    const bytes = (state === 'end' ? at : end) - bodyStart;
    if (state === 'wrong') return BAD_CHUNKS;
    if (state === 'incomplete' && bytes <= bytesMax + FRAMING_BYTES_MAX) {
      this.scannedBytes = at - start;
      return 0;
    }
    const dataBytes = countChunkDataBytes(buffer, bodyStart, at);
    if (at - bodyStart - dataBytes > FRAMING_BYTES_MAX) return TOO_MANY_CHUNKS;
    if (state === 'incomplete' || dataBytes > bytesMax) return TOO_LARGE;
    this.#body = joinChunks(buffer, bodyStart, dataBytes);
    this.valueStart = 0;
    this.valueEnd = dataBytes;
    return at;
  }

  #bodyBytesMax({ requestBodyType }: Operation): number {
    if (requestBodyType === undefined) return 0;
    // JSON escapes can double the size of text, and base64 adds a third.
    return requestBodyType === 'bytes' ? this.limits.itemBytesMax - ITEM_OVERHEAD_BYTES : 2 * this.limits.itemBytesMax;
  }

  /** Rejects the request, and closes the connection after the response. */
  #rejectAndClose(refusal: Buffer, consumed: number): number {
    this.responseOptions = { ...this.responseOptions, closesConnection: true };
    return this.replyWith(refusal, consumed);
  }

  /** Translates a complete request into a command. */
  #translateToCommand(
    operation: Operation,
    head: RequestHead,
    buffer: Buffer,
    headStart: number,
    consumed: number,
  ): number {
    const { path } = head;
    const query = readQuery(head.query, Object.keys(operation.query ?? {}));
    if (typeof query === 'string') return this.replyWith(badRequestReply(query, QUERY_REMEDIES[path]), consumed);
    const isStream =
      operation.id === 'listItems' && head.method === 'GET' && prefersEventStream(head.fields.get('accept') ?? '');
    const wrongCluster = rejectionOfCluster(query.get('cluster'), this.cluster);
    if (wrongCluster !== null) {
      // A stream's temporary errors have a form of their own, after which browsers reconnect.
      this.responseOptions = { ...this.responseOptions, isStream };
      return this.replyWith(wrongCluster, consumed);
    }
    const { ifMatch, ifNoneMatch } = this.responseOptions;
    // An application without an ETag may send an empty header. That must not become an unconditional write.
    const isUnusable = head.fields.has('if-match') && (ifMatch === '' || operation.fields?.['If-Match'] === undefined);
    if (isUnusable || !isValidConditionHeader(ifMatch) || !isValidConditionHeader(ifNoneMatch))
      return this.replyWith(BAD_CONDITION, consumed);
    if (head.fields.has('raftkv-ttl')) return this.replyWith(TTL_HEADER_UNSUPPORTED, consumed);
    const badRequestId = this.#readRequestId(operation, head, query);
    if (badRequestId !== null) return this.replyWith(badRequestId, consumed);
    if (path.startsWith(ITEM_PATH) && !this.#readKey(path, buffer, headStart)) return this.replyWith(BAD_KEY, consumed);
    switch (operation.id) {
      case 'getItem':
        return this.complete(Command.gets, consumed);
      case 'putItem':
        return this.#readPut(head, query, consumed);
      case 'deleteItem':
        return this.#readDelete(consumed);
      case 'listItems':
      case 'listLocks':
        return this.#readListing(head, query, operation.id === 'listLocks', isStream, consumed);
      case 'transact':
        return ifNoneMatch === ''
          ? this.#readTransaction(head, query, consumed)
          : this.replyWith(BAD_CONDITION, consumed);
      case 'whoami':
        return this.replyWith(this.whoami(head), consumed);
      case 'getDataPage':
        return this.replyWith(this.dataPage(), consumed);
      case 'describe':
        return this.replyWith(OPENAPI_RESPONSE, consumed);
    }
  }

  /** Returns an error response if the request has an invalid ID. */
  #readRequestId(operation: Operation, head: RequestHead, query: ReadonlyMap<string, string>): Buffer | null {
    const id = query.get('requestId');
    if (id === undefined) {
      if (acceptsRequestId(operation) && hasIdempotencyKey(head)) this.onIdempotencyKeyIgnored(head);
      return null;
    }
    const rejection = rejectionOfRequestId(id, query);
    if (rejection !== null) return rejection;
    this.identity = {
      id,
      authorization: head.fields.get('authorization'),
      head: fingerprintedParts(operation, head, query),
      body: this.#body.subarray(this.valueStart, this.valueEnd),
      neverMatches: false,
    };
    return null;
  }

  /** Key and value are ranges of the input if neither needs decoding. Otherwise both are copied to `source`. */
  #readKey(path: string, buffer: Buffer, headStart: number): boolean {
    const text = path.slice(ITEM_PATH.length);
    const key = decodeUri(text);
    if (key === null || key.length === 0 || key.length > KEY_BYTES_MAX) return false;
    if (key === text && this.#body === buffer) {
      // The request target may be an absolute URL, so the path need not be at its start.
      this.keyStart = buffer.indexOf(path, headStart, 'latin1') + ITEM_PATH.length;
      this.keyEnd = this.keyStart + key.length;
      return true;
    }
    this.source = Buffer.concat([Buffer.from(key, 'latin1'), this.#body.subarray(this.valueStart, this.valueEnd)]);
    this.keyStart = 0;
    this.keyEnd = key.length;
    this.valueStart = key.length;
    this.valueEnd = this.source.length;
    return true;
  }

  #readPut(head: RequestHead, query: ReadonlyMap<string, string>, consumed: number): number {
    const { ifMatch, ifNoneMatch } = this.responseOptions;
    // A partial value would replace the whole one.
    if (head.fields.has('content-range')) return this.replyWith(PARTIAL_PUT_UNSUPPORTED, consumed);
    if (this.itemBytes(this.valueEnd - this.valueStart) > this.limits.itemBytesMax)
      return this.replyWith(TOO_LARGE, consumed);
    const ttl = query.get('ttl');
    const keepTtl = query.get('keepTtl') ?? 'false';
    const keepsTtl = keepTtl === 'true' && ttl === undefined && ifMatch !== '*' && ifNoneMatch === '';
    if (!keepsTtl && keepTtl !== 'false') return this.replyWith(BAD_KEEP_TTL, consumed);
    const exptimeSeconds = ttl === undefined ? 0 : readTimeToLive(ttl, this.#nowMs());
    if (exptimeSeconds === null) return this.replyWith(BAD_TTL, consumed);
    const flags = readFlags(query.get('flags') ?? '0');
    if (flags === null) return this.replyWith(BAD_FLAGS, consumed);
    this.flags = flags;
    this.exptimeSeconds = exptimeSeconds;
    this.argHigh = 0;
    this.argLow = 0;
    if (query.has('waitMs') || query.has('waitedMs')) return this.#readWaitingAdd(query, consumed);
    if (ifNoneMatch !== '') {
      return ifNoneMatch === '*' && ifMatch === ''
        ? this.complete(Command.add, consumed)
        : this.replyWith(BAD_CONDITION, consumed);
    }
    if (ifMatch === '') return this.complete(keepsTtl ? Command.putKeepTtl : Command.put, consumed);
    if (ifMatch === '*') return this.complete(Command.replace, consumed);
    const refusal = this.#readCas();
    if (refusal !== null) return this.replyWith(refusal, consumed);
    return this.complete(keepsTtl ? Command.casKeepTtl : Command.cas, consumed);
  }

  #readWaitingAdd(query: ReadonlyMap<string, string>, consumed: number): number {
    const { ifMatch, ifNoneMatch } = this.responseOptions;
    const wait = parseWait(`${query.get('waitMs')},${query.get('waitedMs') ?? 0}`);
    if (wait === null || ifNoneMatch !== '*' || ifMatch !== '') return this.replyWith(BAD_WAIT, consumed);
    if (wait.limitMs > 0 && this.valueEnd - this.valueStart > WAITING_VALUE_BYTES_MAX)
      return this.replyWith(TOO_LARGE_TO_WAIT, consumed);
    return this.complete(Command.add, consumed, wait);
  }

  #readDelete(consumed: number): number {
    const { ifMatch, ifNoneMatch } = this.responseOptions;
    if (ifNoneMatch !== '') return this.replyWith(BAD_CONDITION, consumed);
    if (ifMatch === '' || ifMatch === '*') return this.complete(Command.delete, consumed);
    const refusal = this.#readCas();
    if (refusal !== null) return this.replyWith(refusal, consumed);
    this.meta.resetToLetters('C');
    this.meta.cas.high = this.argHigh;
    this.meta.cas.low = this.argLow;
    return this.complete(Command.metaDelete, consumed);
  }

  /** Reads the CAS value that `If-Match` requires. Returns an error response if the parser can reject it. */
  #readCas(): Buffer | null {
    const { ifMatch } = this.responseOptions;
    if (ifMatch.includes(',')) return BAD_CONDITION;
    const unique = readUint64(ifMatch.replaceAll('"', ''));
    this.argHigh = unique?.high ?? 0;
    this.argLow = unique?.low ?? 0;
    if (this.argHigh !== 0 || this.argLow !== 0) return null;
    if (this.identity === null) return conditionFailed(ifMatch);
    this.identity.neverMatches = true;
    return null;
  }

  #readListing(
    head: RequestHead,
    query: ReadonlyMap<string, string>,
    isLocksOnly: boolean,
    isStream: boolean,
    consumed: number,
  ): number {
    const { fields, isHttp10 } = head;
    const listing = readListing(query, head.query, isStream);
    if (Buffer.isBuffer(listing)) return this.replyWith(listing, consumed);
    this.responseOptions = {
      ...this.responseOptions,
      isStream,
      isChunked: isStream && !isHttp10,
      closesConnection: isStream || this.responseOptions.closesConnection,
    };
    const position = isStream ? fields.get('last-event-id') || query.get('position') || null : null;
    return this.complete(isStream ? Command.follow : Command.list, consumed, { ...listing, position, isLocksOnly });
  }

  #readTransaction({ fields }: RequestHead, query: ReadonlyMap<string, string>, consumed: number): number {
    const body = this.#body.subarray(this.valueStart, this.valueEnd);
    const read = readTransaction(body, this.limits.itemBytesMax, this.#nowMs(), query);
    if (typeof read === 'string') {
      const isCompressed = !isUtf8(body) && fields.has('content-encoding');
      return this.replyWith(isCompressed ? CONTENT_ENCODING_UNSUPPORTED : badRequestReply(read), consumed);
    }
    return this.complete(Command.transact, consumed, read);
  }
}

function responseOptionsOf({ method, isHttp10, fields, bytes }: RequestHead, origin: string): ResponseOptions {
  const ifMatch = fields.get('if-match') ?? '';
  const ifNoneMatch = fields.get('if-none-match') ?? '';
  const connection = fields.get('connection');
  return {
    isHead: method === 'HEAD',
    closesConnection: isHttp10 || (connection !== undefined && /\bclose\b/i.test(connection)),
    isStream: false,
    isChunked: false,
    origin,
    ifMatch,
    ifNoneMatch,
    heldBytes: ifMatch === '' && ifNoneMatch === '' ? 0 : bytes,
  };
}

const OPERATIONS = Object.values(ROUTES).flatMap((route) => Object.values(route));
const OPERATION_HEADER_NAMES = new Set(OPERATIONS.flatMap(({ fields = {} }) => Object.keys(fields)));
/** The headers that web pages may send, and how many seconds a browser may cache the preflight. */
const CORS_HEADERS = `access-control-allow-headers: ${['authorization', 'content-type', ...OPERATION_HEADER_NAMES].join(', ').toLowerCase()}\r\naccess-control-max-age: 600\r\n`;

/** What people type for the data page. The locations are relative, because a proxy may serve it under a subpath. */
const BROWSER_REDIRECTS = new Map([
  ['/', encodeHttpResponse(302, 'location: data\r\n', NO_BYTES)],
  ['/data/', encodeHttpResponse(302, 'location: ../data\r\n', NO_BYTES)],
]);
/** By path, for a query that cannot be read. */
const QUERY_REMEDIES: Readonly<Record<string, string>> = {
  [ITEM_PATH]: 'Put a key after the slash. To list items, omit the slash, as in /items?prefix=user:',
  '/items': NEXT_PAGE_REMEDY,
  '/locks': NEXT_PAGE_REMEDY,
};

/** Returns the request's operation, or the response if there is none. */
function findOperation({ method, path, fields }: RequestHead): Operation | Buffer {
  const route = ROUTES[matchRoutePath(path) ?? ''];
  if (route === undefined) {
    const isBrowser = method === 'GET' && fields.get('accept')?.startsWith('text/html');
    return (isBrowser && BROWSER_REDIRECTS.get(path)) || NO_ROUTE;
  }
  const operation = route[(method === 'HEAD' ? 'GET' : method) as Method];
  if (operation !== undefined) return operation;
  const methods = Object.keys(route).join(', ');
  const allow = `allow: ${methods}${'GET' in route ? ', HEAD' : ''}, OPTIONS\r\n`;
  if (method === 'OPTIONS')
    return encodeHttpResponse(204, `${allow}access-control-allow-methods: ${methods}\r\n${CORS_HEADERS}`);
  const error = 'this method is not allowed for this path';
  return errorReply({ status: 405, error, remedy: `Allowed methods: ${methods}.`, fields: allow });
}

const BAD_HEAD = badRequestReply(
  'the request is not valid HTTP/1.1, or its framing is ambiguous',
  'This port speaks HTTP. Percent-encode the key, end each line with CRLF, and send one Host header and at most one of Content-Length and Transfer-Encoding.',
);
const HEAD_TOO_LONG = errorReply({
  status: 431,
  error: `the request line and headers exceed ${HEAD_BYTES_MAX} bytes`,
  remedy: 'Send fewer or smaller headers. A browser sends the cookies of all ports of a host, so use a private window.',
});
const NO_ROUTE = errorReply({
  status: 404,
  error: 'no route matches this path',
  remedy: 'GET /openapi.json describes all requests. In a browser, open /data.',
  reason: 'UNKNOWN_ROUTE',
});
const TOO_LARGE = errorReply({
  status: 413,
  error: 'the body is too large; nothing was changed',
  remedy: 'Send less data, or raise limits.itemBytesMax on every node.',
});
const TOO_MANY_CHUNKS = errorReply({
  status: 413,
  error: `the body has too many chunks (more than ${FRAMING_BYTES_MAX} bytes of framing); nothing was changed`,
  remedy: 'Send larger chunks, or a Content-Length.',
});
const CONTENT_ENCODING_UNSUPPORTED = badRequestReply(
  'Content-Encoding is not supported; nothing was changed',
  'Send the transaction as uncompressed JSON.',
);
const BAD_CHUNKS = badRequestReply(
  'the chunked encoding of the body is invalid; nothing was changed',
  'Send the length of each chunk in hexadecimal, and end each line with CRLF.',
);
const UNEXPECTED_BODY = badRequestReply('this request must not have a body');
const BAD_CONDITION = badRequestReply(
  'the If-Match or If-None-Match header is invalid for this request',
  'If-Match is for /items/KEY, and takes one quoted ETag, or *. If-None-Match takes * with PUT, and ETags with GET.',
);
const PARTIAL_PUT_UNSUPPORTED = badRequestReply(
  'partial writes are not supported',
  'Send the whole value, without Content-Range.',
);
const TTL_HEADER_UNSUPPORTED = badRequestReply(
  'Raftkv-TTL is only a response header; nothing was changed',
  'Put the TTL into the URL, as in ?ttl=60, or into the operations of a transaction.',
);
const BAD_KEEP_TTL = badRequestReply(
  'keepTtl must be true or false, and cannot be combined with ttl or the condition *',
  'Send keepTtl=true alone, or with an ETag in If-Match.',
);
const BAD_WAIT = badRequestReply(
  'waitMs or waitedMs is invalid, or lacks its condition',
  `Send If-None-Match: * and a waitMs from 0 to ${WAIT_MS_MAX}. Both parameters are whole milliseconds.`,
);
const TOO_LARGE_TO_WAIT = errorReply({
  status: 413,
  error: `a request that waits can have a value of at most ${WAITING_VALUE_BYTES_MAX} bytes`,
  remedy: 'Keep the data in another item than the lock.',
});
const BAD_FLAGS = badRequestReply(FLAGS_RULE, 'Omit it unless a memcached client needs it.');
const BAD_TTL = badRequestReply(TTL_RULE, 'Omit it for an item that does not expire.');
