import { describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { createRateLimitedLog, silentLogger } from '../../../src/base/logger.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { Denials } from '../../../src/server/access/denials.ts';
import { Slot } from '../../../src/server/requests/slots.ts';
import { packet, responsesOf } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { ask } from '../../support/http-client.ts';
import { converse } from '../../support/text-client.ts';
import {
  basicAuth,
  credentialsOf,
  loginsOf,
  passwordOf,
  permissionsOf,
  textLogin,
  type UserTable,
} from '../../support/users.ts';

const USERS: UserTable = {
  ops: { write: [''], flush: true, admin: 'full' },
  shop: { write: ['shop:'], read: ['config:'] },
  reader: { read: ['shop:'] },
};
const denied = (problem: string) => `CLIENT_ERROR permission denied: user ${problem}\r\n`;
const address = expect.stringMatching(/^127\.0\.0\.1:\d+$/);

async function serve(users = USERS, enforce = true) {
  const warn = vi.fn();
  const logger = { ...silentLogger, warn };
  const denials = new Denials(createRateLimitedLog(systemClock, logger));
  const credentials = credentialsOf(users, enforce);
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] };
  const served = await serveStore({}, undefined, { credentials, denials, logger, http });
  const { port, server } = served;
  return {
    ...{ ...served, credentials, warn, counts: denials.counts, httpPort: server.httpPort ?? 0 },
    as: async (user: string, requests: string) => (await converse(port, textLogin(user) + requests)).slice(8),
    async logIn(user: string) {
      const client = await newClient(port);
      client.send(textLogin(user));
      await client.reply('STORED\r\n');
      return client;
    },
    reload: (changed: UserTable, isEnforced = true) =>
      credentials.replace(loginsOf(changed), permissionsOf(changed, isEnforced)),
  };
}

