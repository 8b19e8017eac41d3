import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { createClient } from '../../src/client/client.ts';
import { PROBE_REQUEST } from '../../src/client/nodes/probe-round.ts';
import { TOO_MANY_SUBSCRIPTIONS } from '../../src/memcached/reply-texts.ts';
import { connectPatiently } from '../support/client-port.ts';
import { createSignal } from '../support/manual-clock.ts';

/** How a node handles the requests that follow the greeting. */
export type Behaviour = (socket: Socket, text: string) => void;

/** A scripted node without sessions or shared subscriptions. It ignores health checks, as if it had no leader. */
export async function fakeNode(behave: Behaviour) {
  const requests: string[] = [];
  const signal = createSignal();
  const sockets = new Set<Socket>();
  /** The socket of each request. */
  const askers = new Map<string, Socket>();
  const asker = (text: string) => [...askers].find(([request]) => request.includes(text))?.[1];
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => {});
    socket.on('close', () => {
      sockets.delete(socket);
      signal.changed();
    });
    socket.on('data', (chunk) => {
      const text = chunk.toString();
      if (text.startsWith('mn notice')) {
        socket.write('CLUSTER name=fake id= index=0 members=\r\nMN\r\n');
        return;
      }
      if (text === PROBE_REQUEST) return;
      // Each subscription then gets a connection of its own.
      if (/^unfollow|^follow .* I\d+/.test(text)) {
        for (const line of text.trimEnd().split('\r\n'))
          socket.write(`${line.startsWith('unfollow') ? 'NOT_FOUND' : TOO_MANY_SUBSCRIPTIONS}\r\n`);
        return;
      }
      if (text === 'session\r\n') {
        socket.write('ERROR\r\n');
        return;
      }
      requests.push(text);
      askers.set(text, socket);
      signal.changed();
      behave(socket, text);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests,
    /** Resolves when a request containing `text` has arrived. */
    received: (text: string) => signal.until(() => requests.join('').includes(text)),
    /** Replies to the request that contains `text`. */
    answer: (text: string, reply: string) => asker(text)?.write(`${reply}\r\n`),
    /** Closes the connection of the request that contains `text`. */
    hangUp: (text: string) => asker(text)?.destroy(),
    /** Resolves when `count` connections are open. */
    connected: (count: number) => signal.until(() => sockets.size === count),
  };
}

/** Creates a client that starts with the first node. */
export function clientOf(nodes: readonly { readonly address: string }[], clock: Clock = systemClock) {
  const options = { nodes: nodes.map(({ address }) => address) };
  const client = clock === systemClock ? connectPatiently(options, () => 0) : createClient(options, clock, () => 0);
  // With a manual clock, `close` could wait forever for a frozen node.
  onTestFinished(() => void client.close());
  return client;
}

export const dies: Behaviour = (socket) => socket.destroy();
export const holds: Behaviour = () => {};
export const answers =
  (reply: string): Behaviour =>
  (socket) =>
    socket.write(`${reply}\r\n`);
