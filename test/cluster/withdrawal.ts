import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import { afterEach, expect, onTestFinished } from 'vitest';
import { Opcode } from '../../src/memcached/binary-packets.ts';
import { packet } from '../support/binary-packets.ts';
import { type Cluster, createCluster, showLogOfFailure, untilAllVote } from '../support/cluster.ts';
import { PASSWORD, TLS_SETTINGS, USER } from '../support/secure-cluster.ts';
import { TextClient } from '../support/text-client.ts';
import { basicAuth, textLogin } from '../support/users.ts';
import { type AccessFiles, copyFiles, FULL_ACCESS, OPERATOR, pushFiles, startNodes } from './access-files.ts';

/** Withdraws access from a cluster with TLS while some nodes miss the change, for the `withdrawal.*.test.ts` files. */

export type Login = readonly [user: string, password: string];

export const ADMIN: Login = [USER, PASSWORD];
export const REMOVED: Login = ['bob', 'password-of-bob'];
export const OLD_PASSWORD: Login = ['carol', 'old-password-of-carol'];
export const NEW_PASSWORD: Login = ['carol', 'new-password-of-carol'];
/** Keeps only the keys that start with `dave:`. */
const RESTRICTED: Login = ['dave', 'password-of-dave'];
const WITHDRAWN = [REMOVED, OLD_PASSWORD, RESTRICTED];

export const OLD_FILES: AccessFiles = {
  logins: [ADMIN, ...WITHDRAWN].map((login) => login.join(':')),
  permissions: { users: { [USER]: FULL_ACCESS, bob: FULL_ACCESS, carol: FULL_ACCESS, dave: FULL_ACCESS } },
};
export const NEW_FILES: AccessFiles = {
  logins: [ADMIN, NEW_PASSWORD, RESTRICTED].map((login) => login.join(':')),
  permissions: { users: { [USER]: FULL_ACCESS, carol: FULL_ACCESS, dave: { write: ['dave:'] } } },
};

/** The value of the key `secret`. */
export const SECRET = 'stored-before-the-change';
const LATER_SECRET = 'stored-after-the-change';
const ELECTION_TIMEOUT_MS = 1_000;
const DOWNLOADS = ['/snapshot', '/snapshot?stale', '/snapshot/stored', '/log?from=1'];
export const EVERY_WAY = ['text', 'binary', 'HTTP', 'write', ...DOWNLOADS];

/** The cluster of the running test. */
export let cluster: Cluster;

export function cleanUpAfterEachTest(): void {
  showLogOfFailure(() => cluster);
  afterEach(() => cluster.stop());
}

/** Starts the nodes with the old files, and returns their ids. */
export async function startWithOldFiles(nodes: number, partitionable = false): Promise<number[]> {
  // With mutual TLS, the admin port would not ask for passwords.
  const settings = { tls: { ...TLS_SETTINGS, admin: 'encrypted' }, electionTimeoutMs: ELECTION_TIMEOUT_MS };
  cluster = await createCluster({
    nodes,
    partitionable,
    secure: true,
    certificateDays: 365,
    httpOrigins: [],
    settings,
  });
  const ids = cluster.nodes.map(({ id }) => id);
  copyFiles(cluster, [OPERATOR, ...ids], OLD_FILES);
  await startNodes(cluster, ids);
  await untilAllVote(cluster);
  expect(await (await cluster.connect(1)).set('secret', SECRET)).toBe('STORED');
  return ids;
}

function clientTls() {
  const read = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  return { host: '127.0.0.1', ca: read('ca.crt'), cert: read('client.crt'), key: read('client.key') };
}

async function open(port: number | undefined, requests: string): Promise<TextClient> {
  const socket = connect({ ...clientTls(), port });
  await once(socket, 'secureConnect');
  const client = new TextClient(socket);
  onTestFinished(() => client.destroy());
  client.send(requests);
  return client;
}

/** Sends the requests to the client port, and returns all replies. */
export async function converse(id: number, requests: string): Promise<string> {
  const client = await open(cluster.node(id).clientPort, requests);
  client.end();
  return client.rest();
}

export function httpsGet(port: number | undefined, path: string, login: Login | null): Promise<IncomingMessage> {
  const headers = login === null ? {} : basicAuth(...login);
  return new Promise((resolve, reject) => {
    request({ ...clientTls(), port, path, headers, agent: false }, resolve)
      .on('error', reject)
      .end();
  });
}

