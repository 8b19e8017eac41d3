import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { largeTable } from '../../src/kv/client-sessions/table.ts';
import { Opcode } from '../../src/memcached/binary-packets.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../src/server/sharing/limits.ts';
import { packet, storage } from '../support/binary-packets.ts';
import {
  type Cluster,
  createCluster,
  showLogOfFailure,
  until,
  untilAllVote,
  untilHighestLevel,
} from '../support/cluster.ts';
import { runCommand } from '../support/node-process.ts';
import { USER } from '../support/secure-cluster.ts';
import { TextClient } from '../support/text-client.ts';
import { basicAuth, passwordOf, textLogin } from '../support/users.ts';

/** The user `batch` asks for more of each resource than the cluster has, next to a shop that must not notice. */

const QUOTA_BYTES = 2 * 1024 * 1024;
const LIMITS = { storeBytesMax: 4 * QUOTA_BYTES, connectionsMax: 64 };
const BATCH_CONNECTIONS_MAX = 30;
const VALUE = 'x'.repeat(10_000);

let cluster: Cluster;
let tls: { ca: string; cert: string; key: string };
let secureContext: SecureContext;
/** Closes what has been leaked. */
const closers: (() => unknown)[] = [];

const pathOf = (name: string) => join(cluster.folder, name);
const times = <T>(length: number, create: (i: number) => T) => Array.from({ length }, (_, i) => create(i));
const optionsOf = (user: string) => ({
  nodes: cluster.addresses,
  tls,
  user,
  password: passwordOf(user),
  keyPrefix: `${user}:`,
});
const raftkv = (command: string, ...args: string[]) => runCommand([command, '--config', cluster.operatorFile, ...args]);
const closeLeaks = () => Promise.all(closers.splice(0).map((close) => close()));

showLogOfFailure(() => cluster);
beforeAll(async () => {
  const settings = { permissionsFile: 'permissions.json', limits: LIMITS };
  cluster = await createCluster({ secure: true, httpOrigins: [], settings });
  const pem = (name: string) => readFileSync(pathOf(`certs/${name}`), 'utf8');
  tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  secureContext = createSecureContext(tls);
  for (const user of ['shop', 'batch']) appendFileSync(pathOf('passwords'), `${user}:${passwordOf(user)}\n`);
  writePermissions(BATCH_CONNECTIONS_MAX);
  await Promise.all(cluster.nodes.map(({ id }) => cluster.start(id)));
  await untilAllVote(cluster);
  await untilHighestLevel(cluster);
  await cluster.caughtUp();
});
afterAll(async () => {
  await closeLeaks();
  await cluster?.stop();
});

function writePermissions(connectionsMax: number): void {
  const users = {
    [USER]: { write: [''], admin: 'full' },
    shop: { write: ['shop:'] },
    batch: { write: ['batch:'], connectionsMax },
  };
  writeFileSync(pathOf('new.json'), JSON.stringify({ users, quotas: { 'batch:': { bytesMax: QUOTA_BYTES } } }));
  renameSync(pathOf('new.json'), pathOf('permissions.json'));
}

function open(port: number, requests: string): TextClient {
  const client = new TextClient(connectTls({ host: '127.0.0.1', port, secureContext }));
  closers.push(() => client.destroy());
  client.send(requests);
  return client;
}

async function untilAllNodesReport(stat: string): Promise<void> {
  for (const { id } of cluster.nodes) {
    const operator = await cluster.connect(id);
    await until(
      stat,
      async () => (await operator.request('stats users\r\n', 'block')).includes(`${stat}\r\n`) || undefined,
    );
    operator.destroy();
  }
}

/** Opens `count` connections to each node, and returns the first reply of each. */
async function leakOnAllNodes(count: number, request: string): Promise<string[]> {
  const replies: string[] = [];
  for (let i = 0; i < count; i++)
    replies.push(
      ...(await Promise.all(cluster.nodes.map(({ clientPort }) => open(clientPort, request).reply('\r\n')))),
    );
  return replies;
}

/** One at a time, because on a busy machine, many simultaneous handshakes would time out. */
async function logInOnAllNodes(count: number): Promise<TextClient[]> {
  const clients: TextClient[] = [];
  for (const { clientPort } of times(count, () => cluster.nodes).flat()) {
    const client = open(clientPort, textLogin('batch'));
    await client.reply('STORED\r\n');
    clients.push(client);
  }
  return clients;
}

