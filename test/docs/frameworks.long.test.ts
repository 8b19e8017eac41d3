import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connect, type RaftkvClient } from '../../src/client/main.ts';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { installPackages } from '../support/install-packages.ts';
import { INSTALL_ARGUMENTS, schedulerRoute, writeFile, writeProject } from './framework-project.ts';
import { duringOutage, OUTAGE_TIMEOUT_MS, readGuide, shutdownOf } from './recipe-project.ts';

/** Compiles the code of docs/guides/frameworks.md, and runs it with the real frameworks and the built package. */

const NEXT = 'node_modules/next/dist/bin/next';
/** These expire only if something hangs, however busy the machine is. */
const PATIENCE = { timeout: 120_000, interval: 50 };
const SETUP_MS_MAX = 600_000;

let folder: string;
let isInstalled = false;
let cluster: Cluster;
let store: RaftkvClient;
let compilerOutput: string;
/** For each of the two application processes, the port of each framework. */
let ports: Record<string, number>[];
const stops: (() => Promise<unknown>)[] = [];

showLogOfFailure(() => cluster);
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  isInstalled = await installPackages(folder, INSTALL_ARGUMENTS);
  if (!isInstalled) return;
  cluster = await startCluster();
  await untilHighestLevel(cluster);
  store = connect({ nodes: cluster.addresses, timeoutMs: PATIENCE.timeout });
  writeProject(folder, cluster.addresses, shutdownOf(readGuide('frameworks')));
  compilerOutput = (await start('node_modules/typescript/bin/tsc', '-p', 'strict.json').exited).output;
  ports = await Promise.all(
    [0, 1].map(() =>
      start('compiled/servers.js')
        .find(/ports (.*)\n/)
        .then(JSON.parse),
    ),
  );
}, SETUP_MS_MAX);
afterAll(async () => {
  await Promise.all(stops.map((stop) => stop()));
  await store?.close();
  await cluster?.stop();
  rmSync(folder, { recursive: true, force: true });
});
beforeEach(async ({ skip }) => {
  skip(!isInstalled, 'npm cannot install the frameworks here');
  await store.deleteAll('', { allowEmptyPrefix: true });
});

const start = (...args: string[]) => startWith({}, args);
const startImpatient = (...args: string[]) => startWith({ TIMEOUT_MS: `${OUTAGE_TIMEOUT_MS}` }, args);

/** Runs Node.js in its own process group, so that `stop` also ends the workers of Next.js. */
function startWith(variables: NodeJS.ProcessEnv, args: string[]) {
  const env = { PATH: process.env['PATH'], HOME: folder, TMPDIR: folder, NO_COLOR: '1', NEXT_TELEMETRY_DISABLED: '1' };
  const child = spawn(process.execPath, args, { cwd: folder, env: { ...env, ...variables }, detached: true });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      output += text;
    });
  const exited = once(child, 'close').then(([code]) => ({ code, output }));
  const stop = async () => {
    if (child.pid && child.exitCode === null && child.signalCode === null) process.kill(-child.pid, 'SIGKILL');
    await exited;
  };
  stops.push(stop);
  const find = async (pattern: RegExp) => {
    await vi.waitUntil(() => pattern.test(output) || child.exitCode !== null, PATIENCE);
    return pattern.exec(output)?.[1] ?? expect.fail(output);
  };
  const terminate = async () => {
    child.kill('SIGTERM');
    await vi.waitUntil(() => child.exitCode !== null || child.signalCode !== null, PATIENCE);
    return child.signalCode ?? child.exitCode;
  };
  return { exited, stop, terminate, find, output: () => output };
}

/** Uses a new connection, because the server may be closing an idle one. */
async function send(port: unknown, path: string, options: { cookie?: string; json?: object; version?: string } = {}) {
  const { cookie = '', json, version } = options;
  const response = await fetch(`http://127.0.0.1:${port}${path}`, {
    headers: {
      connection: 'close',
      origin: 'http://127.0.0.1',
      'content-type': 'application/json',
      cookie,
      ...(version && { 'accept-version': version }),
    },
    redirect: 'manual',
    ...(json && { method: 'POST', body: JSON.stringify(json) }),
  });
  return { status: response.status, headers: response.headers, text: await response.text() };
}

/** Consecutive values of `i` alternate between the processes. */
const portOf = (framework: string, i = 0) => ports[i % 2]?.[framework];

