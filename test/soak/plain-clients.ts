/**
 * A process with one client that has no raftkv library: it speaks the memcached protocol or HTTP, and moves to
 * another node after an error and every so often. It resends only the HTTP writes that it gives a request ID.
 */
import { randomUUID } from 'node:crypto';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { connect, type MemcachedClient, NodeStoppingError } from '../support/memcached-client.ts';
import { Random } from '../support/random.ts';
import { basicAuth, textLogin } from '../support/users.ts';
import { commonHandlers, type ItemHandlers, readClientSettings, serveCalls } from './calls.ts';
import { readPassword, readTls } from './credentials.ts';
import { LOCK_SECONDS, type LockHandlers, plainLockHandlers } from './locks.ts';
import { sendCopies } from './request-ids.ts';

const USER = 'plain';
const TIMEOUT_MS = 3000;
const LOCK_WAIT_MS = TIMEOUT_MS / 2;
const REQUESTS_PER_CONNECTION = 100;
const SHARE_WITHOUT_ID = 0.2;
const SHARE_WITH_EXTRA_COPY = 0.25;

const { folder, nodes, seed } = readClientSettings();
const coded = (code: string, cause: unknown) => Object.assign(new Error(String(cause)), { code });
let turn = 0;

interface Connection {
  close(): void;
}

/** Lends each request a connection of its own, so that concurrent requests reach different nodes. */
function createPool<Open extends Connection>(open: (node: (typeof nodes)[number]) => Promise<Open>) {
  const idle: { connection: Open; requests: number }[] = [];
  const openNext = async () => {
    const node = nodes[turn++ % nodes.length];
    if (node === undefined) throw new RangeError('there are no nodes');
    return { connection: await open(node), requests: 0 };
  };
  return async <Result>(use: (connection: Open) => Promise<Result>): Promise<Result> => {
    const entry = idle.shift() ?? (await openNext());
    try {
      const result = await use(entry.connection);
      if (++entry.requests < REQUESTS_PER_CONNECTION) idle.push(entry);
      else entry.connection.close();
      return result;
    } catch (error) {
      entry.connection.close();
      throw error;
    }
  };
}

async function logIn(port: number): Promise<MemcachedClient> {
  const client = await connect(port, TIMEOUT_MS, readTls(folder));
  const reply = await client.request(textLogin(USER, readPassword(folder, USER))).catch(String);
  if (reply === 'STORED') return client;
  client.destroy();
  throw new Error(reply);
}

function memcachedHandlers(): ItemHandlers & LockHandlers {
  const withConnection = createPool(async ({ clientPort }) => {
    const client = await logIn(clientPort).catch((error: unknown) => {
      throw coded(/CLIENT_ERROR/.test(String(error)) ? 'ACCESS_REFUSED' : 'NOT_DONE', error);
    });
    return { client, close: client.destroy };
  });
  /** Returns the groups of the reply, which has to match `expected`. */
  const send = (command: string, expected: RegExp) =>
    withConnection(async ({ client }) => {
      if (client.isClosed()) throw coded('NOT_DONE', 'the idle connection was closed');
      const reply = await client
        .request(`${command}\r\n`, command.startsWith('get') ? 'block' : 'line')
        .catch((error) => {
          throw coded(error instanceof NodeStoppingError ? 'NOT_DONE' : 'OUTCOME_UNKNOWN', error);
        });
      const match = expected.exec(reply);
      if (match === null) throw coded(reply.startsWith('SERVER_ERROR') ? 'OUTCOME_UNKNOWN' : 'UNEXPECTED', reply);
      return match.slice(1);
    });
  const store = async (command: string, key: string, value: string, tail = '', ttlSeconds = 0) => {
    const line = `${command} ${key} 0 ${ttlSeconds} ${value.length}${tail}`;
    return (await send(`${line}\r\n${value}`, /^(?:(STORED)|NOT_STORED|EXISTS|NOT_FOUND)$/))[0] !== undefined;
  };
  const get: ItemHandlers['get'] = async (key) => {
    const [version = '', value] = await send(`gets ${key}`, /^(?:VALUE \S+ \d+ \d+ (\d+)\r\n(.*)\r\n)?END$/);
    return value === undefined ? null : { value, version };
  };
  return {
    ...plainLockHandlers({
      async acquire(key, value, waitedMs) {
        if (!(await store('add', key, value, ` wait=${LOCK_WAIT_MS},${waitedMs}`, LOCK_SECONDS))) return null;
        const item = await get(key);
        return item?.value === value ? item.version : null;
      },
      release: (key, token) => send(`md ${key} C${token}`, /^(?:HD|NF|EX)$/),
    }),
    get,
    set: (key, value) => store('set', key, value),
    add: (key, value) => store('add', key, value),
    cas: (key, value, version) => store('cas', key, value, ` ${version}`),
    delete: async (key) => (await send(`delete ${key}`, /^(?:(DELETED)|NOT_FOUND)$/))[0] !== undefined,
    incr: async (key) => (await send(`incr ${key} 1`, /^(?:(\d+)|NOT_FOUND)$/))[0] ?? null,
  };
}

