/** A user's project that consists of the files of docs/guides/frameworks.md, and of applications that import them. */
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

const root = resolve(import.meta.dirname, '../..');

export const INSTALL_ARGUMENTS = [
  // All required peers are listed. Resolving the optional ones would download much more metadata.
  '--legacy-peer-deps',
  '@fastify/rate-limit@11.3.0',
  '@hono/node-server@1.19.20',
  '@nestjs/common@12.7.2',
  '@nestjs/core@12.7.0',
  '@nestjs/platform-express@12.6.3',
  '@nestjs/throttler@6.8.0',
  '@opentelemetry/api@1.9.1',
  '@opentelemetry/sdk-trace-node@2.12.2',
  '@types/node@20.19.43',
  '@types/react@19.3.4',
  'better-auth@1.7.30',
  'fastify@5.12.10',
  'hono@4.13.28',
  'hono-rate-limiter@0.5.4',
  'next@16.5.3',
  'react@19.3.1',
  'react-dom@19.3.1',
  'reflect-metadata@0.2.2',
  'rxjs@7.8.2',
];

/** Serves each framework on its own port, and prints the ports. On SIGTERM, it stops them and runs `shutdown`. */
const serversWith = (shutdown: string) => `
import { once } from 'node:events';
import type { AddressInfo, Server } from 'node:net';
import rateLimit from '@fastify/rate-limit';
import { serve } from '@hono/node-server';
import { Controller, Get, Module, UseGuards } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Throttle, ThrottlerGuard } from '@nestjs/throttler';
import { betterAuth } from 'better-auth';
import { memoryAdapter } from 'better-auth/adapters/memory';
import Fastify from 'fastify';
import { Hono } from 'hono';
import { secondaryStorage } from './auth.js';
import { limitOptions } from './fastify.js';
import { limiter } from './hono.js';
import { throttler } from './nest.js';
import { store } from './store.js';

const host = '127.0.0.1';
const portOf = (server: Server) => (server.address() as AddressInfo).port;
const servers: Server[] = [];
async function listen(fetch: (request: Request) => unknown) {
  const server = serve({ fetch, hostname: host, port: 0 });
  servers.push(server);
  await once(server, 'listening');
  return portOf(server);
}

const hono = new Hono().use(limiter).get('/ok', (context) => context.text('ok'));

@Controller()
@UseGuards(ThrottlerGuard)
class Routes {
  @Get('ok') ok() {}
  @Get('counted') @Throttle({ default: { blockDuration: 0 } }) counted() {}
  @Get('short') @Throttle({ default: { ttl: 500 } }) short() {}
  @Get('block') @Throttle({ default: { limit: 1, blockDuration: 86_400_000 } }) block() {}
  @Get('no-block') @Throttle({ default: { limit: 1, blockDuration: 0 } }) noBlock() {}
}
@Module({ imports: [throttler], controllers: [Routes] })
class App {}
const nest = await NestFactory.create(App, { logger: ['error'] });

const fastify = Fastify();
await fastify.register(rateLimit, limitOptions);
fastify.get('/ok', async () => 'ok');
for (const path of ['/a', '/b']) fastify.get(path, { config: { rateLimit: { max: 1 } } }, async () => 'ok');
for (const version of ['1.0.0', '2.0.0'])
  fastify.get('/versioned', { constraints: { version }, config: { rateLimit: { max: 1 } } }, async () => 'ok');
fastify.get('/short', { config: { rateLimit: { timeWindow: 500 } } }, async () => 'ok');
const limitedBy = (max: number | (() => number), timeWindow: number) => ({
  config: { rateLimit: false as const },
  preHandler: fastify.rateLimit({ max, timeWindow }),
});
fastify.get('/login', limitedBy(2, 3_600_000), async () => 'ok');
fastify.get('/other-window', limitedBy(2, 1_800_000), async () => 'ok');
fastify.get('/other-max', limitedBy(100, 3_600_000), async () => 'ok');
fastify.get('/computed-max', limitedBy(() => 100, 3_600_000), async () => 'ok');
await fastify.listen({ host, port: 0 });

const scoped = Fastify();
for (const [path, max] of [['/search', 100], ['/login', 2]] as const)
  await scoped.register(async (scope) => {
    await scope.register(rateLimit, { ...limitOptions, max });
    scope.get(path, async () => 'ok');
  });
await scoped.listen({ host, port: 0 });

const auth = betterAuth({
  baseURL: 'http://127.0.0.1',
  secret: 'a secret that only the tests use, 0123456789',
  database: memoryAdapter({ user: [], account: [], session: [], verification: [] }),
  emailAndPassword: { enabled: true, sendResetPassword: ({ token }) => store.set('mailed-token', token) },
  rateLimit: { enabled: true, window: 3600, max: 10 },
  telemetry: { enabled: false },
  secondaryStorage,
});

process.once('SIGTERM', async () => {
  for (const server of servers) server.close();
  await Promise.all([nest.close(), fastify.close(), scoped.close()]);
  ${shutdown};
});

// Opens the client's session, so that the next log entries are hits. It retries, because TIMEOUT_MS can be short.
while ((await store.delete('nothing').catch(() => null)) === null);
console.log('ports', JSON.stringify({
  Hono: await listen(hono.fetch),
  NestJS: portOf(await nest.listen(0, host)),
  Fastify: portOf(fastify.server),
  'Fastify with scopes': portOf(scoped.server),
  'Better Auth': await listen(auth.handler),
  'Better Auth without limits': await listen(betterAuth({ ...auth.options, rateLimit: { enabled: false } }).handler),
}));
`;

