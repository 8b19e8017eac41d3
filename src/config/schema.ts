import * as z from 'zod/mini';
import { describeHostRule, isHost, isWildcard, normalizeHost } from '../base/addresses.ts';
import { LOG_LEVELS } from '../base/logger.ts';
import { NODE_ID_MAX } from '../base/node-names.ts';
import { LARGEST_ITEM_BYTES } from './bounded-input.ts';

/**
 * The schema of `cluster.json`: every field with its unit, bounds, the reason for the bounds, and default. Environment
 * variable names and validation messages are derived from it, as is cluster.schema.json, which shows the field comments
 * in editors.
 */

const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;

/** The leader sends every write to every node and a majority must sync it, so larger clusters are only slower. */
const NODES_MAX = 15;
const PORT_MAX = 65_535;

interface Bounds {
  readonly min: number;
  readonly max: number;
  readonly stepBytes?: number;
  /** The reason for the bounds, shown in the error message. */
  readonly reason?: string;
}

function boundedInteger(description: string, { min, max, stepBytes = 1, reason }: Bounds) {
  const error = `must be ${description} from ${min} to ${max}${reason ? ` (${reason})` : ''}`;
  const steps = stepBytes === 1 ? [] : [z.multipleOf(stepBytes, { error })];
  return z.int({ error }).check(z.minimum(min, { error }), z.maximum(max, { error }), ...steps);
}

function boundedIntegerWithDefault(defaultValue: number, unit: string, bounds: Bounds) {
  return z._default(boundedInteger(`a whole number of ${unit}`, bounds), defaultValue);
}

function checkedString(rule: string, accepts: (value: string) => boolean) {
  const error = `must be ${rule}`;
  return z.string({ error }).check(z.refine(accepts, { error }));
}

const port = () => boundedInteger('a port number', { min: 1, max: PORT_MAX });

function hostSchema() {
  const error = ({ input }: { readonly input?: unknown }) =>
    `must be ${describeHostRule(typeof input === 'string' ? input : '')}`;
  return z.string({ error }).check(z.overwrite(normalizeHost), z.refine(isHost, { error }));
}

const listenHostSchema = () => z.optional(hostSchema());

export const nodeSchema = z.strictObject(
  {
    /** The node's id. It never changes. After you remove a node, you can reuse its id with an empty data directory. */
    id: boundedInteger('a whole number', { min: 1, max: NODE_ID_MAX }),
    /** The host name or IP address at which peers, clients and tools reach the node. */
    host: hostSchema().check(
      z.refine((host) => !isWildcard(host), {
        error: 'must be an address at which others can reach this node; to listen on all addresses, use listenHost',
      }),
    ),
    /** The address to listen on, if different from `host`; for example, 0.0.0.0 in a container. */
    listenHost: listenHostSchema(),
    /** Overrides `listenHost` for `clientPort`. */
    clientListenHost: listenHostSchema(),
    /** Overrides `listenHost` for `peerPort`. */
    peerListenHost: listenHostSchema(),
    /** Overrides `listenHost` for `adminPort`, for example to restrict it to loopback. */
    adminListenHost: listenHostSchema(),
    /** Overrides `listenHost` for `probePort`. */
    probeListenHost: listenHostSchema(),
    /** Overrides `listenHost` for `httpPort`. */
    httpListenHost: listenHostSchema(),
    /** The port for memcached clients. */
    clientPort: port(),
    /** The port for connections from other nodes. */
    peerPort: port(),
    /** The HTTP port for operators and the `raftkv` commands. */
    adminPort: port(),
    /**
     * An optional port that serves `/livez`, `/readyz` and `/metrics` without TLS or authentication, for monitoring
     * systems that should not have operator access.
     */
    probePort: z.optional(port()),
    /** An optional port for the HTTP client API, with the same access rules and limits as `clientPort`. */
    httpPort: z.optional(port()),
  },
  { error: 'must be an object with id, host, clientPort, peerPort and adminPort' },
);

