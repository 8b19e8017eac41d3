/**
 * The content of cluster.json, for programs. In a value, relative paths begin at the working directory. Generated
 * from `schema.ts`: after a change there, run test/config/json-schema.test.ts with --update.
 */
export interface ClusterConfig {
  /** Keeps the nodes of two clusters from talking to each other, or opening each other's data. */
  readonly cluster: string;
  /** Contains the data directory of each node, such as `node-1`. Relative to this file. By default ./data. */
  readonly dataDir?: string;
  /** Lines of `user:password`. Where given, a client has to log in before anything else. Read again when it changes. */
  readonly authFile?: string;
  /**
   * The origins whose web pages may use the HTTP ports, such as `https://shop.example`. Without it, no page of another
   * server may.
   */
  readonly httpOrigins?: readonly string[];
  /**
   * Whether clients may delete all items with `flush_all`. `false` rejects it, like memcached's -F. By default true.
   */
  readonly flushEnabled?: boolean;
  /** If present, all ports use TLS. The files are read again when they change. */
  readonly tls?: {
    /** The authority, or several in one file, that the other end's certificate must come from. */
    readonly ca: string;
    /**
     * The certificate of the node. `{id}` stands for the id of the node, so that all nodes can share one configuration.
     */
    readonly cert: string;
    /** The key of `cert`, with `{id}` as there. */
    readonly key: string;
    /**
     * The certificate of an operator, which `raftkv` commands show to admin ports. Without it, they use the one of a
     * node whose files they can read.
     */
    readonly clientCert?: string;
    /** The key of `clientCert`. */
    readonly clientKey?: string;
    /**
     * At the client port. `mutual`: both ends show a certificate. `encrypted`: only the node. `plain`: no TLS. By
     * default mutual.
     */
    readonly clients?: 'mutual' | 'encrypted' | 'plain';
    /** At the admin port, as `clients`. By default mutual. */
    readonly admin?: 'mutual' | 'encrypted' | 'plain';
    /** Between nodes there is no half of it: each has to know whom it talks to. By default mutual. */
    readonly peers?: 'mutual' | 'plain';
  };
  /** The initial members. Later ones are added with `raftkv member add`. */
  readonly nodes: readonly {
    /** Never changes, and is never used again for another node. */
    readonly id: number;
    /** At which the other nodes, clients and tools reach the node. */
    readonly host: string;
    /** At which the node listens, if that is not `host`, for example 0.0.0.0 in a container. */
    readonly listenHost?: string;
    /** `listenHost` for `clientPort` only. */
    readonly clientListenHost?: string;
    /** `listenHost` for `peerPort` only. */
    readonly peerListenHost?: string;
    /** `listenHost` for `adminPort` only, for example an address that only this machine can reach. */
    readonly adminListenHost?: string;
    /** `listenHost` for `probePort` only. */
    readonly probeListenHost?: string;
    /** `listenHost` for `httpPort` only. */
    readonly httpListenHost?: string;
    /** Speaks memcached's protocols. */
    readonly clientPort: number;
    /** Serves the other nodes. */
    readonly peerPort: number;
    /** Serves operators and the `raftkv` commands, over HTTP. */
    readonly adminPort: number;
    /**
     * Serves `/livez`, `/readyz` and `/metrics` to everybody, without TLS; for monitoring that must not have an
     * operator's rights.
     */
    readonly probePort?: number;
    /**
     * Serves clients over HTTP, with the rights and limits of `clientPort`. Without it, there is no HTTP for clients.
     */
    readonly httpPort?: number;
  }[];
  /** The interval of the leader's heartbeats. By default 100. */
  readonly heartbeatIntervalMs?: number;
  /**
   * A follower that hears from no leader for so long asks for an election. Each wait is random, between this and twice
   * this. By default 300.
   */
  readonly electionTimeoutMs?: number;
  /** Without a quorum, a request is held for so long before it is answered with an error. By default 10000. */
  readonly requestTimeoutMs?: number;
  /** Size of one file of the write-ahead log. By default 67108864. */
  readonly walSegmentBytes?: number;
  /** Log since the last snapshot that makes a node take one, and then give old log back. By default 134217728. */
  readonly snapshotLogBytes?: number;
  /** The replicas compare their states so long after they did so last. By default 600000. */
  readonly checkpointIntervalMs?: number;
  /** The least severe lines that are logged. By default info. */
  readonly logLevel?: 'debug' | 'info' | 'warn' | 'error';
  /** What a node may use. */
  readonly limits?: {
    /** The largest item: key, value and 59 bytes of overhead, as memcached's -I. By default 1048576. */
    readonly itemBytesMax?: number;
    /**
     * Keys, values and overhead of all items. At the limit writes are refused: nothing is evicted. By default
     * 1073741824.
     */
    readonly storeBytesMax?: number;
    /** Open client connections. Each costs a file descriptor and some 10 KiB. By default 16384. */
    readonly connectionsMax?: number;
    /**
     * Writes accepted from clients and not yet applied. At the limit the node stops reading its sockets. By default
     * 67108864.
     */
    readonly pendingWriteBytesMax?: number;
    /**
     * A client connection that sends nothing for so long is closed (memcached's idle_timeout); 0 for never. By default
     * 0.
     */
    readonly connectionIdleMsMax?: number;
    /** Reply bytes that one client has not taken. At the limit nothing more is executed for it. By default 262144. */
    readonly unsentBytesMax?: number;
    /**
     * The longest line of a `get` of many keys. Every other line ends within 2048 bytes, as memcached's. By default
     * 1048576.
     */
    readonly multiGetLineBytesMax?: number;
    /** Connections of one node that `watch`, as memcached's limit. By default 20. */
    readonly watchersMax?: number;
    /** Lines that wait for one watcher. Beyond it lines are lost, and it is told how many. By default 1048576. */
    readonly watchedBytesMax?: number;
  };
}
