import type { Store as RateLimitStore } from 'express-rate-limit';
import type { Store as ExpressStore, SessionData } from 'express-session';
import type { KeyvStoreAdapter } from 'keyv';
import {
  type AnyValue,
  type CallOptions,
  type CallOptionsOrIgnored,
  type CallTrace,
  type Change,
  type Client,
  type ClientEvents,
  type ClientOptions,
  type CloseOptions,
  type ClusterConfig,
  type ClusterOptions,
  type ConditionalOptions,
  type ConnectOptions,
  type Copy,
  type Counter,
  connect,
  counter,
  currentLeader,
  type DeleteAllOptions,
  type ErrorCode,
  type ErrorReason,
  type Fenced,
  type FollowOptions,
  type Hold,
  hold,
  type IncrOptions,
  type Item,
  type IterateOptions,
  keyPart,
  type Leadership,
  type LeadOptions,
  type ListOptions,
  type LocalCluster,
  type LocalNode,
  type Lock,
  type LockOptions,
  type Logger,
  lead,
  lock,
  type NodeOptions,
  type RaftkvClient,
  RaftkvError,
  type RaftkvTransaction,
  type SetOptions,
  type Subscription,
  startCluster,
  startNode,
  type Transaction,
  type TransactionContext,
  type TransactionOptions,
  tryLock,
  type UpdateOptions,
  type UrlOptions,
  type WaitOptions,
  type WriteOptions,
} from 'raftkv';
import { type KeyvStoreOptions, keyvStore } from 'raftkv/keyv';
import {
  type RateLimitStore as OwnRateLimitStore,
  type RateLimitStoreOptions,
  rateLimitStore,
} from 'raftkv/rate-limit';
import { type SessionStore, type SessionStoreOptions, sessionStore } from 'raftkv/session';
import raftkvDriver, { type UnstorageOptions } from 'raftkv/unstorage';
import type { Driver } from 'unstorage';

/** Uses all that the package exported at this release: it must compile with every later one. It is never run. */

export async function useClient(signal: AbortSignal): Promise<void> {
  const fewest: ClientOptions = { nodes: ['10.0.0.1:11211'] };
  const all: ClientOptions = {
    nodes: ['10.0.0.1:11211'],
    user: 'ada',
    password: 'secret',
    tls: { ca: 'ca', cert: 'cert', key: 'key' },
    keyPrefix: 'a',
    timeoutMs: 1,
    nodeTimeoutMs: 1,
  };
  const client: Client = connect(all);
  connect(fewest).close();

  const options: WriteOptions = { ttlSeconds: 1, flags: 1 };
  const text: string | null = await client.get('a');
  const item: Item | null = await client.getItem('a');
  const many: Map<string, string> = await client.getMany(new Set(['a']));
  await done(client.set('a', 'text', options), client.set('a', new Uint8Array(1)));
  const added: boolean = await client.add('a', 'text', options);
  await client.add('a', new Uint8Array(1));
  const swapped: boolean = await client.cas('a', 'text', item?.unique ?? '', options);
  await client.cas('a', new Uint8Array(1), '1');
  const deleted: boolean = await client.delete('a', '1');
  await client.delete('a');
  const count: bigint = await client.incr('a', 1, { ttlSeconds: 1 });
  await client.incr('a', 1n);
  await client.incr('a');
  const touched: boolean = await client.touch('a', 1);
  await client.touch('a');
  await done(client.watch((change: Change) => use(describeChange(change)), signal));
  use(text, many, added, swapped, deleted, count, touched, item && describeItem(item));
}

export async function useJson(client: Client): Promise<void> {
  const typed: { name: string } | null = await client.getJson<{ name: string }>('a');
  const untyped: unknown = await client.getJson('a');
  await done(client.setJson('a', typed, { ttlSeconds: 1, flags: 1 }), client.setJson('a', untyped));
  client[Symbol.dispose]();
}

export async function usePrefixes(client: Client, signal: AbortSignal): Promise<void> {
  const page: ListOptions = { after: 'a', limit: 1 };
  const listed: Map<string, Item> = await client.list('a', page);
  await client.list('a');
  const deleted: number = await client.deleteAll('a');
  const options: FollowOptions = { signal, exact: true };
  const copy: Copy = await client.follow('a', options);
  await client.follow('a');
  const items: ReadonlyMap<string, Item> = copy.items;
  await done(copy.current());
  for await (const changes of copy) use(changes satisfies ReadonlyMap<string, Item | null>);
  use(listed, deleted, items);
}

