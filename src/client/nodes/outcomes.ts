/** Classifies a node's error responses, and creates the errors that tell the application what happened to a call. */
import { RaftkvError } from '../../base/errors.ts';

export function notDoneError(reason: string): RaftkvError {
  return new RaftkvError('NOT_DONE', `nothing was changed: ${reason}`, 'Try again.');
}

export function transactionsUnsupportedError(reason: string): RaftkvError {
  return new RaftkvError(
    'NOT_DONE',
    `nothing was changed: ${reason}`,
    'Finish the upgrade of the cluster. memcached has no transactions.',
  );
}

export function outcomeUnknownError(reason: string): RaftkvError {
  const remedy = 'The write may have taken effect, or may still do so. Read the item before you try again.';
  return new RaftkvError('OUTCOME_UNKNOWN', `the outcome of the write is unknown: ${reason}`, remedy);
}

export function accessRefusedError(reason: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', reason, 'Check the user and the password.');
}

/** Whether a node has rejected a request, or a command of a transaction, because the user lacks a permission. */
export function isDenial(line: string): boolean {
  return /^(NOT_COMMITTED \d+ )?CLIENT_ERROR permission denied: /.test(line);
}

/** @param line a response for which `isDenial` is true */
export function permissionDeniedError(line: string): RaftkvError {
  const remedy = "Connect as another user, or grant the permission in the cluster's permissionsFile.";
  return new RaftkvError('ACCESS_REFUSED', line.slice(line.indexOf('permission denied')), remedy);
}

export function unreachableError(reason: string): RaftkvError {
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

/** The last line from a node that shuts down. It has executed none of the requests that are still unanswered. */
export const NODE_STOPPED = 'SERVER_ERROR node has stopped';
/** The node did not execute the request, but another node may. */
const NODE_UNAVAILABLE_REPLIES = [
  'SERVER_ERROR no quorum',
  'SERVER_ERROR node is stopping',
  NODE_STOPPED,
  'SERVER_ERROR node is out of service',
];
/** No node can execute the request at the moment. */
const DISK_FULL = 'SERVER_ERROR disk full: nothing was changed';
const OUTCOME_UNKNOWN = /^SERVER_ERROR .*: outcome unknown$/;
export const ERROR_REPLY = /^(ERROR|CLIENT_ERROR|SERVER_ERROR)/;
/** The write has changed nothing, but will be accepted once the session has been resumed on this connection. */
const OUT_OF_SEQUENCE = [
  'SERVER_ERROR session ended: nothing was changed',
  'SERVER_ERROR out of order: nothing was changed',
  'SERVER_ERROR session moved: nothing was changed',
];

type ReplyKind = 'success' | 'out-of-sequence' | 'outcome-unknown' | 'unavailable' | 'disk-full' | 'denied' | 'refused';

/** Classifies a response by its last line. `success` is anything but an error, so it includes `NOT_FOUND`. */
export function classifyReply(line: string): ReplyKind {
  if (isDenial(line)) return 'denied';
  if (!ERROR_REPLY.test(line)) return 'success';
  if (OUT_OF_SEQUENCE.includes(line)) return 'out-of-sequence';
  if (OUTCOME_UNKNOWN.test(line)) return 'outcome-unknown';
  if (NODE_UNAVAILABLE_REPLIES.includes(line)) return 'unavailable';
  return line === DISK_FULL ? 'disk-full' : 'refused';
}

/** Whether the response shows that this node can't serve requests, although another one might. */
export function isNodeFailure(line: string): boolean {
  const kind = classifyReply(line);
  return kind === 'unavailable' || kind === 'outcome-unknown';
}