describe('a denial', () => {
  it.each([
    ['shop', 'get shop:a bank:1 bank:2', 'read permission for key "bank:1"'],
    ['shop', 'delete config:a', 'write permission for key "config:a"'],
    ['shop', `mg ${btoa('a\r\n"\xff')} b`, 'read permission for key "a%0D%0A%22%FF"'],
    ['shop', 'list shop', 'read permission for prefix "shop"'],
    ['shop', 'watch', 'read permission for all keys'],
    ['shop', 'flush_all', 'flush permission for flush_all'],
    ['shop', 'stats reset', 'admin permission for changing the statistics'],
    ['shop', 'stats detail on', 'admin permission for changing the statistics'],
    ['shop', 'stats detail off', 'admin permission for changing the statistics'],
    ['reader', 'session', 'write permission for a session'],
  ])('tells %s why `%s` is denied, and keeps the connection open', async (user, request, reason) => {
    const { as } = await serve();
    expect(await as(user, `${request}\r\nmn\r\n`)).toBe(`${denied(`${user} lacks ${reason}`)}MN\r\n`);
  });

  it('is an authentication error in the binary protocol, even for a quiet request', async () => {
    const { port } = await serve();
    const login = packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0shop\0${passwordOf('shop')}` });
    const [, response] = responsesOf(await converse(port, login + packet(Opcode.getQ, { key: 'bank:1' })));
    const value = 'permission denied: user shop lacks read permission for key "bank:1"';
    expect(response).toMatchObject({ status: 0x20, value });
  });

  it('is a 403 over HTTP, which names the operation of a transaction', async () => {
    const { httpPort, replica } = await serve();
    const operations = ['shop:a', 'config:a'].map((key) => ({ op: 'set', key, value: '1' }));
    const request = { headers: basicAuth('shop'), body: JSON.stringify({ operations }) };
    const { status, body } = await ask(httpPort, 'POST /transactions', request);
    expect({ status, ...JSON.parse(body) }).toMatchObject({
      ...{ status: 403, code: 'ACCESS_REFUSED', operation: 2 },
      error: 'permission denied: user shop lacks write permission for key "config:a"',
    });
    expect(replica.get('shop:a')).toBeUndefined();
  });

  it('is counted each time and logged once per user and permission, also with noreply', async () => {
    const { as, counts, warn } = await serve();
    expect(await as('shop', 'delete a noreply\r\n'.repeat(3))).toBe('');
    await as('reader', 'delete a\r\n');
    expect(counts.enforced).toMatchObject({ write: 4, read: 0 });
    expect(warn.mock.calls).toEqual(
      ['shop', 'reader'].map((user) => [
        expect.objectContaining({ user, client: address, permission: 'write', code: 'ACCESS_REFUSED' }),
        `permission denied: user ${user} lacks write permission for key "a"`,
      ]),
    );
  });

  it('fails the whole transaction', async () => {
    const { as } = await serve();
    expect(
      await as('shop', 'begin\r\nset shop:a 0 0 1\r\nx\r\ncheck config:a 0\r\ndelete b\r\ncommit\r\nget shop:a\r\n'),
    ).toBe(`OK\r\nNOT_COMMITTED 3 ${denied('shop lacks write permission for key "b"')}END\r\n`);
  });

  it('uses no session number', async () => {
    const { as } = await serve();
    const replies = await as('shop', 'session\r\n1 delete a\r\n1 set shop:a 0 0 1\r\nx\r\n');
    expect(replies).toMatch(/^OK .*\r\nCLIENT_ERROR permission denied.*\r\nSTORED\r\n$/);
  });

  it('puts nothing into the log, not even the reads before it, and is not counted by prefix', async () => {
    const { as, replica } = await serve();
    await as('ops', 'stats detail on\r\n');
    replica.proposals = [];
    await as('reader', 'get shop:a\r\ndelete bank:a\r\n');
    expect(replica.proposals).toEqual([]);
    expect(await as('ops', 'stats detail dump\r\n')).toBe('PREFIX shop get 1 hit 0 set 0 del 0\r\nEND\r\n');
  });
});

describe('a user with limited grants', () => {
  it('sees a stale item, but leaves its recache token to a user who may write', async () => {
    const { as } = await serve();
    await as('shop', 'set shop:a 0 0 1\r\nx\r\nmd shop:a I\r\n');
    expect(await as('reader', 'mg shop:a v\r\n')).toBe('VA 1 X\r\nx\r\n');
    expect(await as('shop', 'mg shop:a v\r\n')).toBe('VA 1 X W\r\nx\r\n');
  });

  it("may send the client library's health probe, which needs a quorum and always misses", async () => {
    const { as, replica, counts } = await serve();
    await as('ops', 'set raftkv:probe 0 0 1\r\nx\r\n');
    const { reads } = replica;
    expect(await as('shop', 'get raftkv:probe\r\n')).toBe('END\r\n');
    expect([replica.reads - reads, counts.enforced.read]).toEqual([1, 0]);
    expect(await as('shop', 'get raftkv:probe shop:a\r\n')).toContain('permission denied');
  });

  it('is named in the log line of flush_all', async () => {
    const { as, warn } = await serve();
    await as('ops', 'flush_all\r\n');
    expect(warn.mock.calls[0]?.[0]).toEqual({ audit: 'flush', user: 'ops', client: address, delaySeconds: 0 });
  });
});

describe('the user of an HTTP request', () => {
  const put = (user: string, key: string) =>
    `PUT /items/${key} HTTP/1.1\r\nhost: localhost\r\nauthorization: ${basicAuth(user).authorization}\r\n` +
    'expect: 100-continue\r\ncontent-length: 1\r\n\r\n';

  it('stays the same while other connections are served before its body arrives', async () => {
    const { httpPort, replica } = await serve();
    const slow = await newClient(httpPort);
    slow.send(put('shop', 'bank:a'));
    await slow.reply('Continue\r\n\r\n');
    expect((await ask(httpPort, 'GET /items/bank:a', { headers: basicAuth('ops') })).status).toBe(404);
    slow.end('x');
    expect(await slow.rest()).toMatch(/^HTTP\/1.1 403 /);
    expect(replica.get('bank:a')).toBeUndefined();
  });

  it('is its own when a proxy pipelines the requests of several users', async () => {
    const { httpPort, replica } = await serve();
    const authors: unknown[] = [];
    const propose = replica.propose.bind(replica);
    replica.propose = (command, completion) => {
      authors.push(completion instanceof Slot && completion.user?.name);
      propose(command, completion);
    };
    const replies = await converse(httpPort, `${put('ops', 'a')}x${put('shop', 'a')}x${put('shop', 'shop:a')}x`);
    expect(replies.match(/(?<=HTTP\/1.1 )\d+/g)).toEqual(['204', '403', '204']);
    expect(authors).toEqual(['ops', 'shop']);
  });
});

describe('with "enforce": false', () => {
  it('allows everything, but counts and logs what would be denied', async () => {
    const { as, counts, warn } = await serve(USERS, false);
    expect(await as('reader', 'set a 0 0 1\r\nx\r\nmd a I\r\nmg a\r\n')).toBe('STORED\r\nHD\r\nHD X W\r\n');
    expect([counts.unenforced.write, counts.unenforced.read, counts.enforced.write]).toEqual([2, 1, 0]);
    expect(warn.mock.calls[0]?.[1]).toBe('permission not enforced: user reader lacks write permission for key "a"');
  });

  it('still requires the login', async () => {
    const { port, httpPort } = await serve(USERS, false);
    expect(await converse(port, 'get a\r\n')).toBe('CLIENT_ERROR unauthenticated\r\n');
    expect((await ask(httpPort, 'GET /items/a')).status).toBe(401);
  });
});

describe('while anonymous is listed', () => {
  const OPEN: UserTable = { ...USERS, anonymous: { write: ['open:', 'login'] } };

  it('clients that have not logged in get its grants, in every protocol', async () => {
    const { port, httpPort } = await serve(OPEN);
    expect(await converse(port, 'set open:a 0 0 1\r\nx\r\nget shop:a\r\n')).toBe(
      `STORED\r\n${denied('anonymous lacks read permission for key "shop:a"')}`,
    );
    const gets = ['open:a', 'shop:a'].map((key) => packet(Opcode.get, { key }));
    expect(responsesOf(await converse(port, gets.join(''))).map(({ status }) => status)).toEqual([0, 0x20]);
    expect((await ask(httpPort, 'GET /items/open:a')).status).toBe(200);
    expect((await ask(httpPort, 'GET /items/shop:a')).status).toBe(403);
  });

  it('the first set is a login if it starts with a user name, even after other requests or in pieces', async () => {
    const { port, replica } = await serve(OPEN);
    const client = await newClient(port);
    client.send(`mn\r\n${textLogin('shop').slice(0, -12)}`);
    await client.reply('MN\r\n');
    client.end(`${textLogin('shop').slice(-12)}get shop:a\r\n`);
    expect(await client.rest()).toBe('STORED\r\nEND\r\n');
    expect(replica.get('login')).toBeUndefined();
  });

  it('a later set is stored, whatever its value', async () => {
    const { port, replica } = await serve(OPEN);
    await converse(port, 'set open:a 0 0 3\r\na b\r\nset open:b 0 0 10\r\nshop opens\r\n');
    expect([replica.get('open:a')?.value, replica.get('open:b')?.value]).toEqual(['a b', 'shop opens']);
  });

  it('a wrong password is neither stored nor treated as anonymous', async () => {
    const { port, httpPort, replica } = await serve(OPEN);
    expect(await converse(port, `${textLogin('shop', 'wrong')}get open:a\r\n${textLogin('shop')}`)).toBe(
      'CLIENT_ERROR authentication failure\r\nCLIENT_ERROR unauthenticated\r\nSTORED\r\n',
    );
    expect(replica.get('login')).toBeUndefined();
    expect((await ask(httpPort, 'GET /items/open:a', { headers: basicAuth('shop', 'wrong') })).status).toBe(401);
  });

  it('`mn login` announces a login, so that an unknown user is not stored either', async () => {
    const { port, replica } = await serve(OPEN);
    expect(await converse(port, `mn login\r\n${textLogin('shpo')}`)).toBe(
      'CLIENT_ERROR unauthenticated\r\nCLIENT_ERROR authentication failure\r\n',
    );
    expect(replica.get('login')).toBeUndefined();
  });

  it('a binary client logs in with SASL', async () => {
    const { port } = await serve(OPEN);
    const login = packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0shop\0${passwordOf('shop')}` });
    const requests = packet(Opcode.saslList) + login + packet(Opcode.get, { key: 'shop:a' });
    expect(responsesOf(await converse(port, requests)).map(({ value }) => value)).toEqual([
      'PLAIN',
      'Authenticated',
      'Not found',
    ]);
  });

  it('its removal closes the connections that have not logged in', async () => {
    const { port, logIn, reload } = await serve(OPEN);
    const [anonymous, shop] = [await newClient(port), await logIn('shop')];
    anonymous.send('mn\r\n');
    await anonymous.reply('MN\r\n');
    reload(USERS);
    expect(await anonymous.rest()).toBe('');
    shop.end('mn\r\n');
    expect(await shop.rest()).toBe('MN\r\n');
  });
});

