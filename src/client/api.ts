import type { ConnectionOptions } from 'node:tls';

/** What programs call, and what they get. */

export interface ClientOptions {
  /**
   * The client ports of the nodes, as in `10.0.0.1:11211`. One is
   * enough, but the client can use only nodes that it knows.
   */
  readonly nodes: readonly string[];
  /** For nodes with an `authFile`. */
  readonly user?: string;
  readonly password?: string;
  /** For nodes with `tls`: `ca`, and `cert` and `key` if they require a certificate. */
  readonly tls?: ConnectionOptions;
  /** How long a call may take, with all nodes that it tries. 15,000 by default. */
  readonly timeoutMs?: number;
  /** How long a node may owe a reply and send nothing, until the client tries another one. 3,000 by default. */
  readonly nodeTimeoutMs?: number;
}

export interface WriteOptions {
  /** The item expires after so many seconds; without it, never. */
  readonly ttlSeconds?: number;
  /**
   * A number from 0 to 2^32 - 1 that is stored with the value. Some memcached clients keep the type of the value in it.
   */
  readonly flags?: number;
}

export interface SetOptions extends WriteOptions {
  /**
   * Keeps the exact expiration time of the existing item; a new item never expires. Cannot be combined with
   * `ttlSeconds`. Rejects with `NOT_DONE` until the upgrade of the cluster to 0.3.0 is finished.
   */
  readonly keepTtl?: boolean;
}

export interface UpdateOptions {
  /** The item expires after this many seconds; 0 removes its TTL. By default, it keeps its expiration time. */
  readonly ttlSeconds?: number;
  /** By default, the item keeps its flags. */
  readonly flags?: number;
}

export interface Item {
  readonly value: Buffer;
  /** Changes with every write of the item, and is the same on every node. For `cas`. */
  readonly unique: string;
  readonly flags: number;
  /** The seconds until the item expires; null if it never does. */
  readonly ttlSeconds: number | null;
}

export interface ListOptions {
  /** Begin behind this key: the last one of the page before. */
  readonly after?: string;
  /** So many items at most; 1,000 by default, which is the most that a page has. */
  readonly limit?: number;
}

export interface FollowOptions {
  /** Ends the copy. */
  readonly signal?: AbortSignal;
  /** Follow the item with exactly this key, and not all whose keys begin with it. */
  readonly exact?: boolean;
}

/**
 * A copy of some items that follows the store. A loop over it gets first all items, and then each time what has changed
 * since its last look; null stands for an item that is gone. The loop ends with the copy.
 */
export interface Copy extends AsyncIterable<ReadonlyMap<string, Item | null>> {
  /**
   * The items as of one moment, in no particular order. They change between two turns of the event loop, all that a
   * transaction has written at once. `ttlSeconds` is what was left when the item was received, and `touch` does not
   * change it.
   */
  readonly items: ReadonlyMap<string, Item>;
  /**
   * Resolves when the copy has every write that was acknowledged before this call. An expired item stays in the
   * copy until the cluster removes it, which can take up to a minute if very many items expire together.
   * @throws RaftkvError NOT_DONE
   */
  current(): Promise<void>;
}

/** A write that a node applied, whichever client asked for it. */
export interface Change {
  /** The cluster's time of the write, in milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** As the node shows it: bytes that are no letters, digits or `-._~` are written as in a URL. */
  readonly key: string;
  /** `set`, `add`, `replace`, `append`, `prepend`, `cas`, `incr`, `decr` or `delete`. */
  readonly command: string;
  /**
   * `stored` or `deleted`, or why nothing was stored: `not_stored`, `exists`, `not_found`, `too_large`, `no_memory`.
   */
  readonly status: string;
  /** The size of the value; for a delete, of the one that is gone. */
  readonly valueBytes: number;
}

/**
 * What the function of a transaction works with. Reads remember what they saw, and later ones see the writes before
 * them. Writes wait until the function has returned.
 */
export interface Transaction {
  get(key: string): Promise<string | null>;
  getJson<Type = unknown>(key: string): Promise<Type | null>;
  /** `unique` is empty for an item that this transaction writes. */
  getItem(key: string): Promise<Item | null>;
  set(key: string, value: string | Uint8Array, options?: SetOptions): void;
  setJson(key: string, value: unknown, options?: SetOptions): void;
  delete(key: string): void;
}

