// An Express application whose pages only read the visitor's session.
// Usage: node application.mjs PORT SETTINGS, where SETTINGS is `{ nodes, options }` or `{ redisUrl, modules }` as JSON.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import express from 'express';
import session from 'express-session';

const { nodes, options, redisUrl, modules } = JSON.parse(process.argv[3]);

async function openRaftkv() {
  const [{ connect }, { sessionStore }] = [await import('raftkv'), await import('raftkv/session')];
  return sessionStore(connect({ nodes }), options);
}

async function openRedis() {
  const load = createRequire(join(modules, 'package.json'));
  const client = load('redis').createClient({ url: redisUrl });
  // Connections fail until the server listens.
  client.on('error', () => {});
  return new (load('connect-redis').RedisStore)({ client: await client.connect() });
}

const store = await (nodes === undefined ? openRedis() : openRaftkv());
const cookie = { maxAge: 3600 * 1000 };
const app = express().use(session({ store, cookie, secret: 'benchmark', resave: false, saveUninitialized: false }));
app.post('/login/:user', (request, response) => {
  request.session.user = request.params.user;
  request.session.recentlyViewed = Array.from({ length: 10 }, (_, i) => `article-${i}`);
  response.end();
});
app.get('/', (request, response) => response.send(request.session.user));
const server = app.listen(Number(process.argv[2]), '127.0.0.1');
// Connections are idle while another site is measured. Closing them could reset a request that is just being sent.
server.keepAliveTimeout = 0;
