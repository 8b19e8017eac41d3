/** An application process. It runs in the project that has the package installed, and loads raftkv only from there. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { SessionData } from 'express-session';
import type { TransactionContext } from '../../src/library/main.ts';
import { commonHandlers, type ItemHandlers, readClientSettings, serveCalls } from './calls.ts';
import { readPassword, readTls } from './credentials.ts';
import { EPHEMERAL_KEYS, EPHEMERAL_SECONDS } from './ephemeral-keys.ts';
import { LOCK_SECONDS, LOCK_WAIT_MS_MAX, workUnderLock } from './locks.ts';

interface Job {
  readonly key: string;
  readonly failsOnce: boolean;
}

interface JobsExample {
  enqueue(transaction: TransactionContext, queue: string, data: Job): string;
  work(
    client: unknown,
    queue: string,
    options: object,
    handler: (transaction: TransactionContext, job: { data: Job; attempt: number }) => Promise<void>,
  ): Promise<void>;
}

/** A specifier in a variable keeps the bundler from resolving it. */
const load = <Module>(specifier: string) => import(specifier) as Promise<Module>;
const { connect, hold, lock } = await load<typeof import('../../src/library/main.ts')>('raftkv');
const { sessionStore } = await load<typeof import('../../src/adapters/session.ts')>('raftkv/session');
const { rateLimitStore } = await load<typeof import('../../src/adapters/rate-limit.ts')>('raftkv/rate-limit');
const jobs = await load<JobsExample>('./node_modules/raftkv/examples/jobs.js');

const RETRY_MS = 1000;

const { folder, nodes, touchAfter, holdsEphemeralKeys } = readClientSettings();
const store = connect({
  nodes: nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`),
  user: 'app',
  password: () => readPassword(folder, 'app'),
  tls: () => readTls(folder),
});
const log = (text: string) => console.log(`${new Date().toISOString()} ${text}`);
store.on('error', (error) => log(`${error.code}: ${error.message}`));
store.on('failover', ({ from, to, reason }) => log(`failed over from ${from} to ${to}: ${reason}`));

const sessions = sessionStore(store, { prefix: 'app:session:', touchAfter });
const limiters = { long: openLimiter('app:limit:', 86_400_000), short: openLimiter('app:burst:', 2000) };

function openLimiter(prefix: string, windowMs: number) {
  const limiter = rateLimitStore(store, { prefix });
  limiter.init?.({ windowMs } as Parameters<NonNullable<typeof limiter.init>>[0]);
  return limiter;
}

/** Repeats a step of startup, which fails if the process starts during an outage. */
async function retry<Result>(step: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await step();
    } catch (error) {
      if (!['NOT_DONE', 'OUTCOME_UNKNOWN'].includes(Object(error).code)) throw error;
      log(`retrying after ${error}`);
      await sleep(RETRY_MS);
    }
  }
}

if (holdsEphemeralKeys)
  for (const key of EPHEMERAL_KEYS) void retry(() => hold(store, key, 'up', { ttlSeconds: EPHEMERAL_SECONDS }));

const bank = retry(() => store.follow('app:bank:'));
const jobOptions = { ttlSeconds: LOCK_SECONDS, retryDelayMs: 200, attemptsMax: 20, onError: logJobError };
void retry(() =>
  jobs.work(store, 'soak', jobOptions, async (transaction, { data, attempt }) => {
    await transaction.incr(data.key);
    if (data.failsOnce && attempt === 1) throw new RangeError('the first attempt fails');
  }),
);

function logJobError(error: unknown): void {
  if (!(error instanceof RangeError)) log(`job worker: ${error}`);
}

/** Loads a session as express-session does at the start of a request. */
async function loadSession(id: string) {
  const data = await sessions.get(id);
  const request = { sessionID: id, sessionStore: sessions } as unknown as Parameters<typeof sessions.createSession>[0];
  return (
    data && (sessions.createSession(request, data) as ReturnType<typeof sessions.createSession> & { step: number })
  );
}

const items: ItemHandlers = {
  async get(key) {
    const item = await store.getItem(key);
    return item && { value: item.value.toString(), version: item.unique };
  },
  set: (key, value) => store.set(key, value).then(() => true),
  add: (key, value) => store.add(key, value),
  cas: (key, value, version) => store.cas(key, value, version),
  delete: (key) => store.delete(key),
  incr: async (key) => String(await store.incr(key)),
};

const handlers = {
  ...commonHandlers,
  ...items,

  transfer: (from: string, to: string, amount: number, tallyKey: string) =>
    store.transact(async (transaction) => {
      const [source, target] = await Promise.all([transaction.get(from), transaction.get(to)]);
      transaction.set(from, `${Number(source) - amount}`);
      transaction.set(to, `${Number(target) + amount}`);
      await transaction.incr(tallyKey);
      return Number(await transaction.incr('app:bank:transfers'));
    }),
  readMany: async (keys: string[]) => Object.fromEntries(await store.getMany(keys)),
  async readMirror() {
    const mirror = await bank;
    await mirror.current();
    return Object.fromEntries([...mirror.items].map(([key, { value }]) => [key, value.toString()]));
  },

  hit: async (window: keyof typeof limiters, visitor: string) => (await limiters[window].increment(visitor)).totalHits,

  logIn(id: string, maxAgeMs: number) {
    const cookie = { originalMaxAge: maxAgeMs, expires: new Date(Date.now() + maxAgeMs) };
    return sessions.set(id, { cookie, step: 0 } as SessionData);
  },
  /** Returns the session's step, or null without a session. Saves `nextStep`, if there is one. */
  async viewPage(id: string, nextStep: number | null) {
    const session = await loadSession(id);
    if (session === null) return null;
    const { step } = session;
    session.touch();
    if (nextStep === null) await sessions.touch(id, session);
    else await sessions.set(id, Object.assign(session, { step: nextStep }));
    return step;
  },
  logOut: (id: string) => sessions.destroy(id),

  /** Returns null if the lock did not become free in time. */
  async holdLock(key: string) {
    const signal = AbortSignal.timeout(LOCK_WAIT_MS_MAX);
    const held = await lock(store, key, { ttlSeconds: LOCK_SECONDS, signal }).catch((error: unknown) => {
      if (signal.aborted) return null;
      throw error;
    });
    if (held === null) return null;
    const period = await workUnderLock();
    await held.release();
    return { token: Number(held.token), ...period, wasLost: held.signal.aborted };
  },

  enqueue: (job: Job) => store.transact(async (transaction) => jobs.enqueue(transaction, 'soak', job)),
};

export type ApplicationHandlers = typeof handlers;
serveCalls(handlers);
