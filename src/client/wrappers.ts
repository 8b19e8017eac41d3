/**
 * Provides features of `RaftkvClient` for any `Client`. This is the only code that tells a client from an application's
 * wrapper around one.
 *
 * Testing for a method is not enough. `{ ...client, list }` has a `keys` that bypasses its `list`, and a wrapper's
 * `touch` may drop the third argument. A wrapper is therefore called only through the methods of `Client`. It may
 * also delay any call, so a call that depends on another is made only after that has returned.
 */
import { RaftkvError } from '../base/errors.ts';
import type {
  CallOptions,
  Client,
  Copy,
  FollowOptions,
  Item,
  RaftkvClient,
  Transaction,
  TransactionContext,
} from './api.ts';
import { PAGE_ITEMS_MAX } from './listing.ts';
import type { SendOptions } from './nodes/call.ts';
import type { Failure } from './nodes/outcomes.ts';
import type { TurnRequest } from './nodes/shared-connection.ts';

/** In the global registry, so that the package's ES module and CommonJS builds recognize each other's clients. */
const ORIGINAL_CLIENT = Symbol.for('raftkv.OriginalClient');
/** The number changes with the interface, because an application may mix versions of the package. */
const INTERNALS = Symbol.for('raftkv.ClientInternals.7');
const EMIT_ERROR = Symbol.for('raftkv.EmitError');
const FIND_OUTAGE = Symbol.for('raftkv.FindOutage');
/** Marks the options of a `cas` that only renews an item. It survives a wrapper's `{ ...options }`. */
const RENEWAL = Symbol.for('raftkv.Renewal');
/** Likewise marks the options of an `add` or `set` that creates a `NewItem`. */
const NEW_ITEM = Symbol.for('raftkv.NewItem');
/**
 * Marks the options of a `follow` that waits for a turn; the number changes with `TurnRequest`. The signal has the mark
 * too, because a wrapper may pass on only that, and its locks would then poll, which is slower and unfair.
 */
const TURN = Symbol.for('raftkv.Turn.2');
/** A wrapper's `list` returns a whole page at once. Pages aim for this size, judging by the largest value so far. */
const WRAPPER_PAGE_BYTES = 32 * 2 ** 20;
/** No size is known yet, so this allows for values of a mebibyte, the default limit. */
const WRAPPER_FIRST_PAGE_ITEMS = 32;

/** Takes the place of such a `cas` once it has reached the client. */
type RenewalMark = (touch: (holder: Holder | undefined) => Promise<boolean>) => Promise<boolean>;

/** A lock or hold, which stays the same from one renewal to the next. */
export interface Holder {
  /** False from when it is released or lost. */
  isHeld(): boolean;
}

/** A conditional `touch` that keeps an item alive. */
export interface Renewal {
  readonly key: string;
  readonly ttlSeconds: number | undefined;
  readonly unique: string;
  readonly holder: Holder | undefined;
}

/** The item of a lock or hold. */
export interface NewItem {
  readonly command: 'add' | 'set';
  readonly value: Buffer;
  readonly ttlSeconds: number;
  /** Cancels the write only until it is sent. After that, the caller needs the result to delete the item. */
  readonly signal?: AbortSignal | undefined;
  /** Makes an `add` fail if others are waiting for the key in the leader's queue. */
  readonly yields?: boolean;
  /** Whether the write restores an item that is already held, which is as urgent as a renewal. */
  readonly isUpkeep?: boolean;
  /** Called each time the write is sent, unless a wrapper hides the item from the client. */
  readonly onSent?: () => void;
}

/** A bounded addition to the counter `key`, and the item that records it. */
export interface MarkedSum {
  readonly marker: string;
  readonly value: string;
  readonly ttlSeconds: number;
  readonly key: string;
  readonly by: number | bigint;
  readonly min: number;
}

