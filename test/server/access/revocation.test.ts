import { describe, expect, it } from 'vitest';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { packet } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { basicAuth, loginsOf, passwordOf, textLogin } from '../../support/users.ts';

const httpHead = (user: string, what: string, fields = '') =>
  `${what} HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${basicAuth(user).authorization}\r\n${fields}\r\n`;

/** What a user sends to reach a state, and a part of the node's response. */
const STATES: readonly [name: string, port: 'text' | 'http', request: (user: string) => string, response: string][] = [
  ['text connection', 'text', (user) => textLogin(user), 'STORED\r\n'],
  [
    'binary connection',
    'text',
    (user) => packet(Opcode.saslAuth, { key: 'PLAIN', value: `\0${user}\0${passwordOf(user)}` }),
    'Authenticated',
  ],
  ['subscription', 'text', (user) => `${textLogin(user)}follow a\r\n`, 'EN'],
  ['watch', 'text', (user) => `${textLogin(user)}watch mutations\r\n`, 'OK\r\n'],
  ['HTTP keep-alive connection', 'http', (user) => httpHead(user, 'GET /items'), '\r\n\r\n'],
  ['event stream', 'http', (user) => httpHead(user, 'GET /items', 'Accept: text/event-stream\r\n'), 'event: current'],
];

async function serve() {
  const credentials = createCredentials(loginsOf({ ada: {}, bob: {} }));
  const http = { host: '127.0.0.1', port: 0, ownHost: '127.0.0.1', origins: [] };
  const { port, server } = await serveStore({}, undefined, { credentials, http });
  const ports = { text: port, http: server.httpPort ?? 0 };
  return { server, ports, removeBob: () => credentials.replace(loginsOf({ ada: {} })) };
}

describe('removing a login, without a permissions file', () => {
  it.each(STATES)("closes its %s, and not another user's", async (_, port, request, response) => {
    const { server, ports, removeBob } = await serve();
    const open = async (user: string) => {
      const client = await newClient(ports[port]);
      client.send(request(user));
      await expect.poll(() => client.received).toContain(response);
      return client;
    };
    await open('ada');
    const bob = await open('bob');
    removeBob();
    expect([...server.openConnections].map(({ user }) => user?.name)).toEqual(['ada']);
    await bob.rest();
  });

  it('takes its waiters out of the queue of a lock, which goes to the next user', async () => {
    const { server, ports, removeBob } = await serve();
    const waitForLock = async (user: string, waiters: number) => {
      const client = await newClient(ports.http);
      client.send(`${httpHead(user, 'PUT /items/a?waitMs=60000', 'If-None-Match: *\r\nContent-Length: 3\r\n')}${user}`);
      await expect.poll(() => server.lockWaiters).toBe(waiters);
      return client;
    };
    const holder = await newClient(ports.text);
    holder.send(`${textLogin('ada')}add a 0 0 1\r\nh\r\n`);
    await holder.reply('STORED\r\nSTORED\r\n');
    const bob = await waitForLock('bob', 1);
    const ada = await waitForLock('ada', 2);
    removeBob();
    expect(server.lockWaiters).toBe(1);
    holder.send('delete a\r\n');
    expect(await ada.reply('\r\n')).toMatch(/^HTTP\/1.1 204/);
    expect(await bob.rest()).toBe('');
  });
});
