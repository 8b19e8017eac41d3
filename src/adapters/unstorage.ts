import { isAnyArrayBuffer } from 'node:util/types';
import type { Driver } from 'unstorage';
import { checkOptions } from '../client/arguments.ts';
import { type Client, type ClientOptions, connect } from '../client/main.ts';
import { cacheTtlOptions, type KeyspaceOptions, openKeyspace } from './keyspace.ts';

/** Either `client`, or the options of `connect`, which fit into a configuration file. */
export interface UnstorageOptions extends KeyspaceOptions, Partial<ClientOptions> {
  /** What `connect` returned. The program closes it. */
  readonly client?: Client;
  /** The time to live of items that are stored without one, in seconds. With 0, or by default, they never expire. */
  readonly ttl?: number | null;
  /** Nitro gives the driver the whole entry of its configuration, in which this names the module. */
  readonly driver?: string;
}

/**
 * Returns a driver for one storage, or for one mount of it, whose keys are below `prefix`, `unstorage:` by default.
 * @throws RaftkvError REQUEST_INVALID, CONFIG_INVALID
 */
export default function raftkvDriver(options: UnstorageOptions): Driver<UnstorageOptions, Client> {
  const { client: sharedClient, prefix = 'unstorage:', ttl: ttlSeconds, driver: _, ...connection } = options;
  if (sharedClient !== undefined) checkOptions(connection, {});
  const client = sharedClient ?? connect({ nodes: [], ...connection });
  const items = openKeyspace(client, prefix);
  const store = async (key: string, value: string | Uint8Array, write?: Pick<UnstorageOptions, 'ttl'>) =>
    items.set(key, value, cacheTtlOptions((write?.ttl ?? ttlSeconds ?? 0) * 1000));

  return {
    name: 'raftkv',
    options,
    getInstance: () => client,
    hasItem: async (key) => (await items.get(key)) !== null,
    getItem: async (key) => (await items.get(key))?.value.toString() ?? null,
    getItemRaw: async (key) => (await items.get(key))?.value ?? null,
    setItem: store,
    setItemRaw: async (key, value, set) => store(key, isAnyArrayBuffer(value) ? new Uint8Array(value) : value, set),
    removeItem: async (key) => void (await items.delete(key)),
    async getMeta(key) {
      const item = await items.get(key);
      return item && { size: item.value.length, ...(item.ttlSeconds !== null && { ttl: item.ttlSeconds }) };
    },
    async getKeys(base = '') {
      const keys: string[] = [];
      for await (const [key] of items.entries(base)) keys.push(key);
      return keys;
    },
    clear: async (base = '') => items.clear(base),
    async watch(callback) {
      const stop = new AbortController();
      await items.follow((key, isRemoved) => callback(isRemoved ? 'remove' : 'update', key), stop.signal);
      return () => stop.abort();
    },
    dispose() {
      if (sharedClient === undefined) client.close();
    },
  };
}