const limitsSchema = z.strictObject(
  {
    /** The maximum item size, counting the key, the value and 59 bytes of overhead, like memcached's -I. */
    itemBytesMax: boundedIntegerWithDefault(MIB, 'bytes', {
      min: KIB,
      max: LARGEST_ITEM_BYTES,
      reason: 'an item is one log entry, which must not delay heartbeats for long',
    }),
    /**
     * The maximum total size of all items, including overhead. At the limit, writes are rejected; nothing is evicted.
     */
    storeBytesMax: boundedIntegerWithDefault(GIB, 'bytes', {
      min: MIB,
      max: 32 * GIB,
      reason: 'the store is held in memory',
    }),
    /** The maximum number of client connections. Each uses a file descriptor. */
    connectionsMax: boundedIntegerWithDefault(16_384, 'connections', {
      min: 1,
      max: 1_000_000,
      reason: 'each uses a file descriptor',
    }),
    /** The maximum size of writes accepted but not yet applied. At the limit, the node stops reading from clients. */
    pendingWriteBytesMax: boundedIntegerWithDefault(64 * MIB, 'bytes', {
      min: MIB,
      max: GIB,
      reason: 'it limits memory, and must fit at least one batch',
    }),
    /** Closes client connections that are idle for this long, like memcached's idle_timeout. 0 disables the timeout. */
    connectionIdleMsMax: boundedIntegerWithDefault(0, 'milliseconds', {
      min: 0,
      max: 7 * 24 * 3600 * 1000,
      reason: '0 disables it; the largest value is about a week',
    }),
    /** The maximum unsent reply bytes per connection. At the limit, the node pauses that client's requests. */
    unsentBytesMax: boundedIntegerWithDefault(256 * KIB, 'bytes', {
      min: 4 * KIB,
      max: GIB,
      reason: 'a smaller buffer would block on every reply, and each client may use this much memory',
    }),
    /** The maximum line length of a multi-key `get`. All other lines are limited to 2048 bytes, as in memcached. */
    multiGetLineBytesMax: boundedIntegerWithDefault(MIB, 'bytes', {
      min: 4 * KIB,
      max: 64 * MIB,
      reason: 'a line is kept in memory until it is complete',
    }),
    /** The maximum number of `watch` connections per node. memcached has the same limit. */
    watchersMax: boundedIntegerWithDefault(20, 'connections', {
      min: 0,
      max: 1_000,
      reason: 'each change costs work for every watcher',
    }),
    /** The output buffer size per watcher. When it is full, lines are dropped and the watcher is told how many. */
    watchedBytesMax: boundedIntegerWithDefault(MIB, 'bytes', {
      min: 4 * KIB,
      max: GIB,
      reason: 'the buffer must hold a few lines, and each watcher may use this much memory',
    }),
  },
  { error: 'must be an object' },
);

const pathSchema = (kind: string) =>
  checkedString(`the path of a ${kind}`, (value) => value !== '' && !value.includes('\0'));

const originSchema = () =>
  checkedString('an origin as browsers send it, such as https://shop.example', (value) => {
    return URL.canParse(value) && new URL(value).origin === value;
  });

const clientSecurity = () =>
  z._default(z.enum(['mutual', 'encrypted', 'plain'], { error: 'must be one of mutual, encrypted, plain' }), 'mutual');

