import { RaftkvError } from '../../base/errors.ts';

export function notDone(what: string): RaftkvError {
  return new RaftkvError('NOT_DONE', `nothing was changed: ${what}`, 'Try again.');
}

export function noTransactions(what: string): RaftkvError {
  return new RaftkvError(
    'NOT_DONE',
    `nothing was changed: ${what}`,
    'Finish the upgrade of the cluster. memcached has no transactions.',
  );
}

export function outcomeUnknown(what: string): RaftkvError {
  const remedy = 'The write may have taken effect, or may still do so. Read the item before you try again.';
  return new RaftkvError('OUTCOME_UNKNOWN', `the outcome of the write is unknown: ${what}`, remedy);
}

export function accessRefused(what: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', what, 'Check the user and the password.');
}

/** Unlike after other errors with this code, another attempt is of no use. */
export class ClientClosed extends RaftkvError {
  constructor() {
    super('NOT_DONE', 'nothing was changed: the client is closed', 'Connect again.');
  }
}

/** The last words of a node that stops: it has done nothing of what it had not answered before. */
export const NODE_STOPPED = 'SERVER_ERROR node has stopped';
/** The node did nothing, and another one may do it. */
const NOT_DONE_HERE = [
  'SERVER_ERROR no quorum',
  'SERVER_ERROR node is stopping',
  NODE_STOPPED,
  'SERVER_ERROR node is out of service',
];
/** No node can do it now. */
const DISK_FULL = 'SERVER_ERROR disk full: nothing was changed';
const OUTCOME_UNKNOWN = /^SERVER_ERROR .*: outcome unknown$/;
export const ERROR_REPLY = /^(ERROR|CLIENT_ERROR|SERVER_ERROR)/;
/** The write has changed nothing, but will be accepted once the session goes on over this connection. */
const OUT_OF_TURN = [
  'SERVER_ERROR session ended: nothing was changed',
  'SERVER_ERROR out of order: nothing was changed',
  'SERVER_ERROR session moved: nothing was changed',
];

type ReplyKind = 'success' | 'out-of-sequence' | 'outcome-unknown' | 'unavailable' | 'disk-full' | 'refused';

/** Classifies a response by its last line. `success` is anything but an error, so it includes `NOT_FOUND`. */
export function classifyReply(line: string): ReplyKind {
  if (!ERROR_REPLY.test(line)) return 'success';
  if (OUT_OF_TURN.includes(line)) return 'out-of-sequence';
  if (OUTCOME_UNKNOWN.test(line)) return 'outcome-unknown';
  if (NOT_DONE_HERE.includes(line)) return 'unavailable';
  return line === DISK_FULL ? 'disk-full' : 'refused';
}