/** Kills the leader when it has logged writes of `work`, but cannot have acknowledged any. */
async function killLeaderDuring<Result>(work: () => Promise<Result>): Promise<Result> {
  const leader = await cluster.leader();
  const followers = cluster.running().filter((id) => id !== leader);
  const before = await cluster.status(leader);
  for (const id of followers) cluster.pause(id);
  const result = work();
  await vi.waitUntil(async () => {
    const status = await cluster.status(leader);
    // The leader steps down if no request reaches it in time.
    return status?.role !== 'leader' || status.lastLogIndex !== before?.lastLogIndex;
  }, PATIENCE);
  await cluster.kill(leader);
  for (const id of followers) cluster.resume(id);
  await cluster.start(leader);
  await cluster.serving(leader);
  return result;
}

it('compiles under strict TypeScript', () => expect(compilerOutput).toBe(''));

const LIMITED_ROUTES = [
  ['Hono', '/ok'],
  // A block would replace the count.
  ['NestJS', '/counted'],
  ['Fastify', '/ok'],
  ['Better Auth', '/api/auth/ok'],
] as const;

async function startImpatientServers() {
  const servers = startImpatient('compiled/servers.js');
  onTestFinished(servers.stop);
  const own: Record<string, number> = JSON.parse(await servers.find(/ports (.*)\n/));
  return { ...servers, ports: own };
}

it.each(LIMITED_ROUTES)(
  '%s admits 10 of 100 concurrent requests across two processes and a leader kill',
  async (framework, path) => {
    const responses = await killLeaderDuring(() =>
      Promise.all(Array.from({ length: 100 }, (_, i) => send(portOf(framework, i), path))),
    );
    expect(responses.map(({ status }) => status).sort()).toEqual([...Array(10).fill(200), ...Array(90).fill(429)]);
    const items = [...(await store.list('')).values()];
    expect(items).toMatchObject([{ value: Buffer.from('100'), ttlSeconds: expect.any(Number) }]);
    for (const { headers } of responses.filter(({ status }) => status === 429))
      expect(Number(headers.get('retry-after') ?? headers.get('x-retry-after'))).toBeCloseTo(3600, -3);
  },
);

it('NestJS admits 10 of 100 concurrent requests that start a block during a leader kill', async () => {
  const responses = await killLeaderDuring(() =>
    Promise.all(Array.from({ length: 100 }, (_, i) => send(portOf('NestJS', i), '/ok'))),
  );
  expect(responses.map(({ status }) => status).sort()).toEqual([...Array(10).fill(200), ...Array(90).fill(429)]);
  expect([...(await store.list('')).values()]).toMatchObject([{ ttlSeconds: expect.closeTo(3600, -3) }]);
});

it.each(['NestJS', 'Fastify'])('%s accepts a window below one second', async (framework) => {
  expect((await send(portOf(framework), '/short')).status).toBe(200);
  await expect.poll(async () => (await store.list('')).size, PATIENCE).toBe(0);
});

it.each([
  ['for blockDuration', '/block', 86_400],
  ['until the window ends if blockDuration is 0', '/no-block', 3600],
])('NestJS blocks a visitor %s', async (_, path, seconds) => {
  expect((await send(portOf('NestJS'), path)).status).toBe(200);
  for (const i of [0, 1]) {
    const { headers } = await send(portOf('NestJS', i), path);
    expect(Number(headers.get('retry-after'))).toBeCloseTo(seconds, -3);
  }
});

it('Fastify counts routes with their own limits separately', async () => {
  const statuses = [];
  for (const path of ['/ok', '/a', '/b', '/a']) statuses.push((await send(portOf('Fastify'), path)).status);
  expect(statuses).toEqual([200, 200, 200, 429]);
});

it('Fastify counts routes that differ only in their constraints separately', async () => {
  const statuses = [];
  for (const version of ['1.0.0', '2.0.0', '1.0.0'])
    statuses.push((await send(portOf('Fastify'), '/versioned', { version })).status);
  expect(statuses).toEqual([200, 200, 429]);
});

it.each([
  ['Fastify', '/other-window'],
  ['Fastify', '/other-max'],
  ['Fastify', '/computed-max'],
  ['Fastify with scopes', '/search'],
])('%s keeps the limiters of /login and %s apart', async (framework, other) => {
  const statuses = [];
  for (const [i, path] of [other, other, '/login', '/login', '/login'].entries())
    statuses.push((await send(portOf(framework, i), path)).status);
  expect(statuses).toEqual([200, 200, 200, 200, 429]);
});

