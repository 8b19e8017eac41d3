/**
 * The storage layer shared by the framework adapters. A keyspace maps arbitrary names to valid keys under a prefix.
 *
 * A key is the prefix followed by the name, with spaces, line breaks and `%` percent-encoded, so other clients can find
 * the item. If that is too long, the key is truncated and ends with a digest of the name. The full name is then stored
 * in front of the value, and the item's flags hold its length in bytes, instead of the caller's flags. Stored data
 * depends on this format.
 */
import { previewValue, RaftkvError } from '../base/errors.ts';
import { checkClient, checkKey, KEY_BYTES_MAX, type OptionRules, TEXT_RULE, toBytes } from '../client/arguments.ts';
import { DIGEST_SUFFIX, digestSuffixOf, truncateUtf8 } from '../client/key-part.ts';
import type { Client, Item, WriteOptions } from '../client/main.ts';
import { runMultiStep } from '../client/multi-step.ts';
import { clientPrefixOf, extendItem, listEntries, listFlags, listKeys } from '../client/wrappers.ts';

export interface KeyspaceOptions {
  /** The prefix of all keys. Stores that must not share items need different prefixes. */
  readonly prefix?: string | undefined;
}

/** A null value deletes the item. */
export type Write = { readonly value: string | null; readonly options: WriteOptions };

type NamedItem = { readonly name: string; readonly item: Item };
/** Can count on `value` only if the name is overlong, and on `flags` only if it is not. */
export type ItemFilter = (name: string, item: Pick<Item, 'flags'> & Partial<Item>) => boolean;

/** Items addressed by name. A name is any string; other values, such as numbers, are converted. */
export interface Keyspace {
  /** What all keys start with in the cluster, including the client's `keyPrefix`. */
  readonly fullPrefix: string;
  keyOf(name: string): string;
  /** Whether the name is too long for a key, so that its item cannot keep the caller's flags. */
  isOverlong(name: string): boolean;
  get(name: string): Promise<Item | null>;
  set(name: string, value: string | Uint8Array, options: WriteOptions): Promise<void>;
  /** Atomically changes an existing item, unless `change` returns null. Returns false if the item is missing. */
  update(name: string, change: (item: Item) => Promise<Write | null>): Promise<boolean>;
  /** Sets the TTL of an item returned by `get`. Returns false if the item has been written or deleted since. */
  renew(name: string, item: Item, options: WriteOptions): Promise<boolean>;
  /** Like `renew`, but also replaces the value. */
  replace(name: string, item: Item, value: string, options: WriteOptions): Promise<boolean>;
  delete(name: string): Promise<boolean>;
  entries(namePrefix: string, filter?: ItemFilter): AsyncGenerator<NamedItem>;
  /** Lists names without transferring values, except for names that are too long for a key. */
  names(namePrefix: string): Promise<string[]>;
  /** Deletes the items whose names start with `namePrefix` and pass `filter`. Reads only the values of overlong names. */
  clear(namePrefix: string, filter?: ItemFilter): Promise<void>;
  /** Reports the changes made after the returned promise resolves, until `signal` is aborted. */
  follow(onChange: (name: string, isRemoved: boolean) => void, signal: AbortSignal): Promise<void>;
}

export const KEYSPACE_RULES: OptionRules<KeyspaceOptions> = { prefix: TEXT_RULE };

/** How much of an overlong key is kept, so that prefix listings still find it. The remainder holds the digest. */
const TRUNCATED_KEY_BYTES_MAX = 200;
/** Bounds the number of deletes that a filtered `clear` has in flight. */
const DELETE_BATCH_KEYS = 1_000;
/** Bounds the number of values that it holds in memory to decide on overlong names. */
const READ_BATCH_KEYS = 100;

/**
 * @param section inserted after `prefix` in every key, without escaping
 * @throws RaftkvError REQUEST_INVALID
 */
