/**
 * Counts the writes caused by 100 parallel requests on one express-session session, none of which changes it.
 *
 *   npx tsx scripts/client-bench/web-session.ts [CHECKOUT...]
 *
 * Each CHECKOUT is a built copy of raftkv (default: this one), whose client, store and three nodes are measured.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createConnection } from 'node:net';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import express from 'express';
import session from 'express-session';

const REQUESTS = 100;
const COOKIE_MAX_AGE_MS = 3_600_000;

/** Sums the write commands that the nodes have received from clients, including failed `cas` attempts. */
async function countWrites(addresses: readonly string[]): Promise<number> {
  let writes = 0;
  for (const address of addresses) {
    const { hostname, port } = new URL(`tcp://${address}`);
    const socket = createConnection(Number(port), hostname);
    socket.write('stats\r\nquit\r\n');
    for (const [, count] of (await text(socket)).matchAll(/^STAT cmd_(?:set|touch) (\d+)/gm)) writes += Number(count);
  }
  return writes;
}

function createApp(store: session.Store) {
  const cookie = { maxAge: COOKIE_MAX_AGE_MS };
  return express()
    .use(session({ store, cookie, secret: 'benchmark', resave: false, saveUninitialized: false, rolling: true }))
    .get('/login', (request, response) => {
      Object.assign(request.session, { user: 'ada' });
      response.end();
    })
    .get('/', (request, response) => void response.end(Reflect.get(request.session, 'user')));
}

async function measure(checkout: string) {
  const load = (file: string) => import(pathToFileURL(resolve(checkout, 'dist', file)).href);
  const { startCluster }: typeof import('../../src/library/main.ts') = await load('library.js');
  const { sessionStore }: typeof import('../../src/adapters/session.ts') = await load('adapters/session.js');
  const cluster = await startCluster();
  const server = createApp(sessionStore(cluster.connect())).listen(0, '127.0.0.1');
  try {
    await once(server, 'listening');
    const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const login = await fetch(`${origin}/login`);
    await login.text();
    const headers = { cookie: login.headers.get('set-cookie')?.split(';')[0] ?? '' };

    const subscription = await cluster.connect().follow('session:');
    // The first iteration is the initial snapshot.
    let notifications = -1;
    void (async () => {
      for await (const _ of subscription) notifications++;
    })();

    const writesBefore = await countWrites(cluster.addresses);
    const startMs = performance.now();
    const request = async () => assert.equal(await (await fetch(origin, { headers })).text(), 'ada');
    await Promise.all(Array.from({ length: REQUESTS }, request));
    const ms = Math.round(performance.now() - startMs);
    await subscription.current();
    const writes = (await countWrites(cluster.addresses)) - writesBefore;
    return { checkout, requests: REQUESTS, writes, notifications, ms };
  } finally {
    server.close().closeAllConnections();
    await cluster.close();
  }
}

const checkouts = process.argv.length > 2 ? process.argv.slice(2) : [resolve(import.meta.dirname, '../..')];
const results = [];
for (const checkout of checkouts) results.push(await measure(checkout));
console.table(results);