describe('Better Auth', () => {
  const call = (i: number, path: string, options = {}) => send(portOf('Better Auth', i), `/api/auth/${path}`, options);
  const signUp = (email: string) => call(0, 'sign-up/email', { json: { name: 'Ada', email, password: 'password' } });

  it('shares a login and a logout between processes, in keys that expire', async () => {
    const cookie = (await signUp('ada@example.org')).headers.get('set-cookie')?.split(';')[0];
    expect((await call(1, 'get-session', { cookie })).text).toContain('ada@example.org');
    expect([...(await store.list('')).values()].map(({ ttlSeconds }) => ttlSeconds)).not.toContain(null);
    await call(1, 'sign-out', { cookie, json: {} });
    expect((await call(0, 'get-session', { cookie })).text).toBe('null');
  });

  it('fails a sign-up whose session is too large, and no other', async () => {
    const json = { name: 'x'.repeat(2 ** 20), email: 'large@example.org', password: 'password' };
    const responses = await Promise.all([call(0, 'sign-up/email', { json }), signUp('small@example.org')]);
    expect(responses.map(({ status }) => status)).toEqual([500, 200]);
  });

  it('reports an outage from revokeSession, but not from signOut', async () => {
    const { headers, text } = await signUp('alan@example.org');
    const cookie = headers.get('set-cookie')?.split(';')[0] ?? '';
    // The rate limiter would fail these requests first.
    const port = (await startImpatientServers()).ports['Better Auth without limits'];
    const revocation = { cookie, json: { token: JSON.parse(text).token } };
    await duringOutage(cluster, async () => {
      expect((await send(port, '/api/auth/revoke-session', revocation)).status).toBeGreaterThanOrEqual(400);
      expect((await send(port, '/api/auth/sign-out', { cookie, json: {} })).status).toBe(200);
    });
    expect((await call(0, 'get-session', { cookie })).text).toContain('alan@example.org');
    expect((await call(0, 'revoke-session', revocation)).status).toBe(200);
    expect((await call(0, 'get-session', { cookie })).text).toBe('null');
    expect((await call(0, 'sign-out', { cookie, json: {} })).status).toBe(200);
  });

  it('stores a session in its last second, and lets it expire', async () => {
    expect(await start('compiled/last-second.js').exited).toEqual({ code: 0, output: '' });
    await expect.poll(async () => [...(await store.list('')).keys()], PATIENCE).toEqual(['auth:undefined']);
  });

  it('accepts a one-time token once', async () => {
    await signUp('grace@example.org');
    await call(0, 'request-password-reset', { json: { email: 'grace@example.org' } });
    const json = { token: await vi.waitUntil(() => store.get('mailed-token'), PATIENCE), newPassword: 'new password' };
    const responses = await Promise.all([1, 2, 3].map(() => call(0, 'reset-password', { json })));
    expect(responses.map(({ status }) => status).sort()).toEqual([200, 400, 400]);
  });

  it('reports a token that is too long for a key as invalid', async () => {
    const { headers } = await call(0, `reset-password/${'x'.repeat(260)}?callbackURL=/`);
    expect(headers.get('location')).toContain('INVALID_TOKEN');
  });
});

it("OpenTelemetry gets a span for each call, under its request's span and without the key", async () => {
  const { output } = await start('compiled/traced-requests.js').exited;
  expect(output).not.toContain('secret-key');
  const node = expect.toBeOneOf([...cluster.addresses]);
  for (const span of [
    { name: 'get', parent: 'reader', code: 0, node, attempts: expect.any(Number), contended: false },
    { name: 'incr', parent: 'writer', code: 2, message: expect.stringContaining('REQUEST_REFUSED') },
    { name: 'incr', 'db.system.name': 'raftkv', 'db.operation.name': 'incr', 'error.type': 'REQUEST_REFUSED' },
    { name: 'tryLock', parent: 'locker', contended: true },
  ])
    expect(JSON.parse(output)).toContainEqual(expect.objectContaining(span));
});

