import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';

/** Runs two instances of examples/shop.js with the built adapters. */

const root = resolve(import.meta.dirname, '../..');

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
});
afterAll(() => cluster?.stop());

/** Starts an instance and returns its address and process. */
async function openShop({ addresses } = cluster) {
  const program = spawn(process.execPath, ['examples/shop.js', '0', ...addresses], { cwd: root });
  onTestFinished(async () => {
    program.kill();
    if (program.exitCode === null && program.signalCode === null) await once(program, 'exit');
  });
  program.stderr.pipe(process.stderr);
  for await (const line of createInterface({ input: program.stdout })) {
    const [address] = /http:\S+[^/]/.exec(line) ?? [];
    if (address !== undefined) return { address, program };
  }
  throw new Error('the shop has ended');
}

it('sells only its stock, confirms each order, and enforces its rate limit, while the leader dies', async () => {
  const shops = (await Promise.all([openShop(), openShop()])).map(({ address }) => address);
  const post = async (shop: number, path: string, cookie = '') =>
    fetch(`${shops[shop]}${path}`, { method: 'POST', headers: { cookie } });

  const cookies = await Promise.all(
    Array.from({ length: 16 }, async (_, i) => {
      const answer = await post(i % 2, '/cart/tea');
      expect(await answer.json()).toEqual(['tea']);
      return answer.headers.get('set-cookie')?.split(';')[0] ?? '';
    }),
  );
  const leader = await cluster.leader();
  // The other instance sees the same carts.
  const orders = cookies.map(async (cookie, i) => (await post((i + 1) % 2, '/orders', cookie)).status);
  await cluster.kill(leader);
  const statuses = (await Promise.all(orders)).sort();
  expect(statuses).toEqual([...Array(5).fill(201), ...Array(5).fill(409), ...Array(6).fill(429)]);

  for (const shop of shops) {
    const stock = await until('the copy of the stock to follow', async () => {
      const shown: Record<string, number> = JSON.parse(await (await fetch(`${shop}/`)).text());
      return shown['tea'] === 0 ? shown : undefined;
    });
    expect(stock).toEqual({ tea: 0, milk: 100 });
  }
  expect((await post(0, '/cart/caviar')).status).toBe(404);

  const store = connect({ nodes: cluster.addresses });
  onTestFinished(() => store.close());
  await until('the jobs to finish', async () => (await store.list('jobs:')).size === 0 || undefined);
  const idsUnder = async (prefix: string) => [...(await store.list(prefix)).keys()].map((key) => key.split(':')[1]);
  expect(await idsUnder('confirmed:')).toHaveLength(5);
  expect(await idsUnder('confirmed:')).toEqual(await idsUnder('order:'));
});

it('keeps what several tabs add to a cart, and orders it once', async () => {
  const single = await startCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => single.stop());
  const shops = await Promise.all([openShop(single), openShop(single)]);
  const post = (tab: number, path: string, cookie = '') =>
    fetch(`${shops[tab % 2]?.address}${path}`, { method: 'POST', headers: { cookie } });
  const first = await post(0, '/cart/milk');
  await first.text();
  const cookie = first.headers.get('set-cookie')?.split(';')[0];
  const inTabs = (count: number, path: string) =>
    Promise.all(Array.from({ length: count }, async (_, tab) => (await post(tab, path, cookie)).json()));

  await inTabs(9, '/cart/milk');
  const [order, ...repeats] = await inTabs(3, '/orders');
  expect(repeats).toEqual([order, order]);
  const store = connect({ nodes: single.addresses });
  onTestFinished(() => store.close());
  expect([...(await store.listJson('order:')).values()]).toEqual([Array(10).fill('milk')]);
  expect(await store.get('stock:milk')).toBe('90');
  expect(await inTabs(1, '/cart/tea')).toEqual([['tea']]);
  expect(await inTabs(1, '/orders')).not.toEqual([order]);
  expect(await store.get('stock:tea')).toBe('4');
});

it('stops without waiting for its calls to time out while the cluster is down', async () => {
  const CALL_TIMEOUT_MS = 15_000;
  const single = await startCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => single.stop());
  const { program } = await openShop(single);
  const store = connect({ nodes: single.addresses });
  await until('the worker to start', async () => (await store.list('job-locks:')).size > 0 || undefined);
  await store.close();
  await single.kill(1);
  const startMs = performance.now();
  program.kill();
  expect(await once(program, 'exit')).toEqual([0, null]);
  expect(performance.now() - startMs).toBeLessThan(CALL_TIMEOUT_MS);
});