/** What locks, holds, counters and adapters need beyond the public methods. */
interface ClientInternals {
  /** These wait for none of the application's calls. See `upkeep-sender.ts`. */
  readonly upkeep: Pick<RaftkvClient, 'getItem' | 'getMany'>;
  /**
   * Also waits for none of the application's calls, but may share a request with other renewals (`renewals.ts`). Returns
   * false if the item has changed. A renewal that has to wait is skipped if its holder gives up meanwhile.
   */
  renew(renewal: Renewal): Promise<boolean>;
  /** These skip the connection's queue, but keep the order of their key. */
  readonly urgent: Pick<RaftkvClient, 'getItem' | 'delete'>;
  /** Writes in a transaction, whose response has the cas unique. Returns that, or null if a condition failed. */
  createItem(key: string, item: NewItem): Promise<string | null>;
  /** Follows one key, but rejects or ends if that would need a connection of its own. */
  followShared(key: string, signal: AbortSignal): Promise<Copy>;
  /** Reads a counter, and increments it unless `validate` throws. It takes its place among the key's calls at once. */
  incrIfValid(key: string, by: bigint, validate: (text: string | null) => void, options?: CallOptions): Promise<bigint>;
  /** Commits the marker and the sum without reading first. Returns false, and changes nothing, if the marker exists. */
  sumIfUnmarked(sum: MarkedSum, options?: SendOptions): Promise<boolean>;
  countWaiters(key: string): Promise<number>;
  /** Like `keys`, with the flags of each item. */
  listFlags(prefix: string): AsyncGenerator<[key: string, flags: number]>;
  emitError(error: RaftkvError): void;
  findOutage(): Failure | null;
}

/** The mark refers to the client itself, so it does not hold for a proxy or for an object that inherits it. */
export function markOriginal(client: RaftkvClient, internals: ClientInternals): RaftkvClient {
  return Object.defineProperties(client, {
    [ORIGINAL_CLIENT]: { value: client, configurable: true },
    [INTERNALS]: { value: internals, configurable: true },
    // Enumerable, because `{ ...client }` has the client's events and connections.
    [EMIT_ERROR]: { value: internals.emitError, configurable: true, enumerable: true },
    [FIND_OUTAGE]: { value: internals.findOutage, configurable: true, enumerable: true },
  });
}

/** Undefined for a wrapper, and for a client from an older copy of the package. */
export function internalsOf(client: Client): ClientInternals | undefined {
  return isOriginal(client) ? Reflect.get(client, INTERNALS) : undefined;
}

/** Reads held items without waiting for the application's calls, unless the client is a wrapper. */
export function upkeepReaderOf(client: Client): Pick<Client, 'getItem' | 'getMany'> {
  return internalsOf(client)?.upkeep ?? client;
}

export function asRenewal(casOptions: unknown): RenewalMark | undefined {
  return Reflect.get(Object(casOptions), RENEWAL);
}

export function markNewItem(item: NewItem): object {
  return { [NEW_ITEM]: item };
}

export function asNewItem(writeOptions: object | undefined): NewItem | undefined {
  return writeOptions && Reflect.get(Object(writeOptions), NEW_ITEM);
}

export function followTurn(client: Client, key: string, turn: TurnRequest, signal: AbortSignal): Promise<Copy> {
  const mark = { [TURN]: turn };
  return client.follow(key, { exact: true, signal: Object.assign(signal, mark), ...mark });
}

export function asTurn(options: FollowOptions): TurnRequest | undefined {
  return Reflect.get(options, TURN) ?? Reflect.get(options.signal ?? {}, TURN);
}

function isOriginal(client: Client): client is RaftkvClient {
  return Reflect.get(client, ORIGINAL_CLIENT) === client;
}

/** Never aborted for a wrapper that forwards only methods. There, the next call fails with `ClientClosed`. */
export function closeSignalOf(client: Client): AbortSignal {
  const signal: unknown = Reflect.get(client, 'closeSignal');
  return signal instanceof AbortSignal ? signal : new AbortController().signal;
}

/**
 * For work that retries in the background, whose failures no call would report. The returned function takes the error
 * of each attempt, or null after a success, and emits `error` unless the previous attempt failed with the same code.
 */
export function createErrorReporter(client: Client): (error: unknown) => void {
  let lastCode: string | undefined;
  return (error) => {
    const code = error instanceof RaftkvError ? error.code : undefined;
    if (code !== undefined && code !== lastCode) Reflect.get(client, EMIT_ERROR)?.(error);
    lastCode = code;
  };
}

/** Null while the client is being served, and for a wrapper that forwards only methods. */
export function findOutageOf(client: Client): Failure | null {
  return Reflect.get(client, FIND_OUTAGE)?.() ?? null;
}

/** A wrapper's `get` may drop the options, and then cannot be aborted. */
export function getWithOptions(client: Pick<RaftkvClient, 'get'>, key: string, options?: CallOptions) {
  return options === undefined ? client.get(key) : client.get(key, options);
}

/** A wrapper's `getMany` may drop the options too. */
export function getManyWithOptions(client: Pick<RaftkvClient, 'getMany'>, keys: string[], options?: CallOptions) {
  return options === undefined ? client.getMany(keys) : client.getMany(keys, options);
}

