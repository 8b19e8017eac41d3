// The application of changing-machines.long.test.ts. Any failed call ends it. It prints a line for each input line.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { connect, lock, tryLock } from 'raftkv';
import raftkvDriver from 'raftkv/unstorage';

const url = process.argv[2];
const options = {
  password: async () => (await readFile('password', 'utf8')).trimEnd(),
  tls: () => ({ ca: readFileSync('ca.crt'), cert: readFileSync('client.crt'), key: readFileSync('client.key') }),
};
const store = connect(url, options);
const idleAdapter = raftkvDriver({ base: 'unstorage', url, ...options });
const subscriber = connect(url, options);

await idleAdapter.setItem('color', 'green');
const held = await lock(store, 'report', { ttlSeconds: 30 });
const mirror = await subscriber.follow('count');
let count = 0n;
let longestCallMs = 0;
let isRunning = true;

async function work() {
  while (isRunning) {
    const startMs = performance.now();
    assert.equal(await store.incr('count'), count + 1n);
    longestCallMs = Math.max(longestCallMs, Math.round(performance.now() - startMs));
    assert.equal(await store.get('count'), String(++count));
    await setTimeout(5);
  }
}

const working = work();
for await (const step of createInterface({ input: process.stdin })) {
  const target = count + 2n;
  while (count < target) await setTimeout(5);
  await mirror.current();
  assert.ok(BigInt(mirror.items.get('count').value) >= target);
  held.signal.throwIfAborted();
  console.log(`${step}: ${count} increments, the slowest in ${longestCallMs} ms`);
}
isRunning = false;
await working;
assert.equal(await idleAdapter.getItem('color'), 'green');
assert.equal(await tryLock(subscriber, 'report', { ttlSeconds: 1 }), null);
await held.release();
await Promise.all([store.close(), subscriber.close(), idleAdapter.dispose()]);
