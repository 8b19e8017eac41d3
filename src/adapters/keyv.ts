/**
 * The Keyv store (`raftkv/keyv`), with the options of @keyv/redis. It supports Keyv 5 and 6, which handle namespaces
 * differently; see `keyv-layout.ts`.
 */
import { EventEmitter } from 'node:events';
import type { KeyvStoreAdapter } from 'keyv';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { BOOLEAN_RULE, checkOptions, type OptionRules, TEXT_RULE } from '../client/arguments.ts';
import type { Client } from '../client/main.ts';
import { allWrites } from '../client/multi-step.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { cacheTtlOptions, KEYSPACE_RULES, type KeyspaceOptions, openKeyspace } from './keyspace.ts';
import { openKeyvItems } from './keyv-items.ts';
import { fixedLayout, layoutFromKeyv, type NamespaceLayout } from './keyv-layout.ts';

export interface KeyvStoreOptions extends KeyspaceOptions {
  /** For Keyv 6: the namespace, which that version does not tell its store, or `''` for none. Keys stay the same. */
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

const SIGNATURES: Signatures<Omit<KeyvStoreAdapter, 'opts' | 'disconnect'>> = {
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
  iterator: { count: 1, isSync: true },
};

/**
 * Returns a store for one `Keyv`. The default `prefix` is `keyv:`.
 * @throws RaftkvError REQUEST_INVALID
 */
export function keyvStore(client: Client, options: KeyvStoreOptions = {}): KeyvStoreAdapter {
  checkUnused('keyvStore', 2, arguments);
  checkOptions(options, OPTION_RULES);
  const { prefix = 'keyv:', namespace, keyPrefixSeparator: separator = '::' } = options;
  const { noNamespaceAffectsAll = false, throwOnErrors = true } = options;
  const layoutOptions = { prefix, separator, noNamespaceAffectsAll };
  /** The store's namespace, which is empty for a Keyv without one, and undefined until it is known. */
  let owner = namespace;
  let layout: NamespaceLayout = namespace
    ? fixedLayout(openKeyvItems(openKeyspace(client, prefix)), namespace + separator)
    : layoutFromKeyv(client, layoutOptions, namespace);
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
  const get = async <Value>(key: string) => (await layout.get(key)) as Value | undefined;
  const has = async (key: string) => isLive(await layout.get(key));
  const set = async ({ key, value, ttl }: Entry) => {
    await layout.set(key, value, cacheTtlOptions(ttl));
    return true;
  };

  const store: KeyvStoreAdapter = {
    // Keyv 5 offers `iterator` only if it knows the dialect of the store.
    opts: { dialect: 'etcd' },
    on(event, listener) {
      events.on(event, listener);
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
      return namespace === undefined && owner !== undefined ? results.includes(true) : (results as unknown as boolean);
    },
    clear: () => orFallback(layout.clear(), undefined),
    async *iterator<Value>(wanted?: string) {
      yield* layout.entries(wanted) as AsyncGenerator<[string, Value]>;
    },
  };
  // Keyv 6 leaves the namespace to a store that has `setMany`, and then passes the keys that Keyv 5 does with
  // `useKeyPrefix: false`. Their layouts differ, so this cannot be the default.
  if (namespace !== undefined) Object.assign(store, { setMany: async (entries: Entry[]) => writeEach(entries, set) });
  // Keyv 5 assigns its namespace, and passes none with its calls.
  return Object.defineProperty(checkMethods('keyvStore', SIGNATURES, store), 'namespace', {
    get: () => owner || undefined,
    set(assigned = namespace ?? '') {
      if (owner === undefined) [owner, layout] = [assigned, layoutFromKeyv(client, layoutOptions, assigned)];
      if (assigned === owner) return;
      throw new RaftkvError(
        'REQUEST_INVALID',
        `the store has the namespace ${previewValue(owner)}, and cannot also serve ${previewValue(assigned)}`,
        'Call keyvStore once for each Keyv. With Keyv 5, set the namespace only in the options of new Keyv.',
      );
    },
  });
}

/** An item's TTL is rounded up to seconds. Keyv stores the exact expiry in the value, but trusts a store's `has`. */
function isLive(value: string | undefined): boolean {
  if (value === undefined) return false;
  try {
    const { expires } = JSON.parse(value);
    return typeof expires !== 'number' || Date.now() <= expires;
  } catch {
    // With a serializer that does not write JSON, only the TTL is known.
    return true;
  }
}
