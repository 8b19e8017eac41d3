/** The kinds of call that generated programs make, and what the manual says that each does to its key. */
import type { SessionData } from 'express-session';
import type { RaftkvClient } from '../../../src/client/main.ts';
import type { Hold, Lock } from '../../../src/coordination/main.ts';
import type * as library from './library.ts';

export type Library = typeof library;

/** One client or wrapper, with the adapters that an application would create once. */
export function createStores(lib: Library, store: RaftkvClient) {
  return {
    lib,
    store,
    sessions: lib.sessionStore(store),
    limiter: lib.rateLimitStore(store, { prefix: 'limit:' }),
    keyv: lib.keyvStore(store),
    storage: lib.unstorageDriver({ client: store, base: 'unstorage' }),
  };
}

/** A value is a number padded with spaces, so that the kinds of call can work on each other's values. */
export interface Context extends ReturnType<typeof createStores> {
  readonly key: string;
  /** Another key of the same flow. */
  readonly other: string;
  /** No other call has the same. */
  readonly value: string;
  /** Spaces of a length that varies from call to call. */
  readonly padding: string;
  /** Undefined without a signal, because early releases reject the option. */
  readonly options: { readonly signal: AbortSignal } | undefined;
  readonly lease: { readonly ttlSeconds: number; readonly signal?: AbortSignal };
  /** Counts one run of the application's function, and spends its time. */
  work<Result>(result: Result): Result;
  /** Waits for as long as the flow keeps a lock, an ephemeral key or a subscription. Rejects if `held` is lost. */
  keep(held?: Partial<Pick<Lock, 'signal' | 'token'>>): Promise<void>;
}

/** The number in an item, or null without an item. */
export type State = number | null;

export interface Kind {
  /** If it resolves with a `State`, that is the item's after the call. */
  run(context: Context): unknown;
  /** What a call may do to its key, wherever it comes among the others. A move subtracts 1, and adds it to `other`. */
  readonly effect?: 'increments' | 'stores' | 'deletes' | 'moves' | 'rewrites';
  /** For calls that take effect in order: the next state and the result. `own` is the number in the call's value. */
  readonly model?: (state: State, own: number) => readonly [State, unknown];
}

type Kinds = Readonly<Record<string, Kind>>;

const SOLD_OUT = new Error('sold out');

export const lockKeyOf = (key: string) => `lock:${key}`;
export const holdKeyOf = (key: string) => `hold:${key}`;
export const toState = (value: unknown): State => (value === null || value === undefined ? null : Number(value));

const plusOne = (text: string | null) => `${Number(text) + 1}`.padEnd(text?.length ?? 0);
const isSoldOut = (value: unknown) => Number(value) % 7 === 6;
const sessionOf = (value: string) =>
  ({ cookie: { originalMaxAge: 600_000, expires: new Date(Date.now() + 600_000) }, value }) as SessionData;

type Behavior = Omit<Kind, 'run'>;
const READS: Behavior = { model: (state) => [state, state] };
const INCREMENTS: Behavior = { effect: 'increments', model: (state) => [Number(state) + 1, Number(state) + 1] };
const REWRITES: Behavior = { effect: 'rewrites', model: (state) => [Number(state), Number(state)] };
const SETS: Behavior = { effect: 'stores', model: (_, own) => [own, undefined] };

const updating = (change: (text: string | null, context: Context) => string) => (context: Context) =>
  context.store.update(context.key, (text) => change(context.work(text), context), context.options).then(toState);

const sell = updating((text) => {
  if (isSoldOut(text)) throw SOLD_OUT;
  return plusOne(text);
});

export const UPDATES: Kinds = {
  update: { ...INCREMENTS, run: updating(plusOne) },
  replace: { ...INCREMENTS, run: updating((text, { value }) => plusOne(text).padEnd(value.length)) },
  append: { ...REWRITES, run: updating((text, { padding }) => `${text ?? 0}${padding}`) },
  resize: { ...REWRITES, run: updating((text, { padding }) => `${Number(text)}${padding}`) },
  updateJson: {
    ...INCREMENTS,
    run: ({ store, key, work, options }) => store.updateJson<number>(key, (count) => work((count ?? 0) + 1), options),
  },
  updateOrThrow: {
    effect: 'increments',
    model: (state) => (isSoldOut(state) ? [state, false] : [Number(state) + 1, Number(state) + 1]),
    run: (context) => sell(context).catch((error) => (error === SOLD_OUT ? false : Promise.reject(error))),
  },
};

export const PLAIN_CALLS: Kinds = {
  get: { ...READS, run: ({ store, key, options }) => store.get(key, options).then(toState) },
  getJson: { ...READS, run: ({ store, key, options }) => store.getJson(key, options) },
  getItem: { ...READS, run: async ({ store, key, options }) => toState((await store.getItem(key, options))?.value) },
  getMany: {
    ...READS,
    run: async ({ store, key, other, options }) => toState((await store.getMany([key, other], options)).get(key)),
  },
  set: { ...SETS, run: ({ store, key, value, options }) => store.set(key, value, options) },
  setJson: { ...SETS, run: ({ store, key, value, options }) => store.setJson(key, Number(value), options) },
  setLarger: { ...SETS, run: ({ store, key, value, padding, options }) => store.set(key, value + padding, options) },
  add: {
    effect: 'stores',
    model: (state, own) => [state ?? own, state === null],
    run: ({ store, key, value, options }) => store.add(key, value, options),
  },
  staleCas: {
    model: (state) => [state, false],
    run: ({ store, key, value, options }) => store.cas(key, value, `${2n ** 60n}`, options),
  },
  delete: {
    effect: 'deletes',
    model: (state) => [null, state !== null],
    run: ({ store, key, options }) => store.delete(key, undefined, options),
  },
  touch: {
    model: (state) => [state, state !== null],
    run: ({ store, key, options }) => store.touch(key, 86_400, undefined, options),
  },
  incr: { ...INCREMENTS, run: ({ store, key, options }) => store.incr(key, 1, options).then(toState) },
};