export async function useTransactions(client: Client, signal: AbortSignal): Promise<void> {
  const work = async (transaction: Transaction) => {
    const text: string | null = await transaction.get('a');
    const typed: number | null = await transaction.getJson<number>('a');
    const untyped: unknown = await transaction.getJson('a');
    const item: Item | null = await transaction.getItem('a');
    transaction.set('a', 'text', { ttlSeconds: 1, flags: 1 });
    transaction.set('a', new Uint8Array(1));
    transaction.setJson('a', untyped, { ttlSeconds: 1, flags: 1 });
    transaction.setJson('a', typed);
    transaction.delete('a');
    use(text, item);
    return 1;
  };
  const options: TransactionOptions = { signal };
  const result: number = await client.transact(work, options);
  await client.transact(work);
  const updated: string = await client.update('a', (text: string | null) => `${text}`, { ttlSeconds: 1, flags: 1 });
  const removed: null = await client.update('a', () => null);
  use(result, updated, removed);
}

export function useAdapters(client: Client): void {
  const keyv: KeyvStoreAdapter[] = [keyvStore(client), keyvStore(client, { prefix: 'a' })];
  const limits: RateLimitStore[] = [rateLimitStore(client), rateLimitStore(client, { prefix: 'a' })];
  const sessionOptions: SessionStoreOptions = { prefix: 'a', ttlSeconds: 1 };
  const sessions: ExpressStore[] = [sessionStore(client), sessionStore(client, sessionOptions)];
  const shared: UnstorageOptions = { client, prefix: 'a', ttl: 1, driver: 'raftkv/unstorage' };
  const own: UnstorageOptions = {
    nodes: ['10.0.0.1:11211'],
    user: 'ada',
    password: 'secret',
    tls: { ca: 'ca' },
    timeoutMs: 1,
    nodeTimeoutMs: 1,
  };
  const drivers: Driver<UnstorageOptions, Client>[] = [raftkvDriver(shared), raftkvDriver(own)];
  use(keyv, limits, sessions, drivers, rateLimitStore(client) satisfies OwnRateLimitStore);
}

export async function useLifecycle(): Promise<void> {
  const options: UrlOptions = { user: 'ada', password: 'secret', keyPrefix: 'a', timeoutMs: 1 };
  const client: RaftkvClient = connect('raftkvs://10.0.0.1:11211', options);
  use(connect('raftkv://10.0.0.1:11211') satisfies Client, connect({ nodes: [] }) satisfies RaftkvClient);
  use(connect({ nodes: [], cluster: 'demo' }), connect('raftkv://10.0.0.1:11211', { cluster: 'demo' }));
  use(client.keyPrefix satisfies string, client.closeSignal satisfies AbortSignal);
  const onFailover = ({ from, to, reason }: ClientEvents['failover']) => use([from, to, reason] satisfies string[]);
  client.on('connect', (details) => use(details.node satisfies string));
  client.on('error', (error) => use(error satisfies RaftkvError));
  client.on('failover', onFailover);
  client.off('failover', onFailover);
  const closing: CloseOptions = { drain: true };
  await done(client.close(closing), client.close(), client[Symbol.asyncDispose]());
}

export function useRotationAndDiscovery(): void {
  const rotating: ConnectOptions = {
    nodes: ['10.0.0.1:11211'],
    password: () => 'secret',
    tls: () => ({ ca: 'ca' }),
    discovery: false,
  };
  const client: RaftkvClient = connect(rotating);
  connect(new URL('raftkvs://10.0.0.1:11211'), { password: async () => 'secret', tls: async () => ({ ca: 'ca' }) });
  raftkvDriver(rotating);
  const onRestore = ({ node, previousClusterId, clusterId }: ClientEvents['restore']) =>
    use([node, previousClusterId, clusterId] satisfies string[]);
  client.once('restore', onRestore);
  client.removeListener('restore', onRestore);
}

