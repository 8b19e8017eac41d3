// A web shop whose processes share sessions, rate limits, stock and background jobs. Start as many as you like, on
// different ports: `npm start`, then `npm install express@5 express-session@1 express-rate-limit@8` and
// `node examples/shop.js 8080`.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { connect, RaftkvError } from 'raftkv';
import { rateLimitStore } from 'raftkv/rate-limit';
import { sessionStore } from 'raftkv/session';
import { enqueue, work } from './jobs.js';

/** @typedef {{ id: string, articles: string[], isOrdered?: boolean }} Cart */

// To use other nodes than those of `raftkv spawn`: node examples/shop.js 8080 10.0.0.1:11211 10.0.0.2:11211
const [, , port = '8080', ...addresses] = process.argv;
const nodes = addresses.length > 0 ? addresses : ['127.0.0.1:11211', '127.0.0.1:11212', '127.0.0.1:11213'];
const store = connect({ nodes });

// The first process generates the cookie secret and the initial stock. The others reuse both.
await store.add('shop:secret', randomUUID());
await store.add('stock:tea', '5');
await store.add('stock:milk', '100');

// A local mirror of the stock, so that browsing sends no requests to the cluster.
const stock = await store.follow('stock:');

const SESSION_SECONDS = 7 * 24 * 3600;
/** An order is one transaction, which holds at most 1,000 commands. */
const CART_ARTICLES_MAX = 500;

const app = express();
app.get('/', (_request, response) => {
  response.json(Object.fromEntries([...stock.items].map(([key, { value }]) => [key.slice(6), Number(value)])));
});

app.use(
  session({
    // A page view renews its session at most once a minute, and otherwise costs one read.
    store: sessionStore(store, { touchAfter: 60 }),
    secret: (await store.get('shop:secret')) ?? '',
    cookie: { maxAge: SESSION_SECONDS * 1000, sameSite: 'lax' },
    resave: false,
    saveUninitialized: false,
  }),
);

/**
 * A session is saved as a whole, so two tabs would overwrite each other's cart. It holds only the cart's key.
 * @param {express.Request} request
 * @returns {session.Session & { cartKey?: string }}
 */
const sessionOf = (request) => request.session;

app.post('/cart/:article', async (request, response) => {
  const { article } = request.params;
  if (!stock.items.has(`stock:${article}`)) {
    response.status(404).json({ error: 'we never had that' });
    return;
  }
  const visit = sessionOf(request);
  visit.cartKey ??= `cart:${randomUUID()}`;
  let isFull = false;
  /** @param {Cart | null} stored @returns {Cart} */
  const addArticle = (stored) => {
    const cart = stored === null || stored.isOrdered ? { id: randomUUID(), articles: [] } : stored;
    isFull = cart.articles.length >= CART_ARTICLES_MAX;
    return isFull ? cart : { ...cart, articles: [...cart.articles, article] };
  };
  const { articles } = await store.updateJson(visit.cartKey, addArticle, { ttlSeconds: SESSION_SECONDS });
  if (isFull) response.status(409).json({ error: 'the cart is full' });
  else response.json(articles);
});

// Behind a proxy, tell Express so, or all visitors share one limit: https://expressjs.com/en/guide/behind-proxies.html
const tenOrdersAnHour = rateLimit({
  windowMs: 3600 * 1000,
  limit: 10,
  store: rateLimitStore(store, { prefix: 'order-limit:' }),
});

app.post('/orders', tenOrdersAnHour, async (request, response) => {
  const { cartKey } = sessionOf(request);
  const order = cartKey === undefined ? null : await placeOrder(cartKey);
  if (order === null) response.status(400).json({ error: 'the cart is empty' });
  else response.status(201).json({ order });
});

/**
 * Removes all articles from the stock atomically, or none of them. Returns the order's id, or null without a cart.
 * @param {string} cartKey
 */
function placeOrder(cartKey) {
  return store.transact(async (transaction) => {
    /** @type {Cart | null} */
    const cart = await transaction.getJson(cartKey);
    if (cart === null) return null;
    const { id, articles, isOrdered } = cart;
    // A second click on "buy" does not create a second order.
    if (isOrdered) return id;
    // The cluster checks the stock, so buyers of one article do not conflict.
    for (const article of articles) transaction.sum(`stock:${article}`, -1, { min: 0 });
    transaction.setJson(cartKey, { ...cart, isOrdered: true }, { keepTtl: true });
    transaction.setJson(`order:${id}`, articles);
    // No order is left without a confirmation, even if this process dies right after the commit.
    enqueue(transaction, 'confirmations', { order: id });
    return id;
  });
}

const stopping = new AbortController();
const working = work(store, 'confirmations', { signal: stopping.signal }, async (transaction, { data }) => {
  // This stands for an email, which can be sent twice. The write below commits exactly once.
  console.log(`confirming order ${data.order}`);
  transaction.set(`confirmed:${data.order}`, new Date().toISOString());
});

/** @type {express.ErrorRequestHandler} */
const reportError = (error, _request, response, next) => {
  if (!(error instanceof RaftkvError)) next(error);
  else if (error.reason === 'OUT_OF_BOUNDS')
    response.status(409).json({ error: `there is not enough ${error.key?.slice('stock:'.length)}` });
  // No majority of the nodes is reachable. Ordering the same cart again is safe.
  else response.status(503).json({ error: error.code });
};
app.use(reportError);

const server = app.listen(Number(port), '127.0.0.1', (error) => {
  if (error) throw error;
  const address = /** @type {import('node:net').AddressInfo} */ (server.address());
  console.log(`the shop is open at http://127.0.0.1:${address.port}/`);
});

/** Raise this if your requests or jobs take longer. Closing the client takes up to another second. */
const SHUTDOWN_GRACE_MS = 1500;

/** Finishes the running requests and jobs, and hands the queue over to the other processes. */
async function shutDown() {
  stopping.abort();
  const finished = Promise.allSettled([working, new Promise((resolve) => server.close(resolve))]);
  // Without a cluster, each call would wait for its timeout. Whatever is not released expires by itself.
  await Promise.race([finished, sleep(SHUTDOWN_GRACE_MS, undefined, { ref: false })]);
  await store.close();
  server.closeAllConnections();
}
process.once('SIGINT', shutDown).once('SIGTERM', shutDown);
