import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { type SessionStoreOptions, sessionStore } from '../../src/adapters/session.ts';
import { systemClock } from '../../src/base/clock.ts';
import { connect } from '../../src/client/main.ts';
import { serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { installPackages } from '../support/install-packages.ts';
import { describeSessionRules, type Handler } from './session-rules.ts';

/** A dependency of these packages declares that it needs Node.js 22, so they are not dev dependencies. */
const PACKAGES = ['fastify@5.12.10', '@fastify/cookie@11.1.6', '@fastify/session@11.2.2'];

interface Session {
  user?: string;
  cookie: { maxAge: number; originalMaxAge: number };
  destroy(): Promise<void>;
  regenerate(): Promise<void>;
}

let folder: string;
let isInstalled = false;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  isInstalled = await installPackages(folder, PACKAGES);
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));
beforeEach(({ skip }) => skip(!isInstalled, 'npm cannot install Fastify here'));

/**
 * Logs in, and returns a function that runs a handler in a request with that login's cookie. Like a copy, that cookie
 * is sent even after its date.
 */
async function logIn(options: SessionStoreOptions = {}, replica = new FakeReplica(), rolling = true) {
  const load = createRequire(join(folder, 'package.json'));
  const app = load('fastify')();
  onTestFinished(() => app.close());
  const client = connect({ nodes: [`127.0.0.1:${(await serveStore({}, replica)).port}`] });
  onTestFinished(() => client.close());
  const store = sessionStore(client, options);
  const cookie = { secure: false, maxAge: 600_000 };
  await app.register(load('@fastify/cookie'));
  await app.register(load('@fastify/session'), { store, cookie, rolling, secret: 's'.repeat(32) });
  const handlers: ((session: Session) => unknown)[] = [(session) => Object.assign(session, { user: 'ada' })];
  app.get('/:index', async ({ params, session }: { params: { index: number }; session: Session }) => ({
    result: await handlers[params.index]?.(session),
  }));
  const cookies = { sessionId: (await app.inject('/0')).cookies[0].value };
  const request = async (handler: (session: Session) => unknown, status = 200): Promise<unknown> => {
    const response = await app.inject({ url: `/${handlers.push(handler) - 1}`, cookies });
    expect(response.statusCode).toBe(status);
    return response.json().result;
  };
  return Object.assign(request, { client, store });
}

/** Like `logIn`, on a clock that only `advance` moves. The cookie lasts for 600 seconds. */
async function logInWithClock(options: SessionStoreOptions, { rolling }: { rolling: boolean }) {
  let nowMs = Date.now();
  vi.spyOn(Date, 'now').mockImplementation(() => nowMs);
  const replica = new FakeReplica({ clock: { ...systemClock, wallMs: () => nowMs } });
  const request = await logIn(options, replica, rolling);
  const { client, store } = request;
  const [id = ''] = await store.ids();
  const advance = async (seconds: number) => {
    nowMs += seconds * 1000;
    // The node learns the time from a write.
    await client.touch('tick');
  };
  const userAfter = async (seconds: number) => {
    await advance(seconds);
    return request(({ user }) => user);
  };
  return { client, store, replica, id, request, advance, userAfter };
}

it('keeps a Fastify session through concurrent requests', async () => {
  const request = await logIn();
  const users = await Promise.all(Array.from({ length: 20 }, () => request(({ user }) => user)));
  expect(new Set(users)).toEqual(new Set(['ada']));
  await request((session) => Object.assign(session, { user: 'grace' }));
  expect(await request(({ user }) => user)).toBe('grace');
});

it.each([
  { user: 'grace', status: 500 },
  { user: 'ada', status: 200 },
])('responds with $status if a session expires during a request that sets its user to $user', async (expected) => {
  const [replica, { now }] = [new FakeReplica({ clock: { ...systemClock, wallMs: () => Date.now() } }), Date];
  const request = await logIn({}, replica);
  await request(async (session) => {
    vi.spyOn(Date, 'now').mockImplementation(() => now() + 700_000);
    session.user = expected.user;
  }, expected.status);
  expect(await request(({ user }) => user)).toBeUndefined();
});

describe.each([{}, { touchAfter: 300 }])('with %j', (options) => {
  it.each(['destroy', 'regenerate'] as const)('does not let a slow Fastify request undo %s', async (method) => {
    const request = await logIn(options);
    await request(() => request((session) => session[method]()));
    expect(await request(({ user }) => user)).toBeUndefined();
  });

  it('does not let a slow page view undo a change if rolling is off', async () => {
    const request = await logIn(options, new FakeReplica(), false);
    await request(() => request((session) => Object.assign(session, { user: null })));
    expect(await request(({ user }) => user)).toBeNull();
  });

  it('reads once per page view, and saves changed data and cookies', async () => {
    const replica = new FakeReplica();
    const request = await logIn(options, replica);
    [replica.reads, replica.proposals] = [0, []];
    for (let view = 0; view < 10; view++) await request(({ user }) => user);
    expect([replica.reads, replica.proposals.length]).toEqual([10, 'touchAfter' in options ? 0 : 10]);
    await request((session) => Object.assign(session, { user: 'grace' }));
    await request(({ cookie }) => Object.assign(cookie, { maxAge: 610_000 }));
    expect(await request(({ user, cookie }) => [user, cookie.originalMaxAge])).toEqual(['grace', 610_000]);
  });
});