export async function useSumsAndKeyParts(client: RaftkvClient): Promise<void> {
  await client.transact(async (transaction: TransactionContext) => {
    transaction.sum('a', 1);
    transaction.sum('a', -1n, { ttlSeconds: 1 });
  });
  const everything: DeleteAllOptions = { allowEmptyPrefix: true };
  const deleted: number = await client.deleteAll('', everything);
  use(deleted, [keyPart('a'), keyPart(1), keyPart(1n)] satisfies string[]);
}

export function useTrace({ operation, key, keyPrefix, error, node, attempts, contendedKey }: CallTrace): void {
  use([node, contendedKey] satisfies (string | undefined)[], attempts satisfies number | undefined);
  use(error?.reason satisfies ErrorReason | undefined);
  use([operation, keyPrefix] satisfies string[], key satisfies string | undefined);
  use(error satisfies Error | undefined, error?.code satisfies ErrorCode | undefined);
}

export async function useWriteOptions(client: RaftkvClient): Promise<void> {
  const keeping: SetOptions = { keepTtl: true, flags: 1 };
  const counting: IncrOptions = { ttlSeconds: 1 };
  const updating: UpdateOptions = { ttlSeconds: 1, flags: 1 };
  await done(client.set('a', 'text', keeping), client.setJson('a', 1, keeping));
  await client.cas('a', 'text', '1', keeping);
  const touched: boolean = await client.touch('a', 1, '1');
  const updated: number = await client.updateJson<number>('a', (value) => (value ?? 0) + 1, updating);
  const removed: null = await client.updateJson<number, null>('a', () => null);
  await client.transact(async (transaction: RaftkvTransaction) => {
    const added: boolean = await transaction.add('a', 'text', { ttlSeconds: 1, flags: 1 });
    const count: bigint = await transaction.incr('a', 1n, counting);
    transaction.set('a', 'text', keeping);
    use(added, count, await transaction.add('a', new Uint8Array(1)), await transaction.incr('a'));
  });
  use(touched, updated, removed);
}

export async function useIterators(client: RaftkvClient, signal: AbortSignal): Promise<void> {
  const options: IterateOptions = { after: 'a' };
  for await (const entry of client.entries('a', options)) use(entry satisfies [string, Item]);
  for await (const key of client.keys('a', options)) use(key satisfies string);
  const listed: Map<string, number> = await client.listJson<number>('a', { after: 'a', limit: 1 });
  const items: Subscription = await client.follow('a');
  const numbers: Subscription<number> = await client.followJson<number>('a', { signal, exact: true });
  const statuses: Subscription['status'][] = ['connected', 'reconnecting', 'denied', 'ended'];
  use(listed, statuses, items.lastError satisfies RaftkvError | null, numbers satisfies Copy<number>);
  use(client.entries('a'), client.keys('a'), client.listJson('a'), client.followJson('a'));
}

export function useAdapterOptions(client: Client): void {
  const keyv: KeyvStoreOptions = {
    namespace: 'a',
    keyPrefixSeparator: ':',
    noNamespaceAffectsAll: true,
    throwOnErrors: true,
  };
  keyvStore(client, keyv);
  sessionStore(client, { ttl: 1, disableTTL: true, disableTouch: true, serializer: JSON });
  sessionStore(client, { touchAfter: 1 });
  const serializer = {
    stringify: (data: SessionData) => JSON.stringify(data),
    parse: async (text: string): Promise<SessionData> => JSON.parse(text),
  };
  sessionStore(client, { ttl: (data: SessionData) => data.cookie.maxAge ?? 1, serializer });
  raftkvDriver({ url: 'raftkv://10.0.0.1:11211', base: 'a', keyPrefix: 'a', ttl: null, preConnect: true });
}

export async function useSessionStore(client: Client, data: SessionData): Promise<void> {
  const store: SessionStore = sessionStore(client);
  const one: SessionData | null = await store.get('a');
  const all: Record<string, SessionData> = await store.all();
  const ids: string[] = await store.ids((error: unknown, result?: string[]) => use(error, result));
  const count: number = await store.length();
  await done(store.set('a', data), store.touch('a', data), store.destroy('a'), store.clear());
  await done(store.compareAndSet('a', 'generation', data));
  use(one, all, ids, count);
}

function describeItem({ value, unique, flags, ttlSeconds }: Item) {
  return { value, unique, flags, ttlSeconds } satisfies {
    value: Buffer;
    unique: string;
    flags: number;
    ttlSeconds: number | null;
  };
}

