/**
 * The Keyv store (`raftkv/keyv`), with the options of @keyv/redis. It supports Keyv 5 and 6, which handle namespaces
 * differently; see `keyv-layout.ts`.
 */
import { EventEmitter } from 'node:events';
import type { KeyvStoreAdapter } from 'keyv';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { BOOLEAN_RULE, checkOptions, type OptionRules, TEXT_RULE } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { allWrites } from '../client/multi-step.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { cacheTtlOptions, KEYSPACE_RULES, type KeyspaceOptions, openKeyspace } from './keyspace.ts';
import { fixedLayout, layoutFromKeyv, type NamespaceLayout } from './keyv-layout.ts';
import { KeyvUsage } from './keyv-usage.ts';

export interface KeyvStoreOptions extends KeyspaceOptions {
  /** For Keyv 6: binds the store to this namespace, so that `clear()` can delete in batches. Keys stay the same. */
  readonly namespace?: string | undefined;
  /** Separates the namespace from the key, wherever the store adds or recognizes a namespace. Default: `::`. */
  readonly keyPrefixSeparator?: string | undefined;
  /** Makes `clear()` and `iterator()` of a Keyv without a namespace cover everything under `prefix`. */
  readonly noNamespaceAffectsAll?: boolean | undefined;
  /** If false, a failed call emits `error` and returns a cache miss or `false` instead of rejecting. Default: true. */
  readonly throwOnErrors?: boolean | undefined;
}

interface Entry {
  readonly key: string;
  readonly value: string;
  readonly ttl?: number | undefined;
}

const OPTION_RULES: OptionRules<KeyvStoreOptions> = {
  ...KEYSPACE_RULES,
  namespace: TEXT_RULE,
  keyPrefixSeparator: {
    expectation: 'a non-empty string',
    accepts: (value) => TEXT_RULE.accepts(value) && value !== '',
  },
  noNamespaceAffectsAll: BOOLEAN_RULE,
  throwOnErrors: BOOLEAN_RULE,
};

const SIGNATURES: Signatures<Omit<KeyvStoreAdapter, 'opts' | 'disconnect' | 'iterator'>> = {
  on: { count: 2, isSync: true },
  get: 1,
  getMany: 1,
  set: 3,
  setMany: 1,
  has: 1,
  hasMany: 1,
  delete: 1,
  deleteMany: 1,
  clear: 0,
};
const ITERATOR_SIGNATURE = { iterator: { count: 1, isSync: true } } as const;

/**
 * Returns a store for one `Keyv`. The default `prefix` is `keyv:`.
 * @throws RaftkvError REQUEST_INVALID
 */
export function keyvStore(client: Client, options: KeyvStoreOptions = {}): KeyvStoreAdapter {
  checkUnused('keyvStore', 2, arguments);
  checkOptions(options, OPTION_RULES);
  const { prefix = 'keyv:', namespace, keyPrefixSeparator: separator = '::' } = options;
  const { noNamespaceAffectsAll = false, throwOnErrors = true } = options;
  const usage = new KeyvUsage(client, prefix, () => store.namespace);
  const layout: NamespaceLayout = namespace
    ? fixedLayout(openKeyspace(client, prefix), namespace, separator)
    : layoutFromKeyv(client, { prefix, separator, noNamespaceAffectsAll }, usage);
  const events = new EventEmitter().setMaxListeners(0);
  const report = (error: unknown) => {
    try {
      events.emit('error', error);
    } catch (thrown) {
      // Without a listener, both this emitter and Keyv 6 throw the error back, which would override `throwOnErrors`.
      if (thrown !== error) throw thrown;
    }
  };
  /** Applies `throwOnErrors` to a whole call, so that a batch reports at most one error. */
  const orFallback = <Result>(call: Promise<Result>, fallback: Result): Promise<Result> =>
    call.catch((error: unknown) => {
      if (throwOnErrors) throw error;
      report(error);
      return fallback;
    });
  const readEach = <Result>(keys: string[], read: (key: string) => Promise<Result>, fallback: Result) =>
    orFallback(
      Promise.all(keys.map((key) => read(key))),
      keys.map(() => fallback),
    );
  const writeEach = <Input>(inputs: Input[], write: (input: Input) => Promise<boolean>) =>
    orFallback(
      allWrites(inputs.map((input) => write(input))),
      inputs.map(() => false),
    );
  const get = async <Value>(key: string) => (await layout.get(key))?.value.toString() as Value | undefined;
  const has = async (key: string) => isLive(await layout.get(key));
  const set = async ({ key, value, ttl }: Entry) => {
    await layout.set(key, value, cacheTtlOptions(ttl));
    return true;
  };

  /** Keyv 5 keeps the `iterator` that it finds, but passes it the namespace of the store's last Keyv. */
  const renewIterator = () => {
    const { iterator } = checkMethods('keyvStore', ITERATOR_SIGNATURE, {
      async *iterator<Value>(wanted?: string): AsyncGenerator<[string, Value]> {
        if (store.iterator !== iterator) usage.checkUnshared();
        for await (const [key, { value }] of layout.entries(wanted)) yield [key, value.toString() as Value];
      },
    });
    Object.assign(store, { iterator });
  };

  const store: KeyvStoreAdapter = {
    opts: {
      // Keyv 5 offers `iterator` only if it knows the dialect of the store, and reads that once, when it is attached.
      get dialect() {
        usage.noteKeyv();
        return 'etcd';
      },
    },
    // Each Keyv calls this once, before it assigns its namespace. The application may call it too.
    on(event, listener) {
      events.on(event, listener);
      usage.noteListener();
      renewIterator();
      return store;
    },
    async get<Value>(key: string) {
      try {
        return await get<Value>(key);
      } catch (error) {
        // Keyv 5 turns a rejected `get` into a cache miss without emitting anything, which would hide an outage.
        report(error);
        if (throwOnErrors) throw error;
        return undefined;
      }
    },
    getMany: async <Value>(keys: string[]) => readEach(keys, get<Value>, undefined),
    set: (key, value, ttl) => orFallback(set({ key, value, ttl }), false),
    has: (key) => orFallback(has(key), false),
    hasMany: async (keys) => readEach(keys, has, false),
    delete: (key) => orFallback(layout.delete(key), false),
    async deleteMany(keys) {
      const results = await writeEach(keys, layout.delete);
      // Keyv 5, which always assigns `namespace`, expects one result. Keyv 6 expects one per key.
      return !namespace && 'namespace' in store ? results.includes(true) : (results as unknown as boolean);
    },
    clear: () => orFallback(layout.clear(), undefined),
  };
  if (namespace) claimNamespace(store, namespace, async (entries) => writeEach(entries, set));
  renewIterator();
  return checkMethods('keyvStore', SIGNATURES, store);
}

/**
 * Keyv 6 leaves the namespace to a store that has `setMany` and `namespace`. That cannot be the default: Keyv instances
 * that share a store would then all use the namespace of the last one, and no longer find their items.
 */
function claimNamespace(
  store: KeyvStoreAdapter,
  namespace: string,
  setMany: (entries: Entry[]) => Promise<boolean[]>,
): void {
  const set = (assigned: string | undefined) => {
    if (assigned === undefined || assigned === namespace) return;
    throw new RaftkvError(
      'REQUEST_INVALID',
      `the store has the namespace ${previewValue(namespace)}, but its Keyv has ${previewValue(assigned)}`,
      'Give each namespace its own store. With Keyv 5, set the namespace only on the Keyv.',
    );
  };
  Object.defineProperties(store, {
    setMany: { value: setMany, configurable: true },
    namespace: { get: () => namespace, set },
  });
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