describe.each<SessionStoreOptions>([
  {},
  { touchAfter: 300 },
  { disableTouch: true },
  { disableTTL: true },
  { ttl: () => 600 },
  { ttl: () => 3600, touchAfter: 300 },
])('a Fastify login with %o', (options) => {
  it("ends at its cookie's date if rolling is off, however often it is used", async () => {
    const { userAfter } = await logInWithClock(options, { rolling: false });
    for (const seconds of [200, 200, 199]) expect(await userAfter(seconds)).toBe('ada');
    for (const seconds of [1, 200]) expect(await userAfter(seconds)).toBeUndefined();
  });

  it('ends a lifetime after its last change if rolling is off', async () => {
    const { request, advance, userAfter } = await logInWithClock(options, { rolling: false });
    await advance(400);
    await request((session) => Object.assign(session, { user: 'grace' }));
    for (const seconds of [400, 199]) expect(await userAfter(seconds)).toBe('grace');
    expect(await userAfter(1)).toBeUndefined();
  });

  it('lasts while its visitor is active if rolling is on, even if other code reads it first', async () => {
    const { store, id, advance, userAfter } = await logInWithClock(options, { rolling: true });
    for (let visit = 0; visit < 4; visit++) {
      await advance(400);
      await store.get(id);
      expect(await userAfter(0)).toBe('ada');
    }
  });
});

describe('a Fastify login with a fixed lifetime', () => {
  const logInFixed = (options: SessionStoreOptions = {}) => logInWithClock(options, { rolling: false });

  it('ends for code that polls it with get', async () => {
    const { store, id, advance } = await logInFixed();
    await advance(400);
    expect(await store.get(id)).toMatchObject({ cookie: { expires: new Date(Date.now() + 200_000).toISOString() } });
    await advance(200);
    expect(await store.get(id)).toBeNull();
  });

  it('ends although its item has a longer TTL, and removes that item', async () => {
    const { client, id, userAfter } = await logInFixed();
    await client.touch(`session:${id}`, 700);
    expect(await userAfter(600)).toBeUndefined();
    expect(await client.getItem(`session:${id}`)).toBeNull();
  });

  it('ends after ttl with disableTouch, if that comes before the date of its cookie', async () => {
    const { userAfter } = await logInFixed({ ttl: () => 100, disableTouch: true });
    expect([await userAfter(90), await userAfter(11)]).toEqual(['ada', undefined]);
  });

  it('costs one write for all the page views near its end', async () => {
    const { replica, request, advance } = await logInFixed();
    await advance(400);
    replica.proposals = [];
    for (let view = 0; view < 5; view++) await request(({ user }) => user);
    expect(replica.proposals).toHaveLength(1);
  });

  it('keeps the change of a request that outlasts it', async () => {
    const { request, advance, userAfter } = await logInFixed();
    await advance(590);
    await request(async (session) => {
      await advance(20);
      session.user = 'grace';
    });
    expect(await userAfter(0)).toBe('grace');
  });

  it('is not revived by a slow request after a logout that came past its date', async () => {
    const { request, advance, userAfter } = await logInFixed();
    await advance(590);
    await request(async (session) => {
      await advance(20);
      await request((other) => other.destroy());
      session.user = 'grace';
    });
    expect(await userAfter(0)).toBeUndefined();
  });

  it('stays in all while a slow request can save it, so that logging out everywhere lasts', async () => {
    const { store, request, advance, userAfter } = await logInFixed();
    await advance(590);
    await request(async (session) => {
      await advance(20);
      for (const id of Object.keys(await store.all())) await store.destroy(id);
      session.user = 'grace';
    });
    expect(await userAfter(0)).toBeUndefined();
  });

  it.each([{}, { touchAfter: 300 }])('is renewed by touch, as express-session calls it, with %j', async (options) => {
    const { store, id, advance, userAfter } = await logInFixed(options);
    await advance(400);
    await userAfter(0);
    const data = await promisify(store.load).call(store, id);
    if (data) await store.touch(id, Object(data).touch());
    expect([await userAfter(599), await userAfter(1)]).toEqual(['ada', undefined]);
  });
});

describeSessionRules({
  savesEveryRequest: true,
  codeAfterLogout: 'ENOENT',
  async serve(store, cookie, handlers) {
    const load = createRequire(join(folder, 'package.json'));
    const app = load('fastify')({ forceCloseConnections: true });
    onTestFinished(() => app.close());
    await app.register(load('@fastify/cookie'));
    await app.register(load('@fastify/session'), {
      store,
      cookie: { ...cookie, secure: false },
      secret: 's'.repeat(32),
    });
    app.get('/:index', async ({ params, session }: { params: { index: number }; session: Parameters<Handler>[0] }) =>
      String(await handlers[params.index]?.(session)),
    );
    await app.listen({ host: '127.0.0.1', port: 0 });
    return app.server;
  },
});
