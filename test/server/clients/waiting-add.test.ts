import { describe, expect, it } from 'vitest';
import type { ClientLimits } from '../../../src/server/sharing/limits.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask } from '../../support/http-client.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { converse } from '../../support/text-client.ts';
import { credentialsOf, textLogin } from '../../support/users.ts';

const PATIENCE = { timeout: 60_000, interval: 5 };
const add = (option: string, value = 'b') => `add a 0 0 ${value.length} ${option}\r\n${value}\r\n`;
const FOREVER = 'wait=3600000';

/** A store in which the lock `a` is held. */
async function serveLock(limits: Partial<ClientLimits> = {}) {
  const http = { host: '127.0.0.1', port: 0, ownHost: '127.0.0.1', origins: [] };
  const { port, server, replica } = await serveStore(limits, new FakeReplica(), { http });
  const holder = await newClient(port);
  const request = (text: string, end = '\r\n') => {
    holder.send(text);
    return holder.reply(end);
  };
  await request(add(FOREVER, 'h'));
  const hasWaiters = (count: number) => expect.poll(() => server.lockWaiters, PATIENCE).toBe(count);
  const enqueue = async (text: string) => {
    const [client, before] = [await newClient(port), server.lockWaiters];
    client.send(text);
    await hasWaiters(before + 1);
    return client;
  };
  const put = (query: string, headers: Record<string, string> = { 'if-none-match': '*' }, body = 'p') =>
    ask(server.httpPort ?? 0, `PUT /items/a?${query}`, { headers, body });
  return { port, server, replica, request, hasWaiters, enqueue, put };
}

describe('an add that waits', () => {
  it('is stored at its turn, before the requests that follow it', async () => {
    const { request, enqueue, put, hasWaiters } = await serveLock();
    const first = await enqueue(`${add(FOREVER)}get a\r\ndelete a\r\n`);
    const second = put('waitMs=3600000');
    await hasWaiters(2);
    await request('delete a\r\n');
    expect(await first.reply('DELETED\r\n')).toBe('STORED\r\nVALUE a 0 1\r\nb\r\nEND\r\nDELETED\r\n');
    expect(await second).toMatchObject({ status: 204, headers: { etag: expect.stringMatching(/\d/) } });
  });

  it('keeps waiting, with one reply, if a plain add takes its turn', async () => {
    const { request, enqueue, hasWaiters } = await serveLock();
    const waiter = await enqueue(add(FOREVER, 'c'));
    await request(`delete a\r\n${add('')}`, 'STORED\r\n');
    await hasWaiters(1);
    await request('flush_all\r\n');
    waiter.send('get a\r\n');
    expect(await waiter.reply('END\r\n')).toBe('STORED\r\nVALUE a 0 1\r\nc\r\nEND\r\n');
  });

  it('never stores after it has timed out, or its client has gone', async () => {
    const { port, request, enqueue, put, hasWaiters } = await serveLock();
    expect(await request(add('wait=20'))).toBe('NOT_STORED\r\n');
    expect(await put('waitMs=20')).toMatchObject({ status: 412 });
    expect(await converse(port, add(FOREVER).repeat(2))).toBe('NOT_STORED\r\n'.repeat(2));
    (await enqueue(add(FOREVER))).socket.resetAndDestroy();
    await hasWaiters(0);
    await request('delete a\r\n');
    expect(await converse(port, add(FOREVER))).toBe('STORED\r\n');
  });

  it('gets an error at a shutdown', async () => {
    const { server, enqueue, put, hasWaiters } = await serveLock({ drainMsMax: 600_000 });
    const [text, http] = [await enqueue(add(FOREVER)), put('waitMs=3600000')];
    await hasWaiters(2);
    await server.stop();
    expect([await text.rest(), (await http).status]).toEqual([expect.stringMatching(/^SERVER_ERROR .*\r\n$/), 503]);
  });

  it('is refused once half of the connections wait', async () => {
    const { request, enqueue, put } = await serveLock({ connectionsMax: 4 });
    await enqueue(add(FOREVER));
    await enqueue(add(FOREVER));
    expect(await request(add(FOREVER))).toMatch(/^SERVER_ERROR too many waiting requests/);
    expect(await put('waitMs=3600000')).toMatchObject({ status: 503, body: expect.stringContaining('waiting') });
  });

  it("is refused while half of its user's connections wait", async () => {
    const credentials = credentialsOf({ shop: { write: [''], connectionsMax: 2 } });
    const { port, server } = await serveStore({}, new FakeReplica(), { credentials });
    const [waiter, other] = [await newClient(port), await newClient(port)];
    waiter.send(textLogin('shop') + add('') + add(FOREVER));
    await expect.poll(() => server.lockWaiters, PATIENCE).toBe(1);
    other.send(`${textLogin('shop')}${add(FOREVER)}delete a\r\n`);
    expect(await other.reply('DELETED\r\n')).toContain('too many waiting requests');
    await waiter.reply('STORED\r\n'.repeat(3));
    other.send(add('wait=50'));
    expect(await other.reply('\r\n')).toBe('NOT_STORED\r\n');
  });

  it('outlasts the idle timeout', async () => {
    const { clock, settle } = createManualClock();
    const { port, replica } = await serveStore({ connectionIdleMsMax: 500 }, new FakeReplica(), { clock });
    const waiter = await newClient(port);
    waiter.send(add('') + add(FOREVER));
    await expect.poll(() => replica.lockWaiters.size, PATIENCE).toBe(1);
    await settle((await newClient(port)).rest(), 2000);
    await settle((await newClient(port)).rest(), 2000);
    expect([waiter.received, replica.lockWaiters.size]).toEqual(['STORED\r\n', 1]);
  });
});

