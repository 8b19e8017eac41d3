import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect, it } from 'vitest';
import type { BackgroundScheduler } from '../../../src/base/background-scheduler.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { Output } from '../../../src/requests/output.ts';
import { SocketWriter } from '../../../src/server/clients/socket-writer.ts';
import { newCounters } from '../../../src/server/requests/counters.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { PortMemory } from '../../../src/server/sharing/memory.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { Random } from '../../support/random.ts';

/** A client that reads only on demand. Until then, the written buffers are retained without being copied. */
class SlowReader {
  writable = true;
  writableLength = 0;
  received = '';
  readonly #random: Random;
  #unread: Buffer[] = [];

  constructor(random: Random) {
    this.#random = random;
  }

  write(bytes: Buffer): void {
    this.#unread.push(bytes);
    this.writableLength += bytes.length;
    if (this.#random.below(3) > 0) this.read();
  }

  read(): void {
    this.received += Buffer.concat(this.#unread).toString('latin1');
    this.#unread = [];
    this.writableLength = 0;
  }
}

/** Writes replies of random lengths to several clients in turn, and returns each client's expected and actual bytes. */
function serveInTurns(seed: number) {
  const random = new Random(seed);
  const output = new Output();
  const memory = new PortMemory(1e9, systemClock, [], () => {});
  const scheduler = { canContinue: () => random.below(3) > 0 } as unknown as BackgroundScheduler;
  const shared = { clock: systemClock, limits: DEFAULT_CLIENT_LIMITS, output, counters: newCounters(), memory };
  const host = { ...shared, replica: new FakeReplica(), scheduler };
  const clients = ['a', 'b', 'c'].map((letter) => {
    const reader = new SlowReader(random);
    return {
      letter,
      reader,
      writer: new SocketWriter(reader as unknown as Socket, host, { serve() {} }, () => {}),
      sent: '',
    };
  });
  for (let turn = 0; turn < 60; turn++) {
    const client = clients[turn % clients.length] as (typeof clients)[number];
    const { letter, reader, writer } = client;
    if (random.below(2) === 0) reader.read();
    if (writer.isMidValue) writer.send();
    while (random.below(4) > 0 && writer.hasCapacity()) {
      const reply = letter.repeat(random.below(random.below(2) === 0 ? 3000 : 400_000));
      output.writeImmutableValue('', Buffer.from(reply));
      client.sent += reply;
    }
    writer.send();
    expect([output.length, output.isFull], `what is left for the next client with seed ${seed}`).toEqual([0, false]);
  }
  for (const { reader, writer } of clients) {
    while (writer.isMidValue || reader.writableLength > 0) {
      reader.read();
      writer.send();
    }
  }
  return clients.map(({ sent, reader }) => ({ sent, received: reader.received }));
}

it('gives each client its own replies, whatever their lengths and however slowly it reads', () => {
  for (let seed = 1; seed <= 5; seed++) {
    for (const { sent, received } of serveInTurns(seed)) expect(received === sent, `seed ${seed}`).toBe(true);
  }
});

it('resumes a large value when the client has read, however few bytes were buffered', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port });
  const [[client]] = await Promise.all([once(server, 'connection'), once(socket, 'connect')]);
  const output = new Output();
  const memory = new PortMemory(1e9, systemClock, [], () => {});
  const shared = { clock: systemClock, limits: DEFAULT_CLIENT_LIMITS, output, counters: newCounters(), memory };
  const host = {
    ...shared,
    replica: new FakeReplica(),
    scheduler: { canContinue: () => true } as unknown as BackgroundScheduler,
  };
  // Nothing listens for 'drain', which is not emitted for a few bytes.
  const writer = new SocketWriter(socket, host, { serve() {} }, () => writer.send());
  const value = Buffer.alloc(32 * 1024 * 1024, 'value');
  output.writeImmutableValue('', value);
  writer.send();
  expect(writer.isMidValue).toBe(true);
  let received = 0;
  for await (const chunk of client) {
    received += chunk.length;
    if (received >= value.length) break;
  }
  socket.destroy();
  await once(server.close(), 'close');
  expect([received, writer.isMidValue, memory.bytes]).toEqual([value.length, false, 0]);
});
