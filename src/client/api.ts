/**
 * The public types of the client library. Applications implement `Client`, `Transaction` and `Copy` in wrappers and
 * test doubles, which a new member would break. New members belong in `RaftkvClient`, `TransactionContext` and
 * `Subscription`, which only this library implements. A released signature gets no new overload or wider parameter,
 * because wrappers take their parameter types from it (test/released/types.gate.test.ts).
 */
import type { ConnectionOptions } from 'node:tls';
import type { ErrorCode, ErrorReason, RaftkvError } from '../base/errors.ts';

/** The basic options of `connect`. Prefer {@link ConnectOptions}, which has all of them. */
export interface ClientOptions {
  /** The client addresses of the nodes, such as `10.0.0.1:11211`. */
  readonly nodes: readonly string[];
  /** For nodes with an `authFile`. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** For nodes with `tls`: `ca`, plus `cert` and `key` if they require a client certificate. */
  readonly tls?: ConnectionOptions | undefined;
  /** Prepended to every key and prefix, and removed from the keys that the client returns. */
  readonly keyPrefix?: string | undefined;
  /** The time limit of a call, including failovers. Defaults to 15,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * The longest wait for a response before failing over. The client fails over sooner if another node is responding
   * and this one is not. Defaults to 3,000.
   */
  readonly nodeTimeoutMs?: number | undefined;
}

/**
 * The basic options that can accompany a connection URL. `user` and `password` override those in the URL. Prefer
 * `Omit<ConnectOptions, 'nodes'>`, which also has `cluster` and `discovery`.
 */
export type UrlOptions = Omit<ClientOptions, 'nodes'>;

/** Everything that `connect` accepts. `ClientOptions` stays narrower, because applications read its members. */
export interface ConnectOptions extends Omit<ClientOptions, 'password' | 'tls'> {
  /** A function is called for each login, so that the password can change while the application runs. */
  readonly password?: string | (() => string | Promise<string>) | undefined;
  /** `ca`, plus `cert` and `key` if the nodes require them. A function is called for each new connection. */
  readonly tls?: ConnectionOptions | (() => ConnectionOptions | Promise<ConnectionOptions>) | undefined;
  /** The cluster's name. If set, the client uses no node that reports another one. */
  readonly cluster?: string | undefined;
  /** Whether the client may fail over to members that are not in `nodes`. Defaults to true. */
  readonly discovery?: boolean | undefined;
}

