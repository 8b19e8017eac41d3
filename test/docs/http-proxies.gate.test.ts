import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { closedPort } from '../support/closed-port.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { EventReader } from '../support/event-source.ts';
import { ask } from '../support/http-client.ts';
import { HTTP_PROXIES, type HttpProxy, spawnProxy } from '../support/http-proxies.ts';
import { NODE_FAULTS, runThroughFault } from '../support/proxy-faults.ts';

/** Runs the shipped proxy configurations in front of a real cluster. */
const FOLDER = resolve(import.meta.dirname, '../../deploy/proxies');

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ httpOrigins: ['http://kv.example:8080'] });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

/** Starts the proxy until the end of the test, and returns its port. */
async function startProxy(proxy: HttpProxy, httpPorts: readonly number[] = []): Promise<number> {
  const nodes = cluster.nodes.map((node, i) => ({ ...node, httpPort: httpPorts[i] ?? node.httpPort ?? 0 }));
  const port = await spawnProxy(proxy, readFileSync(join(FOLDER, proxy.file), 'utf8'), nodes);
  await until(`${proxy.name} to serve`, async () => {
    const response = await ask(port, 'GET /items').catch(() => null);
    return response?.status === 200 || undefined;
  });
  return port;
}

const FAILURES = {
  'a broken connection': (response: ServerResponse) => response.destroy(),
  'a 503': (response: ServerResponse) => response.writeHead(503).end(),
  'a 504': (response: ServerResponse) => response.writeHead(504).end(),
  'a timeout': () => {},
};
type Failure = keyof typeof FAILURES;

interface Received {
  readonly node: number;
  readonly line: string;
  readonly body: string;
}