/** @throws RaftkvError REQUEST_INVALID if a wrapper has replaced the transaction with one that has fewer methods */
export function checkWholeTransaction(transaction: Transaction): asserts transaction is TransactionContext {
  const missing = ['add', 'incr', 'sum'].find((name) => typeof Reflect.get(transaction, name) !== 'function');
  if (missing === undefined) return;
  const remedy = 'Have the wrapper pass on the transaction that it gets, or a copy made with { ...transaction }.';
  throw new RaftkvError('REQUEST_INVALID', `the wrapper's transaction lacks the method ${missing}`, remedy);
}

/** Returns the `keyPrefix`; empty for a wrapper that forwards only methods. */
export function clientPrefixOf(client: Client): string {
  const prefix: unknown = Reflect.get(client, 'keyPrefix');
  return typeof prefix === 'string' ? prefix : '';
}

export async function* listEntries(client: Client, keyPrefix: string): AsyncGenerator<[key: string, item: Item]> {
  if (isOriginal(client)) return yield* client.entries(keyPrefix);
  let largestBytes = 1;
  for (let page = await client.list(keyPrefix, { limit: WRAPPER_FIRST_PAGE_ITEMS }); page.size > 0; ) {
    for (const { value } of page.values()) largestBytes = Math.max(largestBytes, value.length);
    const limit = Math.min(PAGE_ITEMS_MAX, Math.ceil(WRAPPER_PAGE_BYTES / largestBytes));
    yield* page;
    page = await client.list(keyPrefix, { after: [...page.keys()].at(-1) ?? '', limit });
  }
}

export async function* listKeys(client: Client, keyPrefix: string): AsyncGenerator<string> {
  if (isOriginal(client)) yield* client.keys(keyPrefix);
  else for await (const [key] of listEntries(client, keyPrefix)) yield key;
}

/** Transfers the values only through a wrapper. */
export async function* listFlags(client: Client, keyPrefix: string): AsyncGenerator<[key: string, flags: number]> {
  const internals = internalsOf(client);
  if (internals !== undefined) yield* internals.listFlags(keyPrefix);
  else for await (const [key, { flags }] of listEntries(client, keyPrefix)) yield [key, flags];
}

/** See `ClientInternals.incrIfValid`. Through a wrapper, later calls can overtake the increment. */
export async function incrIfValid(
  client: Client,
  ...args: Parameters<ClientInternals['incrIfValid']>
): Promise<bigint> {
  const internals = internalsOf(client);
  if (internals !== undefined) return internals.incrIfValid(...args);
  const [key, by, validate, options] = args;
  validate(await getWithOptions(client, key, options));
  return client.incr(key, by, options);
}

/** Returns the item's cas unique, or null unless it has this value. */
export async function readUniqueOf(
  client: Pick<Client, 'getItem'>,
  key: string,
  value: Buffer,
): Promise<string | null> {
  const item = await client.getItem(key);
  return item?.value.equals(value) ? item.unique : null;
}

/**
 * Sets the TTL of `item` in one write, unless it has changed since it was read.
 *
 * A conditional `touch` keeps the cas unique and notifies no subscriber. The value is rewritten instead if the client
 * is a wrapper: one that dropped the condition would renew another holder's lock.
 */
export async function extendItem(
  client: Client,
  key: string,
  item: Omit<Item, 'ttlSeconds'>,
  ttlSeconds: number | undefined,
): Promise<'touched' | 'rewritten' | 'changed'> {
  if (isOriginal(client)) return (await client.touch(key, ttlSeconds, item.unique)) ? 'touched' : 'changed';
  const options = { flags: item.flags, ...(ttlSeconds !== undefined && { ttlSeconds }) };
  return (await client.cas(key, item.value, item.unique, options)) ? 'rewritten' : 'changed';
}

/**
 * Like `extendItem`, for an item that is lost unless this happens in time. Returns the item's cas unique afterwards, or
 * null if it has changed. A wrapper sees a `cas`, which the client behind it turns back into a `touch`.
 */
export async function renewItem(
  client: Client,
  key: string,
  { value, unique, flags }: Omit<Item, 'ttlSeconds'>,
  ttlSeconds: number,
  holder?: Holder,
): Promise<string | null> {
  const internals = internalsOf(client);
  if (internals) return (await internals.renew({ key, ttlSeconds, unique, holder })) ? unique : null;
  let isTouch = false;
  const renewal: RenewalMark = (touch) => {
    isTouch = true;
    return touch(holder);
  };
  const options = { flags, ttlSeconds, [RENEWAL]: renewal };
  if (!(await client.cas(key, value, unique, options))) return null;
  return isTouch ? unique : readUniqueOf(client, key, value);
}
