// The functions that the guides under docs/guides show or call. `store` is the client that `connect` returns.
// Copy the whole file, because some of them share helpers.
import { createHash, randomUUID } from 'node:crypto';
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

/**
 * All callers without an id would otherwise share one, such as `undefined`. An object passes if it prints as an id.
 * @param {string} name
 * @param {unknown} id
 */
function checkId(name, id) {
  if (Array.isArray(id) || ['', '[object Object]'].includes(String(id ?? '')))
    throw new RangeError(`${name} must be a name or an id`);
}

/** @param {string} user */
function encodeUser(user) {
  if (user !== '') checkId('user', user);
  return encodeURIComponent(user);
}

/** @param {RaftkvClient} store @param {string} user */
export async function createSession(store, user) {
  const id = `${encodeUser(user)}:${randomUUID()}`;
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

/**
 * Ends the sessions that `createSession` has made for this user, and returns their number.
 * @param {RaftkvClient} store
 * @param {string} user
 */
export async function logOutEverywhere(store, user) {
  // `deleteAll` would leave a session that a request is changing.
  const keys = [];
  for await (const key of store.keys(`session:${keyPart(encodeUser(user))}:`)) keys.push(key);
  const results = await Promise.all(keys.map((key) => store.delete(key)));
  return results.filter((wasDeleted) => wasDeleted).length;
}

/**
 * Counts every call, including the repetition of a request. To count each request once, use `useQuota`.
 * @param {RaftkvClient} store
 * @param {string} user
 * @param {{ requests: number, seconds: number, name?: string }} limit
 */
export async function isAllowed(store, user, { requests, seconds, name = `${requests}` }) {
  if (!(seconds > 0)) throw new RangeError('seconds must be a positive number');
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

/**
 * Runs `work` in a transaction of its own, or in the caller's if `store` is one.
 * @template Result
 * @param {RaftkvClient | Transaction} store
 * @param {(transaction: Transaction) => Promise<Result>} work
 */
function inTransaction(store, work) {
  return 'transact' in store ? store.transact(work) : work(store);
}

/** @param {unknown} error @returns {error is RaftkvError} */
function isOutOfBounds(error) {
  return error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS';
}

/** A negative amount would pass every `min`. @param {string} name @param {number | bigint} amount */
function checkAmount(name, amount) {
  if (!(typeof amount === 'bigint' || Number.isSafeInteger(amount)) || amount < 0)
    throw new RangeError(`${name} must be a non-negative integer`);
}

/** Without a TTL, markers would fill the store. @param {{ ttlSeconds: number }} options */
function markerTtlOf(options) {
  if (!options?.ttlSeconds) throw new RangeError('ttlSeconds must say for how long a request may be repeated');
  return { ttlSeconds: options.ttlSeconds };
}

/**
 * Commits `work` once for this user and idempotency key, and gives every repetition within `ttlSeconds` its result.
 * @template Result
 * @param {RaftkvClient} store
 * @param {string} user
 * @param {string} idempotencyKey
 * @param {{ ttlSeconds: number }} options
 * @param {(transaction: Transaction) => Result | Promise<Result>} work
 * @returns {Promise<Result>}
 */
export async function runOnce(store, user, idempotencyKey, options, work) {
  checkId('idempotencyKey', idempotencyKey);
  const marker = `done:${keyPart(user)}:${keyPart(idempotencyKey)}`;
  const ttl = markerTtlOf(options);
  return store.transact(async (transaction) => {
    if ((await transaction.get(marker)) === null) transaction.setJson(marker, { result: await work(transaction) }, ttl);
    // The first request reads its result back too, because JSON may have changed it.
    return /** @type {{ result: Result }} */ (await transaction.getJson(marker)).result;
  });
}

/**
 * Returns false if `from` has too little. In the caller's transaction, that fails the commit with OUT_OF_BOUNDS instead.
 * @param {RaftkvClient | Transaction} store
 * @param {string} from
 * @param {string} to
 * @param {number | bigint} amount
 */
export async function transfer(store, from, to, amount) {
  checkAmount('amount', amount);
  try {
    await inTransaction(store, async (transaction) => {
      // Changes nothing, but rejects an invalid key before any money is taken.
      transaction.sum(to, -0);
      // Two sums of one key would cancel out, whatever the balance.
      if (from === to) await transaction.incr(from, -amount, { min: 0 });
      else transaction.sum(from, -amount, { min: 0 });
      // With a bound, this balance cannot wrap around and turn into a debt.
      transaction.sum(to, amount, { min: 0 });
    });
    return true;
  } catch (error) {
    if ('transact' in store && isOutOfBounds(error) && error.key === from) return false;
    throw error;
  }
}

/**
 * Takes `amount` from the counter `account`, once for each `id` within `ttlSeconds`. Returns the balance, or null if it
 * is too low. A repeated `id` is free, so never let a customer choose it. charge.py and charge.sh use the same keys.
 * @param {RaftkvClient} store
 * @param {string} account
 * @param {number | bigint} amount
 * @param {{ id: string | number | bigint, ttlSeconds: number }} options
 */
export async function charge(store, account, amount, options) {
  checkAmount('amount', amount);
  const ttl = markerTtlOf(options);
  checkId('id', options.id);
  // A hash is short, takes any text, and is the same in every language.
  const marker = `charged:${createHash('sha256').update(`${account} ${options.id}`).digest('hex').slice(0, 32)}`;
  try {
    await store.transact(async (transaction) => {
      if (await transaction.add(marker, `${amount}`, ttl)) transaction.sum(account, -amount, { min: 0 });
    });
  } catch (error) {
    if (isOutOfBounds(error)) return null;
    throw error;
  }
  // Reading it in the transaction would conflict with every other charge.
  return BigInt.asIntN(64, BigInt((await store.get(account)) ?? 0));
}

/**
 * Adds up the counters under a prefix, as of one moment. The pages of a listing would each be from a moment of their own.
 * @param {RaftkvClient} store
 * @param {string} prefix
 */
export async function totalBalance(store, prefix) {
  const finished = new AbortController();
  try {
    const { items } = await store.followJson(prefix, { signal: finished.signal });
    let total = 0n;
    for (const balance of items.values()) total += BigInt.asIntN(64, BigInt(String(balance)));
    return total;
  } finally {
    finished.abort();
  }
}

/** @param {RaftkvClient} store @param {{ id: string | number | bigint, email: string }} user */
export async function saveUser(store, user) {
  await store.transact(async (transaction) => {
    const owner = await transaction.get(`email:${keyPart(user.email)}`);
    if (owner !== null && owner !== `${user.id}`) throw new Error(`${user.email} belongs to another user`);
    /** @type {{ email: string } | null} */
    const old = await transaction.getJson(`user:${keyPart(user.id)}`);
    if (old !== null) transaction.delete(`email:${keyPart(old.email)}`);
    transaction.set(`email:${keyPart(user.email)}`, `${user.id}`);
    transaction.setJson(`user:${keyPart(user.id)}`, user);
  });
}

/**
 * Returns false, and changes nothing, if the order exists already. Throws if a product is out of stock. In the caller's
 * transaction, that fails the commit with OUT_OF_BOUNDS instead.
 * @param {RaftkvClient | Transaction} store
 * @param {{ id: string | number | bigint, lines: { product: string, count: number | bigint }[] }} order
 */
export async function placeOrder(store, order) {
  checkId('order.id', order.id);
  for (const { count } of order.lines) checkAmount('each count', count);
  // An invalid product must throw before the first write.
  const lines = order.lines.map((line) => ({ ...line, key: `stock:${keyPart(line.product)}` }));
  try {
    return await inTransaction(store, async (transaction) => {
      if (!(await transaction.add(`order:${keyPart(order.id)}`, stringifyJson(order)))) return false;
      for (const { key, count } of lines) transaction.sum(key, -count, { min: 0 });
      return true;
    });
  } catch (error) {
    if (!isOutOfBounds(error)) throw error;
    const line = lines.find(({ key }) => key === error.key);
    throw new Error(`there is not enough ${line?.product}`);
  }
}

/** @typedef {{ name: string, limit: number | bigint, seconds: number }} Quota */

/** @param {Quota} quota @param {string} user @param {string} id */
const quotaMarkerOf = ({ name }, user, id) => `quota-use:${keyPart(name)}:${keyPart(user)}:${keyPart(id)}`;

/**
 * Counts `cost` against the user's quota for the current window, once for each `id`. Returns false if too little is left.
 * @param {RaftkvClient} store
 * @param {Quota} quota
 * @param {string} user
 * @param {string} id
 * @param {number | bigint} cost
 */
export async function useQuota(store, quota, user, id, cost) {
  checkId('id', id);
  checkAmount('cost', cost);
  if (quota.limit !== Infinity) checkAmount('limit', quota.limit);
  const period = Math.floor(Date.now() / 1000 / quota.seconds);
  const key = `quota:${keyPart(quota.name)}:${keyPart(user)}:${period}`;
  const ttlSeconds = 2 * quota.seconds;
  try {
    await store.transact(async (transaction) => {
      if (await transaction.add(quotaMarkerOf(quota, user, id), `${key} ${cost}`, { ttlSeconds }))
        transaction.sum(key, cost, { max: quota.limit, ttlSeconds });
    });
    return true;
  } catch (error) {
    if (isOutOfBounds(error)) return false;
    throw error;
  }
}

/**
 * Gives back what `useQuota` has counted for `id`: once, and to the window that it was taken from.
 * @param {RaftkvClient} store
 * @param {Quota} quota
 * @param {string} user
 * @param {string} id
 */
export async function refundQuota(store, quota, user, id) {
  const marker = quotaMarkerOf(quota, user, id);
  await store.transact(async (transaction) => {
    const [key, cost = '0'] = (await transaction.get(marker))?.split(' ') ?? [];
    if (key === undefined) return;
    transaction.delete(marker);
    // A decrease leaves an expired counter missing, but adding 0 would create it without a TTL.
    if (cost !== '0') transaction.sum(key, -BigInt(cost));
  });
}

/** @param {RaftkvClient} store @param {string} name @param {string} address */
export async function registerService(store, name, address) {
  return hold(store, `service:${keyPart(name)}:${keyPart(address)}`, address, { ttlSeconds: 10 });
}

/** @param {RaftkvClient} store @param {string} name @param {AbortSignal} [signal] */
export async function findServices(store, name, signal) {
  const mirror = await store.follow(`service:${keyPart(name)}:`, { signal });
  return () => {
    if (mirror.status === 'denied') throw mirror.lastError;
    return [...mirror.items.values()].map(({ value }) => value.toString());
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
  /** @param {string} key */
  const get = (key) => {
    if (mirror.status === 'denied') throw mirror.lastError;
    return mirror.items.get(key)?.value.toString() ?? null;
  };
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
  try {
    if (item !== null && item.value.length > 0) return parseJson(item.value.toString());
  } catch (error) {
    console.error(error);
    return load();
  }
  // Add an empty placeholder. If the row changes during the load,
  // the placeholder is deleted, and `cas` does not store the stale value.
  if (item === null) await store.add(key, '', { ttlSeconds: 60 }).catch(console.error);
  const placeholder = await store.getItem(key).catch(console.error);
  const value = await load();
  if (!placeholder || value === undefined) return value;
  try {
    await store.cas(key, stringifyJson(value), placeholder.unique, { ttlSeconds: 3600 });
  } catch (error) {
    console.error(error);
  }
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
