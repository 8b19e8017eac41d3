/** During a deployment, applications of the last release and of this version share one cluster and its items. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import express, { type Express } from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv } from 'keyv';
import { createStorage } from 'unstorage';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { LAST_RELEASE } from '../support/releases.ts';

const HOUR_MS = 3_600_000;
const LONG_KEY = `https://example.org/${'x'.repeat(300)}`;

async function loadApplication(folder: string) {
  const load = <Module>(file: string): Promise<Module> => import(pathToFileURL(join(folder, 'dist', file)).href);
  const { connect } = await load<typeof import('../../src/library/main.ts')>('library.js');
  return {
    client: connect({ nodes: cluster.addresses, timeoutMs: 60_000 }),
    ...(await load<typeof import('../../src/adapters/session.ts')>('adapters/session.js')),
    ...(await load<typeof import('../../src/adapters/rate-limit.ts')>('adapters/rate-limit.js')),
    ...(await load<typeof import('../../src/adapters/keyv.ts')>('adapters/keyv.js')),
    raftkvDriver: (await load<typeof import('../../src/adapters/unstorage.ts')>('adapters/unstorage.js')).default,
  };
}

type Application = Awaited<ReturnType<typeof loadApplication>>;

let cluster: Cluster;
let releaseFolder: string;
let applications: Record<'released' | 'current', Application>;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  releaseFolder = await builtRelease(LAST_RELEASE.version);
  cluster = await startCluster({ inProcess: true });
});
afterAll(() => cluster?.stop());
beforeEach(async () => {
  const current = await loadApplication(resolve(import.meta.dirname, '../..'));
  applications = { released: await loadApplication(releaseFolder), current };
  return () => Promise.all(Object.values(applications).map(({ client }) => client.close()));
});

/** Switches to the last release whose adapters chose a prefix by themselves. */
async function useReleaseWithDefaults(): Promise<void> {
  await applications.released.client.close();
  applications.released = await loadApplication(await builtRelease('2.0.0'));
}

async function originOf(app: Express): Promise<string> {
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe.each([
  ['released', 'current'],
  ['current', 'released'],
] as const)('what the %s version writes, the %s one', (writerName, readerName) => {
  const openBoth = <Result>(open: (application: Application) => Result) =>
    [open(applications[writerName]), open(applications[readerName])] as const;

  it('reads, changes and destroys as a session', async () => {
    const [writer, reader] = await Promise.all(
      openBoth(({ client, sessionStore }) => {
        const options = { secret: 'test', resave: false, saveUninitialized: false, cookie: { maxAge: HOUR_MS } };
        const app = express().use(session({ ...options, store: sessionStore(client) }));
        app.get('/logout', (request, response) => request.session.destroy(() => response.end()));
        app.get('/', (request, response) => {
          Object.assign(request.session, request.query);
          response.end(Reflect.get(request.session, 'user') ?? 'nobody');
        });
        return originOf(app);
      }),
    );
    const login = await fetch(`${writer}/?user=ada`);
    await login.text();
    const headers = { cookie: login.headers.get('set-cookie')?.split(';')[0] ?? '' };
    const pages: string[] = [];
    for (const url of [reader, `${reader}/?user=grace`, writer, `${reader}/logout`, writer])
      pages.push(await (await fetch(url, { headers })).text());
    expect(pages).toEqual(['ada', 'grace', 'grace', '', 'nobody']);
  });

  it('reads, changes and destroys as a session in the form that Fastify stores', async () => {
    const [writer, reader] = openBoth(({ client, sessionStore }) => sessionStore(client));
    const cookie = { originalMaxAge: HOUR_MS, expires: new Date(Date.now() + HOUR_MS) };
    const dataOf = (user: string) => ({ cookie, user, __fastifySessionMetadata: { generation: 'first' } });
    await writer.set('id', dataOf('ada'));
    expect(await reader.get('id')).toMatchObject({ user: 'ada' });
    await reader.compareAndSet('id', 'first', dataOf('grace'));
    expect(await writer.get('id')).toMatchObject({ user: 'grace' });
    await reader.destroy('id');
    await expect(writer.compareAndSet('id', 'first', dataOf('alan'))).rejects.toMatchObject({ code: 'ENOENT' });
  });

  it('counts on and resets, with its own prefix', () => expectSharedCounts('logins:', 'logins:'));

  it('counts on and resets, with the prefix that the error names', { tags: 'long' }, async () => {
    await useReleaseWithDefaults();
    await expectSharedCounts(undefined, `limit:%/${HOUR_MS}/5:`);
  });

  async function expectSharedCounts(releasedPrefix: string | undefined, currentPrefix: string) {
    const [writer, reader] = openBoth((application) => {
      const prefix = application === applications.current ? currentPrefix : releasedPrefix;
      const store = application.rateLimitStore(application.client, { prefix });
      rateLimit({ windowMs: HOUR_MS, limit: 5, store });
      return store;
    });
    for (const visitor of ['ada', LONG_KEY]) {
      const hits: number[] = [];
      for (const store of [writer, reader, writer]) hits.push((await store.increment(visitor)).totalHits);
      await reader.resetKey(visitor);
      expect({ hits, afterReset: await writer.get?.(visitor) }).toEqual({ hits: [1, 2, 3], afterReset: undefined });
    }
  }

  it.each([
    { namespace: 'users', useKeyPrefix: true },
    { namespace: 'users', useKeyPrefix: false },
    { namespace: '', useKeyPrefix: false },
  ])('reads, lists and clears through a Keyv with %j', async (options) => {
    const [writer, reader] = openBoth(
      ({ client, keyvStore }) => new Keyv({ ...options, store: keyvStore(client), throwOnErrors: true }),
    );
    const items = { 1: { name: 'Ada' }, 'carts:1': ['tea'], [LONG_KEY]: 'page' };
    for (const [key, value] of Object.entries(items)) await writer.set(key, value, HOUR_MS);
    expect(await reader.get(Object.keys(items))).toEqual(Object.values(items));
    const listed: Record<string, unknown> = {};
    for await (const [key, value] of reader.iterator?.(undefined) ?? []) listed[key] = value;
    expect(listed).toEqual(items);
    await reader.clear();
    expect(await writer.hasMany(Object.keys(items))).toEqual([false, false, false]);
  });

  it('reads and clears in unstorage, with its own base', () => expectSharedStorage('site', 'site'));

  it('reads and clears in unstorage, with the base that the error names', { tags: 'long' }, async () => {
    await useReleaseWithDefaults();
    await expectSharedStorage(undefined, 'unstorage');
  });

  async function expectSharedStorage(releasedBase: string | undefined, currentBase: string) {
    const [writer, reader] = openBoth((application) => {
      const base = application === applications.current ? currentBase : releasedBase;
      return createStorage({ driver: application.raftkvDriver({ client: application.client, base }) });
    });
    const keys = ['pages:home', 'x'.repeat(300)];
    for (const key of keys) await writer.setItem(key, { key });
    expect(await reader.getKeys()).toEqual(keys);
    for (const key of keys) expect(await reader.getItem(key)).toEqual({ key });
    await reader.clear();
    expect(await writer.getKeys()).toEqual([]);
  }
});
