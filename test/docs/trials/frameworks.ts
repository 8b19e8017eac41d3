/** The trials of docs/guides/frameworks.md and deployment.md. frameworks.long.test.ts runs the frameworks themselves. */
import { hash } from 'node:crypto';
import { promisify } from 'node:util';
import { expect, onTestFinished, vi } from 'vitest';
import { rateLimitStore } from '../../../src/adapters/rate-limit.ts';
import { keyPart, type RaftkvClient } from '../../../src/library/main.ts';
import { blocksOf, evaluate } from './guide-code.ts';
import { LARGE_ID, type Table, USER_TEXT } from './trial.ts';

const MINUTE_MS = 60_000;
const CODE = blocksOf('frameworks', /^\/\/ (store|nest|fastify|auth|reload)\.ts/).join('\n');

/** Loads the guide's modules as a process would. Those with the same `shared` are hot reloads of one process. */
function load(store: RaftkvClient, shared = {}) {
  // Two modules declare the same alias of globalThis.
  const code = CODE.replace(/^const shared = .*$/gm, '');
  const scope = { shared, connect: () => store, hash, keyPart, rateLimitStore, ThrottlerModule: { forRoot: Object } };
  return evaluate(code, scope, '{ countHit, throttler, LimitStore, secondaryStorage, abortPrevious }');
}

const countHit = async (store: RaftkvClient, key: string, windowMs = MINUTE_MS) =>
  (await load(store)).countHit(key, windowMs);
const authOf = async (store: RaftkvClient) => (await load(store)).secondaryStorage;

const DAY_SECONDS = 86_400;

/** Counts a request as NestJS's guard does, by default against a limit of one per minute. */
async function throttle(store: RaftkvClient, { visitor = 'ada', limit = 1, blockMs = DAY_SECONDS * 1000 } = {}) {
  return (await load(store)).throttler.storage.increment(visitor, MINUTE_MS, limit, blockMs, 'default');
}

/** Returns a function that counts a request to the route, as @fastify/rate-limit does. */
async function routeOf(store: RaftkvClient, url: string, max: unknown = 10) {
  const limits = new (await load(store)).LimitStore({ max: 10 }).child({ routeInfo: { method: 'GET', url }, max });
  return promisify((key: string, done: (error: unknown, count: { current: number; ttl: number }) => void) =>
    limits.incr(key, done, MINUTE_MS),
  );
}

/** Makes every reading of the wall clock later than the one before. */
function tickOnEveryReading(): void {
  let nowMs = Date.now();
  const now = vi.spyOn(Date, 'now').mockImplementation(() => nowMs++);
  onTestFinished(() => now.mockRestore());
}