function httpHandlers(): ItemHandlers & LockHandlers {
  const withConnection = createPool(async ({ httpPort }) => {
    const agent = new Agent({ keepAlive: true, ...readTls(folder) });
    return { agent, port: httpPort, close: () => agent.destroy() };
  });
  const send = (method: string, path: string, body = '', conditions = {}) =>
    withConnection(async ({ agent, port }) => {
      const headers = { ...basicAuth(USER, readPassword(folder, USER)), ...conditions };
      const options = {
        host: '127.0.0.1',
        port,
        method,
        path,
        agent,
        headers,
        signal: AbortSignal.timeout(TIMEOUT_MS),
      };
      const response = await new Promise<{ status: number; etag: string; body: string }>((resolve, reject) => {
        const sent = request(options, (reply) => {
          const {
            statusCode: status = 0,
            headers: { etag = '' },
          } = reply;
          text(reply).then((content) => resolve({ status, etag, body: content }), reject);
        });
        sent.on('error', reject).end(body);
      }).catch((error: NodeJS.ErrnoException) => {
        throw coded(error.code === 'ECONNREFUSED' ? 'NOT_DONE' : 'OUTCOME_UNKNOWN', error);
      });
      const ok = response.status < 300;
      if (!ok && ![404, 409, 412].includes(response.status)) throw coded(JSON.parse(response.body).code, response.body);
      return { ...response, ok };
    });
  const random = new Random(seed);
  const write: typeof send = (method, path, ...rest) => {
    if (random.chance(SHARE_WITHOUT_ID)) return send(method, path, ...rest);
    const target = `${path}${path.includes('?') ? '&' : '?'}requestId=${randomUUID()}`;
    const extra = random.chance(SHARE_WITH_EXTRA_COPY) ? random.pick(['concurrent', 'afterwards'] as const) : 'none';
    return sendCopies(() => send(method, target, ...rest), extra);
  };
  const pathOf = (key: string) => `/items/${encodeURIComponent(key)}`;
  return {
    ...plainLockHandlers({
      async acquire(key, value, waitedMs) {
        const query = `ttl=${LOCK_SECONDS}&waitMs=${LOCK_WAIT_MS}&waitedMs=${waitedMs}`;
        const { ok, etag } = await write('PUT', `${pathOf(key)}?${query}`, value, { 'if-none-match': '*' });
        return ok ? etag.slice(1, -1) : null;
      },
      release: (key, token) => write('DELETE', pathOf(key), '', { 'if-match': `"${token}"` }),
    }),
    async get(key) {
      const { ok, body, etag } = await send('GET', pathOf(key));
      return ok ? { value: body, version: etag.slice(1, -1) } : null;
    },
    set: async (key, value) => (await write('PUT', pathOf(key), value)).ok,
    add: async (key, value) => (await write('PUT', pathOf(key), value, { 'if-none-match': '*' })).ok,
    cas: async (key, value, version) => (await write('PUT', pathOf(key), value, { 'if-match': `"${version}"` })).ok,
    delete: async (key) => (await write('DELETE', pathOf(key))).ok,
    async incr(key) {
      const { ok, body } = await write('POST', '/transactions', JSON.stringify({ operations: [{ op: 'incr', key }] }));
      return ok ? String(JSON.parse(body).results[0]) : null;
    },
  };
}

serveCalls({ ...commonHandlers, ...(process.argv[3] === 'http' ? httpHandlers() : memcachedHandlers()) });
