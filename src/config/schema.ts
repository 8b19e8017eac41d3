import * as z from 'zod/mini';
import { isHost, isWildcard } from '../base/addresses.ts';
import { LOG_LEVELS } from '../base/logger.ts';
import { NODE_ID_MAX } from '../base/node-names.ts';

/**
 * What `cluster.json` may say: every field with its unit, its bounds, the reason for them, and its default. The
 * environment's names and the messages about mistakes derive from this schema, and so does cluster.schema.json, in
 * which editors find the comments of the fields.
 */

const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;

/** Every write goes from the leader to every node, and a majority must sync it: more nodes only make it slower. */
const NODES_MAX = 15;
const PORT_MAX = 65_535;

interface Bounds {
  readonly min: number;
  readonly max: number;
  readonly stepBytes?: number;
  /** Why the bounds are where they are, for the reader of the error. */
  readonly reason?: string;
}

function boundedInteger(description: string, { min, max, stepBytes = 1, reason }: Bounds) {
  const error = `must be ${description} from ${min} to ${max}${reason ? ` (${reason})` : ''}`;
  const steps = stepBytes === 1 ? [] : [z.multipleOf(stepBytes, { error })];
  return z.int({ error }).check(z.minimum(min, { error }), z.maximum(max, { error }), ...steps);
}

/** Where the file says nothing, `byDefault`. */
function boundedIntegerWithDefault(defaultValue: number, description: string, bounds: Bounds) {
  return z._default(boundedInteger(description, bounds), defaultValue);
}

function checkedString(rule: string, accepts: (value: string) => boolean) {
  const error = `must be ${rule}`;
  return z.string({ error }).check(z.refine(accepts, { error }));
}

const port = () => boundedInteger('a port number', { min: 1, max: PORT_MAX });

const listenHostSchema = () => z.optional(checkedString('a host name or an IP address', isHost));

export const nodeSchema = z.strictObject(
  {
    /** Never changes, and is never used again for another node. */
    id: boundedInteger('a whole number', { min: 1, max: NODE_ID_MAX }),
    /** At which the other nodes, clients and tools reach the node. */
    host: checkedString('a host name or an IP address', isHost).check(
      z.refine((host) => !isWildcard(host), {
        error: 'must be an address at which others can reach this node; to listen at all addresses, use listenHost',
      }),
    ),
    /** At which the node listens, if that is not `host`, for example 0.0.0.0 in a container. */
    listenHost: listenHostSchema(),
    /** `listenHost` for `clientPort` only. */
    clientListenHost: listenHostSchema(),
    /** `listenHost` for `peerPort` only. */
    peerListenHost: listenHostSchema(),
    /** `listenHost` for `adminPort` only, for example an address that only this machine can reach. */
    adminListenHost: listenHostSchema(),
    /** `listenHost` for `probePort` only. */
    probeListenHost: listenHostSchema(),
    /** `listenHost` for `httpPort` only. */
    httpListenHost: listenHostSchema(),
    /** Speaks memcached's protocols. */
    clientPort: port(),
    /** Serves the other nodes. */
    peerPort: port(),
    /** Serves operators and the `raftkv` commands, over HTTP. */
    adminPort: port(),
    /**
     * Serves `/livez`, `/readyz` and `/metrics` to everybody, without TLS; for monitoring that must not have an
     * operator's rights.
     */
    probePort: z.optional(port()),
    /**
     * Serves clients over HTTP, with the rights and limits of `clientPort`. Without it, there is no HTTP for clients.
     */
    httpPort: z.optional(port()),
  },
  { error: 'must be an object with id, host, clientPort, peerPort and adminPort' },
);

