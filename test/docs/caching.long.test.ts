import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, type TestContext } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { createProject, nitroPackages, PATIENCE_MS, readRecipe, startNitro } from './recipe-project.ts';

/**
 * Runs the recipes of docs/guides/caching-and-rate-limiting.md for the libraries that wrap Keyv. Each runs in an empty
 * project with the guide's own install command, because that command decides which Keyv the library gets.
 */

/** Expires only if something hangs, however busy the machine is. */
const TEST_MS_MAX = 600_000;
const PRICE = { value: 5, currency: 'EUR' };

let cluster: Cluster;

showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
  await untilHighestLevel(cluster);
}, TEST_MS_MAX);
afterAll(() => cluster?.stop());

/**
 * Runs `application`, which exports `result`. It can import the recipe as `recipe.js`, and a copy with another
 * namespace as `other.js`. Both end with `ending`.
 */
async function run(
  heading: string,
  ending: string,
  application: string,
  skip: TestContext['skip'],
  otherNamespace = 'other',
): Promise<unknown> {
  const { packages, code } = readRecipe(heading);
  const folder = await createProject(packages, skip);
  const options = { nodes: cluster.addresses, timeoutMs: PATIENCE_MS, keyPrefix: `${heading}:` };
  const recipe = `import { database, store } from './shared.js';\n${code}\n${ending}`;
  const files = {
    'shared.js': `import { connect } from 'raftkv';
      export const store = connect(${JSON.stringify(options)});
      export const database = { loads: 0, loadPrice: async () => (database.loads++, ${JSON.stringify(PRICE)}) };`,
    'recipe.js': recipe,
    'other.js': recipe.replace(/namespace: '\w+'/, `namespace: '${otherNamespace}'`),
    'application.js': `import { database, store } from './shared.js';\n${application}`,
    'main.js': `import { result } from './application.js';
      import { store } from './shared.js';
      const items = [...(await store.list('keyv:')).values()];
      console.log(JSON.stringify({ ...result, allExpire: items.length > 0 && items.every((item) => item.ttlSeconds > 0) }));
      await store.close();`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const { stdout } = await promisify(execFile)(process.execPath, ['main.js'], { cwd: folder });
  return JSON.parse(stdout);
}

const load = "() => database.loadPrice('tea')";
const EXPORT_CACHE_MANAGER = `export { cache }; export const readPrice = () => cache.wrap('coffee', ${load});`;

const CLEAR_KEYV = `
import { keyv } from './recipe.js';
import { keyv as other } from './other.js';

for (const each of [keyv, other]) await each.set('2001:db8::1', 'kept', 3_600_000);
await keyv.clear();
const [own, ofOther] = await Promise.all([keyv, other].map((each) => each.has('2001:db8::1')));
export const result = { own, ofOther };
`;

it('Keyv 6 clears exactly its own items, also if keys and namespaces contain ::', async ({ skip }) => {
  const result = await run('Keyv', 'export { keyv };', CLEAR_KEYV, skip, 'users::carts');
  expect(result).toEqual({ own: false, ofOther: true, allExpire: true });
});

const CACHES = [
  { heading: 'cache-manager', ending: EXPORT_CACHE_MANAGER },
  {
    heading: 'NestJS',
    ending: `import { CACHE_MANAGER } from '@nestjs/cache-manager';
      import { NestFactory } from '@nestjs/core';
      const root = { module: class App {}, imports: [caching] };
      const cache = (await NestFactory.createApplicationContext(root, { logger: ['error'] })).get(CACHE_MANAGER);
      ${EXPORT_CACHE_MANAGER}`,
  },
  { heading: 'cacheable', ending: `export { cache }; export const readPrice = cache.wrap(${load});` },
];

const USE_CACHES = `
import { cache, readPrice } from './recipe.js';
import { cache as other } from './other.js';

database.loads = 0;
await readPrice();
const cached = await readPrice();
await cache.set('private', 'mine');
const readByOther = (await other.get('private')) ?? null;
await other.clear();
export const result = { loads: database.loads, cached, readByOther, afterOtherClear: await cache.get('private') };
`;

it.for(CACHES)(
  '$heading loads once, returns whole values, keeps namespaces apart and sets TTLs',
  { timeout: TEST_MS_MAX },
  async ({ heading, ending }, { skip }) => {
    expect(await run(heading, ending, USE_CACHES, skip)).toEqual({
      loads: 1,
      cached: PRICE,
      readByOther: null,
      afterOtherClear: 'mine',
      allExpire: true,
    });
  },
);

const USE_GOT = `
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout } from 'node:timers/promises';
import { http } from './recipe.js';
import { http as other } from './other.js';

const server = createServer(async (_, response) => {
  response.setHeader('cache-control', 'public, max-age=3600').end(JSON.stringify(await database.loadPrice()));
});
await once(server.listen(0, '127.0.0.1'), 'listening');
const url = 'http://127.0.0.1:' + server.address().port;
await http(url);
// got does not wait for the response to be stored.
const deadline = performance.now() + ${PATIENCE_MS};
while ((await store.list('keyv:')).size === 0 && performance.now() < deadline) await setTimeout(10);
const cached = await http(url).json();
export const result = { loads: database.loads, cached, isReadByOther: (await other(url)).isFromCache };
server.close();
`;

it('got requests once, keeps namespaces apart and sets TTLs', { timeout: TEST_MS_MAX }, async ({ skip }) => {
  expect(await run('got', 'export { http };', USE_GOT, skip)).toEqual({
    loads: 1,
    cached: PRICE,
    isReadByOther: false,
    allExpire: true,
  });
});

it.for([2, 3] as const)(
  "a built Nitro %i server stores its data with the guide's configuration",
  { timeout: TEST_MS_MAX },
  async (major, { skip }) => {
    const folder = await createProject(nitroPackages(major), skip);
    const routes = { index: `await data.setItem('tea', ${JSON.stringify(PRICE)}); return data.getItem('tea');` };
    await cluster.command('cli', 'delete', 'data:tea');
    const server = await startNitro(folder, major, routes, { nodes: cluster.addresses, timeoutMs: PATIENCE_MS });
    expect(JSON.parse((await server.send('/')).text)).toEqual(PRICE);
    expect((await cluster.command('cli', 'keys', 'data:')).stdout).toBe('data:tea\n');
  },
);
