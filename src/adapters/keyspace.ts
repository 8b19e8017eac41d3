import { createHash } from 'node:crypto';
import { RaftkvError, shown } from '../base/errors.ts';
import { checkClient, checkKey, KEY_BYTES_MAX, type Rules, TEXT } from '../client/arguments.ts';
import type { Client, Item, WriteOptions } from '../client/main.ts';

/**
 * The adapters for frameworks of Node.js: `keyv.ts`, `rate-limit.ts`, `session.ts` and `unstorage.ts` are exports of
 * the package. All of them keep their items in a keyspace.
 */
export interface KeyspaceOptions {
  /** What the keys of all items begin with. Two stores that share no items need two prefixes. */
  readonly prefix?: string;
}

/** Items whose names are any text, even text that is not a valid key. Other values, such as numbers, are converted. */
export interface Keyspace {
  keyOf(name: string): string;
  get(name: string): Promise<Item | null>;
  set(name: string, value: string | Uint8Array, options: WriteOptions): Promise<void>;
  /** Replaces the text of an item, if there is one, also while other programs change it. */
  update(name: string, change: (text: string) => string, options: WriteOptions): Promise<void>;
  delete(name: string): Promise<boolean>;
  /** Yields the items whose names begin with `beginning`. */
  entries(namePrefix: string): AsyncGenerator<readonly [name: string, item: Item]>;
  /** Deletes the items whose names begin with `beginning` and, if there is a `filter`, pass it. */
  clear(namePrefix: string, filter?: (name: string) => boolean): Promise<void>;
  /** Calls back for each change after this call has resolved, until `signal` is aborted. */
  follow(onChange: (name: string, isRemoved: boolean) => void, signal: AbortSignal): Promise<void>;
}

export const KEYSPACE_RULES: Rules<KeyspaceOptions> = { prefix: TEXT };

/** The key of a long name has its first bytes, so that listings find it. The rest is room for the digest. */
const KEY_HEAD_BYTES_MAX = 200;
/** The end of such a key. In other keys, a digit follows each `%`. */
const DIGEST_SUFFIX = /%~[\w-]{43}$/;

/**
 * Keeps items under keys that begin with `prefix`. Behind it is the name as it is, so that other clients find it, but
 * for what no key may contain. Of a name that is too long, the key has a digest, and the item has the name in front of
 * its value. The flags say how many bytes that is.
 * @param section follows the user's prefix in all keys, unescaped
 * @throws RaftkvError REQUEST_INVALID
 */
export function openKeyspace(client: Client, prefix: string, section = ''): Keyspace {
  checkClient(client);
  if (checkKey(prefix) !== keyHead(prefix))
    throw new RaftkvError(
      'REQUEST_INVALID',
      `a prefix has at most ${KEY_HEAD_BYTES_MAX} bytes, unlike ${shown(prefix)}`,
    );
  const base = prefix + section;
  const escapeName = (name: string) => base + name.replace(/[% \r\n]/g, (character) => encodeURIComponent(character));
  const keyOf = (given: string) => {
    const name = toName(given);
    const key = escapeName(name);
    if (Buffer.byteLength(key) <= KEY_BYTES_MAX) return key;
    return `${keyHead(key)}%~${createHash('sha256').update(name, 'utf16le').digest('base64url')}`;
  };
  const decode = (key: string, item: Item): readonly [name: string, item: Item] => {
    const { value, flags } = item;
    if (DIGEST_SUFFIX.test(key))
      return [value.subarray(0, flags).toString(), { ...item, value: value.subarray(flags) }];
    return [key.slice(base.length).replace(/%(20|25|0D|0A)/g, decodeURIComponent), item];
  };
  const encode = (name: string, value: string | Uint8Array, options: WriteOptions): Parameters<Client['set']> => {
    const key = keyOf(name);
    if (!DIGEST_SUFFIX.test(key)) return [key, value, options];
    const head = Buffer.from(toName(name));
    return [key, Buffer.concat([head, Buffer.from(value)]), { ...options, flags: head.length }];
  };
  async function* pages(namePrefix: string) {
    const keyStart = keyHead(escapeName(namePrefix));
    for (let page = await client.list(keyStart); page.size > 0; ) {
      const entries = Array.from(page, ([key, stored]) => {
        const [name, item] = decode(key, stored);
        return { key, name, item };
      });
      yield entries.filter(({ name }) => name.startsWith(namePrefix));
      page = await client.list(keyStart, { after: entries.at(-1)?.key ?? '' });
    }
  }

  return {
    keyOf,
    async get(name) {
      const key = keyOf(name);
      const item = await client.getItem(key);
      return item && decode(key, item)[1];
    },
    set: async (name, value, options) => client.set(...encode(name, value, options)),
    async update(name, change, options) {
      const key = keyOf(name);
      await client.transact(async (transaction) => {
        const item = await transaction.getItem(key);
        if (item !== null) transaction.set(...encode(name, change(decode(key, item)[1].value.toString()), options));
      });
    },
    delete: async (name) => client.delete(keyOf(name)),
    async *entries(namePrefix) {
      for await (const page of pages(namePrefix)) for (const { name, item } of page) yield [name, item];
    },
    async clear(namePrefix, filter) {
      const keyStart = escapeName(namePrefix);
      if (filter === undefined && keyStart === keyHead(keyStart)) return void (await client.deleteAll(keyStart));
      for await (const page of pages(namePrefix)) {
        const matches = page.filter(({ name }) => filter?.(name) ?? true);
        await Promise.all(matches.map(({ key, item }) => client.delete(key, item.unique)));
      }
    },
    async follow(onChange, signal) {
      const subscription = await client.follow(base, { signal });
      /** Of an item that is gone, only the key comes. */
      const names = new Map<string, string>();
      const dispatch = async () => {
        let hasSnapshot = false;
        for await (const changes of subscription) {
          for (const [key, item] of changes) {
            const name = item === null ? names.get(key) : decode(key, item)[0];
            if (item === null) names.delete(key);
            else if (name !== undefined) names.set(key, name);
            if (hasSnapshot && name !== undefined) onChange(name, item === null);
          }
          hasSnapshot = true;
        }
      };
      void dispatch();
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
    throw new RaftkvError('REQUEST_INVALID', `a key must be a string or convertible to one, not ${shown(key)}`);
  return name;
}

/** What the keys of all names that begin so have in common, without half a character at its end. */
function keyHead(key: string): string {
  return Buffer.from(key)
    .subarray(0, KEY_HEAD_BYTES_MAX)
    .toString()
    .replace(/\uFFFD$/, '');
}

/** Expires an item in `ms`, rounded up to whole seconds. A deadline that has passed gives the shortest TTL. */
export function ttlOptions(ms: number): WriteOptions {
  return ms === Number.POSITIVE_INFINITY ? {} : { ttlSeconds: Math.max(1, Math.ceil(ms / 1000)) };
}

/** The same for the `ttl` of a cache, where 0 means no expiry, as does a missing value. */
export function cacheTtlOptions(ms: number | null | undefined): WriteOptions {
  return ms === undefined || ms === null || ms === 0 ? {} : ttlOptions(ms);
}