const limitsSchema = z.strictObject(
  {
    /** The largest item: key, value and 59 bytes of overhead, as memcached's -I. */
    itemBytesMax: boundedIntegerWithDefault(MIB, 'a whole number of bytes', {
      min: KIB,
      max: 8 * MIB,
      reason: 'an item is one log entry, which must not delay heartbeats for long',
    }),
    /** Keys, values and overhead of all items. At the limit writes are refused: nothing is evicted. */
    storeBytesMax: boundedIntegerWithDefault(GIB, 'a whole number of bytes', {
      min: MIB,
      max: 32 * GIB,
      reason: 'the store is held in memory',
    }),
    /** Open client connections. Each costs a file descriptor and some 10 KiB. */
    connectionsMax: boundedIntegerWithDefault(16_384, 'a whole number of connections', {
      min: 1,
      max: 1_000_000,
      reason: 'each uses a file descriptor',
    }),
    /** Writes accepted from clients and not yet applied. At the limit the node stops reading its sockets. */
    pendingWriteBytesMax: boundedIntegerWithDefault(64 * MIB, 'a whole number of bytes', {
      min: MIB,
      max: GIB,
      reason: 'it limits memory, and must fit at least one batch',
    }),
    /** A client connection that sends nothing for so long is closed (memcached's idle_timeout); 0 for never. */
    connectionIdleMsMax: boundedIntegerWithDefault(0, 'a whole number of milliseconds', {
      min: 0,
      max: 7 * 24 * 3600 * 1000,
      reason: '0 disables it; the largest value is about a week',
    }),
    /** Reply bytes that one client has not taken. At the limit nothing more is executed for it. */
    unsentBytesMax: boundedIntegerWithDefault(256 * KIB, 'a whole number of bytes', {
      min: 4 * KIB,
      max: GIB,
      reason: 'less would block at every reply, and each client may use this much memory',
    }),
    /** The longest line of a `get` of many keys. Every other line ends within 2048 bytes, as memcached's. */
    multiGetLineBytesMax: boundedIntegerWithDefault(MIB, 'a whole number of bytes', {
      min: 4 * KIB,
      max: 64 * MIB,
      reason: 'a line is kept in memory until it is complete',
    }),
    /** Connections of one node that `watch`, as memcached's limit. */
    watchersMax: boundedIntegerWithDefault(20, 'a whole number of connections', {
      min: 0,
      max: 1_000,
      reason: 'each change costs work for every watcher',
    }),
    /** Lines that wait for one watcher. Beyond it lines are lost, and it is told how many. */
    watchedBytesMax: boundedIntegerWithDefault(MIB, 'a whole number of bytes', {
      min: 4 * KIB,
      max: GIB,
      reason: 'less would not fit a few lines, and each watcher may use this much memory',
    }),
  },
  { error: 'must be an object' },
);

const path = (kind: string) => checkedString(`the path of a ${kind}`, (value) => value !== '' && !value.includes('\0'));

const origin = () =>
  checkedString('an origin as browsers write it, such as https://shop.example', (value) => {
    return URL.canParse(value) && new URL(value).origin === value;
  });

const clientSecurity = () =>
  z._default(z.enum(['mutual', 'encrypted', 'plain'], { error: 'must be one of mutual, encrypted, plain' }), 'mutual');

const tlsSchema = z.strictObject(
  {
    /** The authority, or several in one file, that the other end's certificate must come from. */
    ca: path('file'),
    /**
     * The certificate of the node. `{id}` stands for the id of the node, so that all nodes can share one configuration.
     */
    cert: path('file'),
    /** The key of `cert`, with `{id}` as there. */
    key: path('file'),
    /**
     * The certificate of an operator, which `raftkv` commands show to admin ports. Without it, they use the one of a
     * node whose files they can read.
     */
    clientCert: z.optional(path('file')),
    /** The key of `clientCert`. */
    clientKey: z.optional(path('file')),
    /** At the client port. `mutual`: both ends show a certificate. `encrypted`: only the node. `plain`: no TLS. */
    clients: clientSecurity(),
    /** At the admin port, as `clients`. */
    admin: clientSecurity(),
    /** Between nodes there is no half of it: each has to know whom it talks to. */
    peers: z._default(z.enum(['mutual', 'plain'], { error: 'must be one of mutual, plain' }), 'mutual'),
  },
  { error: 'must be an object with ca, cert and key' },
);

