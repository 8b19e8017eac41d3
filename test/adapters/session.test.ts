import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import express from 'express';
import session, { type SessionData } from 'express-session';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { type SessionStoreOptions, sessionStore } from '../../src/adapters/session.ts';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/client/main.ts';
import { connectPatiently, newLibraryClient, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { freezeWallClock } from '../support/frozen-wall-clock.ts';

async function newStore() {
  const client = await newLibraryClient();
  const store = sessionStore(client, { ttlSeconds: 600 });
  const call = <Result>(work: (callback: (error: unknown, result?: Result) => void) => void) => promisify(work)();
  const get = (id: string) => call<SessionData | null>((callback) => store.get(id, callback));
  return { client, store, call, get };
}

const dataOf = (maxAge: number | null, more = {}): SessionData => {
  const cookie = new session.Cookie();
  if (maxAge !== null) cookie.maxAge = maxAge;
  // The setter derives this from two clock readings, so it can be a few milliseconds short.
  cookie.originalMaxAge = maxAge;
  return { cookie, ...more };
};

it('expires sessions with their cookies', async () => {
  freezeWallClock();
  const { client, store, call, get } = await newStore();
  await call((callback) => store.set('day', dataOf(86_400_000, { user: 'ada' }), callback));
  await call((callback) => store.set('browser', dataOf(null), callback));
  await call((callback) => store.set('over', dataOf(0), callback));
  const items = await client.list('session:');
  expect([...items].map(([key, { ttlSeconds }]) => [key, ttlSeconds])).toEqual([
    ['session:browser', 600],
    ['session:day', 86_400],
  ]);
  expect(await get('day')).toMatchObject({ user: 'ada', cookie: { originalMaxAge: 86_400_000 } });
  expect([await get('over'), await get('none')]).toEqual([null, null]);
  expect(await call((callback) => store.length?.(callback))).toBe(2);
  expect(Object.keys((await call<object | null>((callback) => store.all?.(callback))) ?? {})).toEqual([
    'browser',
    'day',
  ]);
  await call((callback) => store.destroy('day', callback));
  expect(await get('day')).toBeNull();
  await call((callback) => store.clear?.(callback));
  expect(await client.list('session:')).toEqual(new Map());
});

it('updates only the cookie on touch, and never creates a session', async () => {
  freezeWallClock();
  const { client, store, call, get } = await newStore();
  await call((callback) => store.set('a', dataOf(5_000, { cart: ['tea'] }), callback));
  await call((callback) => store.touch?.('a', dataOf(60_000, { cart: [] }), () => callback(null)));
  expect(await get('a')).toMatchObject({ cart: ['tea'], cookie: { originalMaxAge: 60_000 } });
  expect((await client.getItem('session:a'))?.ttlSeconds).toBe(60);
  await call((callback) => store.touch?.('gone', dataOf(60_000), () => callback(null)));
  expect(await get('gone')).toBeNull();
});

it('passes errors to the callback', async () => {
  const { client, get } = await newStore();
  client.close();
  await expect(get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
});

it('replaces the TTL on touch, even for a numeric or very long id', async () => {
  const { client, store, call, get } = await newStore();
  for (const id of [42 as unknown as string, 'x'.repeat(300)]) {
    await call((callback) => store.set(id, dataOf(200_000, { user: 'ada' }), callback));
    await call((callback) => store.touch?.(id, dataOf(null), () => callback(null)));
    expect(await get(id)).toMatchObject({ user: 'ada', cookie: { expires: null } });
  }
  const ttls = [...(await client.list('session:')).values()].map(({ ttlSeconds }) => ttlSeconds);
  expect(ttls).toEqual([expect.closeTo(600, -2), expect.closeTo(600, -2)]);
});

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const EXPIRED = { code: 'REQUEST_REFUSED' };

/** A store whose wall clock, shared by the node and the application, moves only with `advance`. */
async function newClockedStore(options: SessionStoreOptions = {}) {
  let nowMs = Date.now();
  vi.spyOn(Date, 'now').mockImplementation(() => nowMs);
  const clock = { ...systemClock, wallMs: () => nowMs };
  const replica = new FakeReplica({ clock });
  const { port } = await serveStore({}, replica, { clock });
  const client = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
  onTestFinished(() => client.close());
  const advance = (ms: number) => {
    nowMs += ms;
  };
  const ttlOf = async (id: string) => (await client.getItem(`session:${id}`))?.ttlSeconds;
  return { client, replica, advance, ttlOf, store: sessionStore(client, options) };
}

/** Serves a logged-in session through express-session. `/slow` responds only after `slow.finish()`. */
async function newApp(maxAge = MINUTE_MS, storeOptions: SessionStoreOptions = {}) {
  const clocked = await newClockedStore(storeOptions);
  const app = express();
  const options = { secret: 'test', resave: false, saveUninitialized: false, rolling: true, genid: () => 'id' };
  app.use(session({ ...options, store: clocked.store, cookie: { maxAge } }));
  const slow = { finish: null as (() => void) | null };
  app.get('/login', (request, response) => {
    Object.assign(request.session, { user: 'ada' });
    response.end();
  });
  app.get('/max-age/:ms', (request, response) => {
    request.session.cookie.maxAge = Number(request.params.ms);
    response.end();
  });
  app.get('/poll', (request, response) => {
    Object.assign(request, { session: null });
    response.end();
  });
  app.get('/logout', (request, response) => request.session.destroy(() => response.end()));
  app.get('/regenerate', (request, response) =>
    request.session.regenerate(() => {
      Object.assign(request.session, { user: 'grace' });
      response.end();
    }),
  );
  app.get('/slow', (request, response) => {
    Object.assign(request.session, request.query);
    slow.finish = () => response.end();
  });
  app.get('/slow-max-age', (request, response) => {
    request.session.cookie.maxAge = DAY_MS;
    slow.finish = () => response.end();
  });
  app.get('/stream', (request, response) => {
    Object.assign(request.session, request.query);
    response.write('first event');
    slow.finish = () => response.end();
  });
  app.get('/', (request, response) => void response.end(Reflect.get(request.session, 'user') ?? 'nobody'));
  const errors: unknown[] = [];
  app.use(((error, _request, _response, _next) => void errors.push(error)) as express.ErrorRequestHandler);
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const login = await fetch(`${origin}/login`);
  await login.text();
  const headers = { cookie: login.headers.get('set-cookie')?.split(';')[0] ?? '' };
  const request = async (path = '/') => (await fetch(origin + path, { headers })).text();
  /** Resolves once a request has loaded the session, with a function that lets that request finish. */
  const startSlowRequest = async (changes = '', path = '/slow') => {
    slow.finish = null;
    const response = request(`${path}?${changes}`);
    const finish = await vi.waitUntil(() => slow.finish, { timeout: 60_000 });
    return () => {
      finish();
      return response;
    };
  };
  return { ...clocked, errors, request, startSlowRequest };
}

describe.each([{}, { touchAfter: 10 }])('a slow request that changes a session, with %j', (options) => {
  it.each(['/logout', '/max-age/0'])('does not bring it back after %s', async (path) => {
    const { errors, request, startSlowRequest } = await newApp(MINUTE_MS, options);
    const finishSlowRequest = await startSlowRequest('cart=tea');
    await request(path);
    await finishSlowRequest();
    expect({ user: await request(), errors }).toEqual({ user: 'nobody', errors: [] });
  });

  it('is saved although it outlasts the time that the session had left', async () => {
    const { advance, ttlOf, errors, request, startSlowRequest } = await newApp(30 * MINUTE_MS, options);
    advance(25 * MINUTE_MS);
    const finishSlowRequest = await startSlowRequest('user=grace');
    await vi.waitUntil(async () => Number(await ttlOf('id')) >= 30 * 60, { timeout: 60_000 });
    advance(10 * MINUTE_MS);
    await finishSlowRequest();
    expect({ user: await request(), errors }).toEqual({ user: 'grace', errors: [] });
  });

  it.each([
    ['user=grace', '/slow'],
    ['', '/slow-max-age'],
  ])('fails if it outlasts the whole lifetime, with "%s" in %s', async (changes, path) => {
    const { advance, errors, request, startSlowRequest } = await newApp(MINUTE_MS, options);
    const finishSlowRequest = await startSlowRequest(changes, path);
    advance(2 * MINUTE_MS);
    await finishSlowRequest();
    expect({ user: await request(), errors }).toMatchObject({ user: 'nobody', errors: [EXPIRED] });
  });

  it('is saved with a single write', async () => {
    const { replica, request, startSlowRequest } = await newApp(MINUTE_MS, options);
    const finishSlowRequest = await startSlowRequest('user=grace');
    replica.proposals = [];
    await finishSlowRequest();
    expect([replica.proposals.length, await request()]).toEqual([1, 'grace']);
  });

  it('is saved although another request has changed the session', async () => {
    const { store, request, startSlowRequest } = await newApp(MINUTE_MS, options);
    const finishSlowRequest = await startSlowRequest('user=grace');
    await store.set('id', dataOf(MINUTE_MS, { user: 'alan' }));
    await finishSlowRequest();
    expect(await request()).toBe('grace');
  });

  it('does not bring it back after a logout, although it would have expired meanwhile', async () => {
    const { advance, request, startSlowRequest } = await newApp(MINUTE_MS, options);
    advance(55_000);
    const finishSlowRequest = await startSlowRequest('cart=tea');
    await request('/logout');
    advance(10_000);
    await finishSlowRequest();
    expect(await request()).toBe('nobody');
  });

  it('does not bring it back after a logout, if the request has created it', async () => {
    const { store } = await newClockedStore(options);
    const created = store.createSession({ sessionID: 'id' } as express.Request, dataOf(MINUTE_MS));
    await store.set('id', created);
    await store.set('id', Object.assign(created, { user: 'ada' }));
    expect(await store.get('id')).toMatchObject({ user: 'ada' });
    await store.destroy('id');
    await store.set('id', created);
    expect(await store.get('id')).toBeNull();
  });
});

it('stores a regenerated session, even under the same id', async () => {
  const { request } = await newApp();
  await request('/regenerate');
  expect(await request()).toBe('grace');
});

it('lets an application restore a destroyed session from plain data, or copy one to another id', async () => {
  const { store } = await newClockedStore();
  await store.set('id', dataOf(MINUTE_MS, { user: 'ada' }));
  const plain = (await store.get('id')) as SessionData;
  const loaded = await new Promise<SessionData>((resolve) => store.load('id', (_, data) => data && resolve(data)));
  await store.destroy('id');
  await Promise.all([store.set('id', plain), store.set('copy', loaded)]);
  expect(await store.all()).toMatchObject({ id: { user: 'ada' }, copy: { user: 'ada' } });
});

describe.each([{}, { touchAfter: 10 }])('a stream that outlasts its cookie and then saves, with %j', (options) => {
  it.each([
    ['keeps an active visitor logged in', '/', 'grace'],
    ['does not undo a logout', '/logout', 'nobody'],
  ])('%s', async (_, path, user) => {
    const { advance, request, startSlowRequest } = await newApp(MINUTE_MS, options);
    const finishStream = await startSlowRequest('user=grace', '/stream');
    advance(40_000);
    await request(path);
    advance(40_000);
    await finishStream();
    expect(await request()).toBe(user);
  });
});

it('does not bring back a session that a long-lived connection keeps saving after its cookie has expired', async () => {
  const { store, advance } = await newClockedStore();
  await store.set('id', dataOf(MINUTE_MS));
  const loaded = await new Promise<SessionData>((resolve) => store.load('id', (_, data) => data && resolve(data)));
  await store.destroy('id');
  advance(MINUTE_MS);
  for (let save = 0; save < 2; save++) await expect(store.set('id', loaded)).rejects.toMatchObject(EXPIRED);
  expect(await store.get('id')).toBeNull();
});

it('stores a new session that is first saved after its lifetime, and fails a later save after its expiry', async () => {
  const { store, advance } = await newClockedStore();
  const created = store.createSession({ sessionID: 'id' } as express.Request, dataOf(MINUTE_MS, { user: 'ada' }));
  advance(2 * MINUTE_MS);
  await store.set('id', created);
  expect(await store.get('id')).toMatchObject({ user: 'ada' });
  advance(2 * MINUTE_MS);
  await expect(store.set('id', created)).rejects.toMatchObject(EXPIRED);
});

describe('the renewal during a request', () => {
  /** Starts a request `idleMs` into a session of a minute, lets `handle` act, and returns the TTL a second later. */
  async function ttlAfter(idleMs: number, options: SessionStoreOptions, handle = (_request: object) => {}) {
    const { store, advance, ttlOf } = await newClockedStore(options);
    await store.set('id', dataOf(MINUTE_MS));
    advance(idleMs);
    const request = { sessionID: 'id', headers: {}, res: { writableEnded: false } } as unknown as express.Request;
    const data = (await store.get('id')) as SessionData;
    const timers = vi.spyOn(globalThis, 'setTimeout');
    store.createSession(request, data);
    const callbacks = timers.mock.calls.map(([callback]) => callback);
    for (const { value } of timers.mock.results) clearTimeout(value);
    timers.mockRestore();
    handle(request);
    for (const callback of callbacks) callback();
    return ttlOf('id');
  }

  it.each([
    { options: {}, idleMs: 29_000, ttl: 31 },
    { options: {}, idleMs: 31_000, ttl: 61 },
    { options: { ttl: () => 100 }, idleMs: 51_000, ttl: 100 },
    { options: { disableTouch: true }, idleMs: 31_000, ttl: 29 },
  ])('leaves a TTL of $ttl after $idleMs ms with $options', async ({ options, idleMs, ttl }) => {
    expect(await ttlAfter(idleMs, options)).toBe(ttl);
  });

  it.each([{ session: null }, { res: { writableEnded: true } }, { upgrade: true, res: undefined }])(
    'is skipped once the request has %j',
    async (state) => {
      expect(await ttlAfter(31_000, {}, (request) => void Object.assign(request, state))).toBe(29);
    },
  );

  it('lets the idle timeout run while a page polls a route that unsets the session', async () => {
    const { advance, request } = await newApp();
    for (let poll = 0; poll < 4; poll++) {
      advance(16_000);
      await request('/poll');
    }
    expect(await request()).toBe('nobody');
  });

  it('is not made for get, load or reload, so polling a session does not keep it alive', async () => {
    const { store, advance, ttlOf } = await newClockedStore();
    await store.set('id', dataOf(MINUTE_MS));
    const request = { sessionID: 'id', sessionStore: store, headers: {} } as unknown as express.Request;
    const live = store.createSession(request, (await store.get('id')) as SessionData);
    advance(40_000);
    await store.get('id');
    await promisify(store.load).call(store, 'id');
    await promisify(live.reload).call(live);
    expect(await ttlOf('id')).toBe(20);
  });
});

describe('renewing a session', () => {
  it('costs at most one write per request and notifies no subscriber', { tags: 'long' }, async () => {
    const { client, replica, advance, ttlOf, request } = await newApp();
    const subscription = await client.follow('session:');
    const before = subscription.items.get('session:id');
    advance(30_000);
    replica.proposals = [];
    const users = await Promise.all(Array.from({ length: 100 }, () => request()));
    expect(new Set(users)).toEqual(new Set(['ada']));
    expect(replica.proposals.filter((write) => write.startsWith('touch')).length).toBeLessThanOrEqual(100);
    expect(replica.proposals.filter((write) => /^(set|cas)/.test(write))).toEqual([]);
    expect(await ttlOf('id')).toBe(61);
    await subscription.current();
    expect(subscription.items.get('session:id')).toBe(before);
  });

  it.each([1_000, MINUTE_MS, 40 * DAY_MS])('keeps a session of %i ms alive only while it is used', async (maxAge) => {
    const { store, advance, request } = await newApp(maxAge);
    for (let i = 0; i < 4; i++) {
      advance(0.9 * maxAge);
      expect(await request()).toBe('ada');
    }
    const expiresMs = Number(new Date((await store.get('id'))?.cookie.expires ?? 0));
    expect(Math.abs(expiresMs - Date.now() - maxAge)).toBeLessThanOrEqual(1_000);
    advance(maxAge);
    expect(await request()).toBe('nobody');
  });

  it('is needed to outlive the cookie, even by less than a second', async () => {
    const { store, advance, ttlOf } = await newClockedStore();
    await store.set('a', dataOf(1_200));
    advance(1_199);
    expect(await store.length()).toBe(1);
    advance(1);
    expect([await ttlOf('a'), await store.get('a'), await store.length()]).toEqual([1, null, 0]);
  });

  it.each([30 * DAY_MS, 10_000])('keeps a maxAge of %i ms that was set during a slower request', async (maxAge) => {
    const { store, ttlOf, request, startSlowRequest } = await newApp();
    const finishSlowRequest = await startSlowRequest();
    await request(`/max-age/${maxAge}`);
    await finishSlowRequest();
    expect(await store.get('id')).toMatchObject({ user: 'ada', cookie: { originalMaxAge: maxAge } });
    expect(await ttlOf('id')).toBe(maxAge / 1000);
  });

  it('does not bring back a session that was ended during a slower request', async () => {
    const { request, startSlowRequest } = await newApp();
    const finishSlowRequest = await startSlowRequest();
    await request('/max-age/0');
    await finishSlowRequest();
    expect(await request()).toBe('nobody');
  });

  it('does not bring back a session that was destroyed during a slower request', async () => {
    const { request, startSlowRequest } = await newApp();
    const finishSlowRequest = await startSlowRequest();
    await request('/logout');
    await finishSlowRequest();
    expect(await request()).toBe('nobody');
  });

  it('counts from the end of a slower request, even if the session was saved meanwhile', async () => {
    const { store, advance, ttlOf, startSlowRequest } = await newApp();
    const finishSlowRequest = await startSlowRequest();
    await store.set('id', dataOf(MINUTE_MS, { user: 'grace' }));
    advance(30_000);
    await finishSlowRequest();
    expect([await ttlOf('id'), await store.get('id')]).toMatchObject([61, { user: 'grace' }]);
  });

  it('does not undo a later renewal, although the item looks unchanged', async () => {
    const { store, advance, ttlOf } = await newClockedStore();
    await store.set('a', dataOf(MINUTE_MS));
    advance(1_000);
    const streaming = Object.assign((await store.get('a')) ?? {}, dataOf(MINUTE_MS));
    advance(30_000);
    await store.touch('a', dataOf(MINUTE_MS));
    await store.touch('a', streaming);
    expect(await ttlOf('a')).toBe(61);
  });

  it('never shortens the session with an older cookie', async () => {
    const { store, advance, ttlOf } = await newClockedStore();
    const older = dataOf(MINUTE_MS);
    advance(30_000);
    await store.set('same', dataOf(MINUTE_MS));
    await store.set('longer', dataOf(DAY_MS));
    await Promise.all([store.touch('same', older), store.touch('longer', dataOf(MINUTE_MS))]);
    expect([await ttlOf('same'), await ttlOf('longer')]).toEqual([60, 86_400]);
  });

  it('keeps the TTL of a write that lands between its read and its touch', async () => {
    const { client, store, ttlOf } = await newClockedStore();
    await store.set('a', dataOf(MINUTE_MS));
    const stale = await client.getItem('session:a');
    await store.set('a', dataOf(DAY_MS));
    vi.spyOn(client, 'getItem').mockResolvedValueOnce(stale);
    await store.touch('a', dataOf(MINUTE_MS));
    expect(await ttlOf('a')).toBe(86_400);
  });
});

describe('touchAfter', () => {
  it('costs one read per page view, and one write per interval', { tags: 'long' }, async () => {
    const { replica, advance, request } = await newApp(3600_000, { touchAfter: 60 });
    [replica.reads, replica.proposals] = [0, []];
    for (let view = 0; view < 250; view++) {
      advance(500);
      expect(await request()).toBe('ada');
    }
    const writes = replica.proposals.filter((write) => !/session$/i.test(write));
    expect([replica.reads, writes.length]).toEqual([250, 2]);
  });

  it.each([1_000, 2_000, 3_500, MINUTE_MS])(
    'keeps an active session of %i ms alive, whatever its value',
    async (maxAge) => {
      const { advance, request } = await newApp(maxAge, { touchAfter: 3600 });
      for (const share of [0.1, 0.3, 0.45, 0.1, 0.1, 0.1, 0.1, 0.45, 0.2, 0.2, 0.45]) {
        advance(share * maxAge);
        expect(await request()).toBe('ada');
      }
    },
  );

  it('ends an idle session at most that much earlier', async () => {
    const { advance, request } = await newApp(MINUTE_MS, { touchAfter: 10 });
    for (const activeMs of [9_999, 10_000, 10_999, 1]) {
      advance(activeMs);
      await request();
      advance(MINUTE_MS - 10_000);
      expect(await request()).toBe('ada');
    }
  });

  it('saves a changed cookie at once', async () => {
    const { store, request } = await newApp(MINUTE_MS, { touchAfter: 30 });
    await request('/max-age/70000');
    expect(await store.get('id')).toMatchObject({ cookie: { originalMaxAge: 70_000 } });
  });

  it.each([{ disableTTL: true }, { ttl: () => 3600 }])(
    'renews the date that Fastify checks, with %o',
    async (options) => {
      const { store, advance } = await newClockedStore({ ...options, touchAfter: 60 });
      await store.set('a', dataOf(8_000));
      for (let view = 0; view < 20; view++) {
        advance(500);
        expect(Number(new Date((await store.get('a'))?.cookie.expires ?? 0))).toBeGreaterThan(Date.now());
        await store.compareAndSet('a', 'a', dataOf(8_000));
      }
    },
  );

  it('lets compareAndSet skip only a save that changes nothing', async () => {
    const { store, replica } = await newClockedStore({ touchAfter: 30 });
    const writesOf = async (...saves: SessionData[]) => {
      await store.get('a');
      replica.proposals = [];
      for (const data of saves) await store.compareAndSet('a', 'a', data);
      return replica.proposals.length;
    };
    const cart = (items: string, maxAge = MINUTE_MS) => dataOf(maxAge, { items });
    const until = (ms: number) => ({ cookie: { originalMaxAge: null, expires: new Date(Date.now() + ms) } });
    await store.set('a', cart('tea'));
    expect(await writesOf(cart('tea'))).toBe(0);
    expect(await writesOf(cart('milk'), cart('tea'))).toBe(2);
    expect(await writesOf(cart('tea', 70_000))).toBe(1);
    expect([await writesOf(until(70_000)), await writesOf(until(70_000)), await writesOf(until(75_000))]).toEqual([
      1, 0, 1,
    ]);
    await store.destroy('a');
    await expect(store.compareAndSet('a', 'a', until(75_000))).rejects.toMatchObject({ code: 'ENOENT' });
  });
});

describe('a stored session', () => {
  it('has the real date, and can be renewed, if version 1 stored it with a later one', async () => {
    const { client, store, advance } = await newClockedStore();
    const saved = JSON.parse(JSON.stringify(dataOf(MINUTE_MS, { user: 'ada' })));
    const dates = { expires: new Date(Date.now() + 2 * MINUTE_MS), exactExpires: saved.cookie.expires };
    await client.setJson('session:a', { ...saved, cookie: { ...saved.cookie, ...dates } }, { ttlSeconds: 60 });
    expect(await store.get('a')).toEqual(saved);
    for (let renewals = 0; renewals < 4; renewals++) {
      advance(50_000);
      await store.touch('a', dataOf(MINUTE_MS));
    }
    expect(await store.get('a')).toMatchObject({ user: 'ada' });
    advance(MINUTE_MS + 2_000);
    expect(await store.get('a')).toBeNull();
  });

  it('is not rewritten by renewals', async () => {
    const { replica, advance, request } = await newApp();
    replica.proposals = [];
    for (let elapsedMs = 0; elapsedMs < 3 * MINUTE_MS; elapsedMs += 10_000) {
      advance(10_000);
      expect(await request()).toBe('ada');
    }
    expect(replica.proposals.filter((write) => /^(set|cas)/.test(write))).toEqual([]);
  });

  it('keeps a write that lands between the read and the write of a renewal', async () => {
    const { client, store, advance } = await newClockedStore();
    await client.setJson('session:a', dataOf(MINUTE_MS, { cart: 'old' }), { ttlSeconds: 60 });
    advance(30_000);
    const stale = await client.getItem('session:a');
    await store.set('a', dataOf(MINUTE_MS, { cart: 'new' }));
    vi.spyOn(client, 'getItem').mockResolvedValueOnce(stale);
    await store.touch('a', dataOf(MINUTE_MS));
    expect(await store.get('a')).toMatchObject({ cart: 'new' });
  });

  it('is stored and read back exactly as it was saved', async () => {
    const { client, store } = await newClockedStore();
    const data = dataOf(MINUTE_MS, { user: 'ada' });
    await store.set('a', data);
    expect(await client.get('session:a')).toBe(JSON.stringify(data));
    expect(await store.get('a')).toEqual(JSON.parse(JSON.stringify(data)));
  });
});

describe('the options of connect-redis', () => {
  it('uses a numeric ttl only for cookies without an expiration date', async () => {
    const { store, ttlOf } = await newClockedStore({ ttl: 100 });
    await Promise.all([store.set('browser', dataOf(null)), store.set('minute', dataOf(MINUTE_MS))]);
    expect([await ttlOf('browser'), await ttlOf('minute')]).toEqual([100, 60]);
  });

  it('lets a ttl function override the cookie', async () => {
    const { store, advance, ttlOf } = await newClockedStore({ ttl: (data) => Reflect.get(data, 'seconds') });
    await store.set('a', dataOf(MINUTE_MS, { seconds: 500 }));
    advance(2 * MINUTE_MS);
    expect(await store.get('a')).toMatchObject({ seconds: 500 });
    await store.touch('a', dataOf(MINUTE_MS, { seconds: 9_000 }));
    expect(await ttlOf('a')).toBe(500);
    await expect(store.set('a', dataOf(MINUTE_MS))).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
    await store.set('a', dataOf(MINUTE_MS, { seconds: 0 }));
    expect(await store.get('a')).toBeNull();
  });

  it.each([
    { options: { disableTTL: true }, ttl: null, isKept: true },
    { options: { disableTouch: true }, ttl: 30, isKept: false },
  ])('does not renew with $options', async ({ options, ttl, isKept }) => {
    const { store, advance, ttlOf } = await newClockedStore(options);
    await store.set('a', dataOf(MINUTE_MS));
    advance(30_000);
    await store.touch('a', dataOf(MINUTE_MS));
    expect(await ttlOf('a')).toBe(ttl);
    advance(DAY_MS);
    expect((await store.get('a')) !== null).toBe(isKept);
  });

  it('uses a serializer with an asynchronous parse', async () => {
    const stringify = (data: SessionData) => `v1 ${JSON.stringify(data)}`;
    const parse = async (text: string) => JSON.parse(text.slice(3));
    const { client, store } = await newClockedStore({ serializer: { stringify, parse } });
    await store.set('a', dataOf(MINUTE_MS, { user: 'ada' }));
    await store.touch('a', dataOf(DAY_MS));
    expect(await client.get('session:a')).toMatch(/^v1 \{/);
    expect(await store.all()).toMatchObject({ a: { user: 'ada', cookie: { originalMaxAge: DAY_MS } } });
  });

  it('lists ids', async () => {
    const { store } = await newClockedStore();
    await Promise.all(['a b', 'x'.repeat(300)].map((id) => store.set(id, dataOf(null))));
    expect(await new Promise((resolve) => store.ids((_, ids) => resolve(ids)))).toEqual(['a b', 'x'.repeat(300)]);
  });

  it.each([{ ttl: 0 }, { ttl: 1, ttlSeconds: 1 }, { serializer: {} }, { disableTTL: 1 }])('rejects %j', async (bad) => {
    const client = await newLibraryClient();
    const open = () => sessionStore(client, bad as SessionStoreOptions);
    expect(open).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID' }));
  });
});

it('saves with compareAndSet only while the session has the expected generation', async () => {
  const { client, store } = await newStore();
  const generation = (name: string) => dataOf(60_000, { __fastifySessionMetadata: { generation: name } });
  await store.set('id', dataOf(null));
  const race = await Promise.allSettled(['a', 'b'].map((name) => store.compareAndSet('id', 'id', generation(name))));
  expect(race).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'ENOENT' } }]);
  expect((await client.getItem('session:id'))?.ttlSeconds).toBeLessThanOrEqual(60);
  await expect(store.compareAndSet('id', 'b', dataOf(0))).rejects.toMatchObject({ code: 'ENOENT' });
  await store.compareAndSet('id', 'a', dataOf(0));
  await expect(store.compareAndSet('id', 'a', generation('a'))).rejects.toMatchObject({ code: 'ENOENT' });
  expect(await store.ids()).toEqual([]);
});

