/**
 * Maps the keys that Keyv passes to its store to item names. Stored data depends on these layouts:
 *
 *   users:42      Keyv 5, which adds the namespace itself
 *   users::42     Keyv 6, which does the same unless the store has claimed the namespace
 *   42            either version without a namespace
 *   %/users::42   Keyv 5 with `useKeyPrefix: false`, which leaves the namespace to the store
 */
import type { Client, WriteOptions } from '../client/main.ts';
import { allWrites, runMultiStep } from '../client/multi-step.ts';
import { openKeyspace, toName } from './keyspace.ts';
import { KEYV_6_SEPARATOR, type KeyvItems, openKeyvItems } from './keyv-items.ts';

export interface NamespaceLayout {
  get(key: string): Promise<string | undefined>;
  set(key: string, value: string, options: WriteOptions): Promise<void>;
  delete(key: string): Promise<boolean>;
  entries(namespace?: string): AsyncGenerator<[key: string, value: string]>;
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

/** A separator at the start follows no namespace. */
const hasSeparator = (name: string, separator: string) => name.includes(separator, 1);

/** Keeps all items in the namespace that `namePrefix` names, under the names that Keyv 6 would give them. */
export function fixedLayout(items: KeyvItems, namePrefix: string): NamespaceLayout {
  const owned = items.ownedBy(namePrefix);
  const prefixLength = namePrefix.length;
  return {
    get: async (key) => (await items.get(namePrefix + toName(key)))?.value,
    set: async (key, value, options) => items.set(namePrefix + toName(key), { value, owner: prefixLength }, options),
    delete: async (key) => items.delete(namePrefix + toName(key)),
    async *entries() {
      for await (const [name, value] of owned.entries()) yield [name.slice(prefixLength), value];
    },
    clear: owned.clear,
  };
}

/**
 * Stores keys as Keyv passes them, unless Keyv has a namespace and did not add it. Version 0.2.0 stored those keys
 * without the namespace. Such an item stays readable until its key is written or deleted; `clear` leaves it, because it
 * may belong to any namespace.
 * @param namespace the one that Keyv 5 has assigned, or empty if the Keyv is known to have none. Keyv 6 assigns none
 * @throws RaftkvError REQUEST_INVALID
 */
export function layoutFromKeyv(client: Client, options: LayoutOptions, namespace?: string): NamespaceLayout {
  const { prefix, separator, noNamespaceAffectsAll } = options;
  const items = openKeyvItems(openKeyspace(client, prefix));
  const namePrefix = namespace ? `${namespace}:` : '';
  // For items without a recorded owner, the rule of Keyv's Redis store.
  const unnamed = noNamespaceAffectsAll ? items.all : items.ownedBy('', (name) => !hasSeparator(name, separator));
  const owned = namespace ? items.ownedBy(namePrefix) : unnamed;
  const plain: NamespaceLayout = {
    get: async (key) => (await items.get(key))?.value,
    async set(key, value, options) {
      const mayHaveNamespace = namespace === undefined && hasSeparator(toName(key), KEYV_6_SEPARATOR);
      return items.set(key, { value, owner: mayHaveNamespace ? 'keyv6' : namePrefix.length }, options);
    },
    delete: items.delete,
    // Keyv 6 clears a namespace with `entries` and `delete`.
    entries: (wanted) => (wanted && !namespace ? items.ownedBy(wanted + KEYV_6_SEPARATOR) : owned).entries(),
    clear: owned.clear,
  };
  if (!namespace) return plain;

  const managed = fixedLayout(openKeyvItems(openKeyspace(client, prefix, STORE_MANAGED)), namespace + separator);
  const hasNamespace = (key: string) => toName(key).startsWith(namePrefix);
  /** The keys whose old items are being removed, which later reads must not see. */
  const replacing = new Set<string>();
  const getOld = (key: string) => items.get(key).then((old) => (old?.owner === null ? old.value : undefined));
  /** The old item would reappear when the new one expires or is deleted. */
  const replaceOld = (key: string, write: Promise<unknown>) => {
    replacing.add(key);
    return runMultiStep(async (track) => {
      const [old, result] = await Promise.all([getOld(key), track(write)]);
      return (old !== undefined && (await items.delete(key))) || result === true;
    }).finally(() => replacing.delete(key));
  };
  return {
    async get(key) {
      if (hasNamespace(key)) return plain.get(key);
      const [old, own] = await Promise.all([replacing.has(key) ? undefined : getOld(key), managed.get(key)]);
      return own ?? old;
    },
    async set(key, ...rest) {
      await (hasNamespace(key) ? plain.set(key, ...rest) : replaceOld(key, managed.set(key, ...rest)));
    },
    delete: async (key) => (hasNamespace(key) ? plain.delete(key) : replaceOld(key, managed.delete(key))),
    async *entries() {
      yield* plain.entries();
      yield* managed.entries();
    },
    clear: async () => void (await allWrites([plain.clear(), managed.clear()])),
  };
}
