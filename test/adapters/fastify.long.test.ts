import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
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

/** Logs in, and returns a function that runs a handler in a request with that login's cookie. */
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
  return async (handler: (session: Session) => unknown, status = 200): Promise<unknown> => {
    const response = await app.inject({ url: `/${handlers.push(handler) - 1}`, cookies });
    expect(response.statusCode).toBe(status);
    return response.json().result;
  };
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