export const configSchema = z.strictObject(
  {
    /** Keeps the nodes of two clusters from talking to each other, or opening each other's data. */
    cluster: checkedString(
      '1 to 64 letters, digits, dots, dashes and underscores, beginning with a letter or a digit',
      (name) => /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/.test(name),
    ),
    /** Contains the data directory of each node, such as `node-1`. Relative to this file. */
    dataDir: z._default(path('folder'), './data'),
    /**
     * Lines of `user:password`. Where given, a client has to log in before anything else. Read again when it changes.
     */
    authFile: z.optional(path('file')),
    /**
     * The origins whose web pages may use the HTTP ports, such as `https://shop.example`. Without it, no page of
     * another server may.
     */
    httpOrigins: z.optional(z.array(origin(), { error: 'must be a list of origins' })),
    /** Whether clients may delete all items with `flush_all`. `false` rejects it, like memcached's -F. */
    flushEnabled: z._default(z.boolean({ error: 'must be true or false' }), true),
    /** If present, all ports use TLS. The files are read again when they change. */
    tls: z.optional(tlsSchema),
    /** The initial members. Later ones are added with `raftkv member add`. */
    nodes: z.array(nodeSchema, { error: 'must be a list of nodes' }).check(
      z.minLength(1, { error: 'must name at least one node' }),
      z.maxLength(NODES_MAX, {
        error: `must name at most ${NODES_MAX} nodes: a majority of them must sync every write`,
      }),
    ),
    /** The interval of the leader's heartbeats. */
    heartbeatIntervalMs: boundedIntegerWithDefault(100, 'a whole number of milliseconds', {
      min: 5,
      max: 10_000,
      reason: 'timers of a busy process are not more precise',
    }),
    /**
     * A follower that hears from no leader for so long asks for an election. Each wait is random, between this and
     * twice this.
     */
    electionTimeoutMs: boundedIntegerWithDefault(300, 'a whole number of milliseconds', {
      min: 30,
      max: 60_000,
      reason: 'a pause of the garbage collector or of a disk must not cause an election',
    }),
    /** Without a quorum, a request is held for so long before it is answered with an error. */
    requestTimeoutMs: boundedIntegerWithDefault(10_000, 'a whole number of milliseconds', {
      min: 100,
      max: 600_000,
      reason: 'requests must survive an election',
    }),
    /** Size of one file of the write-ahead log. */
    walSegmentBytes: boundedIntegerWithDefault(64 * MIB, 'a whole number of bytes, in steps of 4096,', {
      min: 32 * MIB,
      max: GIB,
      stepBytes: 4 * KIB,
      reason: 'a segment holds at least one of the largest entries, in whole sectors',
    }),
    /** Log since the last snapshot that makes a node take one, and then give old log back. */
    snapshotLogBytes: boundedIntegerWithDefault(128 * MIB, 'a whole number of bytes', {
      min: MIB,
      max: 64 * GIB,
      reason: 'less would write snapshots all the time; more makes a restart read more log',
    }),
    /** The replicas compare their states so long after they did so last. */
    checkpointIntervalMs: boundedIntegerWithDefault(600_000, 'a whole number of milliseconds', {
      min: 1_000,
      max: 86_400_000,
      reason: 'each time every node reads its whole state',
    }),
    /** The least severe lines that are logged. */
    logLevel: z._default(z.enum(LOG_LEVELS, { error: `must be one of ${LOG_LEVELS.join(', ')}` }), 'info'),
    /** What a node may use. */
    limits: z.prefault(limitsSchema, {}),
  },
  { error: 'must be an object with cluster and nodes' },
);

type Frozen<T> = T extends object ? { readonly [K in keyof T]: Frozen<T[K]> } : T;

/** A validated configuration, with every default filled in. `dataDir` is absolute. */
export type Config = Frozen<z.output<typeof configSchema>>;
export type TlsConfig = NonNullable<Config['tls']>;
export type NodeConfig = Config['nodes'][number];

/** At which address the node listens for clients, peers, operators, probes or clients that speak HTTP. */
export function listenHost(node: NodeConfig, port: 'client' | 'peer' | 'admin' | 'probe' | 'http'): string {
  return node[`${port}ListenHost`] ?? node.listenHost ?? node.host;
}
