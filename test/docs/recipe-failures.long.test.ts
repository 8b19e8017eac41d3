/**
 * Runs the recipes of docs/guides/caching-and-rate-limiting.md and docs/guides/sessions.md with a value that is too
 * large, in an outage, and at shutdown. Each test installs its recipe once, and goes through the failures in turn.
 */
import { afterAll, beforeAll, expect, it, type TestContext } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { parsePackage } from './install-lines.ts';
import {
  type Application,
  CACHING_GUIDE,
  createProject,
  duringOutage,
  findIn,
  installedVersion,
  nitroPackages,
  OUTAGE_TIMEOUT_MS,
  PATIENCE_MS,
  readGuide,
  readRecipe,
  SESSIONS_SERVER,
  send,
  shutdownOf,
  startApplication,
  startNitro,
  TOO_LARGE,
} from './recipe-project.ts';
import { compileStrictly, writeBlock } from './strict-types.ts';
import { SHOWN_FUNCTIONS } from './trials/shown.ts';

const SESSIONS_GUIDE = readGuide('sessions');
const OUTAGE_CODES = /NOT_DONE|OUTCOME_UNKNOWN/;
const UNAVAILABLE = { error: expect.stringMatching(OUTAGE_CODES) };
const REFUSED = { error: 'REQUEST_REFUSED' };
const DATABASE = 'const database = { loadPrice: async () => 5 };';

let cluster: Cluster;

showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

const clientOptions = ({ task }: TestContext, timeoutMs: number) => ({
  nodes: cluster.addresses,
  keyPrefix: `${task.id}:`,
  timeoutMs,
});

/** Starts two instances: `patient` for calls that must succeed, and `impatient` for the outage. */
async function startInstances(
  context: TestContext,
  packages: readonly string[],
  { code, shutdown = shutdownOf(CACHING_GUIDE) }: Pick<Application, 'code'> & Partial<Application>,
) {
  const folder = await createProject(packages, context.skip);
  const start = (text: string, timeoutMs: number) =>
    startApplication(folder, { code: text, shutdown }, clientOptions(context, timeoutMs));
  // A recipe's sample calls could exceed the short timeout.
  const withoutCalls = code.replace(/^await (keyv|cache|storage)\..*$/gm, '');
  return { patient: await start(code, PATIENCE_MS), impatient: await start(withoutCalls, OUTAGE_TIMEOUT_MS) };
}

const READ_USER = findIn(readRecipe('Keyv').code, /^(async function readUser[\s\S]*?^})$/m);

it.for(['Keyv', 'Keyv 5'])('%s rejects failed calls, recovers and exits', async (heading, context) => {
  const recipe = readRecipe(heading);
  const code = recipe.code.includes(READ_USER) ? recipe.code : recipe.code + READ_USER;
  const { patient, impatient } = await startInstances(context, recipe.packages, { code });
  expect.soft(await patient.evaluate(`keyv.set('large', ${TOO_LARGE})`)).toEqual(REFUSED);
  expect(await patient.evaluate("keyv.get('42')")).toEqual({ value: { name: 'Ada' } });
  await patient.evaluate("readUser('7', async () => 'first')");
  expect(await patient.evaluate("readUser('7', async () => 'second')")).toEqual({ value: 'first' });
  for (const id of ["'users:7'", "'users::7'", "['7', '8']"])
    expect(await patient.evaluate(`readUser(${id}, async () => 'other')`), id).toEqual({ value: 'other' });
  await duringOutage(cluster, async () => {
    for (const call of ["get('42')", "set('43', 'Grace')", "delete('42')", "deleteMany(['42'])", 'clear()'])
      expect.soft(await impatient.evaluate(`keyv.${call}`), call).toEqual(UNAVAILABLE);
    expect.soft(await impatient.evaluate("readUser('42', async () => 'loaded')")).toEqual({ value: 'loaded' });
    await patient.expectExitAfterSigterm();
  });
  await expect.poll(() => impatient.evaluate("keyv.set('42', 'Grace')")).toEqual({ value: true });
  await impatient.expectExitAfterSigterm();
});

const CACHE_MANAGER_CALLS = { read: 'wrap', invalidations: ["del('tea')", "mdel(['tea'])", 'clear()'] };
const CACHES = [
  { heading: 'cache-manager', ending: '', ...CACHE_MANAGER_CALLS },
  {
    heading: 'NestJS',
    ending: `import { CACHE_MANAGER } from '@nestjs/cache-manager';
      import { NestFactory } from '@nestjs/core';
      class App {
        async onApplicationShutdown() { ${shutdownOf(CACHING_GUIDE)}; }
      }
      const nest = await NestFactory.createApplicationContext({ module: App, imports: [caching] }, { logger: false });
      const cache = nest.get(CACHE_MANAGER);`,
    shutdown: 'await nest.close()',
    ...CACHE_MANAGER_CALLS,
  },
  {
    heading: 'cacheable',
    ending: '',
    read: 'getOrSet',
    invalidations: ["delete('tea')", "deleteMany(['tea'])", 'clear()'],
  },
];