describe('an invalid wait changes nothing', () => {
  it.each(
    [
      ...['wait', 'wait=', 'wait=-1', 'wait=1.5', 'wait=5s', 'wait=1,', 'wait=3600001', 'wait 5', 'waitMs=5'].map((o) =>
        add(o),
      ),
      ...[add('wait=1 wait=2'), add('x wait=1'), add('wait=1', 'x'.repeat(4097)), `1 ${add('wait=1')}`],
      ...['set a 0 0 1 wait=1\r\nb\r\n', `begin\r\n${add('wait=1')}commit\r\n`],
      ...['follow a W1\r\n', 'follow a o W1\r\n', 'follow a o I1 Wx\r\n', 'list a o L1 W1\r\n'],
    ].map((request) => [request.slice(0, 40), request]),
  )('%j', async (_, request) => {
    const { port } = await serveStore();
    expect(await converse(port, `${request}get a\r\n`)).toMatch(
      /^(OK\r\nNOT_COMMITTED 1 )?CLIENT_ERROR .*\r\nEND\r\n$/,
    );
  });

  it('over HTTP', async () => {
    const { put, replica } = await serveLock();
    for (const query of ['waitMs=', 'waitMs=1,2', 'waitMs=3600001', 'waitedMs=1', 'waitMs=1&waitedMs=-1'])
      expect(await put(query), query).toMatchObject({ status: 400, body: expect.stringContaining('waitMs') });
    expect(await put('waitMs=1', {})).toMatchObject({ status: 400 });
    expect(await put('waitMs=1', undefined, 'x'.repeat(4097))).toMatchObject({ status: 413 });
    expect(replica.get('a')?.value).toBe('h');
  });
});

it('a user who may only read cannot join a queue', async () => {
  const { port } = await serveStore({}, new FakeReplica(), { credentials: credentialsOf({ ada: { read: ['a'] } }) });
  for (const request of ['follow a o I1 W100\r\n', add(FOREVER)])
    expect(await converse(port, textLogin('ada') + request)).toMatch(/^STORED\r\nCLIENT_ERROR permission denied/);
});
