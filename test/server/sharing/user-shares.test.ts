import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import type { ClientLimits } from '../../../src/server/sharing/limits.ts';
import { packet, responsesOf } from '../../support/binary-packets.ts';
import { connectPatiently, newClient, serveStore } from '../../support/client-port.ts';
import { ask } from '../../support/http-client.ts';
import { converse, type TextClient } from '../../support/text-client.ts';
import {
  basicAuth,
  credentialsOf,
  loginsOf,
  passwordOf,
  permissionsOf,
  textLogin,
  type UserTable,
} from '../../support/users.ts';

const usersWith = (connectionsMax: number): UserTable => ({
  ops: { write: [''], admin: 'full' },
  shop: { write: ['shop:'] },
  batch: { write: ['batch:'], connectionsMax },
});
const FULL = 'ERROR Too many open connections\r\n';
const COMMAND = 'mn operator login\r\n';
const atLimit = (limit: number, user = 'batch') =>
  `too many connections: user ${user} may have ${limit} per node (connectionsMax)`;
const sasl = (user: string, password = passwordOf(user)) =>
  packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0${user}\0${password}`, opaque: 7 });
const httpGet = (user: string, path = `/items/${user}:a`, fields = '') =>
  `GET ${path} HTTP/1.1\r\nhost: localhost\r\nauthorization: ${basicAuth(user).authorization}\r\n${fields}\r\n`;
const until = (condition: () => boolean) => vi.waitUntil(condition, { timeout: 60_000, interval: 2 });

function exchange(client: TextClient, request: string, ending: string): Promise<string> {
  client.send(request);
  return client.reply(ending);
}

async function open(port: number, request: string, ending = 'STORED\r\n'): Promise<TextClient> {
  const client = await newClient(port);
  await exchange(client, request, ending);
  return client;
}

async function serve(users: UserTable, limits: Partial<ClientLimits> = {}, enforce = true) {
  const warn = vi.fn();
  const credentials = credentialsOf(users, enforce);
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] };
  const served = await serveStore({ shutdownGraceMs: 0, ...limits }, undefined, {
    credentials,
    logger: { ...silentLogger, warn },
    http,
  });
  return {
    ...{ ...served, credentials, warn, httpPort: served.server.httpPort ?? 0 },
    shareOf: (user: string) => served.server.users.find(({ name }) => name === user),
    reload: (changed: UserTable, isEnforced = true) =>
      credentials.replace(loginsOf(changed), permissionsOf(changed, isEnforced)),
    library(user: string, timeoutMs = 60_000) {
      const client = connectPatiently({
        nodes: [`127.0.0.1:${served.port}`],
        user,
        password: passwordOf(user),
        timeoutMs,
      });
      onTestFinished(() => client.close());
      return client;
    },
  };
}

describe("a user's connectionsMax", () => {
  it('covers all protocols together, and a rejected connection changes nothing', async () => {
    const { port, httpPort, server, shareOf } = await serve(usersWith(4));
    await open(port, textLogin('batch'));
    await open(port, sasl('batch'), 'Authenticated');
    await open(httpPort, httpGet('batch'), '}\n');
    const events = await open(
      httpPort,
      httpGet('batch', '/items?prefix=batch:', 'accept: text/event-stream\r\n'),
      '\n\n\r\n',
    );

    expect(await converse(port, `${textLogin('batch')}set batch:a 0 0 1\r\nx\r\n`)).toBe(
      `SERVER_ERROR ${atLimit(4)}\r\n`,
    );
    expect(responsesOf(await converse(port, sasl('batch')))).toMatchObject([
      { status: 0x86, opaque: 7, value: atLimit(4) },
    ]);
    const response = await ask(httpPort, 'PUT /items/batch:a', { headers: basicAuth('batch'), body: 'x' });
    expect(response).toMatchObject({ status: 503, body: expect.stringContaining(atLimit(4)) });
    expect(await converse(port, `${textLogin('ops')}get batch:a\r\n`)).toBe('STORED\r\nEND\r\n');
    expect(shareOf('batch')).toMatchObject({ connections: 4, excessConnections: 3 });
    expect([server.counters.rejected_connections, server.rejectedWhileFull]).toEqual([0, 0]);

    events.destroy();
    await until(() => shareOf('batch')?.connections === 3);
    await open(port, textLogin('batch'));
  });

  it('counts an HTTP connection toward the user of its latest request', async () => {
    const { port, httpPort } = await serve(usersWith(1));
    const proxy = await open(httpPort, httpGet('batch'), '}\n');
    for (const user of ['batch', 'shop']) expect(await exchange(proxy, httpGet(user), '}\n')).toContain(' 404 ');
    await open(port, textLogin('batch'));
    proxy.send(httpGet('batch'));
    expect(await proxy.rest()).toContain(atLimit(1));
  });

  it('cannot be evaded with a second password, or by claiming to be an operator', async () => {
    const users = usersWith(1);
    const { port, credentials } = await serve(users);
    await open(port, textLogin('batch'));
    credentials.replace([...loginsOf(users), { user: 'batch', password: 'new' }], permissionsOf(users));
    expect(await converse(port, textLogin('batch', 'new'))).toContain(atLimit(1));
    expect(await converse(port, COMMAND + textLogin('batch'))).toContain(atLimit(1));
  });

  it('applies to anonymous clients without keeping others from logging in', async () => {
    const { port } = await serve({ ...usersWith(1), anonymous: { connectionsMax: 1 } });
    await open(port, 'mn\r\n', 'MN\r\n');
    for (const requests of ['mg a\r\n', 'mn\r\nmg a\r\n', 'mn\r\n'.repeat(100)])
      expect(await converse(port, requests)).toContain(atLimit(1, 'anonymous'));
    expect(await converse(port, `version\r\nmn\r\n${textLogin('shop')}`)).toMatch(/^VERSION .*\r\nMN\r\nSTORED/);
    expect(await converse(port, packet(Opcode.version) + packet(Opcode.noop) + sasl('shop'))).toContain(
      'Authenticated',
    );
    await open(port, textLogin('shop'));
    await open(port, sasl('shop'), 'Authenticated');
  });

  it('is only logged and counted until it is enforced, which closes the idlest connections', async () => {
    const { port, warn, shareOf, reload } = await serve(usersWith(1), {}, false);
    const older = await open(port, textLogin('batch'));
    const active = await open(port, textLogin('batch'));
    const newer = await open(port, textLogin('batch'));
    reload(usersWith(1), false);
    expect(shareOf('batch')).toMatchObject({ connections: 3, excessConnections: 2 });
    expect(warn.mock.calls[0]?.[1]).toBe(`limit not enforced: ${atLimit(1)}`);
    const idleSinceMs = Date.now();
    await until(() => Date.now() > idleSinceMs);
    await exchange(active, 'mn\r\n', 'MN\r\n');
    reload(usersWith(1));
    expect([await older.rest(), await newer.rest()]).toEqual(['', '']);
    await exchange(active, 'mn\r\n', 'MN\r\n');
    reload(usersWith(2));
    await open(port, textLogin('batch'));
  });

  it('is reported by the client library, which succeeds once a connection is free', async () => {
    const { port, library } = await serve(usersWith(1));
    const leaked = await open(port, textLogin('batch'));
    const impatient = library('batch', 50);
    await expect
      .poll(() => impatient.get('batch:a').catch((error: unknown) => error), { timeout: 60_000 })
      .toMatchObject({
        code: 'NOT_DONE',
        message: expect.stringContaining(atLimit(1)),
        remedy: expect.stringContaining('connectionsMax'),
      });
    await impatient.close();
    const written = library('batch').set('batch:a', 'x');
    leaked.destroy();
    await written;
  });

  it('is shown only to users who may read all keys', async () => {
    const { port } = await serve(usersWith(5));
    expect(await converse(port, `${textLogin('ops')}stats users\r\n`)).toContain('STAT batch:max_connections 5\r\n');
    expect(await converse(port, `${textLogin('shop')}stats users\r\n`)).toContain('permission denied');
  });
});

describe('a full node', () => {
  const LIMITS = { connectionsMax: 1, reservedConnections: 4, reservedSilenceMsMax: 600_000 };

  it('admits administrators, and their commands even if they leak connections themselves', async () => {
    const { port, server } = await serve(usersWith(9), LIMITS);
    await open(port, textLogin('batch'));
    expect(await converse(port, textLogin('shop'))).toBe(FULL);
    expect(await converse(port, COMMAND + textLogin('shop'))).toContain(FULL);
    for (let i = 0; i < 2; i++) await open(port, textLogin('ops'));
    expect(await converse(port, textLogin('ops'))).toBe(FULL);
    await open(port, COMMAND + textLogin('ops'));
    expect(server).toMatchObject({ isFull: true, rejectedWhileFull: 3, acceptedConnections: 1 });
  });

  it('lets a command finish its login while other connections never do', async () => {
    const { port, server } = await serve(usersWith(9), LIMITS);
    await open(port, textLogin('batch'));
    const flood = async (greeting: string) => {
      for (let i = 0; i < 8; i++) await open(port, greeting, '\r\n');
    };
    await flood('mn\r\n');
    const command = await open(port, COMMAND, '\r\n');
    await flood('mn\r\n');
    await exchange(command, textLogin('ops'), 'STORED\r\n');
    await flood(COMMAND);
    await open(port, COMMAND + textLogin('ops'));
    expect(server.connections).toBe(5);
  });

  it('without users admits only commands, up to the reserve', async () => {
    const { port } = await serveStore(LIMITS);
    await open(port, 'mn\r\n', 'MN\r\n');
    expect(await converse(port, 'set a 0 0 1 noreply\r\nx\r\n')).toBe(FULL);
    for (let i = 0; i < 4; i++) await open(port, 'mn operator\r\nget a\r\n', 'MN\r\nEND\r\n');
    expect(await (await newClient(port)).rest()).toBe(FULL);
  });

  it('rejects a client that sends nothing', async () => {
    const { port } = await serveStore({ ...LIMITS, reservedSilenceMsMax: 1 });
    await open(port, 'mn\r\n', 'MN\r\n');
    expect(await (await newClient(port)).rest()).toBe(FULL);
  });
});

describe('leaked subscriptions', () => {
  it('take at most half of the free capacity, and do not turn into connections', async () => {
    const { library, shareOf } = await serve(usersWith(99), { subscriptionsMax: 8 });
    const [first, second] = [library('batch'), library('batch')];
    for (const client of [first, first, second, second]) await client.follow('batch:');
    await expect(second.follow('batch:')).rejects.toMatchObject({
      code: 'NOT_DONE',
      message: expect.stringContaining('too many subscriptions for this user'),
    });
    await library('shop').follow('shop:');
    expect(shareOf('batch')).toMatchObject({ connections: 2, subscriptions: 4 });
    await first.close();
    await until(() => shareOf('batch')?.subscriptions === 2);
    await second.follow('batch:');
  });

  it('are only logged while permissions are not enforced', async () => {
    const { library, shareOf, warn } = await serve(usersWith(99), { subscriptionsMax: 2 }, false);
    const client = library('batch');
    for (let i = 0; i < 2; i++) await client.follow('batch:');
    expect(shareOf('batch')?.subscriptions).toBe(2);
    expect(warn.mock.calls[0]?.[1]).toBe('limit not enforced: too many subscriptions: user batch has 1');
  });
});

it.each([
  ['text', textLogin('a\x1b', 'secret'), 'wrong password for user a\\u001b'],
  ['text', textLogin('secret', 'ops'), 'unknown user'],
  ['binary', sasl('shop', 'secret'), 'wrong password for user shop'],
  ['HTTP', httpGet('secret'), 'unknown user'],
])('repeated failed %s logins are logged once, without secrets (%#)', async (protocol, login, problem) => {
  const { port, httpPort, warn } = await serve({ ...usersWith(1), 'a\x1b': {} });
  await ask(httpPort, 'GET /items/a');
  await converse(port, COMMAND + textLogin('ops'));
  expect(warn).not.toHaveBeenCalled();
  for (let i = 0; i < 3; i++) await converse(protocol === 'HTTP' ? httpPort : port, login);
  const fields = { client: expect.stringMatching(/^127\.0\.0\.1:\d+$/) };
  expect(warn.mock.calls).toMatchObject([[fields, `login failed: ${problem}`]]);
  expect(JSON.stringify(warn.mock.calls)).not.toContain('secret');
});
