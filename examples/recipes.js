// The functions that the guides under docs/guides show or call. `store` is the client that `connect` returns.
import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { hold, keyPart, lead, lock, parseJson, RaftkvError, stringifyJson } from 'raftkv';

/** @import { Fenced, Lock, RaftkvClient, TransactionContext as Transaction } from 'raftkv' */
/** @typedef {Lock & Fenced<RaftkvClient>} HeldLock */
/** @typedef {import('raftkv').Leadership & Fenced<RaftkvClient>} Leadership */

const SESSION_SECONDS = 30 * 60;

/** @param {unknown} id */
export function sessionKey(id) {
  const [user, ...token] = String(id).split(':');
  return `session:${keyPart(user)}:${keyPart(token.join(':'))}`;
}

/** @param {RaftkvClient} store @param {string} user */
export async function createSession(store, user) {
  const id = `${encodeURIComponent(user)}:${randomUUID()}`;
  await store.setJson(sessionKey(id), { user }, { ttlSeconds: SESSION_SECONDS });
  return id;
}

/** @param {RaftkvClient} store @param {unknown} id */
export async function readSession(store, id) {
  const session = await store.getJson(sessionKey(id));
  // The session is valid even if it cannot be extended.
  if (session !== null) await store.touch(sessionKey(id), SESSION_SECONDS).catch(console.error);
  return session;
}

/** @param {RaftkvClient} store @param {string} user */
export async function logOutEverywhere(store, user) {
  return store.deleteAll(`session:${keyPart(encodeURIComponent(user))}:`);
}

/**
 * @param {RaftkvClient} store
 * @param {string} user
 * @param {{ requests: number, seconds: number, name?: string }} limit
 */
export async function isAllowed(store, user, { requests, seconds, name = `${requests}` }) {
  const period = Math.floor(Date.now() / 1000 / seconds);
  const key = `requests:${keyPart(name)}:${seconds}:${keyPart(user)}:${period}`;
  const count = await store.incr(key, 1, { ttlSeconds: Math.ceil(2 * seconds) });
  return count <= requests;
}

/**
 * @template Result
 * @param {RaftkvClient} store
 * @param {string} key
 * @param {(held: HeldLock) => Result | Promise<Result>} work
 */
export async function withLock(store, key, work) {
  return lock(store, key, { ttlSeconds: 10, value: `${hostname()} pid ${process.pid}` }, work);
}

/**
 * @param {RaftkvClient} store
 * @param {(leadership: Leadership) => Promise<unknown>} runNextJob
 * @param {AbortSignal} [signal]
 */
export async function runScheduler(store, runNextJob, signal) {
  await lead(store, 'scheduler', { ttlSeconds: 10, signal }, async (leadership) => {
    while (!leadership.signal.aborted) await runNextJob(leadership);
  });
}

/**
 * In `job`, read busy counters with `store.get`. With `transaction.get`, every change would rerun the job.
 * @param {RaftkvClient} store
 * @param {string} name
 * @param {{ periodMs: number, ttlSeconds?: number, signal?: AbortSignal }} options
 * @param {(transaction: Transaction, date: Date) => unknown} job
 */
export async function runEveryPeriod(store, name, { periodMs, ttlSeconds = 10, signal }, job) {
  if (!Number.isInteger(periodMs) || periodMs < 1) throw new RangeError('periodMs must be a positive integer');
  const key = `cron:${keyPart(name)}`;
  /**
   * The key holds the time up to which all runs are complete. Returns how long to wait.
   * @param {Transaction} transaction
   */
  const runIfDue = async (transaction) => {
    await transaction.add(key, `${Date.now()}`);
    const dueMs = (Math.floor(Number(await transaction.get(key)) / periodMs) + 1) * periodMs;
    if (dueMs > Date.now()) return dueMs - Date.now();
    await job(transaction, new Date(dueMs));
    transaction.set(key, `${dueMs}`);
    return 0;
  };
  await lead(store, `${key}:lock`, { ttlSeconds, signal }, async ({ signal }) => {
    while (!signal.aborted) {
      const waitMs = await store.transact(runIfDue, { signal }).catch((error) => {
        if (!signal.aborted) console.error(`${name} failed:`, error);
        return periodMs;
      });
      await sleep(Math.min(waitMs, 60_000), undefined, { signal });
    }
  });
}

