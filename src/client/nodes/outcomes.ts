/** Classifies a node's error responses, and creates the errors that tell the application what happened to a call. */
import { RaftkvError } from '../../base/errors.ts';
import * as texts from '../../memcached/reply-texts.ts';

export function describeReply(line: string): string {
  return `the node answered "${line}"`;
}

export const CONNECTION_LIMIT_REMEDY =
  'Close the clients that are no longer needed, or raise connectionsMax. `raftkv usage` shows who has the connections.';

/** Whether a response, or a reason that quotes one, reports the connection limit of a node or a user. */
export function reportsConnectionLimit(text: string): boolean {
  return [texts.TOO_MANY_CONNECTIONS, `SERVER_ERROR ${texts.TOO_MANY_USER_CONNECTIONS_PREFIX}`].some((reply) =>
    text.includes(reply),
  );
}

export function notDoneError(reason: string): RaftkvError {
  const remedy = reportsConnectionLimit(reason) ? CONNECTION_LIMIT_REMEDY : 'Try again.';
  return new RaftkvError('NOT_DONE', `nothing was changed: ${reason}`, remedy);
}

/** In the global registry, because a lock from the ES module build may use a client from the CommonJS build. */
const TRANSACTIONS_UNSUPPORTED_BRAND = Symbol.for('raftkv.TransactionsUnsupported');

/** The NOT_DONE of a server without transactions. Recognize it with `isTransactionsUnsupported`. */
export class TransactionsUnsupported extends RaftkvError {
  constructor(message: string) {
    super('NOT_DONE', message, 'Finish the upgrade of the cluster. memcached has no transactions.');
    Object.defineProperty(this, TRANSACTIONS_UNSUPPORTED_BRAND, { value: true });
  }
}

export function transactionsUnsupportedError(reason: string): RaftkvError {
  return new TransactionsUnsupported(`nothing was changed: ${reason}`);
}

export function isTransactionsUnsupported(error: unknown): boolean {
  return TRANSACTIONS_UNSUPPORTED_BRAND in Object(error);
}

export function outcomeUnknownError(reason: string): RaftkvError {
  const remedy =
    'The write may have taken effect, or may still do so, even after you read the item. ' +
    'Only a conditional write is safe to retry: the same add, or cas with the original CAS value.';
  return new RaftkvError('OUTCOME_UNKNOWN', `the outcome of the write is unknown: ${reason}`, remedy);
}

export function accessRefusedError(reason: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', reason, 'Check the user and the password.');
}

const DENIAL = new RegExp(`^(NOT_COMMITTED \\d+ )?CLIENT_ERROR ${texts.PERMISSION_DENIED_PREFIX}`);

/** Whether a node has rejected a request, or a command of a transaction, because the user lacks a permission. */
export function isDenial(line: string): boolean {
  return DENIAL.test(line);
}

/** @param line a response for which `isDenial` is true */
export function permissionDeniedError(line: string): RaftkvError {
  const remedy = "Connect as another user, or grant the permission in the cluster's permissionsFile.";
  return new RaftkvError('ACCESS_REFUSED', line.slice(line.indexOf(texts.PERMISSION_DENIED_PREFIX)), remedy);
}

/** @param line a response that `classifyReply` calls `refused` */
export function refusedError(line: string): RaftkvError {
  const message = line.replace('SERVER_ERROR ', '');
  const remedy = 'Delete items under the prefix, or raise its quota in the permissionsFile.';
  return message.startsWith(texts.QUOTA_EXCEEDED_PREFIX)
    ? new RaftkvError('QUOTA_EXCEEDED', message, remedy)
    : new RaftkvError('REQUEST_REFUSED', describeReply(line));
}

export function unreachableError(reason: string): RaftkvError {
  if (reportsConnectionLimit(reason)) return new RaftkvError('PEER_UNREACHABLE', reason, CONNECTION_LIMIT_REMEDY);
  return new RaftkvError('PEER_UNREACHABLE', reason, 'The client keeps retrying. `raftkv status` shows what is wrong.');
}

/** The error for a connection that has closed. */
export function connectionError({ cause, reason }: { readonly cause: string; readonly reason: string }): RaftkvError {
  return cause === 'login-refused' ? accessRefusedError(reason) : unreachableError(reason);
}

/** Unlike other errors with the code NOT_DONE, this one is not worth retrying. */
export class ClientClosed extends RaftkvError {
  constructor() {
    super('NOT_DONE', 'nothing was changed: the client is closed', 'Connect again.');
  }
}

/** The node did not execute the request, but another node may. */
const NODE_UNAVAILABLE_REPLIES = [
  texts.READ_TIMED_OUT,
  texts.READ_NODE_STOPPING,
  texts.NODE_HAS_STOPPED,
  texts.READ_OUT_OF_SERVICE,
];
const OUTCOME_UNKNOWN = new RegExp(`^SERVER_ERROR .*${texts.OUTCOME_UNKNOWN_SUFFIX}$`);
export const ERROR_REPLY = /^(ERROR|CLIENT_ERROR|SERVER_ERROR)/;
/** The write has changed nothing, but will be accepted once the session has been resumed on this connection. */
const OUT_OF_SEQUENCE = [texts.SESSION_ENDED, texts.OUT_OF_ORDER, texts.SESSION_MOVED];

type ReplyKind = 'success' | 'out-of-sequence' | 'outcome-unknown' | 'unavailable' | 'disk-full' | 'denied' | 'refused';

/** Classifies a response by its last line. `success` is anything but an error, so it includes `NOT_FOUND`. */
export function classifyReply(line: string): ReplyKind {
  if (isDenial(line)) return 'denied';
  if (!ERROR_REPLY.test(line)) return 'success';
  if (OUT_OF_SEQUENCE.includes(line)) return 'out-of-sequence';
  if (OUTCOME_UNKNOWN.test(line)) return 'outcome-unknown';
  if (NODE_UNAVAILABLE_REPLIES.includes(line)) return 'unavailable';
  return line === texts.WRITE_REFUSED_DISK_FULL ? 'disk-full' : 'refused';
}

/** Whether the response shows that this node can't serve requests, although another one might. */
export function isNodeFailure(line: string): boolean {
  const kind = classifyReply(line);
  return kind === 'unavailable' || kind === 'outcome-unknown';
}