it.for(CACHES)(
  '$heading falls back to the database, rejects a failed invalidation, recovers and exits',
  async ({ heading, ending, read, invalidations, ...application }, context) => {
    const recipe = readRecipe(heading);
    const code = `${DATABASE}\n${recipe.code}\n${ending}`;
    const { patient, impatient } = await startInstances(context, recipe.packages, { ...application, code });
    const readTea = `cache.${read}('tea', () => database.loadPrice('tea'))`;
    const readLarge = `cache.${read}('large', async () => ${TOO_LARGE}).then((text) => text.length)`;
    expect(await patient.evaluate(`Promise.all([${readLarge}, ${readTea}])`)).toEqual({ value: [2 ** 20, 5] });
    expect(await patient.evaluate("cache.get('tea')")).toEqual({ value: 5 });
    await patient.evaluate("cache.set('row', { get id() { throw new Error('cannot be serialized'); } })");
    await patient.expectLogged(/cannot be serialized/);
    await duringOutage(cluster, async () => {
      expect.soft(await impatient.evaluate(readTea)).toEqual({ value: 5 });
      for (const call of invalidations)
        expect.soft(await impatient.evaluate(`cache.${call}`), call).toEqual(UNAVAILABLE);
      await patient.expectExitAfterSigterm();
    });
    await expect.poll(() => impatient.evaluate(`cache.${invalidations[0]}`)).toEqual({ value: expect.any(Boolean) });
    await impatient.expectExitAfterSigterm();
    await patient.expectLogged(/TOO_LARGE/);
    await impatient.expectLogged(OUTAGE_CODES);
  },
);

/** `/slow` responds only on `releaseSlow()`. In Base64, the body of `/large` exceeds the limit of an item. */
const ORIGIN = `
import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';

let releaseSlow, slow;
let failedCalls = 0;
subscribe('tracing:raftkv:call:asyncEnd', ({ error }) => error && failedCalls++);
const origin = createServer(({ url }, response) => {
  response.setHeader('cache-control', 'public, max-age=3600');
  if (url === '/slow') releaseSlow = () => void response.end('ok');
  else response.end(url === '/large' ? 'x'.repeat(800_000) : 'ok');
});
await once(origin.listen(0, '127.0.0.1'), 'listening');
const lengthOf = (path) =>
  http('http://127.0.0.1:' + origin.address().port + path).then(({ body }) => body.length, (error) => error.name);
const invalidator = ${findIn(CACHING_GUIDE, /which throws: `(.*?)`/)};
`;

it('got logs cache errors, fails no request for them, and exits', async (context) => {
  const { packages, code } = readRecipe('got');
  const shutdown = `await once(origin.close(), 'close'); ${shutdownOf(CACHING_GUIDE)}`;
  const { patient, impatient } = await startInstances(context, packages, { code: code + ORIGIN, shutdown });
  await patient.evaluate("void (slow = lengthOf('/slow'))");
  await expect.poll(() => patient.evaluate('typeof releaseSlow')).toEqual({ value: 'function' });
  expect(await patient.evaluate("lengthOf('/large')")).toEqual({ value: 800_000 });
  // got does not wait for the response to be stored.
  await expect.poll(() => patient.evaluate('failedCalls')).toEqual({ value: 1 });
  expect.soft(await patient.evaluate('releaseSlow(), slow'), 'the unrelated request').toEqual({ value: 2 });
  await expect.poll(() => patient.evaluate("store.list('').then(({ size }) => size)")).toEqual({ value: 1 });
  await patient.evaluate('invalidator.clear()');
  expect(await patient.evaluate("store.list('').then(({ size }) => size)")).toEqual({ value: 0 });
  await duringOutage(cluster, async () => {
    expect(await impatient.evaluate('invalidator.clear()')).toEqual(UNAVAILABLE);
    expect.soft(await impatient.evaluate("Promise.all(['/a', '/b'].map(lengthOf))")).toEqual({ value: [2, 2] });
    await impatient.expectExitAfterSigterm();
  });
  await patient.expectExitAfterSigterm();
  await patient.expectLogged(/TOO_LARGE/);
  await impatient.expectLogged(OUTAGE_CODES);
});

