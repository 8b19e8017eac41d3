import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { READ_TIMED_OUT } from '../../../src/memcached/reply-texts.ts';
import type { ReadCompletion } from '../../../src/replica/replica.ts';
import { ALL_RIGHTS } from '../../../src/replica/rights.ts';
import { ClusterAccess } from '../../../src/server/access/cluster-access.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { basicAuth, textLogin, type UserTable } from '../../support/users.ts';
import { filesOf, majorityWith } from './majority.ts';

const USERS = { ada: { write: [''] }, bob: { write: [''] } };
const SET = 'set a 0 0 1\r\n1\r\n';
const TRANSACTION = `begin\r\n${SET}commit\r\n`;
const TIMED_OUT = `${READ_TIMED_OUT}\r\n`;
const OUT_OF_SERVICE = 'SERVER_ERROR node is out of service\r\n';

/** Serves a store on a node that is in contact with its leader, until the test says otherwise. */
async function serve(users: UserTable | null = USERS) {
  const access = new ClusterAccess(1, users && filesOf(users), silentLogger);
  const contact = { isConfirmed: true, waiting: [] as ReadCompletion[] };
  access.replica = {
    setRights() {},
    isConfirmed: () => contact.isConfirmed,
    confirm: (completion) => void contact.waiting.push(completion),
  };
  const http = { host: '127.0.0.1', port: 0, ownHost: '127.0.0.1', origins: [] };
  const options = { credentials: access.credentials, access, http, flushEnabled: true };
  const { port, server, replica } = await serveStore({}, undefined, options);
  replica.proposals = [];
  const nextWait = async () => {
    await expect.poll(() => contact.waiting.length).toBe(1);
    return contact.waiting.pop() as ReadCompletion;
  };
  return {
    access,
    contact,
    replica,
    port,
    httpPort: server.httpPort ?? 0,
    nextWait,
    async confirm(agreed = access.rights) {
      const completion = await nextWait();
      access.onAgreed(agreed);
      contact.isConfirmed = true;
      completion.onReadReady();
    },
    /** Logs in and sends `requests` while the node is in contact, and then ends the contact. */
    async connect(user: string, requests = '', reply = 'STORED\r\n') {
      const client = await newClient(port);
      client.send(textLogin(user) + requests);
      await expect.poll(() => client.received).toContain(reply);
      client.take();
      contact.isConfirmed = false;
      return client;
    },
  };
}

