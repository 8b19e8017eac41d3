import type { SessionData } from 'express-session';
import type { RaftkvClient } from '../../../src/client/main.ts';
import type * as library from './library.ts';

export type Library = typeof library;

/** One client, with the adapters that an application would create once. */
export function createStores(lib: Library, store: RaftkvClient) {
  return {
    lib,
    store,
    sessions: lib.sessionStore(store),
    limiter: lib.rateLimitStore(store),
    keyv: lib.keyvStore(store),
    storage: lib.unstorageDriver({ client: store }),
  };
}

/** A value is a number padded with spaces, so that the kinds of call can work on each other's values. */
interface Context extends ReturnType<typeof createStores> {
  readonly key: string;
  /** Another key of the same flow. */
  readonly other: string;
  readonly value: string;
  /** Spaces of a length that varies from call to call. */
  readonly padding: string;
  /** Counts one run of the application's function, and spends its time. */
  work<Result>(result: Result): Result;
}

type Calls = Readonly<Record<string, (context: Context) => unknown>>;

/** What a function throws on purpose. */
export const SOLD_OUT = new Error('sold out');

const LEASE = { ttlSeconds: 10 };
const plusOne = (text: string | null) => `${Number(text) + 1}`.padEnd(text?.length ?? 0);
const sessionOf = (value: string) =>
  ({ cookie: { originalMaxAge: 600_000, expires: new Date(Date.now() + 600_000) }, value }) as SessionData;

export const UPDATES: Calls = {
  update: ({ store, key, work }) => store.update(key, (text) => work(plusOne(text))),
  replace: ({ store, key, value, work }) => store.update(key, (text) => work(plusOne(text).padEnd(value.length))),
  append: ({ store, key, padding, work }) => store.update(key, (text) => work(`${text ?? 0}${padding}`)),
  resize: ({ store, key, padding, work }) => store.update(key, (text) => work(`${Number(text)}${padding}`)),
  updateJson: ({ store, key, work }) => store.updateJson<number>(key, (count) => work((count ?? 0) + 1)),
  updateOrThrow: ({ store, key, work }) =>
    store.update(key, (text) => {
      if (work(Number(text) % 7 === 6)) throw SOLD_OUT;
      return plusOne(text);
    }),
};

/** Like updates, these take effect in the order of the calls. */
export const PLAIN_CALLS: Calls = {
  get: ({ store, key }) => store.get(key),
  getItem: ({ store, key }) => store.getItem(key),
  getMany: ({ store, key, other }) => store.getMany([key, other]),
  set: ({ store, key, value }) => store.set(key, value),
  setLarger: ({ store, key, value, padding }) => store.set(key, value + padding),
  add: ({ store, key, value }) => store.add(key, value),
  staleCas: ({ store, key, value }) => store.cas(key, value, '1'),
  delete: ({ store, key }) => store.delete(key),
  touch: ({ store, key }) => store.touch(key, 900),
  incr: ({ store, key }) => store.incr(key),
};

export const COMPOSED_CALLS: Calls = {
  counter: ({ lib, store, key }) => lib.counter(store, key).add(),
  list: ({ store, key }) => store.list(key),
  transact: ({ store, key, work }) => store.transact(async (tx) => tx.set(key, work(plusOne(await tx.get(key))))),
  transactRead: ({ store, key, other }) => store.transact((tx) => Promise.all([tx.get(key), tx.get(other)])),
  transactSum: ({ store, key }) => store.transact(async (tx) => tx.sum(key, 1)),
  transactMove: ({ store, key, other }) => store.transact(async (tx) => [tx.sum(key, -1), tx.sum(other, 1)]),
  lock: async ({ lib, store, key, work }) => work(await lib.lock(store, `lock:${key}`, LEASE)).release(),
  tryLock: async ({ lib, store, key }) => (await lib.tryLock(store, `lock:${key}`, LEASE))?.release(),
  hold: async ({ lib, store, key }) => (await lib.hold(store, `hold:${key}`, 'up', LEASE)).release(),
  sessionSet: ({ sessions, key, value }) => sessions.set(key, sessionOf(value)),
  async sessionView({ sessions, key, value }) {
    const session = await sessions.get(key);
    await (session ? sessions.touch(key, session) : sessions.set(key, sessionOf(value)));
  },
  rateLimit: ({ limiter, key }) => limiter.increment(key),
  keyv: async ({ keyv, key, value }) => (await keyv.get(`keyv:${key}`)) ?? keyv.set(`keyv:${key}`, value, 1_000),
  unstorage: ({ storage, key, value }) => storage.setItem?.(`storage:${key}`, value, {}),
};

export const CALLS: Calls = { ...UPDATES, ...PLAIN_CALLS, ...COMPOSED_CALLS };