const tlsSchema = z.strictObject(
  {
    /** The file with the CA certificate, or several, that the remote side's certificate must chain to. */
    ca: pathSchema('file'),
    /** The node's certificate file. `{id}` is replaced with the node id, so all nodes can share one configuration. */
    cert: pathSchema('file'),
    /** The private key file for `cert`. `{id}` is replaced with the node id. */
    key: pathSchema('file'),
    /**
     * The operator certificate that `raftkv` commands present to admin ports. If omitted or missing, they use the
     * certificate of any node whose files they can read.
     */
    clientCert: z.optional(pathSchema('file')),
    /** The private key file for `clientCert`. */
    clientKey: z.optional(pathSchema('file')),
    /**
     * The TLS mode of the client port. `mutual`: both sides present a certificate. `encrypted`: only the node does.
     * `plain`: no TLS.
     */
    clients: clientSecurity(),
    /** The TLS mode of the admin port, with the same values as `clients`. */
    admin: clientSecurity(),
    /** The TLS mode between nodes. There is no `encrypted` mode, because peers must authenticate each other. */
    peers: z._default(z.enum(['mutual', 'plain'], { error: 'must be one of mutual, plain' }), 'mutual'),
  },
  { error: 'must be an object with ca, cert and key' },
);

/** A week covers a mistake that is noticed after a weekend. 20 GiB holds a daily base of a full default store. */
export const ARCHIVE_DEFAULTS = { keepDays: 7, bytesMax: 20 * GIB, metricsListenHost: '127.0.0.1' };

const archiveSchema = z.strictObject(
  {
    /** The archive's directory, preferably on a different disk than the nodes' data. Relative to this file. */
    dir: z.optional(pathSchema('directory')),
    /** How many days back the archive can restore. Older files are pruned. */
    keepDays: boundedIntegerWithDefault(ARCHIVE_DEFAULTS.keepDays, 'days', { min: 1, max: 36_500 }),
    /**
     * The size above which the oldest files are pruned, even if they are newer than `keepDays`. The newest base
     * snapshot and the log after it are always kept.
     */
    bytesMax: boundedIntegerWithDefault(ARCHIVE_DEFAULTS.bytesMax, 'bytes', {
      min: MIB,
      max: 1024 * 1024 * GIB,
      reason: 'a smaller limit causes constant base snapshots',
    }),
    /** An optional port on which the archiver serves `/metrics`, without TLS or authentication. */
    metricsPort: z.optional(port()),
    /** The address to listen on for `metricsPort`; for example, 0.0.0.0 in a container. */
    metricsListenHost: z._default(hostSchema(), ARCHIVE_DEFAULTS.metricsListenHost),
  },
  { error: 'must be an object' },
);

