/** The constant replies, encoded once. */
import { WAIT_MS_MAX, WAITING_VALUE_BYTES_MAX } from '../requests/wait.ts';
import * as texts from './reply-texts.ts';

const encodeReplyLine = (text: string) => Buffer.from(`${text}\r\n`, 'latin1');

/**
 * The memcached version whose protocol is implemented. It must consist of three plain numbers, because a suffix makes a
 * popular client throw.
 */
export const PROTOCOL_VERSION = '1.6.45';

export const STORED = encodeReplyLine('STORED');
export const NOT_STORED = encodeReplyLine('NOT_STORED');
export const EXISTS = encodeReplyLine('EXISTS');
export const NOT_FOUND = encodeReplyLine('NOT_FOUND');
export const DELETED = encodeReplyLine('DELETED');
export const TOUCHED = encodeReplyLine('TOUCHED');
export const OK = encodeReplyLine('OK');
export const END = encodeReplyLine('END');
/** The reply to `mg` for a miss, and the end of `lru_crawler mgdump`. */
export const META_END = encodeReplyLine('EN');
export const RESET = encodeReplyLine('RESET');
export const VERSION = encodeReplyLine(`VERSION ${PROTOCOL_VERSION}`);
/** The reply to `mn`, the no-op that clients send after a series of quiet meta commands. */
export const META_NOOP = encodeReplyLine('MN');

