import type { ResultCode, SessionRejection } from '../../kv/operations/operations.ts';
import * as replies from '../../memcached/replies.ts';
import { EMPTY_REPLY } from '../../requests/request.ts';
import type { ConnectionReplyStatus, FailureReplies } from '../requests/protocol.ts';

/** The text protocol's lines for results, statuses and failures. */

/** Why a numbered write was not applied, or why no session was opened. */
export const SESSION_REFUSALS: Readonly<Record<SessionRejection, Buffer>> = {
  sessionEnded: replies.SESSION_ENDED,
  sessionMoved: replies.SESSION_MOVED,
  outOfOrder: replies.OUT_OF_ORDER,
  // Only entries from below the base level have this result, and no client waits for those.
  tooManySessions: replies.SESSIONS_NOT_READY,
};

/** The reply to a write with this result. It is empty where the reply has to include data. */
export const REPLIES_BY_RESULT: Readonly<Record<ResultCode, Buffer>> = {
  stored: replies.STORED,
  notStored: replies.NOT_STORED,
  exists: replies.EXISTS,
  notFound: replies.NOT_FOUND,
  deleted: replies.DELETED,
  touched: replies.TOUCHED,
  ok: replies.OK,
  nonNumeric: replies.NON_NUMERIC,
  outOfBounds: replies.OUT_OF_BOUNDS,
  value: replies.END,
  tooLarge: replies.OBJECT_TOO_LARGE,
  outOfMemory: replies.OUT_OF_MEMORY,
  number: EMPTY_REPLY,
  committed: EMPTY_REPLY,
  notCommitted: EMPTY_REPLY,
  writtenTwice: replies.KEY_WRITTEN_TWICE,
  ...SESSION_REFUSALS,
  // Only HTTP has request IDs.
  rejected: EMPTY_REPLY,
  requestIdReused: EMPTY_REPLY,
  requestLate: EMPTY_REPLY,
  tooManyRequestIds: EMPTY_REPLY,
};

const READ_FAILURES: FailureReplies = {
  outOfService: replies.READ_OUT_OF_SERVICE,
  timeout: replies.READ_TIMED_OUT,
  stopping: replies.READ_NODE_STOPPING,
  // Only a read that went through the log fails in these two ways. It gets the same reply as a write, because released
  // client libraries retry a read after this reply, but not after one that they do not know.
  overtaken: replies.WRITE_OVERTAKEN,
  diskFull: replies.WRITE_REFUSED_DISK_FULL,
  lowLevel: replies.READ_OUT_OF_SERVICE,
};

const WRITE_FAILURES: FailureReplies = {
  outOfService: replies.WRITE_OUT_OF_SERVICE,
  timeout: replies.WRITE_TIMED_OUT,
  stopping: replies.WRITE_NODE_STOPPING,
  overtaken: replies.WRITE_OVERTAKEN,
  diskFull: replies.WRITE_REFUSED_DISK_FULL,
  // After this line, client libraries know that nothing was changed, and try another node.
  lowLevel: replies.READ_OUT_OF_SERVICE,
};

export const TEXT_FAILURES = { reads: READ_FAILURES, writes: WRITE_FAILURES };

const STATUS_LINES: Readonly<Record<Extract<ConnectionReplyStatus, string>, Buffer>> = {
  ...REPLIES_BY_RESULT,
  stopping: replies.READ_NODE_STOPPING,
  flushDisabled: replies.FLUSH_NOT_ALLOWED,
  malformed: replies.BAD_LINE,
  // Released client libraries retry after this line.
  retry: replies.READ_TIMED_OUT,
  noSession: replies.NO_SESSION,
  sessionsUnavailable: replies.SESSIONS_NOT_READY,
  // Only HTTP has request IDs.
  boundsUnavailable: EMPTY_REPLY,
  noTransaction: replies.NO_TRANSACTION,
  notInTransaction: replies.NOT_IN_TRANSACTION,
  transactionTooLarge: replies.TRANSACTION_TOO_LARGE,
  subscribed: replies.NOT_ALLOWED_WHILE_SUBSCRIBED,
  sharing: replies.NOT_ALLOWED_WHILE_SHARING,
  subscriptionIdInUse: replies.SUBSCRIPTION_ID_IN_USE,
  tooManySubscriptions: replies.TOO_MANY_SUBSCRIPTIONS,
  tooManyUserSubscriptions: replies.TOO_MANY_USER_SUBSCRIPTIONS,
  tooManyConnections: replies.TOO_MANY_CONNECTIONS,
  tooManyWaiters: replies.TOO_MANY_WAITERS,
  tooManyWatchers: replies.TOO_MANY_WATCHERS,
  stopped: replies.NODE_HAS_STOPPED,
};

export function encodeStatus(status: ConnectionReplyStatus): Buffer {
  if (typeof status === 'string') return STATUS_LINES[status];
  switch (status.kind) {
    case 'noticePromised': {
      // The tag lets a client detect that its nodes belong to different clusters.
      const reply = status.clusterTag === '' ? replies.META_NOOP : Buffer.from(`MN ${status.clusterTag}\r\n`);
      return status.clusterNotice === null ? reply : Buffer.concat([status.clusterNotice, reply]);
    }
    case 'sessionOpened':
      return Buffer.from(`OK ${status.clusterTag}-${status.sessionId} ${status.last}\r\n`);
    case 'denied':
      return Buffer.from(`CLIENT_ERROR ${status.message}\r\n`);
    // Also for `commit`: client libraries take `NOT_COMMITTED` for a result from the log, even from a node they left.
    case 'quotaExceeded':
    case 'userAtLimit':
      return Buffer.from(`SERVER_ERROR ${status.message}\r\n`);
    case 'notCommitted':
      return Buffer.concat([Buffer.from(`NOT_COMMITTED ${status.position} `), encodeStatus(status.cause)]);
    case 'handledByParser':
      return /^[A-Z]*_?ERROR/.test(status.reply.toString('latin1')) ? status.reply : replies.NOT_IN_TRANSACTION;
  }
}