function describeChange({ timeMs, key, command, status, valueBytes }: Change) {
  return { timeMs, key, command, status, valueBytes } satisfies {
    timeMs: number;
    key: string;
    command: string;
    status: string;
    valueBytes: number;
  };
}

export async function useLocks(client: Client, signal: AbortSignal): Promise<void> {
  const options: LockOptions = { ttlSeconds: 1 };
  const waiting: WaitOptions = { ttlSeconds: 1, signal };
  const taken: Lock | null = await tryLock(client, 'a', options);
  const held: Lock = await lock(client, 'a', waiting);
  await lock(client, 'a', options);
  const token: bigint = held.token;
  const lost: AbortSignal = held.signal;
  const work = async (leadership: Leadership) => {
    const own: { readonly token: bigint; readonly signal: AbortSignal } = leadership;
    use(own);
  };
  await done(held.release(), lead(client, 'a', waiting, work));
  const leading: LeadOptions = { ...waiting, value: 'text' };
  await lead(client, 'a', leading, work);
  use((await currentLeader(client, 'a')) satisfies string | null);
  const ephemeral: Hold = await hold(client, 'a', 'text', options);
  use(ephemeral.signal satisfies AbortSignal);
  await done(ephemeral.release(), ephemeral[Symbol.asyncDispose](), held[Symbol.asyncDispose]());
  const visits: Counter = counter(client, 'visits');
  const total: bigint = await visits.add(1);
  const same: bigint = await visits.total();
  await visits.add(-1n);
  await visits.add();
  use(taken, token, lost, total, same);
}

export async function useFencing(client: RaftkvClient, wrapper: Client, signal: AbortSignal): Promise<void> {
  const options: WaitOptions = { ttlSeconds: 1, value: 'text', signal };
  const held: Lock & Fenced = await lock(client, 'a', options);
  const taken: (Lock & Fenced<Client>) | null = await tryLock(wrapper, 'a', options);
  const count: bigint = await held.transact((transaction: TransactionContext) => transaction.incr('a'), { signal });
  await lead(client, 'a', options, ({ transact }) => transact(async ({ sum }) => sum('a', 1)));
  use(taken, count);
}

export function useSignals(client: RaftkvClient, signal: AbortSignal): void {
  const options: CallOptions = { signal };
  use(client.get('a', options), client.getJson('a', options), client.getItem('a', options));
  use(client.getMany(['a'], options), ['a'].map(client.get));
  use(client.set('a', 'text', { signal }), client.setJson('a', 1, { signal }), client.add('a', 'text', { signal }));
  use(client.cas('a', 'text', '1', { signal }), client.incr('a', 1, { signal }));
  use(client.delete('a', undefined, options), client.touch('a', 1, undefined, options));
  use(client.update('a', String, { signal }), client.updateJson('a', Number, { signal }));
  use(client.list('a', { signal }), client.listJson('a', { signal }), client.deleteAll('a', { signal }));
  use(client.entries('a', { signal }), client.keys('a', { signal }));
}

const logger: Logger = {
  debug: (fields: object, message: string) => use(fields, message),
  info: (fields: object, message: string) => use(fields, message),
  warn: (fields: object, message: string) => use(fields, message),
  error: (fields: object, message: string) => use(fields, message),
};

export async function useNode(signal: AbortSignal): Promise<void> {
  const fewest: NodeOptions = { id: 1, config: 'cluster.json' };
  const all: NodeOptions = { id: 1, config: smallest, join: true, logger, signal };
  const node: LocalNode = await startNode(all);
  const id: number = node.id;
  const leader: number | null = node.leader;
  await done(node.serving, node.ended, node.close(), node[Symbol.asyncDispose]());
  await startNode(fewest);
  use(id, leader);
}

export async function useCluster(): Promise<void> {
  const { cluster, dataDir, nodes, tls, authFile, archive, ...settings } = largest;
  const options: ClusterOptions = { nodes: 3, settings };
  const local: LocalCluster = await startCluster(options);
  const addresses: readonly string[] = local.addresses;
  const configFile: string = local.configFile;
  const client: RaftkvClient = local.connect({ timeoutMs: 1 });
  const leader: number = await local.leader();
  const log: string = local.log();
  await done(local.kill(leader), local.restart(leader), local.close(), local[Symbol.asyncDispose]());
  await done(local.pause(leader), local.resume(leader));
  (await startCluster()).connect();
  use(cluster, dataDir, nodes, tls, authFile, archive, addresses, configFile, client, log);
}