export const ERROR = encodeReplyLine('ERROR');
export const BAD_LINE = encodeReplyLine(texts.BAD_LINE);
export const BAD_DELETE = encodeReplyLine('CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]');
export const BAD_DATA_CHUNK = encodeReplyLine('CLIENT_ERROR bad data chunk');
export const BAD_DELTA = encodeReplyLine('CLIENT_ERROR invalid numeric delta argument');
export const BAD_EXPTIME = encodeReplyLine('CLIENT_ERROR invalid exptime argument');
export const NON_NUMERIC = encodeReplyLine(texts.NON_NUMERIC);
export const FLUSH_NOT_ALLOWED = encodeReplyLine('CLIENT_ERROR flush_all not allowed');
export const BAD_STATS_DETAIL = encodeReplyLine('CLIENT_ERROR usage: stats detail on|off|dump');
export const UNAUTHENTICATED = encodeReplyLine(texts.UNAUTHENTICATED);
export const AUTHENTICATION_FAILURE = encodeReplyLine('CLIENT_ERROR authentication failure');
export const BAD_TOKEN_FORMAT = encodeReplyLine('CLIENT_ERROR bad authentication token format');
export const BAD_TERMINATION = encodeReplyLine('CLIENT_ERROR bad command line termination');
export const DUPLICATE_FLAG = encodeReplyLine('CLIENT_ERROR duplicate flag');
export const INVALID_FLAG = encodeReplyLine(texts.INVALID_FLAG);
/** The reply to most invalid `ma` requests. */
export const INVALID_OR_DUPLICATE_FLAG = encodeReplyLine('CLIENT_ERROR invalid or duplicate flag');
export const BAD_TOKEN = encodeReplyLine('CLIENT_ERROR bad token in command line format');
export const OPAQUE_TOO_LONG = encodeReplyLine('CLIENT_ERROR opaque token too long');
export const TOO_MANY_FLAGS = encodeReplyLine('CLIENT_ERROR options flags are too long');
export const BAD_KEY_ENCODING = encodeReplyLine('CLIENT_ERROR error decoding key');
export const BAD_SET_MODE = encodeReplyLine('CLIENT_ERROR invalid mode for ms M token');
export const BAD_ARITHMETIC_MODE = encodeReplyLine('CLIENT_ERROR invalid mode for ma M token');
export const BAD_INITIAL_VALUE = encodeReplyLine('CLIENT_ERROR invalid numeric initial value');
export const BAD_META_DELTA = encodeReplyLine('CLIENT_ERROR invalid numeric delta value');
export const BAD_SLAB_CLASS = encodeReplyLine('BADCLASS invalid class id');
export const BAD_CACHE_DUMP = encodeReplyLine('CLIENT_ERROR bad command line');
export const ILLEGAL_SLAB = encodeReplyLine('CLIENT_ERROR Illegal slab id');
export const NO_SPARE_PAGES = encodeReplyLine('NOSPARE source class has no spare pages');
export const SHUTDOWN_REFUSED = encodeReplyLine('SERVER_ERROR: shutdown not enabled');
export const OBJECT_TOO_LARGE = encodeReplyLine(texts.OBJECT_TOO_LARGE);
export const OUT_OF_MEMORY = encodeReplyLine(texts.OUT_OF_MEMORY);
export const BAD_WAIT = encodeReplyLine(
  `CLIENT_ERROR bad wait; usage: add <key> <flags> <ttl> <bytes> wait=<ms>[,<waited ms>], with at most ${WAIT_MS_MAX} ms`,
);
export const TOO_LARGE_TO_WAIT = encodeReplyLine(
  `CLIENT_ERROR an add that waits can have at most ${WAITING_VALUE_BYTES_MAX} bytes`,
);
export const TOO_MANY_WAITERS = encodeReplyLine(
  'SERVER_ERROR too many waiting requests; try again later, or on another node',
);
export const TOO_MANY_WATCHERS = encodeReplyLine('WATCHER_TOO_MANY log watcher limit reached');
export const TOO_MANY_CONNECTIONS = encodeReplyLine(texts.TOO_MANY_CONNECTIONS);
export const TOO_MANY_USER_SUBSCRIPTIONS = encodeReplyLine(texts.TOO_MANY_USER_SUBSCRIPTIONS);
export const TOO_MANY_SUBSCRIPTIONS = encodeReplyLine(texts.TOO_MANY_SUBSCRIPTIONS);
export const SUBSCRIPTION_ID_IN_USE = encodeReplyLine('CLIENT_ERROR subscription id is in use');
export const NOT_ALLOWED_WHILE_SHARING = encodeReplyLine(
  'CLIENT_ERROR only follow with an id, unfollow, mn and quit are possible on this connection',
);
export const NOT_ALLOWED_WHILE_SUBSCRIBED = encodeReplyLine(
  'CLIENT_ERROR only mn and quit are possible while this connection follows',
);
export const CANNOT_BE_NUMBERED = encodeReplyLine('CLIENT_ERROR this command can not have a number');
export const NO_SESSION = encodeReplyLine('CLIENT_ERROR a number needs a session: nothing was changed');
export const OUT_OF_BOUNDS = encodeReplyLine(texts.OUT_OF_BOUNDS);
export const SESSIONS_NOT_READY = encodeReplyLine(texts.SESSIONS_NOT_READY);
export const SESSION_ENDED = encodeReplyLine(texts.SESSION_ENDED);
export const SESSION_MOVED = encodeReplyLine(texts.SESSION_MOVED);
export const OUT_OF_ORDER = encodeReplyLine(texts.OUT_OF_ORDER);
export const NO_TRANSACTION = encodeReplyLine('CLIENT_ERROR begin a transaction first: nothing was changed');
export const NOT_IN_TRANSACTION = encodeReplyLine('CLIENT_ERROR this command can not be in a transaction');
export const TRANSACTION_TOO_LARGE = encodeReplyLine(texts.TRANSACTION_TOO_LARGE);
export const KEY_WRITTEN_TWICE = encodeReplyLine('CLIENT_ERROR the transaction writes this item twice');
export const READ_TIMED_OUT = encodeReplyLine(texts.READ_TIMED_OUT);
export const WRITE_TIMED_OUT = encodeReplyLine(`SERVER_ERROR no quorum${texts.OUTCOME_UNKNOWN_SUFFIX}`);
export const READ_NODE_STOPPING = encodeReplyLine(texts.READ_NODE_STOPPING);
/** The shutdown notice. It differs from READ_NODE_STOPPING, after which later requests may still have been executed. */
export const NODE_HAS_STOPPED = encodeReplyLine(texts.NODE_HAS_STOPPED);
export const WRITE_NODE_STOPPING = encodeReplyLine(`SERVER_ERROR node is stopping${texts.OUTCOME_UNKNOWN_SUFFIX}`);
/** The node's state has diverged from that of the other replicas. */
export const READ_OUT_OF_SERVICE = encodeReplyLine(texts.READ_OUT_OF_SERVICE);
export const WRITE_OUT_OF_SERVICE = encodeReplyLine(
  `SERVER_ERROR node is out of service${texts.OUTCOME_UNKNOWN_SUFFIX}`,
);
/** The node installed a snapshot instead of applying the entry that contains the write's result. */
export const WRITE_OVERTAKEN = encodeReplyLine(`SERVER_ERROR node was behind${texts.OUTCOME_UNKNOWN_SUFFIX}`);
export const WRITE_REFUSED_DISK_FULL = encodeReplyLine(texts.WRITE_REFUSED_DISK_FULL);