async function writeWithoutLimit(): Promise<void> {
  const writers = cluster.nodes.flatMap(({ id, clientPort, httpPort = 0 }) => {
    const writes = (name: string, encode: (key: string) => string) =>
      times(120, (i) => encode(`batch:${id}:${name}:${i}`)).join('');
    const sasl = packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0batch\0${passwordOf('batch')}` });
    const head = `HTTP/1.1\r\nhost: localhost\r\nauthorization: ${basicAuth('batch').authorization}\r\n`;
    return [
      open(clientPort, textLogin('batch') + writes('text', (key) => `set ${key} 0 0 ${VALUE.length}\r\n${VALUE}\r\n`)),
      open(clientPort, sasl + writes('binary', (key) => storage(Opcode.set, key, VALUE))),
      open(
        httpPort,
        writes('http', (key) => `PUT /items/${key} ${head}content-length: ${VALUE.length}\r\n\r\n${VALUE}`),
      ),
    ];
  });
  for (const writer of writers) writer.end();
  for (const writer of writers) expect(await writer.rest()).toContain('quota exceeded');
  const { bytes } = JSON.parse((await raftkv('usage', 'batch:', '--json')).stdout);
  console.log(`the quota of ${QUOTA_BYTES} bytes was exceeded by ${Math.max(0, bytes - QUOTA_BYTES)}`);
  // Each node can hand out the free space once.
  expect(bytes).toBeLessThanOrEqual(cluster.nodes.length * QUOTA_BYTES);
}

async function leakClients(): Promise<void> {
  let rejectedClients = 0;
  while (rejectedClients < 5) {
    const client = connect({ ...optionsOf('batch'), tls: { secureContext } });
    closers.push(() => client.close());
    expect(closers.length).toBeLessThan(cluster.nodes.length * LIMITS.connectionsMax);
    // A rejected client keeps trying all nodes in the background.
    const isRejected = await new Promise((resolve) => {
      client.on('error', ({ message }) => resolve(message.includes('too many connections: user batch')));
      client.delete('missing').then(
        () => resolve(false),
        () => resolve(false),
      );
    });
    if (isRejected) rejectedClients++;
  }
}

/** Abandons more sessions than the table holds, as a crashing client does in time. */
async function leakSessions(): Promise<void> {
  const session = async (user: string, request: string) =>
    (await open(cluster.node(1).clientPort, `${textLogin(user)}${request}\r\nquit\r\n`).rest()).split('\r\n')[1] ?? '';
  const [, ofShop] = (await session('shop', 'session')).split(' ');
  const [, ofBatch] = (await session('batch', 'session')).split(' ');
  const clients = await logInOnAllNodes(BATCH_CONNECTIONS_MAX - 5);
  const requests = 'session\r\n'.repeat((1.05 * largeTable.sessionsMax) / clients.length);
  for (const client of clients) client.send(`${requests}mn\r\n`);
  for (const client of clients) await client.reply('MN\r\n');
  expect(await session('batch', `session ${ofBatch} 1`)).toContain('session ended');
  expect(await session('shop', `session ${ofShop} 1`)).toMatch(/^OK /);
}

async function leakConnections(): Promise<void> {
  const replies = await leakOnAllNodes(LIMITS.connectionsMax, textLogin('batch'));
  expect(replies.filter((reply) => reply === 'STORED\r\n')).toHaveLength(cluster.nodes.length * BATCH_CONNECTIONS_MAX);
  // These never log in, and fill the reserve too.
  await leakOnAllNodes(LIMITS.connectionsMax + 10, 'version\r\n');
}

async function leakSubscriptions(): Promise<void> {
  const { subscriptionsMax } = DEFAULT_CLIENT_LIMITS;
  const requests = times(Math.ceil(subscriptionsMax / 3), (i) => `follow batch:${i} o I${i + 1}\r\n`).join('');
  const clients = await logInOnAllNodes(3);
  for (const client of clients) client.send(`${requests}mn\r\n`);
  for (const client of clients) await until('all replies', async () => client.received.includes('MN\r\n') || undefined);
  const replies = clients.flatMap(({ received }) => received.split('\r\n'));
  expect(replies.includes('SERVER_ERROR too many subscriptions for this user')).toBe(true);
  expect(replies.filter((line) => line === 'OK').length).toBeLessThanOrEqual(
    (cluster.nodes.length * subscriptionsMax) / 2,
  );
}

it('a shop takes orders and locks without an error while another user exhausts each resource', async () => {
  writeFileSync(pathOf('shop.json'), JSON.stringify({ ...optionsOf('shop'), timeoutMs: 60_000 }));
  const program = join(import.meta.dirname, 'quotas-shop.js');
  const shop = spawn(process.execPath, [program, pathOf('shop.json')], { stdio: ['pipe', 'pipe', 'inherit'] });
  onTestFinished(() => void shop.kill());
  const exited = once(shop, 'exit');
  const lines = createInterface({ input: shop.stdout })[Symbol.asyncIterator]();
  const report = async (phase: string) => {
    shop.stdin.write('\n');
    const { done, value } = await lines.next();
    expect(done, `the shop failed during ${phase}`).toBe(false);
    console.log(`${phase}: ${value}`);
  };
  await report('startup');
  for (const misbehave of [writeWithoutLimit, leakClients, leakSessions, leakConnections, leakSubscriptions]) {
    await misbehave();
    await report(misbehave.name);
    await closeLeaks();
    await untilAllNodesReport('batch:connections 0');
  }
  shop.stdin.end();
  expect(await exited).toEqual([0, null]);
});

it('an operator can find and stop a user who has taken all connections', async () => {
  const since = new Date().toISOString();
  writePermissions(1000);
  await untilAllNodesReport('batch:max_connections 1000');
  expect(await leakOnAllNodes(LIMITS.connectionsMax + 1, textLogin('batch'))).toContain(
    'ERROR Too many open connections\r\n',
  );
  await leakOnAllNodes(DEFAULT_CLIENT_LIMITS.reservedConnections, 'version\r\n');

  // On a busy machine, the command can exceed its fixed timeout.
  await until('a write', async () => (await raftkv('cli', 'set', 'mistake', 'x')).code === 0 || undefined);
  expect(await raftkv('undo', '--prefix', 'mistake', '--since', since, '--apply')).toMatchObject({ code: 0 });
  expect((await raftkv('status')).stdout).toContain('leader');
  const { stdout } = await raftkv('usage');
  expect(stdout).toMatch(/^batch +192 +64 +1,000 +0$/m);

  writePermissions(BATCH_CONNECTIONS_MAX);
  await untilAllNodesReport(`batch:connections ${BATCH_CONNECTIONS_MAX}`);
  expect(await leakOnAllNodes(1, textLogin('shop'))).toEqual(times(3, () => 'STORED\r\n'));
});
