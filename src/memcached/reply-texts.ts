/**
 * The error replies that the client library acts on, without their line breaks. `replies.ts` encodes them for the
 * server. They must never change, because clients and servers of different versions work together. This file imports
 * nothing, so that the library's bundle does not include the server's side of the protocol.
 */

export const BAD_LINE = 'CLIENT_ERROR bad command line format';
export const UNAUTHENTICATED = 'CLIENT_ERROR unauthenticated';
export const SESSIONS_NOT_READY = 'SERVER_ERROR no sessions now: an upgrade is not finished, or the disks are full';
export const SESSION_ENDED = 'SERVER_ERROR session ended: nothing was changed';
export const SESSION_MOVED = 'SERVER_ERROR session moved: nothing was changed';
export const OUT_OF_ORDER = 'SERVER_ERROR out of order: nothing was changed';
export const READ_TIMED_OUT = 'SERVER_ERROR no quorum';
export const READ_NODE_STOPPING = 'SERVER_ERROR node is stopping';
export const NODE_HAS_STOPPED = 'SERVER_ERROR node has stopped';
export const READ_OUT_OF_SERVICE = 'SERVER_ERROR node is out of service';
export const TOO_MANY_SUBSCRIPTIONS = 'SERVER_ERROR too many subscriptions';
export const TOO_MANY_USER_SUBSCRIPTIONS = 'SERVER_ERROR too many subscriptions for this user';
export const TOO_MANY_CONNECTIONS = 'ERROR Too many open connections';
export const NON_NUMERIC = 'CLIENT_ERROR cannot increment or decrement non-numeric value';
export const OUT_OF_BOUNDS = 'OUT_OF_BOUNDS';
export const OBJECT_TOO_LARGE = 'SERVER_ERROR object too large for cache';
export const TRANSACTION_TOO_LARGE = 'CLIENT_ERROR the transaction is too large';
export const OUT_OF_MEMORY = 'SERVER_ERROR out of memory storing object';
export const WRITE_REFUSED_DISK_FULL = 'SERVER_ERROR disk full: nothing was changed';

/** Starts the message of the `SERVER_ERROR` for a connection that exceeds its user's `connectionsMax`. */
export const TOO_MANY_USER_CONNECTIONS_PREFIX = 'too many connections: ';
/** Ends the `SERVER_ERROR` for a write that may have taken effect. */
export const OUTCOME_UNKNOWN_SUFFIX = ': outcome unknown';
/** Starts the message of the `CLIENT_ERROR` for a request that the user may not make. */
export const PERMISSION_DENIED_PREFIX = 'permission denied: ';
/** Starts the message of the `SERVER_ERROR` for a write that does not fit a quota, and has changed nothing. */
export const QUOTA_EXCEEDED_PREFIX = 'quota exceeded: ';

export const INVALID_FLAG = 'CLIENT_ERROR invalid flag';
