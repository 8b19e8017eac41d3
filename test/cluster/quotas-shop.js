// The well-behaved application of quotas.long.test.ts. Any failed call ends it. For each input line, it takes one order
// with a new client, and prints its totals.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { connect, lock } from 'raftkv';

const options = JSON.parse(readFileSync(process.argv[2], 'utf8'));
const store = connect(options);
let orders = 0;
let longestWaitMs = 0;

async function timed(call) {
  const startMs = performance.now();
  const result = await call();
  longestWaitMs = Math.max(longestWaitMs, Math.round(performance.now() - startMs));
  return result;
}

async function takeOrder(client, till) {
  const held = await timed(() => lock(client, `lock:${till}`, { ttlSeconds: 60 }));
  const number = await timed(() => client.incr('count'));
  assert(await timed(() => client.add(`order:${number}`, till)));
  assert.equal(await timed(() => client.get(`order:${number}`)), till);
  await timed(() => held.release());
  orders++;
}

await store.set('count', '0');
let isOpen = true;
const tills = ['a', 'b'].map(async (till) => {
  for (; isOpen; await setTimeout(25)) await takeOrder(store, till);
});
for await (const _ of createInterface({ input: process.stdin })) {
  const newcomer = connect(options);
  await timed(() => newcomer.follow('count'));
  await takeOrder(newcomer, 'a');
  await newcomer.close();
  console.log(JSON.stringify({ orders, longestWaitMs }));
  longestWaitMs = 0;
}
isOpen = false;
await Promise.all(tills);
assert.equal(await store.get('count'), `${orders}`);
await store.close();