export function openKeyspace(client: Client, prefix: string, section = ''): Keyspace {
  checkClient(client);
  const { fullPrefix, keyOf, keyPrefixOf, encode, decode, nameInKey } = createKeyCodec(client, prefix, section);

  async function* keysAndNames(namePrefix: string) {
    for await (const key of listKeys(client, keyPrefixOf(namePrefix).head)) {
      const name = nameInKey(key) ?? (await client.getItem(key).then((item) => item && decode(key, item)[0]));
      if (name?.startsWith(namePrefix)) yield { key, name };
    }
  }

  async function* selectKeys(head: string, isSelected: ItemFilter): AsyncGenerator<string> {
    const overlong: string[] = [];
    const selectOverlong = async () => {
      const keys = overlong.splice(0);
      const items = await Promise.all(keys.map((key) => client.getItem(key)));
      return keys.filter((key, index) => items[index] && isSelected(...decode(key, items[index])));
    };
    for await (const [key, flags] of listFlags(client, head)) {
      const name = nameInKey(key);
      if (name === null) overlong.push(key);
      else if (isSelected(name, { flags })) yield key;
      if (overlong.length === READ_BATCH_KEYS) yield* await selectOverlong();
    }
    yield* await selectOverlong();
  }

  async function* entries(namePrefix: string, filter?: ItemFilter) {
    for await (const [key, stored] of listEntries(client, keyPrefixOf(namePrefix).head)) {
      const [name, item] = decode(key, stored);
      if (name.startsWith(namePrefix) && (filter?.(name, item) ?? true)) yield { key, name, item };
    }
  }

  return {
    fullPrefix,
    keyOf,
    isOverlong: (name) => DIGEST_SUFFIX.test(keyOf(name)),
    async get(name) {
      const key = keyOf(name);
      const item = await client.getItem(key);
      return item && decode(key, item)[1];
    },
    set: async (name, value, options) => client.set(...encode(name, value, options)),
    async update(name, change) {
      const key = keyOf(name);
      return client.transact(async (transaction) => {
        const item = await transaction.getItem(key);
        if (item === null) return false;
        const next = await change(decode(key, item)[1]);
        if (next?.value === null) transaction.delete(key);
        else if (next) transaction.set(...encode(name, next.value, next.options));
        return true;
      });
    },
    async renew(name, item, { ttlSeconds }) {
      const [key, value] = encode(name, item.value, {});
      return (await extendItem(client, key, { ...item, value: Buffer.from(value) }, ttlSeconds)) !== 'changed';
    },
    async replace(name, item, value, options) {
      const [key, encoded, encodedOptions] = encode(name, value, options);
      return client.cas(key, encoded, item.unique, encodedOptions);
    },
    delete: async (name) => client.delete(keyOf(name)),
    entries,
    async names(namePrefix) {
      const names: string[] = [];
      for await (const { name } of keysAndNames(namePrefix)) names.push(name);
      return names;
    },
    async clear(namePrefix, filter) {
      const { head, isTruncated } = keyPrefixOf(namePrefix);
      // `deleteAll` may take a final `*` for a mistaken wildcard, but here it is part of the prefix or of a name.
      if (filter === undefined && !isTruncated && !head.endsWith('*')) return void (await client.deleteAll(head));
      const isSelected: ItemFilter = (name, item) => name.startsWith(namePrefix) && (filter?.(name, item) ?? true);
      await runMultiStep(async (track) => {
        const batch: string[] = [];
        const flush = () => Promise.all(batch.splice(0).map((key) => track(client.delete(key))));
        for await (const key of selectKeys(head, isSelected)) if (batch.push(key) === DELETE_BATCH_KEYS) await flush();
        await flush();
      });
    },
    async follow(onChange, signal) {
      const subscription = await client.follow(keyPrefixOf('').head, { signal });
      // A removal reports only the key, which does not contain an overlong name.
      const names = new Map<string, string>();
      let hasSnapshot = false;
      // Async, so that a listener's exception surfaces as an unhandled rejection without ending the subscription.
      const notify = async (name: string, isRemoved: boolean) => onChange(name, isRemoved);
      const report = (key: string, item: Item | null) => {
        const name = item === null ? names.get(key) : decode(key, item)[0];
        if (item === null) names.delete(key);
        else if (name !== undefined) names.set(key, name);
        if (hasSnapshot && name !== undefined) void notify(name, item === null);
      };
      const dispatch = async () => {
        for await (const changes of subscription) {
          for (const [key, item] of changes) report(key, item);
          hasSnapshot = true;
        }
      };
      void dispatch();
    },
  };
}

