import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { type Cluster, type ClusterOptions, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { throttle } from '../support/slowness.ts';
import { connectText } from '../support/text-client.ts';

/** By default, long enough for two epochs of the records to begin. */
const LOAD_MS = 1000 * Number(process.env['RAFTKV_SECONDS'] ?? 45);
/** The manual lets a node reject a write that it has held for this long, as it may on a busy machine. */
const DELAYED_MS_MIN = 20_000;
/** Below this rate, a node cannot date what waits in its listen backlog (docs/reference/limits.md). */
const ACCEPTS_PER_SECOND_MIN = 50;
/** Out of every 100 ms. The backlog never empties, but the node stays well above that rate, unlike with 10 ms. */
const ACCEPTING_MS = 30;
const USES_REAL_TIME = process.env['RAFTKV_REAL_TIME'] !== undefined;
const HEADERS = `Host: localhost\r\nAuthorization: Basic ${btoa(`${USER}:${PASSWORD}`)}\r\n`;
const requestOf = (what: string, body: string, fields = HEADERS) =>
  `${what} HTTP/1.1\r\n${fields}Content-Length: ${body.length}\r\n\r\n${body}`;

async function start(options: ClusterOptions) {
  const cluster = await startCluster({ httpOrigins: [], ...options });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster);
  const [follower = 0, other = 0] = await cluster.followers();
  return { cluster, follower, other };
}

it('a write takes effect once although a node was frozen for twelve minutes with half of it', async () => {
  const { cluster, follower, other } = await start({
    nodeFlags: () => ['--import', join(import.meta.dirname, 'stepped-clock.mjs')],
  });
  const portOf = (id: number) => cluster.node(id).httpPort ?? 0;
  const what = 'POST /transactions?requestId=1';
  const body = JSON.stringify({
    operations: [
      { op: 'sumup', key: 'n' },
      { op: 'set', key: 'large', value: 'x'.repeat(900_000) },
    ],
  });
  const copy = requestOf(what, body, 'Host: localhost\r\n');
  const client = await connectText(portOf(follower));
  onTestFinished(() => client.destroy());
  cluster.pause(follower);
  client.send(copy.slice(0, 450_000));
  await expect.poll(async () => (await ask(portOf(other), what, { body })).status).toBe(200);
  while ((await cluster.metric(other, 'raftkv_request_ids')) > 0) {
    if (!USES_REAL_TIME) for (const id of cluster.running()) process.kill(cluster.pid(id), 'SIGWINCH');
    await setTimeout(USES_REAL_TIME ? 60_000 : 200);
  }
  cluster.resume(follower);
  await expect.poll(async () => (await ask(portOf(follower), 'DELETE /items/none?requestId=2')).status).toBe(404);
  client.send(copy.slice(450_000));
  expect(await client.reply('}\n')).toContain('REQUEST_DELAYED');
  expect((await ask(portOf(other), 'GET /items/n')).body).toBe('1');
});

function connectorOf(cluster: Cluster, id: number, isSecure: boolean): () => Socket {
  const address = { host: '127.0.0.1', port: cluster.node(id).httpPort ?? 0 };
  if (!isSecure) return () => connect(address);
  const [ca, cert, key] = ['ca.crt', 'client.crt', 'client.key'].map((name) =>
    readFileSync(join(cluster.folder, 'certs', name)),
  );
  const secureContext = createSecureContext({ ca, cert, key });
  return () => connectTls({ ...address, secureContext });
}

/** Keeps `depth` writes in flight until `endMs`, and counts the responses by their status or reason. */
function write(socket: Socket, depth: number, endMs: number, counts: Record<string, number>): Promise<unknown> {
  const put = () => requestOf(`PUT /items/key?requestId=${randomUUID()}`, 'x'.repeat(100));
  const sendTimesMs: number[] = [];
  let responseMs = 0;
  let partialLine = '';
  const refill = () => {
    const requests = Array.from({ length: depth - sendTimesMs.length }, put);
    sendTimesMs.push(...requests.map(() => performance.now()));
    socket.write(requests.join(''));
  };
  refill();
  socket.setEncoding('latin1').on('data', (chunk: string) => {
    const text = partialLine + chunk;
    const end = text.lastIndexOf('\n') + 1;
    partialLine = text.slice(end);
    for (const [word] of text.slice(0, end).matchAll(/(?<=HTTP\/1.1 )\d+|REQUEST_\w+/g)) {
      if (/^\d/.test(word)) responseMs = performance.now() - (sendTimesMs.shift() ?? 0);
      const name = word === 'REQUEST_DELAYED' && responseMs >= DELAYED_MS_MIN ? 'really delayed' : word;
      counts[name] = (counts[name] ?? 0) + 1;
    }
    if (performance.now() < endMs) refill();
    else if (sendTimesMs.length === 0) socket.destroy();
  });
  return new Promise((resolve) => socket.on('error', () => {}).on('close', resolve));
}

it.for([
  { name: 'a deep pipeline', clients: 1, depth: 4000, secure: false, isThrottled: false },
  { name: 'deep TLS pipelines to a throttled node', clients: 2, depth: 1500, secure: true, isThrottled: true },
  { name: '1,000 short connections', clients: 1000, depth: 1, secure: false, isThrottled: false },
  { name: '1,000 short connections to a throttled node', clients: 1000, depth: 1, secure: false, isThrottled: true },
])(
  'no recent write is rejected as late under $name',
  async ({ name, clients, depth, secure, isThrottled }, { skip }) => {
    const { cluster, follower } = await start({ secure, settings: { limits: { storeBytesMax: 2 ** 32 } } });
    const open = connectorOf(cluster, follower, secure);
    // A node that has only just caught up may reject a write as late.
    const writeOnce = async () => {
      const counts: Record<string, number> = {};
      await write(open(), 1, 0, counts);
      return counts;
    };
    await expect.poll(writeOnce).toHaveProperty('204');
    if (isThrottled) onTestFinished(throttle(cluster, follower, depth === 1 ? ACCEPTING_MS : undefined));
    const endMs = performance.now() + LOAD_MS;
    const counts: Record<string, number> = {};
    const closeTimesMs = [performance.now()];
    const runClient = async () => {
      while (performance.now() < endMs) {
        await write(open(), depth, depth === 1 ? 0 : endMs, counts);
        closeTimesMs.push(performance.now());
      }
    };
    await Promise.all(Array.from({ length: clients }, runClient));
    console.log(name, counts);
    expect(counts).toHaveProperty('204');
    const roundMsMax = (1000 * clients) / ACCEPTS_PER_SECOND_MIN;
    const isTooSlow = depth === 1 && closeTimesMs.some((ms, i) => ms - (closeTimesMs[i - clients] ?? ms) > roundMsMax);
    skip(isTooSlow, `the node served fewer than ${ACCEPTS_PER_SECOND_MIN} connections per second`);
    expect(counts).not.toHaveProperty('REQUEST_DELAYED');
  },
);
