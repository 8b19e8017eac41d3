import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { RaftkvClient, RaftkvError, TransactionContext } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';

/** Runs the code of docs/guides/coming-from-redis.md, and the functions that it links to, with the built library. */

const LIBRARY = new URL('../../dist/library.js', import.meta.url).href;
const page = readFileSync(new URL('../../docs/guides/coming-from-redis.md', import.meta.url), 'utf8');
const blocks = [...page.matchAll(/^```js\n([\s\S]*?)^```$/gm)].map(([, block]) => block);
const imports = "import { charge, connect, runOnce } from 'raftkv';";
const code = `${imports}\n${blocks.join('\n')}`.replaceAll("'raftkv'", JSON.stringify(LIBRARY));

const folder = mkdtempSync(join(tmpdir(), 'raftkv-recipes-'));
const file = join(folder, 'recipes.mjs');
writeFileSync(file, `${code}\nexport { connect, runOnce, withSlot, publish, subscribe, charge };`);
const { connect, runOnce, withSlot, publish, subscribe, charge } = await import(file).finally(() =>
  rmSync(folder, { recursive: true }),
);

const DAY = { ttlSeconds: 86_400 };
const USER_TEXT = `My Report.pdf\r\n${'名'.repeat(300)}`;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

function newClient(nodes = cluster.addresses): RaftkvClient {
  const client: RaftkvClient = connect({ nodes, discovery: false });
  onTestFinished(() => client.close());
  return client;
}

const concurrently = <T>(count: number, call: (i: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, i) => call(i)));

/** Runs a statement in another process, where `crash()` kills that process. */
async function runUntilCrash(statement: string): Promise<void> {
  const program = `${code}
    const store = connect({ nodes: ${JSON.stringify(cluster.addresses)} });
    const crash = () => process.kill(process.pid, 'SIGKILL');
    ${statement}`;
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { stdio: 'inherit' });
  onTestFinished(() => void child.kill());
  expect(await once(child, 'exit')).toEqual([null, 'SIGKILL']);
}

it('takes exactly what is left, as the Lua script does', async () => {
  await newClient().set('seats', '3');
  const take = (id: number) => charge(newClient(), 'seats', 1, { id, ...DAY });
  const results = await concurrently(5, (id) => take(id).catch(({ reason }: RaftkvError) => reason));
  expect(results.filter((result) => result === 'OUT_OF_BOUNDS')).toHaveLength(2);
  expect(await newClient().get('seats')).toBe('0');
  await expect(newClient().incr('seats', -1, { min: 0 })).rejects.toMatchObject({ reason: 'OUT_OF_BOUNDS' });
  await newClient().set('seats', 'many');
  await expect(take(5)).rejects.toMatchObject({ reason: 'NOT_A_NUMBER' });
});

describe('idempotency keys', () => {
  const next = (key: string) => async (transaction: TransactionContext) => Number(await transaction.incr(key));

  it('apply concurrent duplicates once, and give each the same result', async () => {
    const results = await concurrently(8, () =>
      runOnce(newClient(), { scope: USER_TEXT, id: USER_TEXT, ...DAY }, next('orders')),
    );
    expect(results).toEqual(Array(8).fill(1));
    expect(await newClient().get('orders')).toBe('1');
  });

  it('keep users apart, and remember work that returns nothing', async () => {
    const store = newClient();
    const work = (transaction: TransactionContext) => transaction.sum('payments', 1);
    await runOnce(store, { scope: 'a:b', id: 'c', ...DAY }, work);
    await runOnce(store, { scope: 'a', id: 'b:c', ...DAY }, work);
    await runOnce(store, { scope: 'a', id: 'c', ...DAY }, work);
    await runOnce(store, { scope: 'a', id: 'c', ...DAY }, work);
    expect(await store.get('payments')).toBe('3');
  });

  it('apply a retry once, after a crash before or after the commit', async () => {
    await runUntilCrash(
      "await runOnce(store, { scope: 'ada', id: 'before', ttlSeconds: 600 }, (t) => t.incr('before').then(crash));",
    );
    await runUntilCrash(
      "await runOnce(store, { scope: 'ada', id: 'after', ttlSeconds: 600 }, (t) => t.incr('after').then(Number)).then(crash);",
    );
    for (const key of ['before', 'after'])
      expect(await runOnce(newClient(), { scope: 'ada', id: key, ...DAY }, next(key))).toBe(1);
  });
});

