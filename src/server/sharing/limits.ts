const KIB = 1024;
const MIB = 1024 * KIB;

/** The limits of the client port. Most are enforced by backpressure: the port stops reading from the connection. */
export const DEFAULT_CLIENT_LIMITS = {
  /** The largest item, including its key and memcached's overhead. It has to fit into one log entry. */
  itemBytesMax: MIB,
  /** Open connections. Each takes a file descriptor and about 10 KiB. */
  connectionsMax: 16_384,
  /** Further connections, for operators and for clients that may turn out to be. One command needs up to four. */
  reservedConnections: 32,
  /** How long a reserved connection may stay silent. A command first verifies the cluster over a second connection. */
  reservedSilenceMsMax: 3000,
  /** Unsent reply bytes per connection. Beyond this, nothing more is executed for a client that is not reading. */
  unsentBytesMax: 256 * KIB,
  /** Buffered input per connection while its next request has to wait. Beyond this, the socket is paused. */
  heldInputBytesMax: 16 * KIB,
  /**
   * Memory for the queued requests of one connection: nearly a KiB each, plus their keys and the values that they have
   * found or expect. Enough for one value of the maximum size, or to keep a pipeline busy during a slow fsync.
   */
  queuedBytesMax: MIB,
  /**
   * Memory for all connections together: input, queued requests and unsent replies. At the limit, the connections that
   * have held the most for the longest are closed. It fits next to the store in the heap that a node requests.
   */
  heldBytesMax: 128 * MIB,
  /**
   * A connection may have this many requests outside the `RequestWindow`, so that a light client never needs a turn.
   */
  exemptRequestsMax: 8,
  /**
   * The event loop time that the requests in the window may need. Less leaves a node idle while distant peers reply.
   */
  windowWorkMs: 100,
  /** The window has room for this many more, which keeps batches efficient on a slow node. */
  windowRequestsMin: 1024,
  /** Each turn costs a system call for its replies. */
  turnRequestsMin: 32,
  /** In-flight write bytes per connection. Beyond this, its writes count as large and queue up with those of others. */
  smallWriteBytesMax: 16 * KIB,
  /**
   * In-flight bytes of large writes on all connections together, plus one write, unless memory is scarce. Every other
   * write waits behind these in the log. A lower limit reduces the throughput of large values.
   */
  largeWriteBytesMax: 512 * KIB,
  /** A command with a value of this size goes through the log in parts (`CommandSplitter`). */
  largeCommandBytes: MIB,
  /** The size of a part. Other writes wait for two parts, and each part costs a log entry. */
  partBytesMax: 256 * KIB,
  /** The longest `get` line: about 4,000 keys of the maximum length. */
  multiGetLineBytesMax: MIB,
  /** The idle timeout, like memcached's idle_timeout; 0 for none, because pooled connections stay idle for hours. */
  connectionIdleMsMax: 0,
  /**
   * The idle timeout during a transaction. The application has probably forgotten to commit, and its later requests
   * would get no replies. A node sets it to `requestTimeoutMs`.
   */
  transactionIdleMsMax: 10_000,
  /** The login timeout. Long enough to type a password in telnet. */
  loginMsMax: 60_000,
  /** Rejected requests before the login. The connection is then closed, which slows down password guessing. */
  loginAttemptsMax: 10,
  /** Subscriptions with an id. Idle ones take less than half of `heldBytesMax`. */
  subscriptionsMax: 40_000,
  /** Subscriptions on one connection, so that a client that leaks them leaves capacity for the others. */
  connectionSubscriptionsMax: 16_384,
  /** Connections that run `watch`, as in memcached. Every change costs work for each of them. */
  watchersMax: 20,
  /** The buffer of one watcher, beyond which lines are dropped. About 10,000 lines, which one burst may produce. */
  watchedBytesMax: MIB,
  /** How long a connection that this node closes waits for the client to close, too, so that no reply is lost. */
  lingerMsMax: 500,
  /**
   * The wait is extended up to this total while the client keeps sending, as with nginx's lingering_time. Many clients
   * read a rejection only after they have sent the whole request, and closing earlier would reset their connection.
   */
  lingerTotalMsMax: 30_000,
  /** How long a shutdown waits for pending replies. */
  drainMsMax: 3000,
  /**
   * How long a node that is shutting down refuses new requests before it closes a connection. Longer than a round trip,
   * so that a client that fails over after the first refusal has a reply to everything that it sent.
   */
  shutdownGraceMs: 50,
  /** The listen backlog, like memcached's -b. */
  backlogMax: 1024,
  /** The most unread input that a socket can hold. A node sets it if the operating system reports it. */
  socketBufferBytesMax: Number.POSITIVE_INFINITY,
};

export type ClientLimits = Readonly<typeof DEFAULT_CLIENT_LIMITS>;

/** Where the port starts to treat a request as large, or memory as scarce. None of these rejects anything. */
export const THRESHOLDS = {
  // Time slicing: from these points on, a request yields to other connections.
  /** An incomplete line of this size takes noticeable time to scan. */
  largeLineBytes: 16 * KIB,
  /** Receiving a request of this size into fresh memory takes up to 300 µs. */
  largeRequestBytes: 128 * KIB,
  /** A multi-get with this many bytes of keys is expensive even if all of them miss, so its start may be delayed. */
  largeKeyListBytes: 512,
  /** Pipelined requests between two checks of the time slice: about 500 µs of work. */
  memcachedRequestsPerTimeCheck: 256,
  /** The same for HTTP, whose requests take many times as long to parse. */
  httpRequestsPerTimeCheck: 16,

  // Reads.
  /** A read with more bytes of keys, about 100 typical ones, is executed before a later write instead of proposed. */
  proposedKeyListBytesMax: 4 * KIB,

  // Input buffers.
  /** A request's declared length is allocated only after this much has arrived, so a false length costs little. */
  trustedLengthBytes: 16 * KIB,
  /** A chunk of this size is kept as it is until its request is complete. A smaller one could pin a larger buffer. */
  retainedChunkBytes: 16 * KIB,
  /** A buffer of this size is reused, because touching fresh memory costs much more than copying into it. */
  reusedBufferBytes: 128 * KIB,

  // The port's memory, as fractions of `heldBytesMax`.
  /** Above this, the per-connection limits shrink, and large writes no longer wait for each other. */
  memoryPressureRatio: 1 / 2,
  /** What the sweeps of all sockets may read ahead (`SocketReader`). By itself, it causes no memory pressure. */
  sweepMemoryRatio: 1 / 4,
  /** Connections are closed until the usage is down to this, so that the next scan is not due at once. */
  memoryAfterEvictionRatio: 7 / 8,
  /** The growth since the last scan of all connections that justifies another one. */
  memoryRescanRatio: 1 / 16,
  /** The rescan interval while the limit is exceeded only by values that the store also holds, and may replace. */
  memoryRescanMs: 100,
} as const;