/** Resolves with false if someone else has the lock. */
async function keepThenRelease({ keep }: Context, taking: Promise<Hold | null>): Promise<boolean> {
  const held = await taking;
  if (held !== null) await keep(held).finally(() => held.release());
  return held !== null;
}

export const LOCKS: Kinds = {
  lock: { run: (c) => keepThenRelease(c, c.lib.lock(c.store, lockKeyOf(c.key), c.lease)) },
  tryLock: { run: (c) => keepThenRelease(c, c.lib.tryLock(c.store, lockKeyOf(c.key), c.lease)) },
  fencedIncrement: {
    effect: 'increments',
    async run({ lib, store, key, lease, keep }) {
      await using held = await lib.lock(store, lockKeyOf(key), lease);
      await keep(held);
      await held.transact(async (tx) => tx.sum(key, 1));
    },
  },
  lead: {
    async run({ lib, store, key, lease, keep }) {
      await lib.lead(store, lockKeyOf(key), lease, keep);
      lease.signal?.throwIfAborted();
    },
  },
};

export const COORDINATION: Kinds = {
  ...LOCKS,
  // Holders of one key must agree on its value.
  hold: { run: (c) => keepThenRelease(c, c.lib.hold(c.store, holdKeyOf(c.key), 'x'.repeat(c.value.length), c.lease)) },
  currentLeader: { run: async ({ lib, store, key, options }) => void (await lib.currentLeader(store, key, options)) },
  counter: {
    effect: 'increments',
    run: ({ lib, store, key, options }) => lib.counter(store, key).add(1, options).then(toState),
  },
  total: { run: async ({ lib, store, key, options }) => Number(await lib.counter(store, key).total(options)) },
};

const following = (method: 'follow' | 'followJson'): Kind => ({
  async run({ store, key, options, keep }) {
    const controller = new AbortController();
    options?.signal.addEventListener('abort', () => controller.abort(options.signal.reason));
    try {
      const subscription = await store[method](key, { signal: controller.signal });
      await keep();
      await subscription.current();
      const item = subscription.items.get(key);
      return toState(Object(item).value ?? item);
    } finally {
      controller.abort();
    }
  },
});

export const COMPOSED_CALLS: Kinds = {
  list: { run: async ({ store, key, options }) => toState((await store.list(key, options)).get(key)?.value) },
  listJson: { run: async ({ store, key, options }) => toState((await store.listJson(key, options)).get(key)) },
  entries: {
    async run({ store, key, options }) {
      for await (const [, item] of store.entries(key, options)) return toState(item.value);
      return null;
    },
  },
  keys: {
    async run({ store, key, options }) {
      for await (const _ of store.keys(key, options)) return true;
      return null;
    },
  },
  deleteAll: { effect: 'deletes', run: async ({ store, key, options }) => (await store.deleteAll(key, options)) > 0 },
  follow: following('follow'),
  followJson: following('followJson'),
  transact: {
    effect: 'increments',
    run: ({ store, key, work, options }) =>
      store.transact(async (tx) => tx.set(key, work(plusOne(await tx.get(key)))), options),
  },
  transactRead: {
    run: async ({ store, key, other, options }) =>
      toState((await store.transact((tx) => Promise.all([tx.get(key), tx.get(other)]), options))[0]),
  },
  transactSum: {
    effect: 'increments',
    run: ({ store, key, options }) => store.transact(async (tx) => tx.sum(key, 1), options),
  },
  transactMove: {
    effect: 'moves',
    run: ({ store, key, other, options }) => store.transact(async (tx) => [tx.sum(key, -1), tx.sum(other, 1)], options),
  },
  sessionSet: { run: ({ sessions, key, value }) => sessions.set(key, sessionOf(value)) },
  sessionView: {
    async run({ sessions, key, value }) {
      const session = await sessions.get(key);
      await (session ? sessions.touch(key, session) : sessions.set(key, sessionOf(value)));
    },
  },
  rateLimit: { run: ({ limiter, key }) => limiter.increment(key) },
  keyv: {
    run: async ({ keyv, key, value }) => (await keyv.get(`keyv:${key}`)) ?? keyv.set(`keyv:${key}`, value, 1_000),
  },
  unstorage: { run: ({ storage, key, value }) => storage.setItem?.(`storage:${key}`, value, {}) },
};

/** Takes a lock, waits, and then makes `writes` writes, one after another. */
const job = (writes: number): Kind => ({
  async run({ lib, store, key, value, lease, keep }) {
    await using held = await lib.lock(store, lockKeyOf(key), lease);
    await keep(held);
    for (let i = 0; i < writes; i++) await store.set(`job:${key}`, value);
    held.signal.throwIfAborted();
  },
});

export const JOBS: Kinds = { shortJob: job(1), longJob: job(4) };

const KINDS: Kinds = { ...UPDATES, ...PLAIN_CALLS, ...COORDINATION, ...COMPOSED_CALLS, ...JOBS };

export function kindOf(name: string): Kind {
  const kind = KINDS[name];
  if (kind === undefined) throw new Error(`no such kind of call: ${name}`);
  return kind;
}