/** Starts the proxy in front of stub nodes, which fail after they have received the first copy of a request. */
async function startWithFailingNodes(proxy: HttpProxy, failure: Failure = 'a broken connection') {
  const received: Received[] = [];
  const startStub = async (node: number): Promise<number> => {
    const server = createServer(async (request, response) => {
      if (request.url === '/items') return void response.end();
      const [line, body] = [`${request.method} ${request.url}`, await text(request)];
      const isFirstCopy = received.every((earlier) => earlier.line !== line);
      received.push({ node, line, body });
      if (isFirstCopy) FAILURES[failure](response);
      else response.end();
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return (server.address() as AddressInfo).port;
  };
  const port = await startProxy(proxy, await Promise.all(cluster.nodes.map(({ id }) => startStub(id))));
  /** Returns the status, or null if the proxy closes the connection. */
  const send = async (line: string, body: string): Promise<number | null> => {
    // Leaves an idle connection to each node, on which proxies retry more readily.
    for (const _ of cluster.nodes) await ask(port, 'GET /items');
    return (await ask(port, line, { body }).catch(() => null))?.status ?? null;
  };
  return { port, received, send };
}

const bodyOf = (line: string) => (line.startsWith('DELETE') ? '' : '1');

const WRITES_WITHOUT_ID = [
  'PUT /items/a',
  'DELETE /items/a',
  'POST /transactions',
  'PUT /items/requestId=1',
  'PUT /items/a&requestId=1',
  'PUT /items/a%3FrequestId=1',
  'PUT /items/a&requestId=1?ttl=60',
  'PUT /items/a?ttl=requestId=1',
  'PUT /items/a?ttl=60%26requestId=1',
  'PUT /items/a?ttl=60;requestId=1',
  'PUT /items/a?ttl=60?requestId=1',
  'PUT /items/a?myrequestId=1',
  'PUT /items/a?requestIds=1',
  'PUT /items/a?requestid=1',
  'PUT /items/a?requestId',
  'PUT /items/a?waitMs=1000',
  'PUT /items/a?requestId=&ttl=60',
];

const WRITES_WITH_ID: readonly (readonly [string, Failure])[] = [
  ['PUT /items/a%2F..%2Fb?ttl=60&requestId=1', 'a broken connection'],
  ['PUT /items/a?waitMs=5000&requestId=1', 'a 504'],
  ['DELETE /items/a?requestId=0', 'a broken connection'],
  ...(Object.keys(FAILURES) as Failure[]).map((failure) => ['POST /transactions?requestId=1', failure] as const),
];

/** Opens as many streams as there are nodes, so that each node has one. Returns their copies of the items. */
async function followOnEachNode(port: number, prefix: string): Promise<Map<string, string>[]> {
  const copies = cluster.nodes.map(() => new Map<string, string>());
  for (const copy of copies) {
    await new Promise<void>((onCurrent) => {
      const reader = new EventReader(
        [port],
        `/items?prefix=${prefix}`,
        ({ type, data }) => {
          if (type === 'current') onCurrent();
          else if (type === 'reset') copy.clear();
          else copy.set(JSON.parse(data).key, JSON.parse(data).value);
        },
        { retriesAfterError: true },
      );
      onTestFinished(() => reader.close());
    });
  }
  return copies;
}

async function hasWaiter(): Promise<true | undefined> {
  const metrics = await Promise.all(cluster.nodes.map(({ id }) => ask(cluster.node(id).adminPort, 'GET /metrics')));
  return metrics.some(({ body }) => /^raftkv_lock_waiters\S* [1-9]/m.test(body)) || undefined;
}

for (const proxy of HTTP_PROXIES) {
  const { name, isInstalled } = proxy;

  it.skipIf(!isInstalled)(`${name} passes keys, large values and events, but no foreign Host or Origin`, async () => {
    const port = await startProxy(proxy);
    const headers = { host: 'kv.example:8080' };
    const events: string[] = [];
    const reader = new EventReader([port], `/items?prefix=${name}`, ({ data }) => events.push(data));
    onTestFinished(() => reader.close());
    await until('the stream to begin', async () => events.length >= 2 || undefined);

    const key = `${name}/../a`;
    expect((await ask(port, `PUT /items/${encodeURIComponent(key)}`, { headers, body: '1' })).status).toBe(204);
    await until('the change', async () => events.find((data) => data.includes(`"key":"${key}"`)));

    const body = 'x'.repeat(1_000_000);
    expect((await ask(port, 'PUT /items/large', { headers, body })).status).toBe(204);
    expect((await ask(port, 'GET /items/large', { headers })).body === body).toBe(true);

    for (const foreign of [{ host: 'other.example:8080' }, { ...headers, origin: 'http://kv.example:9090' }]) {
      expect((await ask(port, 'GET /items/large', { headers: foreign })).status).toBe(403);
    }
  });

  it.skipIf(!isInstalled).each(['without', 'with'])(
    `${name} gives a lock to no waiter that has left, %s a request ID`,
    async (mode) => {
      const port = await startProxy(proxy);
      const key = `lock:${name}:${mode}`;
      const id = () => (mode === 'with' ? `&requestId=${randomUUID()}` : '');
      const take = (body: string, signal: AbortSignal | null = null) =>
        fetch(`http://127.0.0.1:${port}/items/${key}?ttl=600&waitMs=10000${id()}`, {
          method: 'PUT',
          headers: { 'if-none-match': '*' },
          body,
          signal,
        });
      await take('holder');
      const leaving = new AbortController();
      const departed = take('departed', leaving.signal).catch(() => {});
      await until('the waiter to queue', hasWaiter);
      leaving.abort();
      await departed;
      // The proxy has seen the closed connection by the time it has served another.
      await ask(port, 'GET /items');
      const live = take('live');
      await ask(port, `DELETE /items/${key}`);
      expect([(await live).status, (await ask(port, `GET /items/${key}`)).body]).toEqual([204, 'live']);
    },
  );

  it.skipIf(!isInstalled)(`${name} resends a read after a broken connection`, async () => {
    const { port } = await startWithFailingNodes(proxy);
    expect((await ask(port, 'GET /items/a')).status).toBe(200);
  });

  it.skipIf(!isInstalled).each(['a broken connection', 'a 503', 'a 504'] as const)(
    `${name} resends no write without a request ID after %s`,
    async (failure) => {
      const { received, send } = await startWithFailingNodes(proxy, failure);
      for (const line of WRITES_WITHOUT_ID) await send(line, bodyOf(line));
      expect(received.map(({ line }) => line)).toEqual(WRITES_WITHOUT_ID);
    },
  );

  it.skipIf(!isInstalled).each(WRITES_WITH_ID)(`${name} resends %s to another node after %s`, async (line, failure) => {
    const { received, send } = await startWithFailingNodes(proxy, failure);
    const body = bodyOf(line);
    expect(await send(line, body)).toBe(200);
    expect(received).toMatchObject(Array(2).fill({ line, body }));
    expect(received[1]?.node).not.toBe(received[0]?.node);
  });

  it.skipIf(!isInstalled)(`${name} resends a write with a request ID whose body follows its headers`, async () => {
    const { port, received } = await startWithFailingNodes(proxy);
    const headers = { expect: '100-continue', 'content-length': 1 };
    const sent = request(`http://127.0.0.1:${port}/items/a?requestId=1`, { method: 'PUT', headers, agent: false });
    const [response] = await once(
      sent.on('continue', () => sent.end('1')),
      'response',
    );
    expect([response.resume().statusCode, received.map(({ body }) => body)]).toEqual([200, ['1', '1']]);
  });

  it.skipIf(!isInstalled)(`${name} resends a large write with a request ID whole or not at all`, async () => {
    const { received, send } = await startWithFailingNodes(proxy);
    await send('PUT /items/a?requestId=1', 'x'.repeat(14_000));
    await send('PUT /items/a?requestId=2', 'x'.repeat(1_000_000));
    const largeCopies = name === 'haproxy' ? [1_000_000] : [1_000_000, 1_000_000];
    expect(received.map(({ body }) => body.length)).toEqual([14_000, 14_000, ...largeCopies]);
  });

  it.skipIf(!isInstalled)(`${name} moves a write to another node if the connection is refused`, async () => {
    const port = await startProxy(proxy, [cluster.node(1).httpPort ?? 0, closedPort()]);
    for (const letter of 'abc') {
      const body = letter.repeat(100_000);
      expect((await ask(port, 'PUT /items/moved', { body })).status).toBe(204);
      expect((await ask(cluster.node(1).httpPort ?? 0, 'GET /items/moved')).body === body).toBe(true);
    }
  });

  it.skipIf(!isInstalled).each(NODE_FAULTS)(
    `${name} recovers from %s, and applies no write twice`,
    async (what, fault) => {
      onTestFinished(() => cluster.heal());
      const port = await startProxy(proxy);
      const prefix = `${what.replaceAll(' ', '-')}:${name}:`;
      const copies = await followOnEachNode(port, prefix);
      const acknowledged: string[] = [];
      const statuses = new Set<number>();
      let writes = 0;
      // A second copy of a PUT would get 412, and one of a transaction would count to 2.
      const write = async (method: 'PUT' | 'POST', query = ''): Promise<boolean> => {
        const key = `${prefix}${writes++}`;
        const { status } = await (method === 'PUT'
          ? ask(port, `PUT /items/${key}${query}`, { headers: { 'if-none-match': '*' }, body: '1' })
          : ask(port, `POST /transactions${query}`, { body: JSON.stringify({ operations: [{ op: 'sumup', key }] }) }));
        statuses.add(status);
        if (status < 300) acknowledged.push(key);
        return status < 300;
      };
      const untilStreamsHave = (keys: readonly string[]): Promise<boolean> =>
        until('the streams', async () => copies.every((copy) => keys.every((key) => copy.has(key))) || undefined);
      const summary = await runThroughFault(() => fault(cluster), {
        reads: async () => (await ask(port, 'GET /items/missing')).status === 404,
        puts: () => write('PUT'),
        transactions: () => write('POST'),
        'puts with IDs': () => write('PUT', `?requestId=${randomUUID()}`),
        'transactions with IDs': () => write('POST', `?requestId=${randomUUID()}`),
        streams: () => untilStreamsHave([...acknowledged]),
      });
      console.info(summary);

      // A node that resumes may still apply the requests that it holds.
      await cluster.heal();
      await cluster.caughtUp();
      await until('a last write', async () => (await write('PUT')) || undefined);
      await untilStreamsHave(acknowledged);
      expect(statuses).not.toContain(412);
      for (const copy of copies) expect(new Set(copy.values())).toEqual(new Set(['1']));
    },
  );
}
