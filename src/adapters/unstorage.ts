/** The unstorage driver (`raftkv/unstorage`), with the options of unstorage's Redis driver. */
import { isAnyArrayBuffer } from 'node:util/types';
import type { Driver } from 'unstorage';
import { RaftkvError } from '../base/errors.ts';
import { BOOLEAN_RULE, checkOptions, TEXT_RULE } from '../client/arguments.ts';
import { type Client, type ConnectOptions, connect } from '../client/main.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { cacheTtlOptions, type KeyspaceOptions, openKeyspace } from './keyspace.ts';

/** Pass either `client`, or `url` or `nodes` with any other options of `connect`. */
export interface UnstorageOptions extends KeyspaceOptions, Partial<ConnectOptions> {
  /** An existing client. The driver does not close it. */
  readonly client?: Client | undefined;
  /** A connection URL, as for `connect`. */
  readonly url?: string | undefined;
  /** An alternative to `prefix`: `base: 'app'` is the same as `prefix: 'app:'`. */
  readonly base?: string | undefined;
  /** The default TTL in seconds. With 0, or by default, items never expire. */
  readonly ttl?: number | null | undefined;
  /** Connect right away instead of on the first call. */
  readonly preConnect?: boolean | undefined;
  /** Ignored. Nitro passes its whole configuration entry to the driver, including this module name. */
  readonly driver?: string | undefined;
}

type WriteOptions = Pick<UnstorageOptions, 'ttl'> & { readonly ttlSeconds?: unknown };

/** unstorage passes its options to most methods. They are meant for any driver, so unknown ones are no mistake. */
const SIGNATURES: Signatures<Omit<Driver, 'options' | 'getItems' | 'setItems' | 'dispose'>> = {
  getInstance: { count: 0, isSync: true },
  hasItem: 2,
  getItem: 2,
  getItemRaw: 2,
  setItem: 3,
  setItemRaw: 3,
  removeItem: 2,
  getMeta: 2,
  getKeys: 2,
  clear: 2,
  watch: 1,
};

/**
 * Returns a driver for one storage or mount point. Either `base` or `prefix` is required.
 * @throws RaftkvError REQUEST_INVALID, CONFIG_INVALID
 */
export default function raftkvDriver(options: UnstorageOptions): Driver<UnstorageOptions, Client> {
  checkUnused('raftkvDriver', 1, arguments);
  const { client: sharedClient, prefix, base, ttl: ttlSeconds, preConnect, driver: _, ...connection } = options;
  checkOptions({ base, preConnect }, { base: TEXT_RULE, preConnect: BOOLEAN_RULE });
  if (base && prefix !== undefined)
    throw new RaftkvError('REQUEST_INVALID', 'base cannot be combined with prefix', 'Pass only one of them.');
  const itemPrefix = base ? prefixOfBase(base) : prefix;
  if (!itemPrefix) {
    const remedy = "Give each driver its own. To keep the items that were stored without one, pass base: 'unstorage'.";
    throw new RaftkvError('REQUEST_INVALID', 'the unstorage driver requires the option base or prefix', remedy);
  }
  if (sharedClient !== undefined)
    checkOptions(Object.fromEntries(Object.entries(connection).filter(([, value]) => value !== undefined)), {});
  const client = sharedClient ?? openClient(connection);
  const items = openKeyspace(client, itemPrefix);
  const watchers = new Set<AbortController>();
  const store = async (key: string, value: string | Uint8Array, write?: WriteOptions) =>
    items.set(key, value, cacheTtlOptions((itemTtlOf(write) ?? ttlSeconds ?? 0) * 1000));
  // Any read opens the connection. If it fails, the first real call reports the error.
  if (preConnect) items.get('').catch(() => {});

  return checkMethods<Driver<UnstorageOptions, Client>>('raftkvDriver', SIGNATURES, {
    name: 'raftkv',
    options,
    getInstance: () => client,
    hasItem: async (key) => (await items.get(key)) !== null,
    getItem: async (key) => (await items.get(key))?.value.toString() ?? null,
    getItemRaw: async (key) => (await items.get(key))?.value ?? null,
    setItem: store,
    setItemRaw: async (key, value, set) => store(key, rawBytesOf(value), set),
    removeItem: async (key) => void (await items.delete(key)),
    async getMeta(key) {
      const item = await items.get(key);
      return item && { size: item.value.length, ...(item.ttlSeconds !== null && { ttl: item.ttlSeconds }) };
    },
    getKeys: async (keyBase = '') => items.names(keyBase),
    clear: async (keyBase = '') => items.clear(keyBase),
    async watch(callback) {
      const watcher = new AbortController();
      const unwatch = () => {
        watchers.delete(watcher);
        watcher.abort();
      };
      watchers.add(watcher);
      try {
        await items.follow((key, isRemoved) => callback(isRemoved ? 'remove' : 'update', key), watcher.signal);
      } catch (error) {
        unwatch();
        throw error;
      }
      return unwatch;
    },
    async dispose() {
      // `storage.dispose()` does not unwatch, and a shared client would keep the subscriptions open.
      for (const watcher of watchers) watcher.abort();
      if (sharedClient === undefined) await client.close();
    },
  });
}

/** Other options may be meant for another driver, but a bare number or the client's `ttlSeconds` is a lost TTL. */
function itemTtlOf(options: WriteOptions = {}): UnstorageOptions['ttl'] {
  if (typeof options === 'object' && (options?.ttl !== undefined || options?.ttlSeconds === undefined))
    return options?.ttl;
  throw new RaftkvError('REQUEST_INVALID', 'unstorage takes a TTL only as the option ttl', 'Pass { ttl: seconds }.');
}

function rawBytesOf(value: string | ArrayBufferLike | ArrayBufferView): string | Uint8Array {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return isAnyArrayBuffer(value) ? new Uint8Array(value) : value;
}

function openClient({ url, ...options }: Partial<ConnectOptions> & Pick<UnstorageOptions, 'url'>): Client {
  return url === undefined ? connect({ nodes: [], ...options }) : connect(url, options);
}

/** unstorage treats `/` and `\` as the separator `:`, and ignores leading and trailing separators. */
function prefixOfBase(base: string): string {
  return `${base.replace(/[/\\]/g, ':').replace(/^:+|:+$/g, '')}:`;
}
