import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/**
 * Linux delivers a loopback packet during the send, but macOS queues it for another thread, so that any number of event
 * loop iterations can pass first. A byte that is sent after it, through the same queue, shows when it has arrived.
 */

interface Pair {
  readonly sender: Socket;
  readonly receiver: Socket;
}

let pair: Promise<Pair> | undefined;
/** One callback for each byte in flight. */
const waiting: (() => void)[] = [];

/** The sockets are shared by all tests of a process, and keep it alive only while a byte is in flight. */
async function openPair(): Promise<Pair> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const sender = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, noDelay: true }).unref();
  const receiver = await new Promise<Socket>((resolve) => server.once('connection', resolve));
  server.close();
  receiver.on('data', ({ length }) => {
    for (const resolve of waiting.splice(0, length)) resolve();
    if (waiting.length === 0) receiver.unref();
  });
  return { sender, receiver };
}

/** Resolves at the end of the event loop iteration that reads what has been sent over loopback so far. */
export async function untilDelivered(): Promise<void> {
  pair ??= openPair();
  const { sender, receiver } = await pair;
  receiver.ref();
  sender.write('.');
  await new Promise<void>((resolve) => waiting.push(resolve));
  await new Promise((resolve) => setImmediate(resolve));
}
