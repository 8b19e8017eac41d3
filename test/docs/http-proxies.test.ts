import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { closedPort } from '../support/closed-port.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { EventReader } from '../support/event-source.ts';
import { ask } from '../support/http-client.ts';
import { NODE_FAULTS, runThroughFault } from '../support/proxy-faults.ts';

/** Runs the shipped proxy configurations in front of a real cluster. */
const FOLDER = resolve(import.meta.dirname, '../../deploy/proxies');

const NGINX_TEMP_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
  .map((name) => `${name}_temp_path ${name};`)
  .join('\n');

const PROXIES = [
  {
    name: 'nginx',
    shipped: 'nginx.conf',
    flags: (folder: string) => ['-p', folder, '-e', 'stderr', '-c'],
    complete: (example: string) =>
      `daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {}\nhttp { access_log off;\n${NGINX_TEMP_PATHS}\n${example}}`,
  },
  {
    name: 'haproxy',
    shipped: 'haproxy.cfg',
    flags: () => ['-db', '-f'],
    complete: (example: string) => `global\n    maxconn 50\n${example}`,
  },
];

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ httpOrigins: ['http://kv.example:8080'] });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

/** Starts the proxy until the end of the test, and returns its port. */
async function startProxy(
  { name, shipped, flags, complete }: (typeof PROXIES)[number],
  httpPorts: readonly number[] = [],
): Promise<number> {
  const block = await reservePorts(1);
  const [port = 0] = block.ports;
  const portOf = (id: number, isHttp: boolean): number | undefined =>
    isHttp ? (httpPorts[id - 1] ?? cluster.node(id).httpPort) : cluster.node(id).adminPort;
  const example = readFileSync(join(FOLDER, shipped), 'utf8').replace(
    /\b(?:8080|1([35])21([123]))\b/g,
    (_, kind?: string, id?: string) => `${id === undefined ? port : portOf(Number(id), kind === '5')}`,
  );
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-proxy-'));
  const file = join(folder, 'proxy.conf');
  writeFileSync(file, complete(example));
  const child = spawn(`/usr/sbin/${name}`, [...flags(folder), file], { stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
    block.release();
    rmSync(folder, { recursive: true });
  });
  await until(`${name} to serve`, async () => {
    const response = await ask(port, 'GET /items').catch(() => null);
    return response?.status === 200 || undefined;
  });
  return port;
}

/** Stands in for a node that fails after it has received a request for an item or a transaction for the first time. */
async function startFailingNode(received: string[]): Promise<number> {
  const server = createServer((request, response) => {
    const line = `${request.method} ${request.url}`;
    const fails = request.url !== '/items' && !received.includes(line);
    received.push(line);
    request.resume().on('end', () => (fails ? request.socket.destroy() : response.end()));
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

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

for (const proxy of PROXIES) {
  const { name } = proxy;
  const isInstalled = existsSync(`/usr/sbin/${name}`);
  if (!isInstalled) console.warn(`skipped: no /usr/sbin/${name} on this machine`);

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

  it.skipIf(!isInstalled)(`${name} gives a lock to no waiter that has left`, async () => {
    const port = await startProxy(proxy);
    const key = `lock:${name}`;
    const take = (body: string, signal: AbortSignal | null = null) =>
      fetch(`http://127.0.0.1:${port}/items/${key}?ttl=600&waitMs=10000`, {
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
  });

  it.skipIf(!isInstalled)(`${name} resends a read after a broken connection, but no write`, async () => {
    const received: string[] = [];
    const port = await startProxy(proxy, Array(3).fill(await startFailingNode(received)));
    const writes = ['PUT /items/a', 'DELETE /items/a', 'POST /transactions'];
    for (const write of writes) {
      // Leaves an idle connection to each node, on which proxies retry more readily.
      for (const _ of cluster.nodes) await ask(port, 'GET /items');
      await ask(port, write, write.startsWith('DELETE') ? {} : { body: '1' }).catch(() => {});
    }
    expect(received.filter((line) => !line.startsWith('GET'))).toEqual(writes);
    expect((await ask(port, 'GET /items/a')).status).toBe(200);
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
      const write = async (method: 'PUT' | 'POST'): Promise<boolean> => {
        const key = `${prefix}${writes++}`;
        const { status } = await (method === 'PUT'
          ? ask(port, `PUT /items/${key}`, { headers: { 'if-none-match': '*' }, body: '1' })
          : ask(port, 'POST /transactions', { body: JSON.stringify({ operations: [{ op: 'sumup', key }] }) }));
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