describe('the concurrency limit', () => {
  it('fills every slot, and admits a waiter only when one is released', async () => {
    const [callers, limit] = [7, 3];
    const clients = [newClient(), newClient(), newClient()];
    const holders: (() => void)[] = [];
    let holdersMax = 0;
    const work = () =>
      new Promise<void>((finish) => {
        holdersMax = Math.max(holdersMax, holders.push(finish));
      });
    const calls = concurrently(callers, (i) => withSlot(clients[i % clients.length], USER_TEXT, { limit }, work));
    for (let left = callers; left > 0; left--) {
      await until('full slots', async () => holders.length >= Math.min(limit, left) || undefined);
      // Another name is not blocked. Meanwhile, a waiter could wrongly get in.
      await withSlot(clients[0], 'other', { limit }, () => {});
      holders.shift()?.();
    }
    await calls;
    expect(holdersMax).toBe(limit);
  });

  it('frees the slot when the work fails', async () => {
    const store = newClient();
    await expect(withSlot(store, 'failing', { limit: 1 }, () => Promise.reject(new Error('no')))).rejects.toThrow('no');
    expect(await withSlot(store, 'failing', { limit: 1 }, () => 'done')).toBe('done');
  });

  it('rejects if the slot was lost during the work, and passes on a result of null', async () => {
    const store = newClient();
    const losing = withSlot(store, 'lost', { limit: 1, ttlSeconds: 600 }, () => store.delete('slots:lost:0'));
    await expect(losing).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(await withSlot(store, 'lost', { limit: 1 }, () => null)).toBeNull();
  });

  it('recovers from the crash of a holder and of the first waiter', async () => {
    await runUntilCrash(`
      const options = { limit: 1, ttlSeconds: 2 };
      await withSlot(store, 'crash', options, async () => {
        withSlot(store, 'crash', options, crash);
        while ((await store.get('slots:crash')) === null);
        crash();
      });`);
    expect(await withSlot(newClient(), 'crash', { limit: 1 }, () => 'done')).toBe('done');
  });
});

describe('broadcasting', () => {
  /** Subscribes, and returns a function that waits for a number of messages and returns all so far, sorted. */
  function listen(store: RaftkvClient, channel: string): (count: number) => Promise<string[]> {
    const messages: string[] = [];
    void subscribe(store, channel, (text: string) => messages.push(text));
    return (count) => until('the messages', async () => (messages.length >= count ? messages.toSorted() : undefined));
  }

  it('delivers a burst from several publishers to every subscriber, including a late one', async () => {
    const clients = [newClient(), newClient()];
    const subscribers = clients.map((client) => listen(client, USER_TEXT));
    const texts = Array.from({ length: 200 }, (_, i) => `名 ${i % 150}`).sort();
    await concurrently(texts.length, (i) => publish(clients[i % clients.length], USER_TEXT, texts[i], i));
    subscribers.push(listen(newClient(), USER_TEXT));
    for (const received of subscribers) expect(await received(texts.length)).toEqual(texts);
  });

  it('delivers neither the messages of other channels nor removals', async () => {
    const store = newClient();
    const received = listen(store, 'room');
    for (const channel of ['room:1', 'rooms', 'room']) await publish(store, channel, channel, 1);
    await received(1);
    await store.deleteAll('channel:room:');
    await publish(store, 'room', '', 2);
    expect(await received(2)).toEqual(['', 'room']);
  });

  it('delivers each message once to a subscriber that was disconnected', async () => {
    const publisher = newClient();
    const received = listen(newClient(cluster.addresses.slice(0, 1)), 'news');
    await publish(publisher, 'news', 'before', 1);
    await received(1);
    await cluster.kill(1);
    await publish(publisher, 'news', 'during', 2);
    await cluster.start(1);
    expect(await received(2)).toEqual(['before', 'during']);
  });
});