export interface CallOptions {
  /** Rejects the call at once: with `OUTCOME_UNKNOWN` if it may take effect, and otherwise with `NOT_DONE`. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The options, or what a method gets in their place when it is used as a callback, such as the key in
 * `map.forEach(add)`. A misspelled option, a bare signal and a function remain errors.
 */
export type CallOptionsOrIgnored = CallOptions &
  AnyValue & { readonly onabort?: never; readonly [Symbol.hasInstance]?: never };

/**
 * Turns off TypeScript's weak type detection, which rejects a value that has none of the options. A union would do that
 * too, but every wrapper that reads its options would have to narrow it.
 */
// biome-ignore lint/suspicious/noEmptyInterface: TypeScript removes `{}` from an intersection
export interface AnyValue {}

/** The options of `delete` and `touch`. */
export interface ConditionalOptions extends CallOptions {
  /** The call changes the item only if it still has this version, as returned by `getItem`. */
  readonly unique?: string | undefined;
}

export interface WriteOptions {
  /** The item expires after this many seconds. By default, it never expires. */
  readonly ttlSeconds?: number | undefined;
  /** A number from 0 to 2^32 - 1 that is stored with the value. Some memcached clients use it for the value's type. */
  readonly flags?: number | undefined;
}

export interface SetOptions extends WriteOptions {
  /**
   * Keeps the exact expiration time of the existing item; a new item never expires. Cannot be combined with
   * `ttlSeconds`.
   */
  readonly keepTtl?: boolean | undefined;
}

export interface IncrOptions {
  /**
   * The TTL of the counter if this call creates it. An existing counter keeps its expiration time. Without this option,
   * a decrease leaves a missing counter missing.
   */
  readonly ttlSeconds?: number | undefined;
  /**
   * Refuses a decrease to less than this, with the reason `OUT_OF_BOUNDS`. A missing counter counts as 0, and one that
   * `counter` has taken below 0 counts as negative.
   */
  readonly min?: number | bigint | undefined;
  /** Refuses an increase to more than this, with the reason `OUT_OF_BOUNDS`. `Infinity` is the same as no `max`. */
  readonly max?: number | bigint | undefined;
}

export interface UpdateOptions extends CallOptions {
  /** The item expires after this many seconds; 0 removes its TTL. By default, it keeps its expiration time. */
  readonly ttlSeconds?: number | undefined;
  /** By default, the item keeps its flags. */
  readonly flags?: number | undefined;
}

export interface Item {
  readonly value: Buffer;
  /** The item's version, for conditional writes. It changes with every write but `touch`, and is cluster-wide. */
  readonly unique: string;
  readonly flags: number;
  /** The seconds until the item expires; null if it never does. */
  readonly ttlSeconds: number | null;
}

export interface DeleteAllOptions extends CallOptions {
  /** Allows the prefix `''`, which deletes every item under `keyPrefix`, or without one, in the whole cluster. */
  readonly allowEmptyPrefix?: boolean | undefined;
}

export interface IterateOptions extends CallOptions {
  /** Starts after this key, in the listing's own order: with `reverse`, at the next lower key. */
  readonly after?: string | undefined;
  /** Lists the keys in descending order. */
  readonly reverse?: boolean | undefined;
}

export interface ListOptions extends IterateOptions {
  /** The maximum number of items. By default, there is none. */
  readonly limit?: number | undefined;
}

export interface FollowOptions {
  /** Ends the subscription. */
  readonly signal?: AbortSignal | undefined;
  /** Follows only the item with exactly this key instead of a prefix. */
  readonly exact?: boolean | undefined;
}

/**
 * A local mirror of some items, kept up to date by a subscription. Iterating over it yields all items first, and then
 * the changes since the previous iteration, with null for a removed item. Iteration ends with the subscription.
 * `follow` returns a {@link Subscription}, which also has `status` and `lastError`.
 */
export interface Copy<Value = Item> extends AsyncIterable<ReadonlyMap<string, Value | null>> {
  /**
   * A consistent snapshot of the items, in no particular order. The writes of a transaction appear together. An item's
   * `ttlSeconds` is as of when it was received, and `touch` does not update it.
   */
  readonly items: ReadonlyMap<string, Value>;
  /**
   * Resolves once the mirror has every write that was acknowledged before this call. An expired item stays in the
   * mirror until the cluster removes it, which can take up to a minute if very many items expire together.
   * @throws RaftkvError NOT_DONE, ACCESS_REFUSED
   */
  current(): Promise<void>;
}

/** What `follow` returns: the mirrored items, and the state of their connection. */
export interface Subscription<Value = Item> extends Copy<Value> {
  /**
   * `reconnecting` and `denied` mean that `items` may be stale. The client keeps retrying, even if the login is
   * refused or the user has lost the permission to read the items. It is `ended` once its signal is aborted or the
   * client is closed.
   */
  readonly status: 'connected' | 'reconnecting' | 'denied' | 'ended';
  /** Why the subscription is `reconnecting` or `denied`; null while it is connected. */
  readonly lastError: RaftkvError | null;
}

/** A write that a node applied, from any client. */
export interface Change {
  /** The cluster time of the write, in milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** Percent-encoded, except for letters, digits and `-._~`. */
  readonly key: string;
  /** `set`, `add`, `replace`, `append`, `prepend`, `cas`, `incr`, `decr` or `delete`. */
  readonly command: string;
  /**
   * `stored` or `deleted`, or why nothing was stored: `not_stored`, `exists`, `not_found`, `too_large`, `no_memory`.
   */
  readonly status: string;
  /** The size of the value that was written or deleted. */
  readonly valueBytes: number;
}

/**
 * The argument of a transaction's function. Writes are buffered until the function returns, and reads see the buffered
 * writes. Prefer {@link TransactionContext}, which also has `add`, `incr` and `sum`.
 */
export interface Transaction {
  /** Returns the value as UTF-8 text, or `null` if the key does not exist. */
  get(key: string): Promise<string | null>;
  /** Returns the value parsed as JSON, or `null` if the key does not exist. An unsafe integer is a `bigint`. */
  getJson<Type = unknown>(key: string): Promise<Type | null>;
  /**
   * Returns the value as bytes with its metadata, or `null` if the key does not exist. `unique` is empty for an item
   * that this transaction writes.
   */
  getItem(key: string): Promise<Item | null>;
  /** Stores the value when the transaction commits. */
  set(key: string, value: string | Uint8Array, options?: SetOptions): void;
  /** Stores the value as JSON when the transaction commits. */
  setJson(key: string, value: unknown, options?: SetOptions): void;
  /** Deletes the item when the transaction commits. To delete only one version, check it with `getItem` first. */
  delete(key: string): void;
}

/**
 * `add` and `incr` also read their item, so they return the same results as the client's methods. Prefer
 * {@link TransactionContext}, which also has `sum`.
 */
export interface RaftkvTransaction extends Transaction {
  /** Stores the value at the commit only if the key does not exist, and returns whether it will. */
  add(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<boolean>;
  /**
   * Reads a counter, adds `by` to it, and returns the new count. If that would cross a bound, or the item is not a
   * number, it rejects with `REQUEST_REFUSED`, and the whole transaction fails.
   */
  incr(key: string, by?: number | bigint, options?: IncrOptions): Promise<bigint>;
}

/** What `transact` passes to its function. Later versions may add members. */
export interface TransactionContext extends RaftkvTransaction {
  /**
   * Adds `by` to a counter when the transaction commits, without reading the counter. Concurrent sums therefore do not
   * conflict. Within one transaction, the bounds apply to the total of consecutive sums on a key, and a crossed bound
   * refuses the whole transaction. An increase after a decrease without `min` does read the counter, because it may
   * have stopped at 0.
   */
  sum(key: string, by: number | bigint, options?: IncrOptions): void;
}

export interface TransactionOptions {
  /** Aborts the transaction, unless its commit has already been sent. */
  readonly signal?: AbortSignal | undefined;
}

export interface CloseOptions {
  /** Lets pending calls finish first, for up to `timeoutMs`. New calls are rejected either way. */
  readonly drain?: boolean | undefined;
}

/** The events of a client, and what their listeners receive. Nodes are identified as `host:port`. */
export interface ClientEvents {
  /** The client has connected to a node to which it had no connection, or to any node after a connection error. */
  readonly connect: { readonly node: string };
  /** The client has connected to another node after the previous one failed. */
  readonly failover: { readonly from: string; readonly to: string; readonly reason: string };
  /** The cluster was restored, recovered or recreated under its name. Acknowledged writes and locks may be gone. */
  readonly restore: { readonly node: string; readonly previousClusterId: string; readonly clusterId: string };
  /** A connection or an automatic release has failed, or `lead` or `hold` cannot write. It needs no listener. */
  readonly error: RaftkvError;
}

/** The message of the tracing channel `raftkv:call`. It never contains values, results or credentials. */
export interface CallTrace {
  /** The name of the client's method, such as `get`, or `lock` or `tryLock`. */
  readonly operation: string;
  /** The key or prefix, without `keyPrefix`. Undefined for `getMany`, `transact` and `watch`. */
  readonly key: string | undefined;
  readonly keyPrefix: string;
  /** The node to which the call's last request was sent, as `host:port`. */
  readonly node?: string | undefined;
  /** How often the call's function ran or one of its requests was sent, whichever is more. */
  readonly attempts?: number;
  /** The key of the call's last conflict, or of a lock that another caller had or wanted first. */
  readonly contendedKey?: string | undefined;
  /** Set if the call failed. The original message is omitted, because it could leak a stored value into traces. */
  readonly error?: Error & { readonly code: ErrorCode | undefined; readonly reason?: ErrorReason | undefined };
}

/**
 * The core methods of a client, which are all that locks and adapters require of an application's wrapper. `connect`
 * returns a {@link RaftkvClient}, which has more.
 *
 * A failed call rejects with a `RaftkvError`, whose `code` is one of these:
 *
 * - `NOT_DONE`: nothing was changed, for example because no node is reachable. It is safe to retry, unless the
 *   client is closed.
 * - `OUTCOME_UNKNOWN`: the write may have taken effect, or may still do so.
 * - `QUOTA_EXCEEDED`: the write does not fit the storage quota of its key prefix. Nothing was changed.
 * - `REQUEST_REFUSED`: the cluster rejected the request, for example because the value is too large. Nothing was
 *   changed.
 * - `REQUEST_INVALID`: an argument is invalid, and nothing was sent.
 * - `ACCESS_REFUSED`: the nodes require a login, the password is wrong, or the user lacks a permission.
 * - `TLS_REFUSED`: the client's TLS options do not match the nodes.
 * - `CONFIG_INVALID`: the addresses are not those of one raftkv cluster, or not of the one named in `cluster`.
 * - `MESSAGE_INVALID`: a node sent a response that the client does not understand.
 */
export interface Client {
  /** Returns the value as UTF-8 text, or `null` if the key does not exist. */
  get(key: string): Promise<string | null>;
  /** Returns the value parsed as JSON, or `null` if the key does not exist. An unsafe integer is a `bigint`. */
  getJson<Type = unknown>(key: string): Promise<Type | null>;
  /** Returns the value as bytes with its metadata, or `null` if the key does not exist. */
  getItem(key: string): Promise<Item | null>;
  /**
   * Returns a `Map` of the values that exist, as text. They are one consistent snapshot, up to the size of a
   * transaction: 1,000 keys, whose values total at most the item limit plus 64 KiB.
   */
  getMany(keys: Iterable<string>): Promise<Map<string, string>>;
  /** Stores the value, replacing any existing item. It never expires, unless `options` sets or keeps a TTL. */
  set(key: string, value: string | Uint8Array, options?: SetOptions & CallOptions): Promise<void>;
  /** Stores the value as JSON, replacing any existing item. A `bigint` is written as a number. */
  setJson(key: string, value: unknown, options?: SetOptions & CallOptions): Promise<void>;
  /** Stores the value only if the key does not exist, and returns whether it did. */
  add(key: string, value: string | Uint8Array, options?: WriteOptions & CallOptions): Promise<boolean>;
  /** Stores the value only if the item still has the version `unique`, and returns whether it did. */
  cas(key: string, value: string | Uint8Array, unique: string, options?: SetOptions & CallOptions): Promise<boolean>;
  /** Deletes the item, and returns whether it did. With `unique`, it deletes only that version. */
  delete(key: string, unique?: string): Promise<boolean>;
  /**
   * Adds `by` to a counter, and returns the new count. A missing counter counts as 0. Without `min`, a decrease stops
   * at 0. With `min` or `max`, the result is negative if the counter is in debt.
   */
  incr(key: string, by?: number | bigint, options?: IncrOptions & CallOptions): Promise<bigint>;
  /** Sets or removes the item's TTL, and returns whether it did. Without `ttlSeconds`, it removes the TTL. */
  touch(key: string, ttlSeconds?: number): Promise<boolean>;
  /**
   * Atomically replaces the item's text with the result of `change`, and returns that result. Null stands for no item.
   * `change` may run more than once, so it must have no side effects. The item keeps its TTL and flags unless `options`
   * sets them. A client applies its updates of one key in order, and combines those that are queued into one write. A
   * result that contains what decoding has damaged is refused with the reason `LOSSY_VALUE`.
   */
  update<Text extends string | null>(
    key: string,
    change: (text: string | null) => Text,
    options?: UpdateOptions,
  ): Promise<Text>;
  /**
   * Runs `work`, commits its writes atomically, and returns its result. Nothing is committed if `work` throws. If an
   * item that it read has changed, `work` runs again, so it must have no side effects. A discarded run may see
   * inconsistent data.
   */
  transact<Result>(work: (transaction: Transaction) => Promise<Result>, options?: TransactionOptions): Promise<Result>;
  /**
   * Returns a `Map` of the items whose keys start with `prefix`, in key order. `limit` returns only the first items. Up
   * to 1,000 items and 1 MiB are one consistent snapshot. More are read in several.
   */
  list(prefix: string, options?: ListOptions): Promise<Map<string, Item>>;
  /**
   * Deletes the items whose keys start with `prefix`, and returns how many it deleted. It is not atomic: an item that
   * is created during the call may remain, and a call that fails may have deleted some. A prefix that ends in `*` and
   * selects nothing is refused.
   */
  deleteAll(prefix: string): Promise<number>;
  /**
   * Subscribes to the items whose keys start with `prefix`, and resolves once their mirror is loaded. The subscription
   * survives node failures, and ends when `signal` is aborted or the client is closed.
   */
  follow(prefix: string, options?: FollowOptions): Promise<Copy>;
  /**
   * Calls `onChange` for each write of any client, for debugging. It resolves when `signal` is aborted or the client is
   * closed. It rejects with `WATCH_ENDED` if it falls behind and misses writes, or if the node fails. If `onChange`
   * throws, the watch ends and the call rejects with that error.
   */
  watch(onChange: (change: Change) => void, signal: AbortSignal): Promise<void>;
  /** Closes the client, without releasing its locks or ephemeral keys. Pending calls are rejected. */
  close(): void;
  /** Calls `close()`, for `using`. */
  [Symbol.dispose](): void;
}

/** The client that `connect` returns. Later versions may add members, so a wrapper should implement `Client`. */
export interface RaftkvClient extends Client {
  /** The `keyPrefix` option; empty by default. */
  readonly keyPrefix: string;
  /** Aborted as soon as `close` is called. */
  readonly closeSignal: AbortSignal;
  // The number is ignored. It lets `keys.map(store.get)` compile, and unlike an overload, also wrappers with `...args`.
  /** Returns the value as UTF-8 text, or `null` if the key does not exist. */
  get(key: string, options?: CallOptionsOrIgnored | number): Promise<string | null>;
  /** Returns the value parsed as JSON, or `null` if the key does not exist. An unsafe integer is a `bigint`. */
  getJson<Type = unknown>(key: string, options?: CallOptionsOrIgnored | number): Promise<Type | null>;
  /** Returns the value as bytes with its metadata, or `null` if the key does not exist. */
  getItem(key: string, options?: CallOptionsOrIgnored | number): Promise<Item | null>;
  /**
   * Returns a `Map` of the values that exist, as text. They are one consistent snapshot, up to the size of a
   * transaction: 1,000 keys, whose values total at most the item limit plus 64 KiB.
   */
  getMany(keys: Iterable<string>, options?: CallOptionsOrIgnored | number): Promise<Map<string, string>>;
  /**
   * Deletes the item, and returns whether it did. `delete(key, unique)` and `delete(key, { unique, signal })` delete
   * only that version.
   */
  delete(key: string, unique?: string | ConditionalOptions, options?: CallOptions): Promise<boolean>;
  /**
   * Deletes the items whose keys start with `prefix`, and returns how many it deleted. It is not atomic: an item that
   * is created during the call may remain, and a call that fails may have deleted some. A prefix that ends in `*` and
   * selects nothing is refused.
   */
  deleteAll(prefix: string, options?: DeleteAllOptions): Promise<number>;
  // A separate overload, so that `prefixes.map(store.deleteAll)` compiles.
  /**
   * Deletes the items whose keys start with `prefix`, and returns how many it deleted. It is not atomic: an item that
   * is created during the call may remain, and a call that fails may have deleted some. A prefix that ends in `*` and
   * selects nothing is refused.
   */
  deleteAll(prefix: string): Promise<number>;
  /**
   * Sets or removes the item's TTL, and returns whether it did. Without `ttlSeconds`, it removes the TTL. With
   * `unique`, it changes only that version. The third argument can also be `{ unique, signal }`. Subscribers are not
   * notified.
   */
  touch(
    key: string,
    ttlSeconds?: number,
    unique?: string | ConditionalOptions,
    options?: CallOptions,
  ): Promise<boolean>;
  /**
   * Atomically replaces the item's JSON value with the result of `change`, and returns that result. Null stands for no
   * item. `change` may run more than once, so it must have no side effects. The item keeps its TTL and flags unless
   * `options` sets them.
   */
  updateJson<Type = unknown, Result extends Type | null = Type>(
    key: string,
    change: (value: Type | null) => Result,
    options?: UpdateOptions,
  ): Promise<Result>;
  /**
   * Runs `work`, commits its writes atomically, and returns its result. Nothing is committed if `work` throws. If an
   * item that it read has changed, `work` runs again, so it must have no side effects. A discarded run may see
   * inconsistent data.
   */
  transact<Result>(
    work: (transaction: TransactionContext) => Result | Promise<Result>,
    options?: TransactionOptions,
  ): Promise<Result>;
  /** Returns a `Map` of the JSON values whose keys start with `prefix`, in key order. */
  listJson<Type = unknown>(prefix: string, options?: ListOptions): Promise<Map<string, Type>>;
  /**
   * Iterates over the keys that start with `prefix` and their items, in key order. Each page is a separate snapshot.
   */
  entries(prefix: string, options?: IterateOptions): AsyncIterableIterator<[key: string, item: Item]>;
  /** Iterates over the keys that start with `prefix`, without transferring their values. */
  keys(prefix: string, options?: IterateOptions): AsyncIterableIterator<string>;
  /**
   * Subscribes to the items whose keys start with `prefix`, and resolves once their mirror is loaded. The subscription
   * survives node failures, and ends when `signal` is aborted or the client is closed.
   */
  follow(prefix: string, options?: FollowOptions): Promise<Subscription>;
  /**
   * Subscribes to the items whose keys start with `prefix`, and mirrors their values parsed as JSON. Accessing a value
   * that is not JSON throws.
   */
  followJson<Type = unknown>(prefix: string, options?: FollowOptions): Promise<Subscription<Type>>;
  /** Adds an event listener, and returns the client. */
  on<Event extends keyof ClientEvents>(event: Event, listener: (details: ClientEvents[Event]) => void): RaftkvClient;
  /** Adds a listener for the next such event only, and returns the client. */
  once<Event extends keyof ClientEvents>(event: Event, listener: (details: ClientEvents[Event]) => void): RaftkvClient;
  /** Does the same as `off`, under the name that the helpers of `node:events` call. */
  removeListener<Event extends keyof ClientEvents>(
    event: Event,
    listener: (details: ClientEvents[Event]) => void,
  ): RaftkvClient;
  /** Removes an event listener, and returns the client. */
  off<Event extends keyof ClientEvents>(event: Event, listener: (details: ClientEvents[Event]) => void): RaftkvClient;
  /**
   * Closes the client, without releasing its locks or ephemeral keys. Their signals are aborted, and their items
   * expire. Subscriptions and elections end. Pending calls are rejected, or with `drain`, may finish first. The promise
   * never rejects.
   */
  close(options?: CloseOptions & AnyValue): Promise<void>;
  /** Awaits `close({ drain: true })`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