describe('after a reload', () => {
  it('the next request of an open connection uses the new grants', async () => {
    const { logIn, reload } = await serve();
    const client = await logIn('shop');
    reload({ ...USERS, shop: { read: ['bank:'] } });
    client.end('get bank:a\r\nget shop:a\r\n');
    expect(await client.rest()).toBe(`END\r\n${denied('shop lacks read permission for key "shop:a"')}`);
  });

  it('an open transaction fails if one of its commands is no longer allowed', async () => {
    const { logIn, reload, replica } = await serve();
    const client = await logIn('shop');
    client.send('begin\r\ncheck shop:a 0\r\nset shop:a 0 0 1\r\nx\r\n');
    await client.reply('OK\r\n');
    reload({ ...USERS, shop: { read: ['shop:'] } });
    client.end('commit\r\n');
    expect(await client.rest()).toBe(`NOT_COMMITTED 2 ${denied('shop lacks write permission for key "shop:a"')}`);
    expect(replica.get('shop:a')).toBeUndefined();
  });

  it('streams that have lost their grant are closed, and the others continue', async () => {
    const { logIn, reload, as, httpPort } = await serve({ ...USERS, shop: { read: [''] } });
    const open = async (request: string) => {
      const client = await logIn('shop');
      client.send(request);
      await client.reply('\r\n');
      return client;
    };
    const [kept, lost, watch] = [
      await open('follow shop:\r\n'),
      await open('follow bank:\r\n'),
      await open('watch mutations\r\n'),
    ];
    const events = await newClient(httpPort);
    const { authorization } = basicAuth('shop');
    events.send(`GET /items HTTP/1.0\r\naccept: text/event-stream\r\nauthorization: ${authorization}\r\n\r\n`);
    await vi.waitFor(() => expect(events.received).toContain('event: current'), 60_000);
    events.take();
    reload(USERS);
    await as('ops', 'set bank:a 0 0 1\r\nx\r\nset shop:a 0 0 1\r\nx\r\n');
    expect([await lost.rest(), await watch.rest(), await events.rest()]).toEqual(['', '', '']);
    await vi.waitFor(() => expect(kept.received).toContain('kshop:a'), 60_000);
  });

  it.each([true, false])('a removed password closes its connections only (enforce: %s)', async (enforce) => {
    const { logIn, credentials, port } = await serve();
    const logins = [...loginsOf(USERS), { user: 'shop', password: 'new' }];
    credentials.replace(logins, permissionsOf(USERS, enforce));
    const [old, current] = [await logIn('shop'), await newClient(port)];
    current.send(textLogin('shop', 'new'));
    await current.reply('STORED\r\n');
    const remaining = logins.filter(({ password }) => password !== passwordOf('shop'));
    credentials.replace(remaining, permissionsOf(USERS, enforce));
    expect(await old.rest()).toBe('');
    current.end('mn\r\n');
    expect(await current.rest()).toBe('MN\r\n');
  });
});