/** Converts between names and stored items, in the format described at the top of this file. */
function createKeyCodec(client: Client, prefix: string, section: string) {
  if (prefix === '') {
    const remedy =
      "Omit the option, or pass the prefix that the existing keys have, such as 'sess:' for sessions from connect-redis.";
    throw new RaftkvError('REQUEST_INVALID', 'the prefix must not be empty', remedy);
  }
  // The client prepends its own prefix, which counts toward the key length.
  const clientPrefix = clientPrefixOf(client);
  const reservedBytes = Buffer.byteLength(clientPrefix);
  const headOf = (key: string) => truncateUtf8(key, Math.max(0, TRUNCATED_KEY_BYTES_MAX - reservedBytes));
  const fullPrefix = clientPrefix + checkKey(prefix);
  if (headOf(prefix) !== prefix) {
    const message = `the prefix ${previewValue(fullPrefix)} is longer than ${TRUNCATED_KEY_BYTES_MAX} bytes`;
    throw new RaftkvError('REQUEST_INVALID', message, "Shorten the prefix or the client's keyPrefix.");
  }
  const base = prefix + section;
  const escapeName = (name: string) => base + name.replace(/[% \r\n]/g, (character) => encodeURIComponent(character));
  const keyOf = (given: string) => {
    const name = toName(given);
    const key = escapeName(name);
    if (reservedBytes + Buffer.byteLength(key) <= KEY_BYTES_MAX) return key;
    return headOf(key) + digestSuffixOf(name);
  };
  /** Returns null if the name is stored in the value. */
  const nameInKey = (key: string) =>
    DIGEST_SUFFIX.test(key) ? null : key.slice(base.length).replace(/%(20|25|0D|0A)/g, decodeURIComponent);

  return {
    fullPrefix: fullPrefix + section,
    keyOf,
    nameInKey,
    /** The key prefix shared by all names that start with `namePrefix`. If truncated, it also matches other names. */
    keyPrefixOf(namePrefix: string) {
      const escaped = escapeName(namePrefix);
      const head = headOf(escaped);
      return { head, isTruncated: head !== escaped };
    },
    encode(name: string, value: string | Uint8Array, options: WriteOptions): Parameters<Client['set']> {
      const key = keyOf(name);
      if (!DIGEST_SUFFIX.test(key)) return [key, value, options];
      const header = Buffer.from(toName(name));
      return [key, Buffer.concat([header, toBytes(value)]), { ...options, flags: header.length }];
    },
    decode(key: string, item: Item): readonly [name: string, item: Item] {
      const name = nameInKey(key);
      if (name !== null) return [name, item];
      const { value, flags } = item;
      return [value.subarray(0, flags).toString(), { ...item, value: value.subarray(flags) }];
    },
  };
}

/**
 * Frameworks declare keys as strings, but pass on whatever the application gives them, such as a numeric user id.
 * @throws RaftkvError REQUEST_INVALID for an object without a string form, since all of those would share one item
 */
export function toName(key: unknown): string {
  const name = String(key);
  if (typeof key === 'object' && name === '[object Object]')
    throw new RaftkvError('REQUEST_INVALID', `a key must be a string or convertible to one, not ${previewValue(key)}`);
  return name;
}

/** A TTL is rounded up to whole seconds, so an item can expire this much earlier than its `ttlSeconds` says. */
export const TTL_ROUNDING_MS = 1_000;

/** Expires an item in `ms`, rounded up to whole seconds. A deadline that has passed gives the shortest TTL. */
export function ttlOptions(ms: number): WriteOptions {
  return ms === Number.POSITIVE_INFINITY ? {} : { ttlSeconds: Math.max(1, Math.ceil(ms / 1000)) };
}

/** Like `ttlOptions`, but for a cache's `ttl`, where 0 or a missing value means no expiry. */
export function cacheTtlOptions(ms: number | null | undefined): WriteOptions {
  return ms === undefined || ms === null || ms === 0 ? {} : ttlOptions(ms);
}