const TRACED_REQUESTS = `
import { trace } from '@opentelemetry/api';
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';
import { tryLock } from 'raftkv';
import { store } from './store.js';
import './tracing.js';

await store.set('secret-key', 'text');
await tryLock(store, 'secret-key-lock', { ttlSeconds: 3600 });
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const request = (name: string, call: () => Promise<unknown>) =>
  trace.getTracer('app').startActiveSpan(name, (span) => call().finally(() => span.end()));
await Promise.allSettled([
  request('reader', () => store.get('secret-key')),
  request('writer', () => store.incr('secret-key')),
  request('locker', () => tryLock(store, 'secret-key-lock', { ttlSeconds: 3600 })),
]);
await store.close();
const spans = exporter.getFinishedSpans();
console.log(JSON.stringify(spans.map(({ name, status, attributes, parentSpanContext }) => {
  const parent = spans.find((span) => span.spanContext().spanId === parentSpanContext?.spanId)?.name;
  return { name, parent, ...status, ...attributes };
})));
`;

const TRACED_FAILURES = `
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';
import { store } from './store.js';
import './tracing.js';

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
await store.set('secret-key', 'x'.repeat(Number(process.argv[2]))).catch(() => {});
await Promise.allSettled([store.get('secret-key'), store.close()]);
console.log(JSON.stringify(exporter.getFinishedSpans().map(({ name, status, attributes }) => ({ name, ...status, ...attributes }))));
`;

/** A Next.js route whose module runs for leader, and stores `version` when it is elected. */
export const schedulerRoute = (version: string) => `
import { once } from 'node:events';
import { lead } from 'raftkv';
import { abortPrevious } from '../../reload';
import { store } from '../../store';

void lead(store, 'scheduler', { ttlSeconds: 10, signal: abortPrevious('scheduler') }, async ({ signal }) => {
  await Promise.all([once(signal, 'abort'), store.set('running', '${version}')]);
});
export const GET = () => new Response('${version}');
`;

const FILES = {
  'package.json': '{ "type": "module" }',
  'traced-requests.ts': TRACED_REQUESTS,
  'last-second.ts': `import { secondaryStorage } from './auth.js';
    import { store } from './store.js';
    for (const ttl of [0, -1, 0.5, undefined]) await secondaryStorage.set(String(ttl), 'session', ttl);
    await store.close();`,
  'traced-failures.ts': TRACED_FAILURES,
  'jobs-user.ts': `import { enqueue } from './jobs.js';
    import { store } from './store.js';
    await store.transact(async (transaction) => enqueue(transaction, 'mail', { order: 7 }));`,
  'app/layout.jsx': 'export default ({ children }) => <html><body>{children}</body></html>;',
  // `agentUpgrade` would look for new versions on the internet. Everything else that is turned off only takes time.
  'next.config.js': `export default {
    serverExternalPackages: ['raftkv'],
    typescript: { ignoreBuildErrors: true },
    experimental: {
      agentUpgrade: false,
      cpus: 1,
      turbopackMinify: false,
      turbopackSourceMaps: false,
      turbopackFileSystemCacheForBuild: false,
      turbopackFileSystemCacheForDev: false,
    },
  };`,
  'strict.json': JSON.stringify({
    compilerOptions: {
      strict: true,
      noUncheckedIndexedAccess: true,
      skipLibCheck: true,
      allowJs: true,
      experimentalDecorators: true,
      target: 'es2022',
      module: 'preserve',
      jsx: 'react-jsx',
      types: ['node'],
      outDir: 'compiled',
    },
    include: ['*.ts', 'app/page.tsx'],
  }),
};

export function writeFile(folder: string, name: string, text: string): void {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), text);
}

/**
 * Changes only the guide's addresses, and its windows and timeout, which must not end on a slow machine. The variable
 * `TIMEOUT_MS` shortens the timeout for an outage.
 */
export function writeProject(folder: string, addresses: readonly string[], shutdown: string): void {
  const guide = readFileSync(join(root, 'docs/guides/frameworks.md'), 'utf8')
    .replaceAll('60_000', '3_600_000')
    .replace(
      /'raftkv:\/\/.*?'/,
      `'raftkv://${addresses.join()}', { timeoutMs: Number(process.env['TIMEOUT_MS'] ?? 120_000) }`,
    );
  for (const [, name = '', code = ''] of guide.matchAll(/^```tsx?\n\/\/ (.*)\n([\s\S]*?)^```$/gm))
    writeFile(folder, name, code);
  for (const [name, text] of Object.entries(FILES)) writeFile(folder, name, text);
  writeFile(folder, 'servers.ts', serversWith(shutdown));
  cpSync(join(root, 'examples/jobs.js'), join(folder, 'jobs.js'));
  // Through a symlink, the declarations would find this repository's dev dependencies.
  for (const name of ['package.json', 'dist'])
    cpSync(join(root, name), join(folder, 'node_modules/raftkv', name), { recursive: true });
  symlinkSync(join(root, 'node_modules/typescript'), join(folder, 'node_modules/typescript'));
}