export const configSchema = z.strictObject(
  {
    /**
     * The cluster name. It keeps nodes of different clusters from connecting to each other or opening each other's
     * data.
     */
    cluster: checkedString(
      '1 to 64 letters, digits, dots, dashes and underscores, beginning with a letter or a digit',
      (name) => /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/.test(name),
    ),
    /** The parent of each node's data directory, such as `node-1`. Relative to this file. */
    dataDir: z._default(pathSchema('directory'), './data'),
    /** A file of `user:password` lines. If set, clients must authenticate first. Reloaded when it changes. */
    authFile: z.optional(pathSchema('file')),
    /**
     * A JSON file that says what each user of `authFile` may do. If omitted, every user may do everything. Reloaded
     * when it changes.
     */
    permissionsFile: z.optional(pathSchema('file')),
    /**
     * Whether everyone who can reach the node's ports may read and change all data. If false, a node does not start
     * while a port that listens beyond loopback requires neither a password nor a certificate.
     */
    trustedNetwork: z._default(z.boolean({ error: 'must be true or false' }), false),
    /**
     * The origins allowed to make cross-origin requests to the HTTP ports, such as `https://shop.example`. If omitted,
     * none are allowed.
     */
    httpOrigins: z.optional(z.array(originSchema(), { error: 'must be a list of origins' })),
    /**
     * The HTTP ports that `raftkv init` or `raftkv spawn` added by default. A node with one of these as its `httpPort`,
     * and no `httpListenHost`, exposes it no further than its client port, and serves without HTTP if it is taken.
     */
    optionalHttpPorts: z.optional(z.array(port(), { error: 'must be a list of port numbers' })),
    /** Whether clients may delete all items with `flush_all`. `false` rejects it, like memcached's -F. */
    flushEnabled: z._default(z.boolean({ error: 'must be true or false' }), true),
    /** Enables TLS on the node's ports. The files are reloaded when they change. */
    tls: z.optional(tlsSchema),
    /** Enables continuous backup by `raftkv archive run`, which `raftkv spawn` also starts. The nodes ignore it. */
    archive: z.optional(archiveSchema),
    /** The initial members. Add more later with `raftkv member add`. */
    nodes: z.array(nodeSchema, { error: 'must be a list of nodes' }).check(
      z.minLength(1, { error: 'must name at least one node' }),
      z.maxLength(NODES_MAX, {
        error: `must name at most ${NODES_MAX} nodes: a majority of them must sync every write`,
      }),
    ),
    /** How often the leader sends heartbeats. */
    heartbeatIntervalMs: boundedIntegerWithDefault(100, 'milliseconds', {
      min: 5,
      max: 10_000,
      reason: 'a busy process cannot keep shorter timers accurately',
    }),
    /**
     * How long a follower waits without hearing from a leader before it starts an election. Each timeout is randomized
     * between this value and twice this value.
     */
    electionTimeoutMs: boundedIntegerWithDefault(300, 'milliseconds', {
      min: 30,
      max: 60_000,
      reason: 'a garbage collection pause or disk stall must not cause an election',
    }),
    /** How long a request waits for a quorum before it fails. */
    requestTimeoutMs: boundedIntegerWithDefault(10_000, 'milliseconds', {
      min: 100,
      max: 600_000,
      reason: 'requests must survive an election',
    }),
    /** Requests that take at least this long are recorded for `raftkv slowlog`. */
    slowRequestMs: boundedIntegerWithDefault(100, 'milliseconds', {
      min: 20,
      max: 600_000,
      reason: 'requests are timed to within 10 ms',
    }),
    /** The size of each write-ahead log segment file. */
    walSegmentBytes: boundedIntegerWithDefault(64 * MIB, 'bytes, in steps of 4096,', {
      min: 32 * MIB,
      max: GIB,
      stepBytes: 4 * KIB,
      reason: 'a segment holds at least one of the largest entries, in whole sectors',
    }),
    /** How much the log may grow after a snapshot before the node takes another one and compacts the log. */
    snapshotLogBytes: boundedIntegerWithDefault(128 * MIB, 'bytes', {
      min: MIB,
      max: 64 * GIB,
      reason: 'a smaller value causes constant snapshots, and a larger one slows restarts',
    }),
    /** How often the replicas compare their states to detect divergence. */
    checkpointIntervalMs: boundedIntegerWithDefault(600_000, 'milliseconds', {
      min: 1_000,
      max: 86_400_000,
      reason: 'each comparison makes every node read its whole state',
    }),
    /** The minimum severity of log messages. */
    logLevel: z._default(z.enum(LOG_LEVELS, { error: `must be one of ${LOG_LEVELS.join(', ')}` }), 'info'),
    /** Per-node resource limits. */
    limits: z.prefault(limitsSchema, {}),
  },
  { error: 'must be an object with cluster and nodes' },
);

type DeepReadonly<T> = T extends object ? { readonly [K in keyof T]: DeepReadonly<T[K]> } : T;

/** A validated configuration, with every default filled in. `dataDir` is absolute. */
export type Config = DeepReadonly<z.output<typeof configSchema>> & {
  /** The absolute path of the configuration file; absent if there is none. */
  readonly file?: string;
};
export type TlsConfig = NonNullable<Config['tls']>;
export type NodeConfig = Config['nodes'][number];

/** Returns the address that the node listens on for the given port. */
export function listenHost(node: NodeConfig, port: 'client' | 'peer' | 'admin' | 'probe' | 'http'): string {
  return node[`${port}ListenHost`] ?? node.listenHost ?? node.host;
}
