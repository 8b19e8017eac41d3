/**
 * The content of cluster.json, as an object. Relative paths in the object are resolved against the working directory.
 * Generated from `schema.ts`: after a change there, run `npm run docs`.
 */
export interface ClusterConfig {
  /**
   * The cluster name. It keeps nodes of different clusters from connecting to each other or opening each other's data.
   */
  readonly cluster: string;
  /** The parent of each node's data directory, such as `node-1`. Relative to this file. Default: ./data. */
  readonly dataDir?: string;
  /** A file of `user:password` lines. If set, clients must authenticate first. Reloaded when it changes. */
  readonly authFile?: string;
  /**
   * A JSON file that says what each user of `authFile` may do. If omitted, every user may do everything. Reloaded when
   * it changes.
   */
  readonly permissionsFile?: string;
  /**
   * Whether everyone who can reach the node's ports may read and change all data. If false, a node does not start while
   * a port that listens beyond loopback requires neither a password nor a certificate. Default: false.
   */
  readonly trustedNetwork?: boolean;
  /**
   * The origins allowed to make cross-origin requests to the HTTP ports, such as `https://shop.example`. If omitted,
   * none are allowed.
   */
  readonly httpOrigins?: readonly string[];
  /**
   * The HTTP ports that `raftkv init` or `raftkv spawn` added by default. A node with one of these as its `httpPort`,
   * and no `httpListenHost`, exposes it no further than its client port, and serves without HTTP if it is taken.
   */
  readonly optionalHttpPorts?: readonly number[];
  /** Whether clients may delete all items with `flush_all`. `false` rejects it, like memcached's -F. Default: true. */
  readonly flushEnabled?: boolean;
  /** Enables TLS on the node's ports. The files are reloaded when they change. */
  readonly tls?: {
    /** The file with the CA certificate, or several, that the remote side's certificate must chain to. */
    readonly ca: string;
    /** The node's certificate file. `{id}` is replaced with the node id, so all nodes can share one configuration. */
    readonly cert: string;
    /** The private key file for `cert`. `{id}` is replaced with the node id. */
    readonly key: string;
    /**
     * The operator certificate that `raftkv` commands present to admin ports. If omitted or missing, they use the
     * certificate of any node whose files they can read.
     */
    readonly clientCert?: string;
    /** The private key file for `clientCert`. */
    readonly clientKey?: string;
    /**
     * The TLS mode of the client port. `mutual`: both sides present a certificate. `encrypted`: only the node does.
     * `plain`: no TLS. Default: mutual.
     */
    readonly clients?: 'mutual' | 'encrypted' | 'plain';
    /** The TLS mode of the admin port, with the same values as `clients`. Default: mutual. */
    readonly admin?: 'mutual' | 'encrypted' | 'plain';
    /**
     * The TLS mode between nodes. There is no `encrypted` mode, because peers must authenticate each other. Default:
     * mutual.
     */
    readonly peers?: 'mutual' | 'plain';
  };
  /** Enables continuous backup by `raftkv archive run`, which `raftkv spawn` also starts. The nodes ignore it. */
  readonly archive?: {
    /** The archive's directory, preferably on a different disk than the nodes' data. Relative to this file. */
    readonly dir?: string;
    /** How many days back the archive can restore. Older files are pruned. Default: 7. */
    readonly keepDays?: number;
    /**
     * The size above which the oldest files are pruned, even if they are newer than `keepDays`. The newest base
     * snapshot and the log after it are always kept. Default: 21474836480.
     */
    readonly bytesMax?: number;
    /** An optional port on which the archiver serves `/metrics`, without TLS or authentication. */
    readonly metricsPort?: number;
    /** The address to listen on for `metricsPort`; for example, 0.0.0.0 in a container. Default: 127.0.0.1. */
    readonly metricsListenHost?: string;
  };
  /** The initial members. Add more later with `raftkv member add`. */
  readonly nodes: readonly {
    /** The node's id. It never changes. After you remove a node, you can reuse its id with an empty data directory. */
    readonly id: number;
    /** The host name or IP address at which peers, clients and tools reach the node. */
    readonly host: string;
    /** The address to listen on, if different from `host`; for example, 0.0.0.0 in a container. */
    readonly listenHost?: string;
    /** Overrides `listenHost` for `clientPort`. */
    readonly clientListenHost?: string;
    /** Overrides `listenHost` for `peerPort`. */
    readonly peerListenHost?: string;
    /** Overrides `listenHost` for `adminPort`, for example to restrict it to loopback. */
    readonly adminListenHost?: string;
    /** Overrides `listenHost` for `probePort`. */
    readonly probeListenHost?: string;
    /** Overrides `listenHost` for `httpPort`. */
    readonly httpListenHost?: string;
    /** The port for memcached clients. */
    readonly clientPort: number;
    /** The port for connections from other nodes. */
    readonly peerPort: number;
    /** The HTTP port for operators and the `raftkv` commands. */
    readonly adminPort: number;
    /**
     * An optional port that serves `/livez`, `/readyz` and `/metrics` without TLS or authentication, for monitoring
     * systems that should not have operator access.
     */
    readonly probePort?: number;
    /** An optional port for the HTTP client API, with the same access rules and limits as `clientPort`. */
    readonly httpPort?: number;
  }[];
  /** How often the leader sends heartbeats. Default: 100. */
  readonly heartbeatIntervalMs?: number;
  /**
   * How long a follower waits without hearing from a leader before it starts an election. Each timeout is randomized
   * between this value and twice this value. Default: 300.
   */
  readonly electionTimeoutMs?: number;
  /** How long a request waits for a quorum before it fails. Default: 10000. */
  readonly requestTimeoutMs?: number;
  /** Requests that take at least this long are recorded for `raftkv slowlog`. Default: 100. */
  readonly slowRequestMs?: number;
  /** The size of each write-ahead log segment file. Default: 67108864. */
  readonly walSegmentBytes?: number;
  /**
   * How much the log may grow after a snapshot before the node takes another one and compacts the log. Default:
   * 134217728.
   */
  readonly snapshotLogBytes?: number;
  /** How often the replicas compare their states to detect divergence. Default: 600000. */
  readonly checkpointIntervalMs?: number;
  /** The minimum severity of log messages. Default: info. */
  readonly logLevel?: 'debug' | 'info' | 'warn' | 'error';
  /** Per-node resource limits. */
  readonly limits?: {
    /**
     * The maximum item size, counting the key, the value and 59 bytes of overhead, like memcached's -I. Default:
     * 1048576.
     */
    readonly itemBytesMax?: number;
    /**
     * The maximum total size of all items, including overhead. At the limit, writes are rejected; nothing is evicted.
     * Default: 1073741824.
     */
    readonly storeBytesMax?: number;
    /** The maximum number of client connections. Each uses a file descriptor. Default: 16384. */
    readonly connectionsMax?: number;
    /**
     * The maximum size of writes accepted but not yet applied. At the limit, the node stops reading from clients.
     * Default: 67108864.
     */
    readonly pendingWriteBytesMax?: number;
    /**
     * Closes client connections that are idle for this long, like memcached's idle_timeout. 0 disables the timeout.
     * Default: 0.
     */
    readonly connectionIdleMsMax?: number;
    /**
     * The maximum unsent reply bytes per connection. At the limit, the node pauses that client's requests. Default:
     * 262144.
     */
    readonly unsentBytesMax?: number;
    /**
     * The maximum line length of a multi-key `get`. All other lines are limited to 2048 bytes, as in memcached.
     * Default: 1048576.
     */
    readonly multiGetLineBytesMax?: number;
    /** The maximum number of `watch` connections per node. memcached has the same limit. Default: 20. */
    readonly watchersMax?: number;
    /**
     * The output buffer size per watcher. When it is full, lines are dropped and the watcher is told how many. Default:
     * 1048576.
     */
    readonly watchedBytesMax?: number;
  };
}
