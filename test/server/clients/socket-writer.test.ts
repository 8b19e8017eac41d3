import type { Socket } from 'node:net';
import { expect, it } from 'vitest';
import type { BackgroundScheduler } from '../../../src/base/background-scheduler.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { Output } from '../../../src/requests/output.ts';
import { SocketWriter } from '../../../src/server/clients/socket-writer.ts';
import { newCounters } from '../../../src/server/requests/counters.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { PortMemory } from '../../../src/server/sharing/memory.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { FAKE_BUFFER_BYTES, fakeSocketPair } from '../../support/fake-socket.ts';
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

function newHost(continueOrYield: () => boolean) {
  return {
    clock: systemClock,
    limits: DEFAULT_CLIENT_LIMITS,
    output: new Output(),
    counters: newCounters(),
    memory: new PortMemory(1e9, systemClock, [], () => {}),
    replica: new FakeReplica(),
    scheduler: { continueOrYield } as unknown as BackgroundScheduler,
  };
}

/** Writes replies of random lengths to several clients in turn, and returns each client's expected and actual bytes. */
function serveInTurns(seed: number) {
  const random = new Random(seed);
  const host = newHost(() => random.below(3) > 0);
  const { output } = host;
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
    while (random.below(4) > 0 && writer.ensureCapacity()) {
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

it.each([
  { socket: 'a plain socket that accepts the reply at once', fields: {}, isSlow: false, writes: [[5, false]] },
  {
    socket: 'a plain socket that buffers the reply',
    fields: {},
    isSlow: true,
    writes: [
      [5, false],
      [0, true],
    ],
  },
  { socket: 'a TLS socket', fields: { encrypted: true }, isSlow: true, writes: [[5, true]] },
])('asks for a write callback only if it has to wait: $socket', ({ fields, isSlow, writes }) => {
  const calls: [bytes: number, hasCallback: boolean][] = [];
  const socket = {
    ...fields,
    writable: true,
    writableLength: 0,
    write(bytes: Buffer, callback?: () => void) {
      calls.push([bytes.length, callback !== undefined]);
      if (isSlow) this.writableLength += bytes.length;
    },
  };
  const host = newHost(() => true);
  host.output.latin1('END\r\n');
  new SocketWriter(socket as unknown as Socket, host, { serve() {} }, () => {}).send();
  expect(calls).toEqual(writes);
});

it('resumes a large value when the client has read, however few bytes were buffered', async () => {
  const [socket, client] = fakeSocketPair();
  const host = newHost(() => true);
  const { output, memory } = host;
  // Nothing listens for 'drain', which is not emitted for a few bytes.
  const writer = new SocketWriter(socket, host, { serve() {} }, () => writer.send());
  const value = Buffer.alloc(4 * FAKE_BUFFER_BYTES, 'value');
  output.writeImmutableValue('', value);
  writer.send();
  expect(writer.isMidValue).toBe(true);
  let received = 0;
  for await (const chunk of client) {
    received += chunk.length;
    if (received >= value.length) break;
  }
  expect([received, writer.isMidValue, memory.bytes]).toEqual([value.length, false, 0]);
});