it('unstorage rejects failed calls, recovers and exits', async (context) => {
  const recipe = readRecipe('unstorage and Nitro');
  const { patient, impatient } = await startInstances(context, recipe.packages, recipe);
  expect(await patient.evaluate(`storage.setItem('large', ${TOO_LARGE})`)).toEqual(REFUSED);
  expect(await patient.evaluate('storage.getKeys()')).toEqual({ value: ['pages:home'] });
  await patient.evaluate('storage.watch(() => {})');
  await duringOutage(cluster, async () => {
    for (const call of ["getItem('pages:home')", "setItem('a', 1)", "removeItem('pages:home')", 'clear()'])
      expect(await impatient.evaluate(`storage.${call}`), call).toEqual(UNAVAILABLE);
    await patient.expectExitAfterSigterm();
  });
  await expect.poll(() => impatient.evaluate("storage.removeItem('pages:home')")).toEqual({});
  await impatient.expectExitAfterSigterm();
});

const NITRO_ROUTES = {
  set: "await data.setItem('tea', 5); return 'ok';",
  large: `await data.setItem('large', ${TOO_LARGE}); return 'ok';`,
  get: "return String(await data.getItem('tea'));",
  remove: "await data.removeItem('tea'); return 'ok';",
};

it.for([2, 3] as const)('Nitro %i fails only the requests whose calls fail, and exits', async (major, context) => {
  const packages = nitroPackages(major);
  const folder = await createProject(packages, context.skip);
  expect(installedVersion(folder, parsePackage(packages[0] ?? '').name)).toMatch(new RegExp(`^${major}\\.`));
  const serve = (timeoutMs: number) => startNitro(folder, major, NITRO_ROUTES, clientOptions(context, timeoutMs));
  const patient = await serve(PATIENCE_MS);
  const responses = await Promise.all(['/large', '/set'].map(patient.send));
  expect(responses).toMatchObject([{ status: 500 }, { status: 200 }]);
  expect(await patient.send('/get')).toMatchObject({ text: '5' });
  await patient.expectLogged(/TOO_LARGE/);
  await patient.expectExitAfterSigterm();

  const impatient = await serve(OUTAGE_TIMEOUT_MS);
  await expect.poll(() => impatient.send('/get')).toMatchObject({ text: '5' });
  await duringOutage(cluster, async () => {
    for (const path of ['/get', '/set', '/remove'])
      expect(await impatient.send(path), path).toMatchObject({ status: 500 });
    await impatient.expectLogged(OUTAGE_CODES);
    await impatient.expectExitAfterSigterm();
  });
});

async function startServers(...args: Parameters<typeof startInstances>) {
  const { patient, impatient } = await startInstances(...args);
  const withPort = async (instance: typeof patient) => {
    const { value: port } = await instance.evaluate('server.address().port');
    return { ...instance, send: (path: string, cookie?: string) => send(port, path, cookie) };
  };
  return { patient: await withPort(patient), impatient: await withPort(impatient) };
}

it("Express's rate limiter admits no request in an outage, recovers and exits", async (context) => {
  const { packages, code } = readRecipe('Rate limiting with Express');
  const { patient, impatient } = await startServers(context, packages, { code, shutdown: '' });
  expect(await patient.send('/')).toMatchObject({ status: 200 });
  await duringOutage(cluster, async () => {
    expect(await impatient.send('/')).toMatchObject({ status: 500 });
    await patient.expectExitAfterSigterm();
  });
  await expect.poll(() => impatient.send('/')).toMatchObject({ status: 200 });
  await impatient.expectExitAfterSigterm();
});

const ADA = '{"user":"ada"}';
const SESSION_SERVERS = [
  {
    name: 'Express',
    // These routes change a session without replacing it. express-programs.gate.test.ts runs the guide's own.
    code: `${SESSIONS_SERVER.replace(/^import .*users\.mjs';$/m, '')}
      app.get('/login', (req, res, next) => {
        Object.assign(req.session, { user: req.query.large ? ${TOO_LARGE} : 'ada', logouts: null });
        ${findIn(SESSIONS_SERVER, /(req\.session\.save.*)/)}
      });
      app.get('/logout', (req, res, next) => { ${findIn(SESSIONS_SERVER, /(req\.session\.destroy.*)/)} });`,
    shutdown: '',
  },
  {
    name: 'Fastify',
    shutdown: 'await app.close()',
    code: `${readRecipe('Fastify', SESSIONS_GUIDE).code}
      app.get('/', async ({ session }) => ({ user: session.user }));
      app.get('/login', ({ session, query }, reply) => {
        session.user = query.large ? ${TOO_LARGE} : 'ada';
        reply.redirect('/');
      });
      app.get('/logout', ({ session }) => session.destroy().then(() => ''));
      await app.listen({ host: '127.0.0.1', port: 0 });
      const { server } = app;`,
  },
];

