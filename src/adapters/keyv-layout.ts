/**
 * Maps the keys that Keyv passes to its store to item names. Stored data depends on these layouts:
 *
 *   users:42      Keyv 5, which adds the namespace itself
 *   users::42     Keyv 6, which does the same unless the store has claimed the namespace
 *   42            either version without a namespace
 *   %/users::42   Keyv 5 with `useKeyPrefix: false`, which leaves the namespace to the store
 */
import type { Client, Item } from '../client/main.ts';
import { allWrites, runMultiStep } from '../client/multi-step.ts';
import { type Keyspace, openKeyspace, toName } from './keyspace.ts';
import type { KeyvUsage } from './keyv-usage.ts';

export interface NamespaceLayout extends Pick<Keyspace, 'get' | 'set' | 'delete'> {
  entries(namespace: string | undefined): AsyncGenerator<readonly [key: string, item: Item]>;
  clear(): Promise<void>;
}

export interface LayoutOptions {
  readonly prefix: string;
  /** Separates the namespace from the key. */
  readonly separator: string;
  /** Whether a Keyv without a namespace lists and clears the items of all namespaces. */
  readonly noNamespaceAffectsAll: boolean;
}

/** A keyspace escapes `%` in names, so no key that Keyv passes can address an item under this prefix. */
const STORE_MANAGED = '%/';

/**
 * Keeps all items in `namespace`, under the names that Keyv 6 would give them. Lists and clears those that pass
 * `filter`.
 */
export function fixedLayout(
  items: Keyspace,
  namespace: string,
  separator: string,
  filter?: (name: string) => boolean,
): NamespaceLayout {
  const namePrefix = namespace + separator;
  return {
    get: async (key) => items.get(namePrefix + toName(key)),
    set: async (key, value, options) => items.set(namePrefix + toName(key), value, options),
    delete: async (key) => items.delete(namePrefix + toName(key)),
    async *entries() {
      for await (const [name, item] of items.entries(namePrefix))
        if (filter?.(name) ?? true) yield [name.slice(namePrefix.length), item];
    },
    clear: async () => items.clear(namePrefix, filter),
  };
}

/**
 * Stores keys as Keyv passes them, unless Keyv has a namespace and did not add it. Version 0.2.0 stored those keys
 * without the namespace. Such an item stays readable until its key is written or deleted; `clear` leaves it, because it
 * may belong to any namespace.
 * @throws RaftkvError REQUEST_INVALID
 */
export function layoutFromKeyv(client: Client, options: LayoutOptions, usage: KeyvUsage): NamespaceLayout {
  const { prefix, separator, noNamespaceAffectsAll } = options;
  const items = openKeyspace(client, prefix);
  const managed = openKeyspace(client, prefix, STORE_MANAGED);
  const managedLayout = (namespace: string) => fixedLayout(managed, namespace, separator);
  const filteredLayout = async (namespace: string) =>
    fixedLayout(managed, namespace, separator, await usage.ownNamesOf(namespace, separator));
  /** Null if `key` is the complete name. A shared store cannot tell which Keyv calls, so it never adds a namespace. */
  const managedLayoutOf = (key: string): NamespaceLayout | null => {
    const { namespace, isShared } = usage;
    if (isShared) usage.checkName(toName(key));
    return !namespace || isShared || toName(key).startsWith(`${namespace}:`) ? null : managedLayout(namespace);
  };
  // The same rule as in Keyv's Redis store.
  const hasNoNamespace = (name: string) => !name.includes(separator);
  /** Selects the names that a Keyv lists and clears among those that start with its namespace. */
  const filterOf = async (namespace: string | undefined) => {
    const isOwn = await usage.ownNamesOf(namespace);
    if (namespace) return isOwn;
    return noNamespaceAffectsAll ? undefined : (name: string) => hasNoNamespace(name) && (isOwn?.(name) ?? true);
  };

  return {
    async get(key) {
      const layout = managedLayoutOf(key);
      const [plain, own] = await Promise.all([items.get(key), layout?.get(key)]);
      return own ?? plain;
    },
    async set(key, value, options) {
      const own = managedLayoutOf(key);
      if (own === null) return items.set(key, value, options);
      await runMultiStep(async (track) => {
        const [old] = await Promise.all([items.get(key), track(own.set(key, value, options))]);
        // The old item would reappear when the new one expires.
        if (old !== null) await items.delete(key);
      });
    },
    async delete(key) {
      const own = managedLayoutOf(key);
      if (own === null) return items.delete(key);
      return (await allWrites([items.delete(key), own.delete(key)])).includes(true);
    },
    async *entries(namespace) {
      const filter = await filterOf(namespace);
      for await (const entry of items.entries(namespace ? `${namespace}:` : ''))
        if (filter?.(entry[0]) ?? true) yield entry;
      if (namespace) yield* (await filteredLayout(namespace)).entries(namespace);
    },
    // Keyv 6 calls this only without a namespace. It clears a namespace with `entries` and `delete`.
    async clear() {
      usage.checkUnshared();
      const { namespace } = usage;
      const filter = await filterOf(namespace);
      if (!namespace) return items.clear('', filter);
      const own = await filteredLayout(namespace);
      await allWrites([items.clear(`${namespace}:`, filter), own.clear()]);
    },
  };
}
