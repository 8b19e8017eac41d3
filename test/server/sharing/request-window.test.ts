import { describe, expect, it, vi } from 'vitest';
import type { ClientLimits } from '../../../src/server/sharing/limits.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { turn } from '../../support/text-client.ts';

const EXEMPT = 2;
const WINDOW = 10;
const set = (key: string, count = 1) => `set ${key} 0 0 1\r\nx\r\n`.repeat(count);
const stored = (count: number) => 'STORED\r\n'.repeat(count);

/** A port with a small window of a fixed size, whose replica holds back all results. */
async function setUp(limits: Partial<ClientLimits> = {}) {
  const window = { exemptRequestsMax: EXEMPT, windowRequestsMin: WINDOW, windowWorkMs: 0, turnRequestsMin: 5 };
  const { port, server, replica } = await serveStore({ ...window, ...limits });
  const proposals: string[] = [];
  Object.assign(replica, { hold: true, proposals });
  const until = (condition: () => boolean) => vi.waitUntil(condition, { interval: 1, timeout: 20_000 });
  /** Sends the requests on a new connection, and waits until the node has read them. */
  const send = async (requests: string) => {
    const client = await newClient(port);
    const expected = server.counters.bytes_read + requests.length;
    client.send(requests);
    await until(() => server.counters.bytes_read === expected);
    await turn();
    return client;
  };
  const countOf = (key: string) => proposals.filter((each) => each === `set ${key}`).length;
  return { port, server, replica, send, countOf, until };
}

describe('a full request window', () => {
  it('holds back pipelines, which take turns, and rejects nothing', async () => {
    const { replica, send, countOf, until } = await setUp();
    const clients = [await send(set('a', 100)), await send(set('b', 100))];
    expect([countOf('a'), countOf('b')]).toEqual([EXEMPT + WINDOW, EXEMPT]);
    replica.deliverWrites();
    await until(() => countOf('b') > EXEMPT);
    expect([countOf('a'), countOf('b')]).toEqual([EXEMPT + 1.5 * WINDOW, EXEMPT + WINDOW / 2]);
    replica.release();
    for (const client of clients) expect(await client.reply(stored(100))).toBe(stored(100));
  });

  it('delays neither a light client, nor a transaction, nor commands that need no quorum', async () => {
    const { send, countOf, replica } = await setUp();
    await send(set('flood', 100));
    await send(set('light', EXEMPT));
    expect(countOf('light')).toBe(EXEMPT);
    await (await send('mn\r\n'.repeat(50))).reply('MN\r\n'.repeat(50));
    await send(`begin\r\n${[...'abcdefghijklmnop'].map((key) => set(key)).join('')}commit\r\n`);
    replica.deliverWrites();
    expect(replica.get('p')).toBeDefined();
  });

  it('of writes lets reads pass, which have their own', async () => {
    const { send, replica, server } = await setUp();
    await send(set('flood', 100));
    const reader = await send('get a\r\n'.repeat(100));
    replica.deliverReads();
    await reader.reply('END\r\n');
    expect(server.counters.get_misses).toBe(EXEMPT + WINDOW);
  });

  it('opens after a timeout, so that an outage fails all requests within two timeouts', async () => {
    const { send, replica, countOf, until } = await setUp();
    await send(set('a', 100));
    replica.fail('timeout');
    await until(() => countOf('a') > EXEMPT + WINDOW);
    expect(countOf('a')).toBe(100);
  });

  it('counts the writes of a reset connection until they complete, and drops its other requests', async () => {
    const { send, replica, server, countOf, until } = await setUp();
    (await send(set('gone', 100))).socket.resetAndDestroy();
    await until(() => server.connections === 0);
    const next = await send(set('next', 100));
    expect(countOf('next')).toBe(EXEMPT);
    replica.release();
    await next.reply(stored(100));
    expect(countOf('gone')).toBe(EXEMPT + WINDOW);
  });

  it('still answers a half-closed connection, and one that is waiting at a shutdown', async () => {
    const { send, replica, server } = await setUp({ drainMsMax: 60_000 });
    const clients = [await send(set('a', 100)), await send(set('b', 100))];
    clients[0]?.end();
    const stopped = server.stop();
    replica.release();
    for (const client of clients) expect(await client.reply(stored(100))).toBe(stored(100));
    await stopped;
  });
});

it('a cold node admits a burst of thousands of requests before it has completed any', async () => {
  const { send, countOf, until } = await setUp({ windowWorkMs: 100 });
  for (let i = 0; i < 20; i++) await send(set('burst', 200));
  await until(() => countOf('burst') >= 4000);
  expect(countOf('burst')).toBe(4000);
});

it('the window is not used up by unread replies, an open transaction or a waiting add', async () => {
  const { port, send, replica, server, countOf, until } = await setUp();
  replica.release();
  await (await send(`set large 0 0 500000\r\n${'x'.repeat(500_000)}\r\n`)).reply(stored(1));
  const deaf = await newClient(port);
  deaf.socket.pause();
  deaf.send('get large\r\n'.repeat(200));
  await until(() => server.counters.get_hits > 0);
  await send(`begin\r\n${[...'abcdefghijklmnop'].map((key) => set(key)).join('')}`);
  await send(`add large 0 0 1 wait=60000\r\nx\r\n${set('later', 100)}`);
  await (await send('get a\r\n'.repeat(100))).reply('END\r\n'.repeat(100));
  replica.hold = true;
  await send(set('other', 100));
  expect(countOf('other')).toBe(EXEMPT + WINDOW);
});