it.for(SESSION_SERVERS)(
  '$name fails a login or logout that it cannot store, keeps other sessions, and exits',
  async ({ name, code, shutdown }, context) => {
    const { packages } = readRecipe(name, SESSIONS_GUIDE);
    const { patient, impatient } = await startServers(context, packages, { code, shutdown });
    const [large, login] = await Promise.all([patient.send('/login?large=1'), patient.send('/login')]);
    expect({ large, login }).toMatchObject({ large: { status: 500 }, login: { status: 302 } });
    const [cookie] = login.cookie.split(';');
    expect(await patient.send('/login?large=1', cookie)).toMatchObject({ status: 500 });
    expect(await patient.send('/', cookie)).toMatchObject({ text: ADA });
    await duringOutage(cluster, async () => {
      expect(await impatient.send('/login')).toMatchObject({ status: 500 });
      for (const path of ['/', '/logout']) expect(await impatient.send(path, cookie)).toMatchObject({ status: 500 });
      expect(await impatient.evaluate("sessions.destroy('id')")).toEqual(UNAVAILABLE);
      await patient.expectExitAfterSigterm();
    });
    await expect.poll(() => impatient.send('/', cookie)).toMatchObject({ text: ADA });
    await impatient.expectExitAfterSigterm();
  },
);

it('Fastify saves the login of a user whose id is a bigint', async (context) => {
  const { packages, code } = readRecipe('Fastify', SESSIONS_GUIDE);
  const routes = `app.get('/', async ({ session }) => String(session.user));
    app.get('/login', async (request) => {
      const id = 1234567890123456789n;
      await ${findIn(SESSIONS_GUIDE, /To log in, await `(.*?)`/)};
      ${findIn(SESSIONS_GUIDE, /`(request\.session\.user = .*?)`/)};
      return '';
    });
    await app.listen({ host: '127.0.0.1', port: 0 });
    const { server } = app;`;
  const { patient } = await startServers(context, packages, { code: code + routes, shutdown: 'await app.close()' });
  const [cookie] = (await patient.send('/login')).cookie.split(';');
  expect(await patient.send('/', cookie)).toMatchObject({ text: '1234567890123456789' });
});

it('the recipes without a framework report an outage or fall back, and exit', async (context) => {
  const code = `import { randomUUID } from 'node:crypto';
    import { keyPart, parseJson, stringifyJson } from 'raftkv';
    ${[...SHOWN_FUNCTIONS.values()].join('\n')}
    let prices, staleError;`;
  const { patient, impatient } = await startInstances(context, [], { code });
  expect(await patient.evaluate(`createSession(store, ${TOO_LARGE})`)).toEqual(REFUSED);
  await patient.evaluate("store.set('price:tea', '5')");
  for (const instance of [patient, impatient])
    await expect
      .poll(() => instance.evaluate("store.follow('price:').then((cache) => void (prices = cache))"))
      .toEqual({});
  await duringOutage(cluster, async () => {
    for (const call of [
      "isAllowed(store, 'ada', { requests: 1, seconds: 60 })",
      "createSession(store, 'ada')",
      "readSession(store, 'ada:token')",
      "logOutEverywhere(store, 'ada')",
      'prices.current()',
      "changeCached(store, 'row', () => {}, (error) => (staleError = error)).then(() => Promise.reject(staleError))",
    ])
      expect(await impatient.evaluate(call), call).toEqual(UNAVAILABLE);
    expect(await impatient.evaluate("prices.items.get('price:tea').value.toString()")).toEqual({ value: '5' });
    expect(await impatient.evaluate("readCached(store, 'row', () => 'loaded')")).toEqual({ value: 'loaded' });
    await impatient.expectLogged(OUTAGE_CODES);
    await patient.expectExitAfterSigterm();
  });
  await impatient.expectExitAfterSigterm();
});

it.for(['Keyv', 'cache-manager', 'NestJS', 'cacheable', 'got', 'Fastify'])(
  'the recipe for %s compiles under strict TypeScript',
  async (heading, { skip }) => {
    const { packages, code } = readRecipe(heading, heading === 'Fastify' ? SESSIONS_GUIDE : CACHING_GUIDE);
    const folder = await createProject(packages, skip);
    writeBlock(folder, 'recipe', code);
    expect(compileStrictly(folder)).toBe('');
  },
);