describe('the fingerprints', () => {
  const fingerprintsOf = async (logins: string[], users: UserTable, enforce = true) => {
    const entries = logins.map((login) => ({ user: login.slice(0, 1), password: login }));
    const { fingerprints } = createCredentials(entries, permissionsOf(users, enforce));
    return [fingerprints.users, await fingerprints.passwords('demo'), fingerprints.permissions];
  };

  it('ignore the order in the files, and each changes only with its own subject', { tags: 'long' }, async () => {
    const users = { a: { read: ['x', 'y'] }, b: {} };
    const original = await fingerprintsOf(['a1', 'b1'], users);
    const changes = async (...args: Parameters<typeof fingerprintsOf>) =>
      (await fingerprintsOf(...args)).map((fingerprint, i) => fingerprint !== original[i]);
    expect(await changes(['b1', 'a1'], { b: {}, a: { read: ['y', 'x'] } })).toEqual([false, false, false]);
    expect(await changes(['a2', 'b1'], users)).toEqual([false, true, false]);
    expect(await changes(['a1'], users)).toEqual([true, true, false]);
    expect(await changes(['a1', 'b1'], { ...users, b: { flush: true } })).toEqual([false, false, true]);
    expect(await changes(['a1', 'b1'], users, false)).toEqual([false, false, true]);
  });
});
