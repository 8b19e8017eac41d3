/**
 * Responses that do not depend on the store, encoded from after `HTTP/1.1 ` to the end of the body. The reply writer
 * adds the headers that depend on the request.
 */
import type { ErrorReason } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';

/**
 * The reason phrase of each status and, for errors, the machine-readable code. Codes have the same meaning as in the
 * client library.
 */
const STATUSES = {
  200: ['OK'],
  204: ['No Content'],
  302: ['Found'],
  400: ['Bad Request', 'REQUEST_INVALID'],
  401: ['Unauthorized', 'ACCESS_REFUSED'],
  403: ['Forbidden', 'ACCESS_REFUSED'],
  404: ['Not Found', 'NOT_FOUND'],
  405: ['Method Not Allowed', 'REQUEST_INVALID'],
  409: ['Conflict', 'NOT_COMMITTED'],
  412: ['Precondition Failed', 'CONDITION_FAILED'],
  413: ['Content Too Large', 'REQUEST_REFUSED'],
  421: ['Misdirected Request', 'REQUEST_REFUSED'],
  422: ['Unprocessable Content', 'REQUEST_INVALID'],
  431: ['Request Header Fields Too Large', 'REQUEST_INVALID'],
  501: ['Not Implemented', 'REQUEST_REFUSED'],
  503: ['Service Unavailable', 'NOT_DONE'],
  504: ['Gateway Timeout', 'OUTCOME_UNKNOWN'],
  507: ['Insufficient Storage', 'REQUEST_REFUSED'],
} as const;
type Status = keyof typeof STATUSES;

/** The reasons that only HTTP has. */
type HttpReason = 'REQUEST_ID_REUSED' | 'REQUEST_DELAYED' | 'REQUEST_IDS_FULL' | 'UNKNOWN_ROUTE' | 'WRONG_CLUSTER';

interface HttpErrorDetails {
  readonly status: Status;
  /** A human-readable description. */
  readonly error: string;
  /** What the caller can do. */
  readonly remedy: string;
  readonly reason?: ErrorReason | HttpReason;
  /** Additional headers, each with its line ending. */
  readonly fields?: string;
  /** Additional properties of the JSON body. */
  readonly details?: object;
}

/** @param fields headers, each with its line ending */
export function encodeHttpResponse(status: Status, fields = '', body: Buffer | null = null): Buffer {
  const length = body === null ? '' : `content-length: ${body.length}\r\n`;
  const head = Buffer.from(`${status} ${STATUSES[status][0]}\r\n${fields}${length}\r\n`, 'latin1');
  return body === null ? head : Buffer.concat([head, body]);
}

export const JSON_HEADERS =
  'content-type: application/json\r\ncache-control: no-store\r\nx-content-type-options: nosniff\r\n';

export function jsonReply(status: Status, body: object, fields = ''): Buffer {
  return encodeHttpResponse(status, `${JSON_HEADERS}${fields}`, Buffer.from(`${JSON.stringify(body)}\n`));
}

export function errorReply({ status, error, remedy, reason, fields, details }: HttpErrorDetails): Buffer {
  return jsonReply(status, { code: STATUSES[status][1], error, remedy, reason, ...details }, fields);
}

export function badRequestReply(error: string, remedy = 'GET /openapi.json describes all requests.'): Buffer {
  return errorReply({ status: 400, error, remedy });
}

/** A temporary error: nothing was changed, and a retry may succeed, possibly at another node. */
export function notDoneReply(why: string, fields = ''): Buffer {
  const remedy = 'Retry, preferably on another node.';
  return errorReply({ status: 503, error: `nothing was changed: ${why}`, remedy, fields });
}

export function outcomeUnknownReply(why: string): Buffer {
  const remedy =
    'The write may have taken effect, or may still do so, even after you read the item. ' +
    'Retry only with the same requestId, within ten minutes, or a conditional write with its original condition.';
  return errorReply({ status: 504, error: `the outcome is unknown: ${why}`, remedy });
}

/** The interim response to `Expect: 100-continue`. */
export const CONTINUE_RESPONSE = Buffer.from('HTTP/1.1 100 Continue\r\n\r\n');
export const NODE_STOPPING_REPLY = notDoneReply('the node is stopping', 'connection: close\r\n');
export const BAD_KEY = badRequestReply(
  `a key must be 1 to ${KEY_BYTES_MAX} bytes long, and each % in a path must be followed by two hexadecimal digits`,
  'Percent-encode the key, as encodeURIComponent does.',
);
export const ITEM_NOT_FOUND = errorReply({ status: 404, error: 'the item does not exist', remedy: '' });
/** A write that has succeeded makes its own condition fail, so starting over would apply it twice. */
export const RESENT_WRITE_HINT = 'If this write was resent without a requestId, an earlier copy may have succeeded.';
const CONDITION_FAILED = errorReply({
  status: 412,
  error: 'the If-Match or If-None-Match condition failed; nothing was changed',
  remedy: `Read the item again. ${RESENT_WRITE_HINT}`,
});
/** Bounds how much of a request header an error message echoes. */
const WEAK_ETAG = /W\/("[^"]{0,64}")/;

/** A weak ETag never matches in `If-Match` (RFC 9110, 13.1.1), so reading the item again would not help. */
export function conditionFailed(ifMatch: string): Buffer {
  const [weak, strong] = WEAK_ETAG.exec(ifMatch) ?? [];
  if (weak === undefined) return CONDITION_FAILED;
  return errorReply({
    status: 412,
    error: `If-Match contains the weak ETag ${weak}, which never matches; nothing was changed`,
    remedy: `Send the ETag without W/, as ${strong}. A proxy that compresses responses may have added that prefix.`,
  });
}

export function connectionLimitReply(why: string): Buffer {
  const remedy = 'Close or reuse connections, try another node, or raise connectionsMax.';
  const error = `nothing was changed: ${why}`;
  return errorReply({ status: 503, error, remedy, reason: 'CONNECTIONS_FULL', fields: 'connection: close\r\n' });
}

export const REQUEST_ID_REUSED = errorReply({
  status: 422,
  error: 'this request changed nothing, but an earlier, different request with this requestId may have taken effect',
  remedy:
    'If this is a retry, resend the original request byte for byte: with a new ID, it could take effect twice. Only a new write gets a new ID.',
  reason: 'REQUEST_ID_REUSED',
});
export const REQUEST_DELAYED = errorReply({
  status: 503,
  error:
    'this copy changed nothing: it arrived too slowly, the node held it for too long, or the node has only just caught up',
  remedy: 'Retry with the same requestId, but only within ten minutes of the first copy, which may have taken effect.',
  reason: 'REQUEST_DELAYED',
});
export const REQUEST_IDS_FULL = errorReply({
  status: 503,
  error: 'this copy changed nothing: the cluster cannot record more request IDs until older ones expire',
  remedy: 'Retry with the same requestId within ten minutes, or raise limits.storeBytesMax on every node.',
  reason: 'REQUEST_IDS_FULL',
});

export const TOO_MANY_CONNECTIONS_REPLY = connectionLimitReply('too many connections are open');
/** The complete response to a client that is rejected before its request is read. */
export const TOO_MANY_CLIENTS = Buffer.concat([Buffer.from('HTTP/1.1 '), TOO_MANY_CONNECTIONS_REPLY]);