const node = { id: 1, host: 'a', clientPort: 1, peerPort: 2, adminPort: 3 };
const smallest: ClusterConfig = { cluster: 'demo', nodes: [node] };
use({ ...smallest, archive: { keepDays: 1 } } satisfies ClusterConfig);
const largest: ClusterConfig = {
  cluster: 'demo',
  dataDir: 'data',
  authFile: 'users',
  permissionsFile: 'permissions.json',
  flushEnabled: false,
  archive: { dir: 'archive', keepDays: 1, bytesMax: 1_048_576, metricsPort: 6, metricsListenHost: 'a' },
  slowRequestMs: 100,
  httpOrigins: ['https://shop.example'],
  tls: {
    ca: 'ca',
    cert: 'cert',
    key: 'key',
    clientCert: 'cert',
    clientKey: 'key',
    clients: 'encrypted',
    admin: 'plain',
    peers: 'mutual',
  },
  nodes: [
    {
      ...node,
      listenHost: 'a',
      clientListenHost: 'a',
      peerListenHost: 'a',
      adminListenHost: 'a',
      probeListenHost: 'a',
      probePort: 4,
      httpListenHost: 'a',
      httpPort: 5,
    },
  ],
  heartbeatIntervalMs: 100,
  electionTimeoutMs: 300,
  requestTimeoutMs: 10_000,
  walSegmentBytes: 67_108_864,
  snapshotLogBytes: 134_217_728,
  checkpointIntervalMs: 600_000,
  logLevel: 'info',
  limits: {
    itemBytesMax: 1_048_576,
    storeBytesMax: 1_073_741_824,
    connectionsMax: 16_384,
    pendingWriteBytesMax: 67_108_864,
    connectionIdleMsMax: 0,
    unsentBytesMax: 262_144,
    multiGetLineBytesMax: 1_048_576,
    watchersMax: 20,
    watchedBytesMax: 1_048_576,
  },
};

export function useErrors(error: unknown): void {
  if (!(error instanceof RaftkvError)) throw new RaftkvError('NOT_DONE', 'message', 'remedy', error);
  const code: ErrorCode = error.code;
  const remedy: string = error.remedy;
  const other: Error = new RaftkvError(code, error.message);
  use(remedy, other, CODES.includes(code));
}

/** A code may be added, but none may go. */
const CODES: readonly ErrorCode[] = [
  'PLATFORM_UNSUPPORTED',
  'CONFIG_INVALID',
  'CONFIG_NOT_FOUND',
  'AUTH_FILE_INVALID',
  'TLS_INVALID',
  'TLS_REFUSED',
  'CERTIFICATES_EXIST',
  'DATA_DIR_LOCKED',
  'DATA_DIR_LOST',
  'DATA_DIR_FOREIGN',
  'FORMAT_UNSUPPORTED',
  'META_DAMAGED',
  'WAL_DAMAGED',
  'SNAPSHOT_DAMAGED',
  'WAL_WRITE_FAILED',
  'WAL_CLOSED',
  'DISK_FULL',
  'DISK_SLOW',
  'FILE_ACCESS_DENIED',
  'FILE_SYSTEM_READ_ONLY',
  'FILE_IN_THE_WAY',
  'FILE_MISSING',
  'FILE_SYSTEM_FAILED',
  'TOO_MANY_OPEN_FILES',
  'MEMBER_CHANGE_REFUSED',
  'NOT_LEADER',
  'QUORUM_LOST',
  'DIVERGED',
  'CHECK_REFUSED',
  'UPGRADE_REFUSED',
  'ACCESS_REFUSED',
  'BACKUP_INVALID',
  'REPLACEMENT_UNFINISHED',
  'PORT_UNAVAILABLE',
  'FRAME_INVALID',
  'PEER_REFUSED',
  'PEER_UNREACHABLE',
  'PEER_CLONED',
  'CLOCK_WRONG',
  'MESSAGE_INVALID',
  'NOT_DONE',
  'OUTCOME_UNKNOWN',
  'REQUEST_REFUSED',
  'REQUEST_INVALID',
  'LOCK_LOST',
  'WATCH_ENDED',
  'NODE_ENDED',
  'INVARIANT_BROKEN',
  'DATA_DIR_NOT_EMPTY',
  'FILE_EXISTS',
  'OUTPUT_CLOSED',
  'WRONG_CLUSTER',
  'IMPORT_INVALID',
  'ARCHIVE_DAMAGED',
  'HISTORY_UNAVAILABLE',
  'QUOTA_EXCEEDED',
];