export const FRAMEWORKS: Table = {
  'docs/guides/frameworks.md countHit': {
    async repeats({ store, repeat }) {
      // A rate limit counts arrivals, so a repetition is a hit too.
      await repeat((client) => countHit(client, 'ada'));
      expect(await countHit(store, 'ada')).toMatchObject({ hits: 3 });
    },
    async expires({ store, slow, pass }) {
      tickOnEveryReading();
      await countHit(store, 'ada');
      // The window ends after the hit was counted, and before its TTL is read.
      const getItem: RaftkvClient['getItem'] = async (key) => {
        await store.get(key);
        pass(61);
        return store.getItem(key);
      };
      expect(await countHit({ ...store, getItem }, 'ada')).toEqual({ hits: 2, msLeft: 0 });
      expect(await countHit(slow(61), 'ada')).toMatchObject({ hits: 1 });
      pass(61);
      expect(await store.list('hits:')).toEqual(new Map());
    },
    async grows({ store }) {
      const { countHit } = await load(store);
      const counts = await Promise.all(Array.from({ length: 2000 }, () => countHit('ada', MINUTE_MS)));
      expect(new Set(counts.map(({ hits }) => hits)).size).toBe(2000);
    },
    async inputs({ store }) {
      for (const key of ['', USER_TEXT, `${USER_TEXT}!`, `${LARGE_ID}`, 'a b', 'a%20b'])
        for (const windowMs of [0.5, MINUTE_MS])
          expect(await countHit(store, key, windowMs)).toMatchObject({ hits: 1 });
      expect(await countHit(store, USER_TEXT)).toMatchObject({ hits: 2 });
    },
  },

  'docs/guides/frameworks.md increment': {
    async repeats({ store, repeat, pass }) {
      await throttle(store);
      for (const result of await repeat(throttle)) expect(result).toMatchObject({ isBlocked: true });
      pass(DAY_SECONDS - 60);
      expect(await throttle(store), 'the block outlasts the window').toMatchObject({ isBlocked: true });
      pass(61);
      expect(await throttle(store), 'a blocked request does not extend it').toMatchObject({ isBlocked: false });
    },
    async expires({ store, slow, pass }) {
      await throttle(store);
      const { isBlocked } = await throttle(slow(61));
      pass(61);
      expect(await throttle(store), 'a reported block holds').toMatchObject({ isBlocked });
      pass(DAY_SECONDS + 1);
      expect(await store.list('')).toEqual(new Map());
    },
    async grows({ store }) {
      const { storage } = (await load(store)).throttler;
      const hit = () => storage.increment('ada', MINUTE_MS, 1000, MINUTE_MS, 'default');
      const results = await Promise.all(Array.from({ length: 2000 }, hit));
      expect(results.filter(({ isBlocked }) => !isBlocked)).toHaveLength(1000);
    },
    async inputs({ store, pass }) {
      const visitors = ['', USER_TEXT, `${USER_TEXT}!`];
      for (const isBlocked of [false, true])
        for (const visitor of visitors)
          expect(await throttle(store, { visitor, blockMs: 0.5 })).toMatchObject({ isBlocked });
      pass(2);
      expect(await throttle(store, { visitor: '' }), 'a short block ends the window').toMatchObject({ totalHits: 1 });
      for (const limit of [0, Infinity])
        expect(await throttle(store, { visitor: `${limit}`, limit })).toMatchObject({ isBlocked: limit === 0 });
    },
  },

  'docs/guides/frameworks.md LimitStore': {
    async repeats({ store, repeat }) {
      await repeat(async (client) => (await routeOf(client, '/login'))('ada'));
      expect(await (await routeOf(store, '/login'))('ada')).toMatchObject({ current: 3 });
    },
    async expires({ store, slow, pass }) {
      const hit = await routeOf(store, '/login');
      await hit('ada');
      expect((await (await routeOf(slow(61), '/login'))('ada')).ttl).toBeGreaterThanOrEqual(0);
      pass(61);
      expect(await hit('ada')).toMatchObject({ current: 1 });
    },
    async grows({ store }) {
      // The route alone is longer than a key.
      const hit = await routeOf(store, '/path'.repeat(100));
      const counts = await Promise.all(Array.from({ length: 1200 }, (_, i) => hit(`visitor-${i}`)));
      expect(new Set(counts.map(({ current }) => current))).toEqual(new Set([1]));
    },
    async inputs({ store }) {
      for (const url of ['/users/:id', '/users/*'])
        for (const max of [1, -1, () => 5]) {
          const hit = await routeOf(store, url, max);
          for (const key of ['2001:db8::1', '', USER_TEXT]) expect(await hit(key)).toMatchObject({ current: 1 });
        }
    },
  },

  'docs/guides/frameworks.md keyOf': {
    async repeats({ store, repeat }) {
      await (await authOf(store)).set('token', 'once', 60);
      const values = await repeat(async (client) => (await authOf(client)).getAndDelete('token'));
      // After an unknown outcome, nobody has received the token.
      expect(values.filter((value) => value !== null)).toEqual(values.length === 2 ? ['once'] : []);
    },
    async expires({ store, slow }) {
      await (await authOf(store)).set('token', 'once', 60);
      expect(['once', null]).toContain(await (await authOf(slow(61))).getAndDelete('token'));
      expect(await store.list('auth:')).toEqual(new Map());
    },
    async grows({ store }) {
      const auth = await authOf(store);
      const [key, session] = ['k'.repeat(5000), 's'.repeat(500_000)];
      await auth.set(key, session, 400 * 86_400);
      expect(await auth.getAndDelete(key)).toBe(session);
    },
    async inputs({ store }) {
      const auth = await authOf(store);
      const keys = ['', 'a b', 'a%20b', USER_TEXT, `${USER_TEXT}!`];
      for (const key of keys) await auth.set(key, key, -1);
      expect(await Promise.all(keys.map((key) => auth.get(key)))).toEqual(keys);
    },
  },

  'docs/guides/frameworks.md abortPrevious': {
    async repeats({ repeat }) {
      const shared = {};
      const signals = await repeat(async (client) => (await load(client, shared)).abortPrevious('scheduler'));
      expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
    },
    expires: 'It uses no TTL.',
    grows: 'It keeps one controller for each name, however often the code is reloaded.',
    async inputs({ store }) {
      const { abortPrevious } = await load(store);
      const names = ['', 'constructor', '__proto__', USER_TEXT];
      const signals = names.map((name) => abortPrevious(name));
      expect(signals.filter(({ aborted }) => aborted)).toEqual([]);
      for (const name of names) abortPrevious(name);
      expect(signals.filter(({ aborted }) => !aborted)).toEqual([]);
    },
  },

  'docs/guides/deployment.md read': {
    repeats: 'It only reads a file.',
    async expires() {
      // The secret is replaced between two connections.
      let secret = 'old';
      const options = await evaluate(
        blocksOf('deployment', /^const read =/m).join('\n'),
        { readFileSync: () => `${secret}\n`, connect: (_url: string, options: object) => options },
        'store',
      );
      for (secret of ['old', 'new "名" $(x)'])
        expect({ password: options.password(), ...options.tls() }).toEqual({
          password: secret,
          ca: `${secret}\n`,
          cert: `${secret}\n`,
          key: `${secret}\n`,
        });
    },
    grows: 'It reads a whole file, and Kubernetes limits a secret to 1 MiB.',
    inputs: 'Its only inputs are the four file names in the same code block.',
  },
};
