/** Classifies a node's error responses, and creates the errors that tell the application what happened to a call. */
import { type ErrorCode, type ErrorReason, LIMIT_REMEDIES, RaftkvError } from '../../base/errors.ts';
import * as texts from '../../memcached/reply-texts.ts';

export function describeReply(line: string): string {
  return `the node answered "${line}"`;
}

/** Why an attempt failed. A `RaftkvError` is one. */
export interface Failure {
  readonly message: string;
  readonly reason?: ErrorReason | undefined;
  /** Replaces the usual remedy for `reason`. */
  readonly remedy?: string | undefined;
}

/** The only code that recognizes a limit in a response. Everything else uses `RaftkvError.reason`. */
export function reasonOfReply(line: string): keyof typeof LIMIT_REMEDIES | undefined {
  if (line === texts.OUT_OF_MEMORY) return 'STORE_FULL';
  if (line === texts.WRITE_REFUSED_DISK_FULL) return 'DISK_FULL';
  const isUserAtLimit = line.startsWith(`SERVER_ERROR ${texts.TOO_MANY_USER_CONNECTIONS_PREFIX}`);
  return isUserAtLimit || line === texts.TOO_MANY_CONNECTIONS ? 'CONNECTIONS_FULL' : undefined;
}

const REMEDIES: Record<ErrorReason, string> = {
  ...LIMIT_REMEDIES,
  UNREACHABLE: 'Check the addresses and the network. `raftkv status` shows whether the nodes are running.',
  NO_QUORUM: 'Run `raftkv status`, and start the nodes that are down.',
  CONTENTION:
    'To change a busy counter, use transaction.sum, with min or max if it has a limit. For a report, read it with ' +
    'store.get instead of transaction.get: that read does not conflict. Otherwise, shorten the transaction, or have ' +
    'all writers of the key take a lock.',
  BACKLOG: 'Make fewer calls at a time, or raise timeoutMs.',
  ABORTED: 'Try again with a new signal.',
  CLOSED: 'Connect again.',
  TOO_LARGE: 'Write less data at a time, or raise limits.itemBytesMax on every node.',
  NOT_A_NUMBER: 'Use another key for the counter, or store a number in this one.',
  INVALID_JSON: 'Read the item as text, or store it with setJson.',
  OUT_OF_BOUNDS: 'This is an answer, such as "sold out". Repeating the call helps only after the counter has changed.',
  ID_REUSED: 'Give each request an id of its own, and repeat a request only with the same data.',
  LOSSY_VALUE: 'Read the bytes with getItem in a transaction, and write bytes. To replace the value, use set.',
};

const TRANSACTION_LIMITS_REMEDY =
  'Split the transaction. It can have at most 1000 reads and writes, and about limits.itemBytesMax of data.';

/** The client validates its options, so a flag is invalid only to a node that does not know it. */
const UNKNOWN_FLAG_REMEDY = 'The node does not support an option of this call. Upgrade every node, or omit the option.';

/** The refusals that are due to the request or its item, rather than to a limit that the cluster has reached. */
const REFUSAL_REASONS: ReadonlyMap<string, ErrorReason> = new Map([
  [texts.OBJECT_TOO_LARGE, 'TOO_LARGE'],
  [texts.NON_NUMERIC, 'NOT_A_NUMBER'],
]);

/** Creates an error with the remedy for its reason, or with `fallback` if it has none. */
export function failureError(code: ErrorCode, { message, reason, remedy }: Failure, fallback = ''): RaftkvError {
  return new RaftkvError(code, message, remedy ?? (reason ? REMEDIES[reason] : fallback), undefined, reason);
}

export function notDoneError(why: string, reason?: ErrorReason, remedy?: string): RaftkvError {
  return failureError('NOT_DONE', { message: `nothing was changed: ${why}`, reason, remedy }, 'Try again.');
}