it('finds no Fastify session past its date for a user who may only read, but reports an outage', async () => {
  const { client, store } = await newStore();
  const ended = dataOf(-1_000, { __fastifySessionMetadata: { generation: 'a' } });
  // A slow request has made the item outlast its session.
  const cookie = { ...JSON.parse(JSON.stringify(ended.cookie)), originalMaxAge: 60_000 };
  await client.setJson('session:id', { ...ended, cookie }, { ttlSeconds: 60 });
  const transact = vi.spyOn(client, 'transact');
  transact.mockRejectedValueOnce(new RaftkvError('NOT_DONE', 'no quorum'));
  await expect(store.get('id')).rejects.toMatchObject({ code: 'NOT_DONE' });
  transact.mockRejectedValueOnce(new RaftkvError('ACCESS_REFUSED', 'permission denied'));
  expect(await store.get('id')).toBeNull();
  expect(transact).toHaveBeenCalledTimes(2);
});

it('applies concurrent compareAndSet calls in order, and fails them together in an outage', async () => {
  const client = await newLibraryClient();
  const parse = vi.fn(JSON.parse);
  const store = sessionStore(client, { serializer: { parse, stringify: JSON.stringify } });
  const saveAll = () => [1, 2, 3].map((count) => store.compareAndSet('id', 'id', dataOf(null, { count })));
  await store.set('id', dataOf(null));
  vi.spyOn(client, 'transact').mockRejectedValueOnce(new RaftkvError('OUTCOME_UNKNOWN', 'no quorum'));
  const codes = await Promise.all(saveAll().map((save) => save.catch(({ code }) => code)));
  expect(codes).toEqual(['OUTCOME_UNKNOWN', 'NOT_DONE', 'NOT_DONE']);
  await Promise.all(saveAll());
  expect(parse).toHaveBeenCalledTimes(3);
  expect(await store.get('id')).toMatchObject({ count: 3 });
});

