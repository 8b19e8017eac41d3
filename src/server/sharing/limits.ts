const KIB = 1024;
const MIB = 1024 * KIB;

/** Every limit of the client port, with its reason. At most of them a connection is read no further: it pushes back. */
export const DEFAULT_CLIENT_LIMITS = {
  /** The largest item (key, value and memcached's overhead): it travels in one log entry. */
  itemBytesMax: MIB,
  /** Open connections. Each takes a file descriptor and some 10 KiB. */
  connectionsMax: 16_384,
  /**
   * Reply bytes that one connection has not taken. Beyond it nothing more is executed for a client that does not read
   * its replies.
   */
  unsentBytesMax: 256 * KIB,
  /** Bytes kept from a connection whose next request has to wait, before its socket is paused. */
  heldInputBytesMax: 16 * KIB,
  /**
   * Bytes that the queued requests of one connection may hold before it is read on: half a KiB for each, with keys, and
   * the values that were found or are expected to be. One value of the largest size, or enough short requests to keep a
   * pipeline busy across a slow sync.
   */
  queuedBytesMax: MIB,
  /**
   * Bytes that are held for all connections together: input, queued requests with their keys and values, unread
   * replies. At the limit the connections that hold the most for the longest are closed. It fits beside the store in
   * the heap that a node asks for.
   */
  heldBytesMax: 128 * MIB,
  /** Bytes of writes that one connection may have under way without taking turns with others (`LongWrites`). */
  shortWriteBytesMax: 16 * KIB,
  /**
   * Bytes of longer writes that all connections together may have under way, and one write more, while the port has
   * plenty of memory. Every other write waits for them. With less, a stream of them is slower.
   */
  longWriteBytesMax: 512 * KIB,
  /** A command whose value has so many bytes goes through the log in parts (`LongCommands`). */
  longCommandBytes: MIB,
  /** The length of a part. Other writes wait for two of them, and each costs an entry of the log. */
  partBytesMax: 256 * KIB,
  /** The longest line of a `get`: some four thousand of the longest keys. */
  multiGetLineBytesMax: MIB,
  /**
   * A connection that sends nothing for so long is closed (memcached's idle_timeout); 0 for never. Pools stay idle for
   * hours.
   */
  connectionIdleMsMax: 0,
  /**
   * The same while a transaction is begun. The program has forgotten it or hangs, and its next requests would have no
   * replies. A node gives it `requestTimeoutMs`.
   */
  transactionIdleMsMax: 10_000,
  /** A connection that has not logged in after so long is closed. Enough to type a password in telnet. */
  loginMsMax: 60_000,
  /**
   * Requests refused to one connection that has not logged in; then it is closed, so that guessing costs connections.
   */
  refusalsMax: 10,
  /** Connections that watch, as memcached's limit: each change costs work for every one of them. */
  watchersMax: 20,
  /** Bytes that wait for one of them; beyond it lines are lost. Some ten thousand: what one turn may well apply. */
  watchedBytesMax: MIB,
  /** A connection that this node closes waits for the client to close, too, for so long, so that no reply is lost. */
  lingerMsMax: 500,
  /**
   * The wait is extended up to this total while the client keeps sending, as with nginx's lingering_time. Many clients
   * read a rejection only after they have sent the whole request, and closing earlier would reset their connection.
   */
  lingerTotalMsMax: 30_000,
  /** `stop` waits for so long for pending replies. */
  drainMsMax: 3000,
  /**
   * A node that stops refuses what its clients still send for so long, and then ends their connections. Longer than a
   * round trip, so that a client that goes elsewhere after the first refusal has a reply to everything that it had
   * sent.
   */
  refusalMs: 50,
  /** Connections that the kernel holds until they are accepted, as memcached's -b. */
  backlogMax: 1024,
};

export type ClientLimits = Readonly<typeof DEFAULT_CLIENT_LIMITS>;