describe('a node that may have missed a withdrawal', () => {
  it('answers logins and local requests at once', async () => {
    const { contact, connect } = await serve();
    contact.isConfirmed = false;
    await connect('ada', 'version\r\nstats\r\n', 'END\r\n');
    expect(contact.waiting).toEqual([]);
  });

  it('holds back a pipeline for one confirmation, and then runs it in order', async () => {
    const { connect, nextWait, contact, replica } = await serve();
    const client = await connect('ada');
    client.send(`${SET}incr a 1 noreply\r\nget a\r\nmn\r\n`);
    const completion = await nextWait();
    expect(replica.proposals).toEqual([]);
    // The contact is lost again at once, but these requests are older than the confirmation.
    completion.onReadReady();
    expect(await client.reply('MN\r\n')).toBe('STORED\r\nVALUE a 0 1\r\n2\r\nEND\r\nMN\r\n');
    expect(contact.waiting).toEqual([]);
  });

  it('does not let a later request share a confirmation', async () => {
    const { connect, nextWait, confirm } = await serve();
    const client = await connect('ada');
    client.send(SET);
    (await nextWait()).onReadReady();
    await client.reply('STORED\r\n');
    client.send(SET);
    await confirm(majorityWith({ ada: {} }));
    expect(await client.reply('\r\n')).toContain('permission denied');
  });

  it('answers a client that has half-closed its connection', async () => {
    const { connect, confirm } = await serve();
    const client = await connect('ada');
    client.end(SET);
    await confirm();
    expect(await client.rest()).toBe('STORED\r\n');
  });

  describe.each([
    ['write', SET],
    ['write with noreply', 'set a 0 0 1 noreply\r\n1\r\n'],
    ['transaction', TRANSACTION],
    ['session', `session\r\n1 ${SET}`],
    ['waiting add', 'add a 0 0 1 wait=60000\r\n1\r\n'],
  ])('proposes no %s', (_, requests) => {
    it('of a user who turns out to be removed', async () => {
      const { connect, confirm, replica } = await serve();
      const client = await connect('bob');
      client.send(requests);
      await confirm(majorityWith({ ada: USERS.ada }));
      await client.rest();
      expect(replica.proposals).toEqual([]);
    });

    it('whose grant turns out to be withdrawn', async () => {
      const { connect, confirm, replica } = await serve();
      const client = await connect('bob');
      client.send(`${requests}mn\r\n`);
      await confirm(majorityWith({ ...USERS, bob: { read: [''] } }));
      await client.reply('MN\r\n');
      expect(replica.proposals).toEqual([]);
    });

    it('if the confirmation fails, and serves the connection again afterward', async () => {
      const { connect, nextWait, confirm, replica } = await serve();
      const client = await connect('bob');
      client.send(`${requests}mn\r\n`);
      (await nextWait()).onReadFailed('timeout');
      const errors = (await client.reply('MN\r\n')).match(/^\w*ERROR.*\r\n/gm) ?? [];
      expect(new Set(errors)).toEqual(new Set(requests.includes('noreply') ? [] : [TIMED_OUT]));
      expect(replica.proposals).toEqual([]);
      client.send(SET);
      await confirm();
      expect(await client.reply('\r\n')).toBe('STORED\r\n');
    });
  });

  it("keeps a session's writes in order after one has failed", async () => {
    const { connect, nextWait, confirm } = await serve();
    const client = await connect('ada', 'session\r\n', 'OK');
    client.send(`1 ${SET}`);
    (await nextWait()).onReadFailed('timeout');
    await client.reply(TIMED_OUT);
    client.send(`2 incr a 1\r\n1 ${SET}2 incr a 1\r\n`);
    await confirm();
    expect(await client.reply('2\r\n')).toBe('SERVER_ERROR out of order: nothing was changed\r\nSTORED\r\n2\r\n');
  });

  it('starts only the shared subscriptions that are still allowed, and keeps the open ones', async () => {
    const { connect, confirm } = await serve();
    const client = await connect('bob', 'follow a: v I1\r\n', 'EN');
    client.send('follow b: v I2\r\nfollow a:1 v I3\r\n');
    await confirm(majorityWith({ ...USERS, bob: { read: ['a:'] } }));
    await expect.poll(() => client.received).toMatch(/permission denied.*\r\nOK\r\n/);
    client.send('unfollow 1\r\nunfollow 2\r\n');
    await expect.poll(() => client.received).toContain('OK\r\nNOT_FOUND\r\n');
  });

  it('sends a subscriber no heartbeat if the confirmation fails', async () => {
    const { connect, nextWait } = await serve();
    const client = await connect('bob', 'follow a: v I1\r\n', 'EN');
    client.send('mn\r\n');
    (await nextWait()).onReadFailed('timeout');
    expect(await client.reply(TIMED_OUT)).not.toContain('MN');
  });

  it('tells an HTTP client that a write was not done if the confirmation fails', async () => {
    const { contact, httpPort, nextWait } = await serve();
    contact.isConfirmed = false;
    const client = await newClient(httpPort);
    const fields = `Host: localhost\r\nAuthorization: ${basicAuth('ada').authorization}\r\nContent-Length: 1`;
    client.send(`PUT /items/a HTTP/1.1\r\n${fields}\r\n\r\n1`);
    (await nextWait()).onReadFailed('timeout');
    await expect.poll(() => client.received).toMatch(/^HTTP\/1.1 503.*NOT_DONE/s);
  });
});

describe('a node without an authFile', () => {
  it('closes its connections and refuses data while the majority requires a login', async () => {
    const { access, port, replica } = await serve(null);
    const earlier = await newClient(port);
    earlier.send('watch mutations\r\n');
    await earlier.reply('OK\r\n');
    access.onAgreed(majorityWith(USERS));
    await earlier.rest();
    const client = await newClient(port);
    client.send(`${textLogin('ada')}get a\r\nwatch\r\nstats conns\r\n${TRANSACTION}mn\r\n`);
    expect(await client.reply('MN\r\n')).toBe(`${OUT_OF_SERVICE.repeat(4)}OK\r\n${OUT_OF_SERVICE}MN\r\n`);
    expect(replica.proposals).toEqual([]);
    access.onAgreed(ALL_RIGHTS);
    client.send(SET);
    expect(await client.reply('\r\n')).toBe('STORED\r\n');
  });

  it.each([
    ['flush_all\r\n', { flush: true }, 'OK\r\n'],
    ['stats reset\r\n', { admin: 'full' }, 'RESET\r\n'],
  ] as const)('runs %j only if the majority lets everyone do so', async (request, grant, reply) => {
    const { access, port } = await serve(null);
    const client = await newClient(port);
    access.onAgreed(majorityWith({ anonymous: { write: [''] } }));
    client.send(request + SET);
    expect(await client.reply('STORED\r\n')).toBe(`${OUT_OF_SERVICE}STORED\r\n`);
    access.onAgreed(majorityWith({ anonymous: { write: [''], ...grant } }));
    client.send(request);
    expect(await client.reply('\r\n')).toBe(reply);
  });
});