export const reasons: readonly ErrorReason[] = [
  'STORE_FULL',
  'DISK_FULL',
  'CONNECTIONS_FULL',
  'UNREACHABLE',
  'NO_QUORUM',
  'CONTENTION',
  'BACKLOG',
  'ABORTED',
];

export function useReason({ reason }: RaftkvError): ErrorReason | undefined {
  return reason;
}

export async function useScopedLocks(client: RaftkvClient, signal: AbortSignal): Promise<void> {
  const token: bigint = await lock(client, 'a', { ttlSeconds: 1 }, (held) => held.token);
  const sum: bigint | null = await tryLock(client, 'a', { ttlSeconds: 1 }, (held) =>
    held.transact((tx) => tx.incr('b')),
  );
  use(token, sum, hold(client, 'a', 'b', { ttlSeconds: 1, signal }), currentLeader(client, 'a', { signal }));
}

export function useCallOptions(client: RaftkvClient, visits: Counter, signal: AbortSignal): void {
  const options: ConditionalOptions = { unique: '1', signal };
  use(client.delete('a', options), client.touch('a', 1, options), visits.add(1, { signal }), visits.total({ signal }));
  use(rateLimitStore(client, { prefix: 'a' } satisfies RateLimitStoreOptions));
  // @ts-expect-error A misspelled option.
  use(visits.add(1, { singal: signal }));
  // @ts-expect-error A misspelled option.
  use(client.close({ drian: true }));
  // @ts-expect-error A bare signal.
  use(client.get('a', signal));
  // @ts-expect-error A callback.
  use(client.get('a', () => {}));
}

export const statuses: Record<ErrorReason, number> = {
  STORE_FULL: 503,
  DISK_FULL: 503,
  CONNECTIONS_FULL: 503,
  UNREACHABLE: 503,
  NO_QUORUM: 503,
  CONTENTION: 503,
  BACKLOG: 503,
  ABORTED: 503,
  CLOSED: 503,
  TOO_LARGE: 413,
  NOT_A_NUMBER: 422,
  INVALID_JSON: 422,
  LOSSY_VALUE: 422,
  OUT_OF_BOUNDS: 409,
  ID_REUSED: 422,
};

export function useWrappers(store: ReturnType<typeof connect>, visits: Counter): void {
  use({ ...store, get: (...args) => store.get(...args), set: (...args) => store.set(...args) } satisfies typeof store);
  use({ ...store, delete: (key, unique) => store.delete(key, unique?.trim()) } satisfies Client);
  use({ ...store, delete: (key: string, unique?: string) => store.delete(key, unique) } satisfies typeof store);
  use({ ...store, touch: (key, ttl) => store.touch(key.trim(), Math.ceil(ttl ?? 1)) } satisfies typeof store);
  use({ ...store, update: (key, change, options) => store.update(key, change, { ...options }) } satisfies Client);
  use({ add: (...args) => visits.add(...args), total: () => visits.total() } satisfies Counter);
  use({ ...store, transact: (work, options) => store.transact((tx) => work({ ...tx }), options) } satisfies Client);
  use({ ...store, close: ({ drain = true } = {}) => store.close({ drain }) } satisfies RaftkvClient);
  use({ ...store, on: (event, listener) => store.on(event, listener) } satisfies RaftkvClient);
  const signalOf = (options?: CallOptions | number) => (typeof options === 'number' ? undefined : options?.signal);
  use({ ...store, get: (key, options) => store.get(key, { signal: signalOf(options) }) } satisfies RaftkvClient);
  use(<Options extends CallOptions>(options: Options) => store.get('a', options));
  use((options: Record<string, AbortSignal>) => store.get('a', options));
  use({ ...visits, add: (by, options) => visits.add(by, { signal: signalOf(options) }) } satisfies Counter);
  const remove: RaftkvClient['delete'] = (key, how) => store.delete(key, typeof how === 'string' ? how : how?.unique);
  use(remove);
  use(((key, options?: CallOptionsOrIgnored | number) => store.get(key, options)) satisfies typeof store.get);
  use(((options?: CloseOptions & AnyValue) => store.close(options)) satisfies typeof store.close);
}