async function isServed(port: number | undefined, path: string, login: Login | null): Promise<boolean> {
  const response = await httpsGet(port, path, login);
  response.destroy();
  return response.statusCode === 200 || response.statusCode === 204;
}

const saslLogin = ([user, password]: Login) =>
  packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0${user}\0${password}` });

/** Returns the members of `EVERY_WAY` in which the node gives this login access to data. */
export async function waysIn(id: number, login: Login | null): Promise<string[]> {
  const { httpPort, adminPort } = cluster.node(id);
  const [text, binary] = login === null ? ['', ''] : [textLogin(...login), saslLogin(login)];
  const results = [
    (await converse(id, `${text}get secret\r\n`)).includes(SECRET),
    (await converse(id, binary + packet(Opcode.get, { key: 'secret' }))).includes(SECRET),
    await isServed(httpPort, '/items/secret', login),
    (await converse(id, `${text}touch secret 0\r\n`)).includes('TOUCHED'),
  ];
  for (const path of DOWNLOADS) results.push(await isServed(adminPort, path, login));
  return EVERY_WAY.filter((_, index) => results[index]);
}

/** Checks every running node. Only those in `updated` can know the new password. */
export async function expectWithdrawn(updated: readonly number[]): Promise<void> {
  const checkNode = async (id: number) => {
    expect(await waysIn(id, ADMIN), `the operator on node ${id}`).toEqual(EVERY_WAY);
    for (const login of WITHDRAWN) expect(await waysIn(id, login), `${login} on node ${id}`).toEqual([]);
    expect(await waysIn(id, NEW_PASSWORD), `new password on node ${id}`).toEqual(updated.includes(id) ? EVERY_WAY : []);
    expect(await converse(id, `${textLogin(...RESTRICTED)}set dave:a 0 0 1\r\na\r\n`)).toBe('STORED\r\nSTORED\r\n');
  };
  await Promise.all(cluster.running().map(checkNode));
}

/** Opens each kind of connection that can outlast a change. */
async function openConnections(id: number, login: Login) {
  const { clientPort, httpPort, adminPort } = cluster.node(id);
  const head = `HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${basicAuth(...login).authorization}\r\n`;
  const openUntil = async (port: number | undefined, requests: string, reply: string) => {
    const client = await open(port, requests);
    await expect.poll(() => client.received).toContain(reply);
    return client;
  };
  const text = textLogin(...login);
  const [idle, writer, httpWriter, ...streams] = await Promise.all([
    openUntil(clientPort, text, 'STORED'),
    openUntil(clientPort, `${text}get secret\r\n`, SECRET),
    openUntil(httpPort, `GET /items/secret ${head}\r\n`, SECRET),
    openUntil(clientPort, `${text}follow later\r\n`, 'EN'),
    openUntil(clientPort, `${text}watch mutations\r\n`, 'OK'),
    openUntil(httpPort, `GET /items ${head}Accept: text/event-stream\r\n\r\n`, 'event: current'),
    openUntil(adminPort, `GET /log?from=1 ${head}\r\n`, SECRET),
  ]);
  return {
    write() {
      writer.send('set intruded 0 0 1\r\na\r\n');
      httpWriter.send(`PUT /items/intruded ${head}Content-Length: 1\r\n\r\na`);
    },
    async expectUseless() {
      // A user who may still log in keeps the connections that have no stream.
      if (login === RESTRICTED) {
        idle.send('get later\r\n');
        await expect.poll(() => idle.received).toContain('permission denied');
        await expect.poll(() => writer.received).toContain('permission denied');
        await expect.poll(() => httpWriter.received).toContain('HTTP/1.1 403');
      }
      const closing = login === RESTRICTED ? streams : [idle, writer, httpWriter, ...streams];
      await expect.poll(() => closing.map(({ closed }) => closed)).not.toContain(false);
      expect([idle, ...streams].filter(({ received }) => /after-the-change|key=later/.test(received))).toEqual([]);
    },
  };
}

export type Absence = 'down' | 'paused' | 'partitioned';

/** Changes the files of the `updated` nodes while the `stale` ones are absent, and lets those return. */
export async function changeWithout(stale: readonly number[], updated: readonly number[], absence: Absence) {
  const [first = 0] = updated;
  const connections: Awaited<ReturnType<typeof openConnections>>[] = [];
  // On a busy machine, a burst of all these handshakes would outlast the node's timeouts.
  for (const id of absence === 'down' ? [] : stale)
    for (const login of WITHDRAWN) connections.push(await openConnections(id, login));
  for (const id of stale) {
    if (absence === 'down') await cluster.kill(id);
    else if (absence === 'paused') cluster.pause(id);
    else cluster.isolate(id);
  }
  // A shorter pause is no different from a slow message.
  const longEnough = sleep(absence === 'paused' ? 1.5 * ELECTION_TIMEOUT_MS : 0);
  await pushFiles(cluster, updated, NEW_FILES);
  copyFiles(cluster, [OPERATOR], NEW_FILES);
  for (const id of updated) await expect.poll(() => waysIn(id, NEW_PASSWORD)).toEqual(EVERY_WAY);
  const operator = await cluster.connect(first);
  expect(await operator.set('later', LATER_SECRET)).toBe('STORED');
  await longEnough;
  if (absence === 'partitioned') for (const id of stale) await untilLeaderless(id);
  for (const connection of connections) connection.write();

  const returnNode = async (id: number) => {
    if (absence === 'paused') cluster.resume(id);
    else if (absence === 'partitioned') cluster.reunite();
    else await cluster.start(id);
    const earlyRequests = WITHDRAWN.map((login) => `${textLogin(...login)}set intruded 0 0 1\r\na\r\nget later\r\n`);
    for (const replies of await Promise.all(earlyRequests.map((requests) => converse(id, requests))))
      expect(replies, `the first replies of node ${id}`).not.toContain(LATER_SECRET);
    // The node proposes writes in order, so any earlier one has now taken effect.
    expect(await (await cluster.connect(id)).set('returned', 'yes')).toBe('STORED');
  };
  await Promise.all(stale.map(returnNode));
  expect(await operator.get('intruded')).toBeNull();
  for (const connection of connections) await connection.expectUseless();
}

export async function untilLeaderless(id: number): Promise<void> {
  await expect.poll(() => metricsOf(id)).toContain('\nraftkv_has_leader 0\n');
}

/**
 * Leaves only one of the updated nodes running, which has restarted and lacks a write, so a stale node must lead.
 * Returns the other updated nodes.
 */
export async function electStaleNode(updated: readonly number[]): Promise<number[]> {
  const [restarted = 0, last = 0, ...others] = updated;
  for (const id of [restarted, ...others]) await cluster.kill(id);
  expect(await (await cluster.connect(last)).set('missed', 'yes')).toBe('STORED');
  await cluster.kill(last);
  await startNodes(cluster, [restarted]);
  expect(updated).not.toContain(await cluster.leader());
  return [last, ...others];
}

export async function metricsOf(id: number): Promise<string> {
  return Buffer.concat(await (await httpsGet(cluster.node(id).adminPort, '/metrics', ADMIN)).toArray()).toString();
}

/** Checks that exactly these nodes report that their files differ, and that the advice names the step. */
export async function expectWarnings(stale: readonly number[], advice = 'copy the current authFile'): Promise<void> {
  for (const id of cluster.running())
    await expect.poll(() => metricsOf(id)).toContain(`\nraftkv_warnings ${stale.includes(id) ? 1 : 0}\n`);
  if (stale.length === 0)
    return expect(await cluster.command('status', '--wait', '--strict')).toMatchObject({ code: 0 });
  expect(await cluster.command('status', '--wait')).toMatchObject({ code: 0 });
  const strictStatus = async () => {
    const { code, stdout } = await cluster.command('status', '--wait', '1', '--strict', '--json');
    return { code, problems: JSON.parse(stdout).healthProblems };
  };
  const warnings = stale.map((id) => expect.stringMatching(`node ${id} .*${advice}`));
  await expect.poll(strictStatus).toEqual({ code: 1, problems: expect.arrayContaining(warnings) });
  for (const id of stale)
    expect(cluster.lines()).toContainEqual(expect.stringMatching(`"node":${id},.*"ACCESS_FILES_DIFFER".*${advice}`));
}