/** @param {RaftkvClient} store @param {string} from @param {string} to @param {number} amount */
export async function transfer(store, from, to, amount) {
  if (!Number.isSafeInteger(amount) || amount < 0) throw new RangeError('amount must be a non-negative integer');
  // Two sums of one key would cancel out, whatever the balance.
  if (from === to) return amount === 0 || BigInt.asIntN(64, BigInt((await store.get(from)) ?? 0)) >= amount;
  try {
    await store.transact(async (transaction) => {
      transaction.sum(from, -amount, { min: 0 });
      // With a bound, this balance cannot wrap around and turn into a debt.
      transaction.sum(to, amount, { min: 0 });
    });
    return true;
  } catch (error) {
    if (error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS' && error.key === from) return false;
    throw error;
  }
}

/** @param {RaftkvClient} store @param {{ id: string, email: string }} user */
export async function saveUser(store, user) {
  await store.transact(async (transaction) => {
    const owner = await transaction.get(`email:${keyPart(user.email)}`);
    if (owner !== null && owner !== user.id) throw new Error(`${user.email} belongs to another user`);
    /** @type {{ email: string } | null} */
    const old = await transaction.getJson(`user:${keyPart(user.id)}`);
    if (old !== null) transaction.delete(`email:${keyPart(old.email)}`);
    transaction.set(`email:${keyPart(user.email)}`, user.id);
    transaction.setJson(`user:${keyPart(user.id)}`, user);
  });
}

/** @param {RaftkvClient} store @param {{ id: string, lines: { product: string, count: number }[] }} order */
export async function placeOrder(store, order) {
  if (order.lines.some(({ count }) => !Number.isSafeInteger(count) || count < 0))
    throw new RangeError('each count must be a non-negative integer');
  /** @param {string} product */
  const stockKey = (product) => `stock:${keyPart(product)}`;
  try {
    await store.transact(async (transaction) => {
      for (const { product, count } of order.lines) transaction.sum(stockKey(product), -count, { min: 0 });
      transaction.setJson(`order:${keyPart(order.id)}`, order);
    });
  } catch (error) {
    if (!(error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS')) throw error;
    const line = order.lines.find(({ product }) => stockKey(product) === error.key);
    throw new Error(`there is not enough ${line?.product}`);
  }
}

/** @param {RaftkvClient} store @param {string} name @param {string} address */
export async function registerService(store, name, address) {
  return hold(store, `service:${keyPart(name)}:${address}`, address, { ttlSeconds: 10 });
}

/** @param {RaftkvClient} store @param {string} name @param {AbortSignal} [signal] */
export async function findServices(store, name, signal) {
  const getItems = guardItems(await store.follow(`service:${keyPart(name)}:`, { signal }));
  return () => [...getItems().values()].map(({ value }) => value.toString());
}

/** @param {import('raftkv').Subscription} mirror */
export function guardItems(mirror) {
  let hasEnded = false;
  const waitForEnd = async () => {
    for await (const _changes of mirror);
    hasEnded = true;
  };
  void waitForEnd();
  return () => {
    // The status is also 'denied' while the client retries a refused login.
    if (hasEnded && mirror.status === 'denied') throw mirror.lastError;
    return mirror.items;
  };
}

/**
 * @param {RaftkvClient} store
 * @param {string} key
 * @param {(value: unknown) => void} onChange
 * @param {AbortSignal} [signal]
 */
export async function followConfig(store, key, onChange, signal) {
  const mirror = await store.followJson(key, { exact: true, signal });
  for await (const changes of mirror) onChange(changes.get(key) ?? null);
  if (mirror.status === 'denied') throw mirror.lastError;
}

/**
 * @template Value
 * @param {ReadonlyMap<string, Value>} items
 * @param {(key: string, error: unknown) => void} onInvalid
 * @returns {Generator<[string, Value | undefined]>}
 */
export function* validEntries(items, onInvalid) {
  for (const key of items.keys()) {
    try {
      yield [key, items.get(key)];
    } catch (error) {
      onInvalid(key, error);
    }
  }
}

/** @param {RaftkvClient} store @param {string} prefix */
export async function openNearCache(store, prefix) {
  const mirror = await store.follow(prefix);
  const getItems = guardItems(mirror);
  /** @param {string} key */
  const get = (key) => getItems().get(key)?.value.toString() ?? null;
  /** @param {string} key */
  const getNewest = (key) => mirror.current().then(() => get(key));
  return { get, getNewest };
}

/**
 * @template Value
 * @param {RaftkvClient} store
 * @param {string} key
 * @param {() => Value | Promise<Value>} load
 * @returns {Promise<Value>}
 */
export async function readCached(store, key, load) {
  const item = await store.getItem(key).catch(console.error);
  if (item === undefined) return load();
  if (item !== null && item.value.length > 0) return parseJson(item.value.toString());
  // Add an empty placeholder. If the row changes during the load,
  // the placeholder is deleted, and `cas` does not store the stale value.
  if (item === null) await store.add(key, '', { ttlSeconds: 60 }).catch(console.error);
  const placeholder = await store.getItem(key).catch(console.error);
  const value = await load();
  if (!placeholder || value === undefined) return value;
  await store.cas(key, stringifyJson(value), placeholder.unique, { ttlSeconds: 3600 }).catch(console.error);
  return value;
}

/**
 * @template Result
 * @param {RaftkvClient} store
 * @param {string} key
 * @param {() => Result | Promise<Result>} write
 * @param {(error: unknown) => void} [onStale]
 */
export async function changeCached(store, key, write, onStale = console.error) {
  try {
    return await write();
  } finally {
    // Throwing here would make the caller repeat a write that has succeeded.
    await store.delete(key).catch(onStale);
  }
}