export function outcomeUnknownError(why: string, reason?: ErrorReason): RaftkvError {
  const remedy =
    'The write may have taken effect, or may still do so, even after you read the item. ' +
    'Only a conditional write is safe to retry: the same add, or cas with the original CAS value.';
  return new RaftkvError('OUTCOME_UNKNOWN', `the outcome of the write is unknown: ${why}`, remedy, undefined, reason);
}

export function accessRefusedError(reason: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', reason, 'Check the user and the password.');
}

const DENIAL = new RegExp(`^(?:NOT_COMMITTED (\\d+) )?CLIENT_ERROR ${texts.PERMISSION_DENIED_PREFIX}`);

/** Whether a node has rejected a request, or a command of a transaction, because the user lacks a permission. */
export function isDenial(line: string): boolean {
  return DENIAL.test(line);
}

/** The ACCESS_REFUSED of a transaction. */
export class CommandDenied extends RaftkvError {
  /** The first command for which the user lacks a permission. */
  readonly commandIndex: number;

  constructor(message: string, remedy: string, commandIndex: number) {
    super('ACCESS_REFUSED', message, remedy);
    this.commandIndex = commandIndex;
  }
}

/** @param line a response for which `isDenial` is true */
export function permissionDeniedError(line: string): RaftkvError {
  const message = line.slice(line.indexOf(texts.PERMISSION_DENIED_PREFIX));
  const remedy = "Connect as another user, or grant the permission in the cluster's permissionsFile.";
  const position = DENIAL.exec(line)?.[1];
  if (position === undefined) return new RaftkvError('ACCESS_REFUSED', message, remedy);
  return new CommandDenied(message, remedy, Number(position) - 1);
}

/** @param line a response that `classifyReply` calls `refused`, or the reply that made a transaction fail */
export function refusedError(line: string, message = describeReply(line)): RaftkvError {
  if (line === texts.TRANSACTION_TOO_LARGE)
    return failureError('REQUEST_REFUSED', { message, reason: 'TOO_LARGE', remedy: TRANSACTION_LIMITS_REMEDY });
  if (line === texts.INVALID_FLAG) return new RaftkvError('REQUEST_REFUSED', message, UNKNOWN_FLAG_REMEDY);
  const text = line.replace('SERVER_ERROR ', '');
  const remedy = 'Raise the quota in the permissionsFile, or delete items under the prefix.';
  return text.startsWith(texts.QUOTA_EXCEEDED_PREFIX)
    ? new RaftkvError('QUOTA_EXCEEDED', text, remedy)
    : failureError('REQUEST_REFUSED', { message, reason: reasonOfReply(line) ?? REFUSAL_REASONS.get(line) });
}

export function unreachableError(message: string, reason?: ErrorReason): RaftkvError {
  const remedy = 'The client keeps retrying. `raftkv status` shows what is wrong.';
  return failureError('PEER_UNREACHABLE', { message, reason }, remedy);
}

/** The error for a connection that has closed. */
export function connectionError({ cause, message, reason }: Failure & { readonly cause: string }): RaftkvError {
  return cause === 'login-refused' ? accessRefusedError(message) : unreachableError(message, reason);
}

/** Unlike other errors with the code NOT_DONE, this one is not worth retrying. */
export class ClientClosed extends RaftkvError {
  constructor() {
    super('NOT_DONE', 'nothing was changed: the client is closed', REMEDIES.CLOSED, undefined, 'CLOSED');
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
  return reasonOfReply(line) === 'DISK_FULL' ? 'disk-full' : 'refused';
}

/** Whether the response to a transaction says that it did not commit, for a reason that resending would not change. */
export function isRejectedCommit(line: string): boolean {
  return !line.startsWith('COMMITTED') && !isNodeFailure(line) && !OUT_OF_SEQUENCE.includes(line);
}

/** Whether the response shows that this node can't serve requests, although another one might. */
export function isNodeFailure(line: string): boolean {
  const kind = classifyReply(line);
  return kind === 'unavailable' || kind === 'outcome-unknown';
}
