import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  type Assembly,
  acceptDirectly,
  connectDirectly,
  isInPlace,
  receive,
  receiveDirectly,
} from '../../../src/base/sockets/receive.ts';

const servers: Server[] = [];
let sender: Socket;
let receiver: Socket;

/** Connects `sender` with `receiver`, which a server has accepted that `prepare` was called with. */
async function connectBoth(prepare: (server: Server) => void): Promise<Server> {
  const server = createServer();
  servers.push(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  prepare(server);
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('the server has no port');
  sender = connect(address.port, address.address);
  [receiver] = await once(server, 'connection');
  return server;
}
afterEach(async () => {
  sender.destroy();
  receiver.destroy();
  await Promise.all(servers.splice(0).map((server) => once(server.close(), 'close')));
});

const NO_PLACE: Assembly = { room: () => null, keepsChunks: false };
/** Like `receive`, which leaves the end to the stream. */
const receiveShortly: typeof receive = (socket, take) =>
  receiveDirectly(socket, NO_PLACE, take, () => socket.emit('end'));
/** Where `receiveDirectly` uses the stream, this has its end, too. */
const receiveByStream: typeof receive = (socket, take) => receiveDirectly(socket, NO_PLACE, take, () => {});
const leaveAsIs = () => {};

describe.each([
  { name: 'receive', receive, prepare: leaveAsIs },
  { name: 'receiveDirectly', receive: receiveShortly, prepare: acceptDirectly },
  { name: 'receiveDirectly with any other socket', receive: receiveByStream, prepare: leaveAsIs },
])('$name', ({ receive, prepare }) => {
  beforeEach(() => connectBoth(prepare));

  it('gets all bytes in order, also those that come during a pause, and then the end', async () => {
    const expected = Array.from({ length: 200_000 }, (_, at) => `${at} `).join('');
    let received = '';
    let chunksDuringPauses = 0;
    receive(receiver, (chunk) => {
      if (receiver.isPaused()) chunksDuringPauses++;
      received += chunk.toString('latin1');
      receiver.pause();
      setImmediate(() => setImmediate(() => receiver.resume()));
    });
    sender.end(expected);
    await once(receiver, 'end');
    expect(received === expected).toBe(true);
    expect(chunksDuringPauses).toBe(0);
  });

  it('takes chunks past the stream of the socket', async () => {
    const events: Buffer[] = [];
    const taken = new Promise<Buffer>((resolve) => receive(receiver, resolve));
    receiver.on('data', (chunk) => events.push(chunk));
    sender.write('a');
    expect((await taken).toString()).toBe('a');
    expect(events).toEqual([]);
  });
});

describe('receiveDirectly', () => {
  beforeEach(() => connectBoth(acceptDirectly));

  it('leaves each chunk as it was when the next one comes', async () => {
    const chunks: Buffer[] = [];
    let taken = () => {};
    receiveShortly(receiver, (chunk) => {
      chunks.push(chunk);
      taken();
    });
    for (const text of ['a', 'b'.repeat(100), 'c']) {
      const isTaken = new Promise<void>((resolve) => {
        taken = resolve;
      });
      sender.write(text);
      await isTaken;
    }
    expect(chunks.map(String)).toEqual(['a', 'b'.repeat(100), 'c']);
  });

  it('reads without the stream, which would get new memory for each chunk', async () => {
    const taken = new Promise<Buffer>((resolve) => receiveShortly(receiver, resolve));
    const pushed: unknown[] = [];
    receiver.push = (chunk: unknown) => pushed.push(chunk) > 0;
    sender.write('a');
    expect(String(await taken)).toBe('a');
    expect(pushed).toEqual([]);
  });

  it('reads a long message to its place, and what comes before and behind it elsewhere', async () => {
    const message = Buffer.alloc(1_000_000);
    let end = 0;
    let inPlace = 0;
    let rest = '';
    const room = () => (end > 0 && end < message.length ? message.subarray(end) : null);
    const take = (chunk: Buffer) => {
      if (isInPlace(chunk, message, end)) inPlace += chunk.length;
      else if (end < message.length) chunk.copy(message, end);
      else rest += chunk.toString('latin1');
      end += chunk.length;
    };
    const ended = new Promise((done) => receiveDirectly(receiver, { room, keepsChunks: true }, take, done));
    const sent = Buffer.from(Array.from({ length: message.length }, (_, at) => at % 251));
    sender.write(sent.subarray(0, 100));
    await new Promise((later) => setTimeout(later, 5));
    sender.write(sent.subarray(100));
    sender.end('behind');
    await ended;
    expect(message.equals(sent)).toBe(true);
    expect(inPlace).toBeGreaterThan(0);
    expect(rest).toBe('behind');
  });

  it('tells of a reset, and leaves it to the receiver to close the socket', async () => {
    const end = new Promise((ended) => receiveDirectly(receiver, NO_PLACE, () => {}, ended));
    sender.resetAndDestroy();
    expect(await end).toMatchObject({ code: 'ECONNRESET' });
    expect(receiver.destroyed).toBe(false);
    receiver.destroy();
    await once(receiver, 'close');
  });
});

describe('connectDirectly', () => {
  it('reads past the stream, and says when it is open', async () => {
    const server = await connectBoth(leaveAsIs);
    const { port } = server.address() as AddressInfo;
    const accepted = once(server, 'connection');
    await new Promise<void>((opened) => {
      sender.destroy();
      sender = connectDirectly({ port, host: '127.0.0.1' }, opened);
    });
    const [other]: Socket[] = await accepted;
    const taken = new Promise<Buffer>((resolve) => receiveShortly(sender, resolve));
    sender.on('data', () => expect.unreachable());
    other?.end('a');
    expect(String(await taken)).toBe('a');
    await once(sender, 'end');
    other?.destroy();
  });
});

describe('acceptDirectly', () => {
  it('leaves it to the server to wait for its connections when it closes', async () => {
    const server = await connectBoth(acceptDirectly);
    servers.length = 0;
    let isClosed = false;
    const closed = new Promise<void>((resolve) => {
      server.close(() => {
        isClosed = true;
        resolve();
      });
    });
    await new Promise(setImmediate);
    expect(isClosed).toBe(false);
    receiver.destroy();
    await closed;
  });

  it('lets a socket that nobody receives from end with an error', async () => {
    await connectBoth(acceptDirectly);
    const failed = once(receiver, 'error');
    sender.resetAndDestroy();
    expect(await failed).toMatchObject([{ code: 'ECONNRESET' }]);
  });
});
