import { once } from 'node:events';
import { expect, it } from 'vitest';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { arithmetic, NOOP, numbers, packet, responsesOf, storage } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { collectGarbage } from '../../support/garbage.ts';
import { seededRandom } from '../../support/random.ts';

const REQUESTS = 1_000_000;
/** The requests per round, one of each kind. */
const ROUND = 4;
const ROUNDS_PER_STRETCH = 1000;
/** The allowed growth of the heap and buffers, regardless of the number of requests. */
const MEMORY_BYTES = 16 * 1024 * 1024;

const usedBytes = () => {
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
};

/** One round: a counter increment, a write, a read of that write, and a quiet miss. */
const round = (i: number) =>
  arithmetic(Opcode.increment, 'n', 1n, 1n, 0) +
  storage(Opcode.set, 'a', `${i}`) +
  packet(Opcode.getK, { key: 'a', opaque: i }) +
  packet(Opcode.getKQ, { key: 'none' });
const expected = (i: number) => [numbers(BigInt(i + 1)), '', `${i}`];

it(`answers ${REQUESTS} requests, cut at random bytes, in order and with the memory of a few`, async () => {
  const random = seededRandom(1);
  const { port, server } = await serveStore();
  const client = await newClient(port);
  let wrong: string | null = null;
  let heldBytes = 0;
  let before = 0;
  for (let first = 0; first < REQUESTS / ROUND; first += ROUNDS_PER_STRETCH) {
    const rounds = Array.from({ length: ROUNDS_PER_STRETCH }, (_, i) => first + i);
    const stream = Buffer.from(rounds.map(round).join('') + NOOP, 'latin1');
    for (let at = 0; at < stream.length; ) {
      const length = random() < 0.5 ? 1 + Math.floor(random() * 100) : 1 + Math.floor(random() * 20_000);
      if (!client.socket.write(stream.subarray(at, at + length))) await once(client.socket, 'drain');
      heldBytes = Math.max(heldBytes, server.heldBytes);
      at += length;
    }
    const responses = responsesOf(await client.reply(NOOP.replace('\x80', '\x81')));
    const values = responses.map(({ value }) => value);
    const right = [...rounds.flatMap(expected), ''];
    wrong ??= values.join() === right.join() ? null : `after request ${first * ROUND}`;
    if (first === 10 * ROUNDS_PER_STRETCH) before = usedBytes();
  }
  expect(wrong).toBeNull();
  expect(heldBytes).toBeLessThan(MEMORY_BYTES);
  expect(usedBytes() - before).toBeLessThan(MEMORY_BYTES);
});