it('OpenTelemetry gets an error span for a large value, an outage and a shutdown, without the key', async () => {
  const expectSpans = async ({ exited }: ReturnType<typeof start>, failure: object) => {
    const { output } = await exited;
    expect(output).not.toContain('secret-key');
    expect(JSON.parse(output)).toMatchObject([
      { name: 'set', code: 2, ...failure },
      { name: 'get', code: 2, reason: 'CLOSED' },
    ]);
  };
  await expectSpans(start('compiled/traced-failures.js', `${2 ** 20}`), { reason: 'TOO_LARGE' });
  const outage = { 'error.type': expect.toBeOneOf(['NOT_DONE', 'OUTCOME_UNKNOWN']) };
  await duringOutage(cluster, () => expectSpans(startImpatient('compiled/traced-failures.js', '1'), outage));
});

// A write that times out can take effect later, so this comes after the tests that check all keys.
it('no rate limiter admits a request in an outage, and the servers recover and exit', async () => {
  const [first, second] = await Promise.all([startImpatientServers(), startImpatientServers()]);
  await duringOutage(cluster, async () => {
    for (const [framework, path] of LIMITED_ROUTES)
      for (const { ports } of [first, second]) expect((await send(ports[framework], path)).status, framework).toBe(500);
    expect(await first.terminate()).toBe(0);
  });
  for (const [framework, path] of LIMITED_ROUTES) {
    // Attempts that time out can still be counted.
    const status = async () => (await send(second.ports[framework], path)).status;
    await expect.poll(status, PATIENCE).toBeOneOf([200, 429]);
  }
  expect(await second.terminate()).toBe(0);
});

describe('Next.js', () => {
  async function serve(command: 'start' | 'dev', run = start) {
    const server = run(NEXT, command, '--hostname', '127.0.0.1', '--port', '0');
    onTestFinished(server.stop);
    const port = await server.find(/127\.0\.0\.1:(\d+)\s/);
    const shows = (path: string, text: string) =>
      expect.poll(async () => (await send(port, path)).text, PATIENCE).toContain(text);
    return { ...server, port, shows };
  }

  it('shows changes of a flag in a production build', async () => {
    await store.set('flag:banner', 'built');
    const { code, output } = await start(NEXT, 'build').exited;
    expect(code, output).toBe(0);
    const { shows } = await serve('start');
    for (const banner of ['sale', 'sold out']) {
      await store.set('flag:banner', banner);
      await shows('/', `<p>${banner}</p>`);
    }
  });

  it('fails a page in an outage only until it has loaded the flags, and exits', async () => {
    await store.set('flag:banner', 'sale');
    const { code, output } = await start(NEXT, 'build').exited;
    expect(code, output).toBe(0);
    const { port, shows, terminate } = await serve('start', startImpatient);
    await duringOutage(cluster, async () => expect((await send(port, '/')).status).toBe(500));
    await shows('/', '<p>sale</p>');
    await duringOutage(cluster, async () => {
      expect((await send(port, '/')).text).toContain('<p>sale</p>');
      expect(await terminate()).toBe(128 + constants.signals.SIGTERM);
    });
  });

  it('keeps one client and one subscription through hot reloads, and leads with the new code', async () => {
    const page = readFileSync(join(folder, 'app/page.tsx'), 'utf8');
    // Reports the `follow` calls of all clients.
    appendFileSync(
      join(folder, 'store.ts'),
      `import { subscribe } from 'node:diagnostics_channel';
      if (!globalThis.clients)
        subscribe('tracing:raftkv:call:start', ({ key }) => key === 'flag:' && globalThis.follows++);
      globalThis.follows ??= 0;
      (globalThis.clients ??= new Set()).add(store);`,
    );
    writeFile(folder, 'app/scheduler/route.js', schedulerRoute('v0'));
    const { shows } = await serve('dev');
    for (const version of ['v1', 'v2', 'v3']) {
      appendFileSync(join(folder, 'store.ts'), `globalThis.version = '${version}';`);
      const state = `['${version}', globalThis.version, globalThis.clients.size, globalThis.follows].join()`;
      writeFile(folder, 'app/page.tsx', page.replace('<p>', `<p title={${state}}>`));
      writeFile(folder, 'app/scheduler/route.js', schedulerRoute(version));
      await shows('/', `title="${version},${version},1,1"`);
      await shows('/scheduler', version);
      await expect.poll(() => store.get('running'), PATIENCE).toBe(version);
    }
  });
});
