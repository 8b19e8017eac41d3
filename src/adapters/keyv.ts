import type { KeyvStoreAdapter } from 'keyv';
import { RaftkvError, shown } from '../base/errors.ts';
import { checkOptions, type Rules, TEXT } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { cacheTtlOptions, KEYSPACE_RULES, type KeyspaceOptions, openKeyspace } from './keyspace.ts';
import { fixedLayout, type Layout, layoutFromKeyv } from './keyv-layout.ts';

export interface KeyvStoreOptions extends KeyspaceOptions {
  /** For Keyv 6: binds the store to this namespace, so that `clear()` can delete in batches. Keys stay the same. */
  readonly namespace?: string;
}

const OPTION_RULES: Rules<KeyvStoreOptions> = { ...KEYSPACE_RULES, namespace: TEXT };

/**
 * Returns a store for one `Keyv`, whose namespaces are below `prefix`, `keyv:` by default.
 * @throws RaftkvError REQUEST_INVALID
 */
export function keyvStore(client: Client, options: KeyvStoreOptions = {}): KeyvStoreAdapter {
  checkOptions(options, OPTION_RULES);
  const { prefix = 'keyv:', namespace } = options;
  let hasKeyv = false;
  const earlierNamespaces = new Set<string | undefined>();
  const isShared = () => [...earlierNamespaces].some((earlier) => earlier !== store.namespace);
  const layout: Layout = namespace
    ? fixedLayout(openKeyspace(client, prefix), namespace)
    : layoutFromKeyv(client, prefix, () => ({ namespace: store.namespace, isShared: isShared() }));
  const has = async (key: string) => isLive(await layout.get(key));

  const store: KeyvStoreAdapter = {
    // Keyv 5 offers `iterator` only if it knows the dialect of the store.
    opts: { dialect: 'etcd' },
    // Each Keyv calls this once, before it assigns its namespace. Nothing is emitted: a call that fails rejects.
    on() {
      if (hasKeyv) earlierNamespaces.add(store.namespace);
      hasKeyv = true;
      return store;
    },
    get: async <Value>(key: string) => (await layout.get(key))?.value.toString() as Value | undefined,
    getMany: async <Value>(keys: string[]) => Promise.all(keys.map((key) => store.get<Value>(key))),
    async set(key, value, ttl) {
      await layout.set(key, value, cacheTtlOptions(ttl));
      return true;
    },
    has,
    hasMany: async (keys) => Promise.all(keys.map(has)),
    delete: layout.delete,
    async deleteMany(keys) {
      const results = await Promise.all(keys.map(layout.delete));
      // Keyv 5, which always assigns `namespace`, expects one result. Keyv 6 expects one per key.
      return !namespace && 'namespace' in store ? results.includes(true) : (results as unknown as boolean);
    },
    clear: layout.clear,
    async *iterator<Value>(wanted?: string) {
      for await (const [key, { value }] of layout.entries(wanted)) yield [key, value.toString() as Value];
    },
  };
  if (namespace) claimNamespace(store, namespace);
  return store;
}

/**
 * Keyv 6 leaves the namespace to a store that has `setMany` and `namespace`. That cannot be the default: Keyv instances
 * that share a store would then all use the namespace of the last one, and no longer find their items.
 */
function claimNamespace(store: KeyvStoreAdapter, namespace: string): void {
  const setMany = async (entries: { key: string; value: string; ttl?: number }[]) =>
    Promise.all(entries.map(({ key, value, ttl }) => store.set(key, value, ttl)));
  const set = (assigned: string | undefined) => {
    if (assigned === undefined || assigned === namespace) return;
    throw new RaftkvError(
      'REQUEST_INVALID',
      `the store has the namespace ${shown(namespace)}, but its Keyv has ${shown(assigned)}`,
      'Give each namespace its own store. With Keyv 5, set the namespace only on the Keyv.',
    );
  };
  Object.defineProperties(store, { setMany: { value: setMany }, namespace: { get: () => namespace, set } });
}

/** An item's TTL is rounded up to seconds. Keyv stores the exact expiry in the value, but trusts a store's `has`. */
function isLive(item: Item | null): boolean {
  if (item === null) return false;
  try {
    const { expires } = JSON.parse(item.value.toString());
    return typeof expires !== 'number' || Date.now() <= expires;
  } catch {
    // With a serializer that does not write JSON, only the TTL is known.
    return true;
  }
}
