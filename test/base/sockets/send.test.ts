import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { connectDirectly } from '../../../src/base/sockets/receive.ts';
import { sendAll, sendAtOnce } from '../../../src/base/sockets/send.ts';

/** More than the system keeps for a connection that nobody reads. */
const MANY_BYTES = 32 * 1024 * 1024;

let server: Server;
let sender: Socket;
let receiver: Socket;

function connect(): Socket {
  return connectDirectly({ host: '127.0.0.1', port: (server.address() as AddressInfo).port }, () => {});
}

beforeEach(async () => {
  server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  sender = connect();
  [[receiver]] = await Promise.all([once(server, 'connection'), once(sender, 'connect')]);
});

afterEach(async () => {
  sender.destroy();
  receiver.destroy();
  await once(server.close(), 'close');
});

async function received(): Promise<Buffer> {
  sender.end();
  return Buffer.concat(await receiver.toArray());
}

describe('bytes that are sent at once', () => {
  it('arrive without the stream, as many as were asked for', async () => {
    const write = vi.spyOn(sender, 'write');
    expect(sendAtOnce(sender, Buffer.from('abcdef'), 3)).toBe(3);
    sendAll(sender, [Buffer.from('g')]);
    sendAll(sender, [Buffer.from('h'), Buffer.from('ij')]);
    expect(write).not.toHaveBeenCalled();
    expect((await received()).toString()).toBe('abcghij');
  });

  it('are as many as the system takes, and none once it is full', async () => {
    const bytes = randomBytes(MANY_BYTES);
    let sent = 0;
    for (let taken = -1; taken !== 0; sent += taken)
      taken = sendAtOnce(sender, bytes.subarray(sent), MANY_BYTES - sent);
    expect(sent).toBeLessThan(MANY_BYTES);
    expect((await received()).equals(bytes.subarray(0, sent))).toBe(true);
  });

  it('overtake none that wait in the stream', async () => {
    sender.cork();
    sender.write('first');
    expect(sendAtOnce(sender, Buffer.from('x'), 1)).toBe(0);
    sendAll(sender, [Buffer.from(' second')]);
    expect((await received()).toString()).toBe('first second');
  });

  it('never reach another connection that has got the descriptor of a closed one', async () => {
    const closed = sender;
    sendAtOnce(closed, Buffer.from('x'), 1);
    await once(closed.destroy(), 'close');
    receiver.destroy();
    sender = connect();
    expect(sendAtOnce(sender, Buffer.from('too early'), 9)).toBe(0);
    [[receiver]] = await Promise.all([once(server, 'connection'), once(sender, 'connect')]);
    expect(sendAtOnce(closed, Buffer.from('x'), 1)).toBe(0);
    expect((await received()).length).toBe(0);
  });

  it('are none on a socket whose descriptor is not ours to use', () => {
    expect(sendAtOnce(receiver, Buffer.from('x'), 1)).toBe(0);
  });
});

it('pieces of which the system takes only some arrive whole and in order', async () => {
  const pieces = [randomBytes(5), randomBytes(MANY_BYTES), randomBytes(7)];
  sendAll(sender, pieces);
  expect(sender.writableLength).toBeGreaterThan(7);
  sendAll(sender, pieces.slice(0, 1));
  expect((await received()).equals(Buffer.concat([...pieces, ...pieces.slice(0, 1)]))).toBe(true);
});
