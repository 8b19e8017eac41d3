import { expect, it, vi } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';

const LARGE_BYTES = 200_000;
const LARGE_WRITES = 8;
/** The limit has room for two, and one more may exceed it. */
const LARGE_IN_FLIGHT = 3;
/** Far more than a connection may send outside the request window. */
const SMALL_WRITES = 50;
const PATIENCE = { interval: 1, timeout: 20_000 };

const set = (key: string, bytes: number) => `set ${key} 0 0 ${bytes}\r\n${'x'.repeat(bytes)}\r\n`;
const proposed = (key: string, count: number) => Array<string>(count).fill(`set ${key}`);

it('a pipeline of small writes overtakes the large writes that wait for the log', async () => {
  const { port, server, replica } = await serveStore({ largeWriteBytesMax: 2.5 * LARGE_BYTES });
  const proposals: string[] = [];
  Object.assign(replica, { hold: true, proposals });
  const large = set('large', LARGE_BYTES);
  const largeWriters = await Promise.all(Array.from({ length: LARGE_WRITES }, () => newClient(port)));
  for (const writer of largeWriters) writer.send(large);
  await vi.waitUntil(() => server.counters.bytes_read === LARGE_WRITES * large.length, PATIENCE);
  await vi.waitUntil(() => proposals.length >= LARGE_IN_FLIGHT, PATIENCE);

  const smallWriter = await newClient(port);
  smallWriter.send(set('small', 1).repeat(SMALL_WRITES));
  await expect.poll(() => proposals.filter((each) => each === 'set small').length, PATIENCE).toBe(SMALL_WRITES);

  replica.release();
  await smallWriter.reply('STORED\r\n'.repeat(SMALL_WRITES));
  for (const writer of largeWriters) await writer.reply('STORED\r\n');
  expect(proposals).toEqual([
    ...proposed('large', LARGE_IN_FLIGHT),
    ...proposed('small', SMALL_WRITES),
    ...proposed('large', LARGE_WRITES - LARGE_IN_FLIGHT),
  ]);
});