export interface TransactionOptions {
  /** Ends the transaction before its writes are sent. */
  readonly signal?: AbortSignal;
}

/**
 * A client of one cluster. Every call rejects with a `RaftkvError` if it fails. Its `code` says what is known:
 *
 * - `NOT_DONE`: nothing was changed, for example because no node can be reached. Try again.
 * - `OUTCOME_UNKNOWN`: the write may have taken effect, or may still do so.
 * - `REQUEST_REFUSED`: the store does not accept the request, for example because the value is too large. Nothing
 *   was changed.
 * - `REQUEST_INVALID`: the request was not sent, because an argument is wrong.
 * - `ACCESS_REFUSED`: the nodes require a login, or the password is wrong.
 */
export interface Client {
  /** Returns the value as UTF-8 text, or null if there is none. */
  get(key: string): Promise<string | null>;
  /** Returns the data that is stored as JSON, or null if there is none. */
  getJson<Type = unknown>(key: string): Promise<Type | null>;
  /** Returns the value as bytes, with what is needed for `cas`, or null if there is none. */
  getItem(key: string): Promise<Item | null>;
  /** Returns the values that exist. The read is atomic for up to 100 keys whose values total at most 64 KiB. */
  getMany(keys: Iterable<string>): Promise<Map<string, string>>;
  set(key: string, value: string | Uint8Array, options?: SetOptions): Promise<void>;
  /** Stores data as JSON: an object, an array, text, a number, `true`, `false` or null. */
  setJson(key: string, value: unknown, options?: SetOptions): Promise<void>;
  /** Stores the value if the key has none. Returns whether it did. */
  add(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<boolean>;
  /** Stores the value if the item is still the one that `getItem` returned with `unique`. Returns whether it did. */
  cas(key: string, value: string | Uint8Array, unique: string, options?: SetOptions): Promise<boolean>;
  /**
   * Removes the item; with `unique`, only if it is still the one that
   * `getItem` returned with it. Returns whether it did.
   */
  delete(key: string, unique?: string): Promise<boolean>;
  /**
   * Adds `by` to a counter and returns the result. A counter that is missing begins at 0, and `ttlSeconds` is for this
   * case only. A negative `by` subtracts, down to 0.
   */
  incr(key: string, by?: number | bigint, options?: Pick<WriteOptions, 'ttlSeconds'>): Promise<bigint>;
  /** Lets the item expire after `ttlSeconds` from now, or never. Returns whether there is one. */
  touch(key: string, ttlSeconds?: number): Promise<boolean>;
  /**
   * Returns the items whose keys begin with `prefix`, as of one moment and in the order of their keys: a page of at
   * most 1,000 items and 1 MiB. The page behind the last one is empty.
   */
  list(prefix: string, options?: ListOptions): Promise<Map<string, Item>>;
  /** Removes the items whose keys begin with `prefix`, and returns how many. What is changed meanwhile stays. */
  deleteAll(prefix: string): Promise<number>;
  /**
   * Returns a copy of the items whose keys begin with `prefix`, as soon as it is complete. It follows the store through
   * every failure until `signal` is aborted or the client is closed.
   */
  follow(prefix: string, options?: FollowOptions): Promise<Copy>;
  /**
   * Runs `work` and then writes all that it asked for at once, or nothing if it throws. If something that it has read
   * has changed, it runs again, so it should do nothing but read and write through `transaction`. A run that is
   * discarded may have read a state that never existed.
   */
  transact<Result>(work: (transaction: Transaction) => Promise<Result>, options?: TransactionOptions): Promise<Result>;
  /**
   * Replaces the text of an item with what `change` makes of it, and returns that. Null stands for no item. If another
   * program changes the item meanwhile, `change` is called again. The item keeps its TTL and flags unless `options`
   * sets them.
   */
  update<Text extends string | null>(
    key: string,
    change: (text: string | null) => Text,
    options?: UpdateOptions,
  ): Promise<Text>;
  /**
   * Calls back for each write that a node applies from now on, until `signal` is
   * aborted. For people and tools: a watcher that is too slow misses writes.
   * Rejects with `WATCH_ENDED` if the node dies, because writes would be missed.
   */
  watch(onChange: (change: Change) => void, signal: AbortSignal): Promise<void>;
  /** Closes the connections, but not that of `watch`. Calls without a result are rejected. */
  close(): void;
  /** As `close`, for `using`. */
  [Symbol.dispose](): void;
}
