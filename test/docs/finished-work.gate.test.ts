/** No cleanup in the library or the guides replaces the outcome of finished work. Uses the built library. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { createDeferred } from '../../src/base/abort.ts';
import type * as library from '../../src/library/main.ts';
import { newStore } from '../client/support.ts';
import { startCluster } from '../support/cluster.ts';
import { recipes } from './trials/shown.ts';

const urlOf = (path: string) => new URL(`../../${path}`, import.meta.url);
const LIBRARY = urlOf('dist/library.js').href;
const { connect, hold, lead, lock, tryLock }: typeof library = await import(LIBRARY);
const TTL = { ttlSeconds: 600 };

async function importWithSlot() {
  const page = readFileSync(urlOf('docs/guides/coming-from-redis.md'), 'utf8');
  const code = [...page.matchAll(/^```js\n([\s\S]*?)^```$/gm)].map(([, block]) => block).join('\n');
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-recipes-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'recipes.mjs');
  writeFileSync(file, `${code.replaceAll("'raftkv'", JSON.stringify(LIBRARY))}\nexport { withSlot };`);
  return (await import(file)).withSlot;
}

function captureLoggedErrors() {
  const logged = vi.spyOn(console, 'error').mockImplementation(() => {});
  onTestFinished(() => logged.mockRestore());
  return logged;
}

it('work keeps its result or its error if all nodes stop just before the cleanup', async () => {
  const cluster = await startCluster({ inProcess: true });
  onTestFinished(() => cluster.stop());
  const store = connect({ nodes: cluster.addresses });
  onTestFinished(() => store.close());
  captureLoggedErrors();
  const [withSlot, onStale] = [await importWithSlot(), vi.fn()];
  const forms: Record<string, (key: string, work: () => Promise<unknown>) => Promise<unknown>> = {
    lock: (key, work) => lock(store, key, TTL, work),
    tryLock: (key, work) => tryLock(store, key, TTL, work),
    async usingLock(key, work) {
      await using _ = await lock(store, key, TTL);
      return await work();
    },
    async usingHold(key, work) {
      await using _ = await hold(store, key, 'up', TTL);
      return await work();
    },
    async usingClient(key, work) {
      await using own = connect({ nodes: cluster.addresses });
      await own.set(key, '');
      return await work();
    },
    lead: (key, work) => lead(store, key, TTL, async () => void (await work())).then(() => key),
    withSlot: (key, work) => withSlot(store, key, { limit: 1, ...TTL }, work),
    readCached: (key, work) => recipes.readCached(store, key, work),
    changeCached: (key, work) => recipes.changeCached(store, key, work, onStale),
    readSession: (key, work) => recipes.readSession({ ...store, getJson: work }, key),
  };
  const outage = createDeferred();
  const awaitOutage = vi.fn(() => outage.promise);
  const failure = new Error('the work failed');
  const outcomes = Object.entries(forms).map(([name, run]) =>
    Promise.allSettled([
      run(name, () => awaitOutage().then(() => name)),
      run(`${name}:failing`, () => awaitOutage().then(() => Promise.reject(failure))),
    ]),
  );
  await vi.waitUntil(() => awaitOutage.mock.calls.length === 2 * outcomes.length, 60_000);
  await Promise.all([1, 2, 3].map((id) => cluster.kill(id)));
  outage.resolve();
  expect(await Promise.all(outcomes)).toMatchObject(
    Object.keys(forms).map((value) => [{ value }, { reason: failure }]),
  );
  expect(onStale).toHaveBeenCalledTimes(2);
});

it('readCached returns a loaded value that the store refuses', async () => {
  const { store } = await newStore();
  const logged = captureLoggedErrors();
  const large = 'x'.repeat(2 ** 21);
  expect(await recipes.readCached(store, 'row', () => large)).toHaveLength(large.length);
  expect(logged.mock.calls).toMatchObject([[{ code: 'REQUEST_REFUSED' }]]);
});
