import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { LISTEN_HOST, openPartitionableNetwork } from './partitionable-network.ts';
import { createDelayQueue } from './slowness.ts';

const HOUR_MS = 3_600_000;

it("delays a node's clients in both directions, unless only its peer links are slow", async () => {
  const { ports, release } = await reservePorts(2);
  const [clientPort = 0, peerPort = 0] = ports;
  const echo = createServer((socket) => socket.on('error', () => {}).pipe(socket)).listen(clientPort, LISTEN_HOST);
  await once(echo, 'listening');
  const network = await openPartitionableNetwork([{ id: 1, clientPort, peerPort, clientListenHost: LISTEN_HOST }]);
  const client = connect(clientPort, '127.0.0.1');
  onTestFinished(() => {
    client.destroy();
    network.close();
    echo.close();
    release();
  });
  const roundTripMs = async () => {
    const startMs = performance.now();
    client.write('x');
    await once(client, 'data');
    return performance.now() - startMs;
  };
  network.delay(1, 100);
  // Timers are rounded to milliseconds.
  expect(await roundTripMs()).toBeGreaterThan(90);
  network.delay(1, HOUR_MS, 'peers');
  expect(await roundTripMs()).toBeLessThan(HOUR_MS);
});

it('keeps data in order when a delay shrinks or ends', async () => {
  const after = createDelayQueue();
  const delivered: number[] = [];
  await Promise.all([20, 5, 0].map((ms) => new Promise((resolve) => after(ms, () => resolve(delivered.push(ms))))));
  expect(delivered).toEqual([20, 5, 0]);
});