it('reads a session although the save that it has waited for fails', async () => {
  const { client, store } = await newStore();
  await store.set('id', dataOf(null, { user: 'ada' }));
  vi.spyOn(client, 'transact').mockRejectedValueOnce(new RaftkvError('NOT_DONE', 'the disk is full'));
  const outcomes = await Promise.allSettled([store.compareAndSet('id', 'id', dataOf(null)), store.get('id')]);
  expect(outcomes).toMatchObject([{ reason: { code: 'NOT_DONE' } }, { value: { user: 'ada' } }]);
});

it('gives each save of a batch its own outcome', async () => {
  const { store } = await newStore();
  await store.set('id', dataOf(null));
  const save = (user: string, generation = 'id') => store.compareAndSet('id', generation, dataOf(null, { user }));
  const calls = [save('ada'), save('grace'), save('x'.repeat(2 ** 21))];
  const read = store.get('id');
  calls.push(save('alan', 'other'), store.destroy('id'), save('bob'));
  const codes = await Promise.all(calls.map((call) => call.catch(({ code }) => code)));
  expect(codes).toEqual([undefined, undefined, 'REQUEST_REFUSED', 'ENOENT', undefined, 'ENOENT']);
  expect(await read).not.toMatchObject({ user: 'ada' });
  expect(await store.get('id')).toBeNull();
});

describe.each([{}, { touchAfter: 10 }])('a save keeps the expiration date, with %j', (options) => {
  it.each(['get', 'load'] as const)('after an edit through %s', async (method) => {
    const { store, advance, ttlOf } = await newClockedStore(options);
    await store.set('id', dataOf(MINUTE_MS));
    advance(40_000);
    const data = await new Promise((resolve) => store[method]('id', (_: unknown, found: unknown) => resolve(found)));
    await store.set('id', Object.assign(data as SessionData, { role: 'admin' }));
    expect(await ttlOf('id')).toBe(20);
  });

  it('if the request has set it', async () => {
    const { store, advance, ttlOf } = await newClockedStore(options);
    await store.set('id', dataOf(DAY_MS));
    const data = store.createSession({ headers: {} } as express.Request, (await store.get('id')) as SessionData);
    data.cookie.expires = new Date(Date.now() + MINUTE_MS);
    for (const ttl of [40, 20, undefined]) {
      advance(20_000);
      await store.set('id', data);
      expect(await ttlOf('id')).toBe(ttl);
    }
  });
});
