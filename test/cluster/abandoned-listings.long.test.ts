import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, startCluster } from '../support/cluster.ts';
import { cpuMs } from '../support/stored-data.ts';

const KEYS = 200_000;
const CALLERS = 200;
/** CPU time, which other processes do not add to. A scan of all keys for each caller takes several times as much. */
const CPU_MS_MAX = 3_000;
const LOCK = '10cc10cc-0000-8000-0000-000000000000';

let cluster: Cluster;
const open = (port: 'clientPort' | 'httpPort') => connect(cluster.node(1)[port] ?? 0, '127.0.0.1');

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, httpOrigins: [] });
  const items = Array.from({ length: KEYS }, (_, i) => `set k${i} 0 3600 1 noreply\r\nx\r\n`);
  const locks = ['a', 'z'].map((key) => `set ${key} 0 3600 ${LOCK.length}\r\n${LOCK}\r\n`);
  expect(await text(open('clientPort').end([...items, ...locks].join('')))).toBe('STORED\r\n'.repeat(2));
});
afterAll(() => cluster?.stop());

it.each([
  ['GET /locks HTTP/1.1\r\nHost: localhost\r\n\r\n', 'httpPort', /"key":"a".*"key":"z".*"next":null/s],
  ['list * l\r\n', 'clientPort', /^HD ka .*\r\nHD kz .*\r\nEN\r\n$/],
] as const)('%j costs little for callers that leave, and survives a half-close', async (request, port, response) => {
  const before = cpuMs(cluster.pid(1));
  for (let i = 0; i < CALLERS; i++) {
    const socket = open(port);
    socket.write(request, () => socket.destroy());
    await once(socket, 'close');
  }
  // Listings take turns, so any earlier scans end at about the same time as this one.
  expect(await text(open(port).end(request))).toMatch(response);
  const spentMs = cpuMs(cluster.pid(1)) - before;
  console.info(`${spentMs} ms of CPU time`);
  expect(spentMs).toBeLessThan(CPU_MS_MAX);
});
