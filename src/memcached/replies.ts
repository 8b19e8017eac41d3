/** The constant replies, encoded once. */

const line = (text: string) => Buffer.from(`${text}\r\n`, 'latin1');

/**
 * The memcached version whose protocol is implemented. It must consist of three plain numbers, because a suffix makes a
 * popular client throw.
 */
export const PROTOCOL_VERSION = '1.6.45';

export const STORED = line('STORED');
export const NOT_STORED = line('NOT_STORED');
export const EXISTS = line('EXISTS');
export const NOT_FOUND = line('NOT_FOUND');
export const DELETED = line('DELETED');
export const TOUCHED = line('TOUCHED');
export const OK = line('OK');
export const END = line('END');
/** The reply to `mg` for a miss, and the end of `lru_crawler mgdump`. */
export const META_END = line('EN');
export const RESET = line('RESET');
export const VERSION = line(`VERSION ${PROTOCOL_VERSION}`);
/** The reply to `mn`, the no-op that clients send after a series of quiet meta commands. */
export const META_NOOP = line('MN');

export const ERROR = line('ERROR');
export const BAD_LINE = line('CLIENT_ERROR bad command line format');
export const BAD_DELETE = line('CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]');
export const BAD_DATA_CHUNK = line('CLIENT_ERROR bad data chunk');
export const BAD_DELTA = line('CLIENT_ERROR invalid numeric delta argument');
export const BAD_EXPTIME = line('CLIENT_ERROR invalid exptime argument');
export const NON_NUMERIC = line('CLIENT_ERROR cannot increment or decrement non-numeric value');
export const FLUSH_NOT_ALLOWED = line('CLIENT_ERROR flush_all not allowed');
export const BAD_STATS_DETAIL = line('CLIENT_ERROR usage: stats detail on|off|dump');
export const UNAUTHENTICATED = line('CLIENT_ERROR unauthenticated');
export const AUTHENTICATION_FAILURE = line('CLIENT_ERROR authentication failure');
export const BAD_TOKEN_FORMAT = line('CLIENT_ERROR bad authentication token format');
export const BAD_TERMINATION = line('CLIENT_ERROR bad command line termination');
export const DUPLICATE_FLAG = line('CLIENT_ERROR duplicate flag');
export const INVALID_FLAG = line('CLIENT_ERROR invalid flag');
/** The reply to most invalid `ma` requests. */
export const INVALID_OR_DUPLICATE_FLAG = line('CLIENT_ERROR invalid or duplicate flag');
export const BAD_TOKEN = line('CLIENT_ERROR bad token in command line format');
export const OPAQUE_TOO_LONG = line('CLIENT_ERROR opaque token too long');
export const TOO_MANY_FLAGS = line('CLIENT_ERROR options flags are too long');
export const BAD_KEY_ENCODING = line('CLIENT_ERROR error decoding key');
export const BAD_SET_MODE = line('CLIENT_ERROR invalid mode for ms M token');
export const BAD_ARITHMETIC_MODE = line('CLIENT_ERROR invalid mode for ma M token');
export const BAD_INITIAL = line('CLIENT_ERROR invalid numeric initial value');
export const BAD_META_DELTA = line('CLIENT_ERROR invalid numeric delta value');
export const BAD_CLASS = line('BADCLASS invalid class id');
export const BAD_CACHE_DUMP = line('CLIENT_ERROR bad command line');
export const ILLEGAL_SLAB = line('CLIENT_ERROR Illegal slab id');
export const NO_SPARE_PAGES = line('NOSPARE source class has no spare pages');
export const SHUTDOWN_REFUSED = line('SERVER_ERROR: shutdown not enabled');
export const OBJECT_TOO_LARGE = line('SERVER_ERROR object too large for cache');
export const OUT_OF_MEMORY = line('SERVER_ERROR out of memory storing object');
export const TOO_MANY_WATCHERS = line('WATCHER_TOO_MANY log watcher limit reached');
export const TOO_MANY_CONNECTIONS = line('ERROR Too many open connections');
export const FOLLOWS = line('CLIENT_ERROR only mn and quit are possible while this connection follows');
export const NOT_NUMBERED = line('CLIENT_ERROR this command can not have a number');
export const NO_SESSION = line('CLIENT_ERROR a number needs a session: nothing was changed');
export const SESSIONS_NOT_READY = line(
  'SERVER_ERROR no sessions now: an upgrade is not finished, or the disks are full',
);
export const SESSION_ENDED = line('SERVER_ERROR session ended: nothing was changed');
export const SESSION_MOVED = line('SERVER_ERROR session moved: nothing was changed');
export const OUT_OF_ORDER = line('SERVER_ERROR out of order: nothing was changed');
export const TOO_MANY_SESSIONS = line('SERVER_ERROR too many sessions');
export const NO_TRANSACTION = line('CLIENT_ERROR begin a transaction first: nothing was changed');
export const TRANSACTIONS_NOT_READY = line('SERVER_ERROR no transactions now: an upgrade is not finished');
export const NOT_IN_TRANSACTION = line('CLIENT_ERROR this command can not be in a transaction');
export const TRANSACTION_TOO_LARGE = line('CLIENT_ERROR the transaction is too large');
export const WRITTEN_TWICE = line('CLIENT_ERROR the transaction writes this item twice');
export const READ_TIMED_OUT = line('SERVER_ERROR no quorum');
export const WRITE_TIMED_OUT = line('SERVER_ERROR no quorum: outcome unknown');
export const READ_STOPPED = line('SERVER_ERROR node is stopping');
/** The shutdown notice. It differs from READ_STOPPED, after which later requests may still have been executed. */
export const HAS_STOPPED = line('SERVER_ERROR node has stopped');
export const WRITE_STOPPED = line('SERVER_ERROR node is stopping: outcome unknown');
/** The node's state has diverged from that of the other replicas. */
export const READ_OUT_OF_SERVICE = line('SERVER_ERROR node is out of service');
export const WRITE_OUT_OF_SERVICE = line('SERVER_ERROR node is out of service: outcome unknown');
/** The node installed a snapshot instead of applying the entry that contains the write's result. */
export const WRITE_OVERTAKEN = line('SERVER_ERROR node was behind: outcome unknown');
export const WRITE_REFUSED_DISK_FULL = line('SERVER_ERROR disk full: nothing was changed');

/** The reply to a command that needs a higher cluster level. */
export function needsUpgrade(action: string): Buffer {
  return line(`SERVER_ERROR cannot ${action}: an upgrade is not finished`);
}
