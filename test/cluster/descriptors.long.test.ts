import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { fill, findLogLines } from '../support/stored-data.ts';

/** Runs a node with a low open file limit and more clients than that. The log, snapshots and probes take priority. */

const OPEN_FILES_MAX = 300;
/** The file descriptors that the node leaves for clients. */
const CLIENTS_MAX = 44;
const MIB = 1024 * 1024;
const VALUE = 'x'.repeat(100_000);
const VERSION = 'VERSION 1.6.45\r\n';

let cluster: Cluster;
const sockets: Socket[] = [];
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({
    nodes: 1,
    launcher: ['prlimit', `--nofile=${OPEN_FILES_MAX}`],
    settings: { snapshotLogBytes: MIB },
  });
});
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  await cluster?.stop();
});

async function openSocket(): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port: cluster.node(1).clientPort });
  sockets.push(socket);
  socket.on('error', () => {});
  await once(socket, 'connect');
  return socket;
}

/** Connects, sends `version`, and returns the node's first reply. */
async function greet(): Promise<string> {
  const socket = await openSocket();
  const heard = once(socket, 'data');
  socket.write('version\r\n');
  return String((await heard)[0]);
}

describe.skipIf(process.platform !== 'linux')('a node with a low open file limit', () => {
  it('takes snapshots, serves and answers probes while more clients connect than it has descriptors for', async () => {
    const writer = await openSocket();
    writer.write('version\r\n');
    await once(writer, 'data');
    for (let i = 0; i < 2 * OPEN_FILES_MAX; i++) await openSocket();
    const before = findLogLines(cluster, 'took a snapshot').length;
    await fill([cluster.node(1).clientPort], 100, (i) => ({ key: `key${i}`, value: VALUE }));
    await until('a snapshot', async () => findLogLines(cluster, 'took a snapshot').length > before || undefined);
    for (const probe of ['livez', 'readyz']) {
      expect((await fetch(`http://127.0.0.1:${cluster.node(1).adminPort}/${probe}`)).status).toBe(200);
    }
    // Connections that sent nothing were closed to admit active clients.
    writer.write('version\r\n');
    expect(String((await once(writer, 'data'))[0])).toBe(VERSION);
  });

  it('refuses a client only when all existing connections have sent something', async () => {
    const greetings: string[] = [];
    for (let i = 0; i < CLIENTS_MAX + 1; i++) greetings.push(await greet());
    expect(greetings.filter((greeting) => greeting === VERSION)).toHaveLength(CLIENTS_MAX - 1);
    expect(greetings.slice(CLIENTS_MAX - 1)).toEqual(Array(2).fill('ERROR Too many open connections\r\n'));
    expect(cluster.isRunning(1)).toBe(true);
  });
});