export function useTestDoubles(signal: AbortSignal): void {
  const nothing = async () => {};
  const never = () => new Promise<never>(() => {});
  const held: Lock = { token: 1n, signal, release: nothing, [Symbol.asyncDispose]: nothing };
  use({ signal } satisfies CallOptionsOrIgnored, 'ignored' satisfies AnyValue);
  use(held, { token: 1n, signal } satisfies Leadership);
  use({ add: async (by = 1) => BigInt(by), total: never } satisfies Counter);
  const reads = { get: never, getJson: never, getItem: never };
  const transaction: Transaction = { ...reads, set() {}, setJson() {}, delete() {} };
  const writes = { set: never, setJson: never, add: never, cas: never, delete: never, incr: never, touch: never };
  const others = { getMany: never, update: never, list: never, deleteAll: never, follow: never, watch: never };
  use({
    ...reads,
    ...writes,
    ...others,
    transact: (work) => work(transaction),
    close() {},
    [Symbol.dispose]() {},
  } satisfies Client);
  use({ items: new Map(), current: nothing, async *[Symbol.asyncIterator]() {} } satisfies Copy);
  use((async () => held) satisfies typeof hold);
  use({ ...transaction, add: never, incr: never } satisfies RaftkvTransaction);
  use({ connected: 1, reconnecting: 2, denied: 3, ended: 4 } satisfies Record<Subscription['status'], number>);
  use({ ...held, transact: never } satisfies Lock & Fenced);
  use({ increment: never, decrement() {}, resetKey() {} } satisfies OwnRateLimitStore);
}

export function useDerivedTypes(): void {
  use((...args: Parameters<typeof connect>): ReturnType<typeof connect> => connect(...args));
  use((...args: Parameters<typeof lock>): Promise<Lock> => lock(...args));
  use(async (taking: ReturnType<typeof tryLock>) => (await taking)?.release());
  use(((client, key, options, work) => lead(client, key, options, work)) satisfies typeof lead);
  use(((...args) => counter(...args)) satisfies typeof counter);
  use(((...args) => startNode(...args)) satisfies typeof startNode);
  use(((...args) => startCluster(...args)) satisfies typeof startCluster);
  use(((...args) => hold(...args)) satisfies typeof hold);
  use(((...args) => keyvStore(...args)) satisfies typeof keyvStore);
  use(((...args) => sessionStore(...args)) satisfies typeof sessionStore);
  use(((...args) => rateLimitStore(...args)) satisfies typeof rateLimitStore);
  use(((...args) => raftkvDriver(...args)) satisfies typeof raftkvDriver);
  use(((...args) => currentLeader(...args)) satisfies typeof currentLeader);
  use(((client, key, options) => lock(client, key, options)) satisfies typeof lock<RaftkvClient>);
  use(((client, key, options, work) => lock(client, key, options, work)) satisfies typeof lock<Client, number>);
  use(<Result>(...args: Parameters<typeof tryLock<Client, Result>>): Promise<Result | null> => tryLock(...args));
}

export function useMethodsAsCallbacks(store: ReturnType<typeof connect>, visits: Counter): void {
  use(['a'].map(store.get), [1].map(visits.add), visits.add().then(visits.total));
  use(['a'].map(store.deleteAll));
  new Map([['a', 1]]).forEach(visits.add);
  new Map([[{ id: 1 }, 1]]).forEach(visits.add);
  new Set([1n]).forEach(visits.add);
  new Set(['a']).forEach(store.get);
  new Set(['a']).forEach(store.getItem);
  new Set(['a']).forEach(store.getJson);
  new Set([['a']]).forEach(store.getMany);
  new Set(['a']).forEach(currentLeader.bind(null, store));
  use(Promise.resolve('done').then(store.close));
}

function use(..._: readonly unknown[]): void {}

async function done(...promises: readonly Promise<void>[]): Promise<void> {
  await Promise.all(promises);
}
