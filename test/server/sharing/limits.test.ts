import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { type Clock, systemClock } from '../../../src/base/clock.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { packet, responsesOf } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { FAKE_BUFFER_BYTES, serveFakeSockets } from '../../support/fake-socket.ts';
import { converse, turn } from '../../support/text-client.ts';

/** A memory limit that is reached by the tenth small pending request. */
const TEN_REQUESTS_BYTES = 8500;

const set = (key: string, value: string) => `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;

async function until(satisfied: () => boolean): Promise<void> {
  while (!satisfied()) await turn();
}

/** Waits until the counters have stopped changing. Only fake sockets are sure to make progress in each iteration. */
async function quiet(...counters: (() => number)[]): Promise<void> {
  const read = () => counters.map((counter) => counter()).join();
  let unchanged = 0;
  for (let last = read(); unchanged < 20; ) {
    await nextIteration();
    const now = read();
    unchanged = now === last ? unchanged + 1 : 0;
    last = now;
  }
}

/** A replica whose time slices, and the pauses between them, are the same on every machine. */
function replicaWithSlices(clockReadingsPerSlice: number): FakeReplica {
  let readings = 0;
  const longWorkClock: Clock = {
    ...systemClock,
    monotonicMs: () => ++readings,
    after(_delayMs, callback) {
      const immediate = setImmediate(callback);
      return () => clearImmediate(immediate);
    },
  };
  return new FakeReplica({ longWorkMs: clockReadingsPerSlice, longWorkClock });
}

const unslicedReplica = () => replicaWithSlices(Number.POSITIVE_INFINITY);

describe('the client port', () => {
  it('rejects a connection beyond the limit, and accepts one again after another has closed', async () => {
    const { port, server } = await serveStore({ connectionsMax: 2 });
    const first = await newClient(port);
    const second = await newClient(port);
    for (const client of [first, second]) {
      client.send('version\r\n');
      await client.reply('\r\n');
    }
    expect(await converse(port, 'version\r\n')).toBe('ERROR Too many open connections\r\n');
    first.destroy();
    await until(() => server.connections === 1);
    expect(await converse(port, 'version\r\n')).toBe('VERSION 1.6.45\r\n');
    second.send('stats\r\n');
    expect(await second.reply('END\r\n')).toMatch(/STAT rejected_connections 1\r\n/);
  });

  it('closes the oldest unused connection in favor of a new one', async () => {
    const { port } = await serveStore({ connectionsMax: 3, reservedConnections: 0 });
    const talker = await newClient(port);
    talker.send('version\r\n');
    await talker.reply('\r\n');
    const silent = await newClient(port);
    const younger = await newClient(port);
    expect(await converse(port, 'version\r\n')).toBe('VERSION 1.6.45\r\n');
    expect(await silent.rest()).toBe('');
    for (const client of [talker, younger]) {
      client.send('version\r\n');
      expect(await client.reply('\r\n')).toBe('VERSION 1.6.45\r\n');
    }
  });

  it('limits the pending requests and buffered input of a connection', { tags: 'long' }, async () => {
    const replica = unslicedReplica();
    replica.hold = true;
    const { connect, counters } = serveFakeSockets(
      { queuedBytesMax: TEN_REQUESTS_BYTES, heldInputBytesMax: 4096 },
      replica,
    );
    const client = connect();
    const count = 50_000;
    client.send('incr n 1\r\n'.repeat(count));
    await quiet(
      () => counters.bytes_read,
      () => replica.pendingWrites,
    );
    expect(replica.pendingWrites).toBe(10);
    // The node reads one chunk, which is already over its limit, and leaves the rest in the socket.
    expect(counters.bytes_read).toBeLessThanOrEqual(64 * 1024);
    replica.release();
    expect(await client.bytes(count * 'NOT_FOUND\r\n'.length)).toBe('NOT_FOUND\r\n'.repeat(count));
  });

  it('pauses while the replica applies backpressure, and then resumes', async () => {
    const replica = new FakeReplica();
    replica.proposals = [];
    const { port } = await serveStore({}, replica);
    replica.setAccepting(false);
    const clients = [await newClient(port), await newClient(port)];
    for (const client of clients) client.send(`version\r\n${set('a', 'x')}get a\r\n`);
    for (const client of clients) expect(await client.reply('\r\n')).toBe('VERSION 1.6.45\r\n');
    for (const client of clients) client.send('get a\r\n');
    await turn();
    expect([replica.proposals.length, replica.reads]).toEqual([0, 0]);
    replica.setAccepting(true);
    const value = 'VALUE a 0 1\r\nx\r\nEND\r\n';
    for (const client of clients) expect(await client.bytes(8 + 2 * value.length)).toBe(`STORED\r\n${value}${value}`);
  });

  it('lets a small write overtake the large writes of another client, which stay in order', async () => {
    const replica = new FakeReplica();
    replica.hold = true;
    replica.proposals = [];
    const { port } = await serveStore({ largeWriteBytesMax: 150_000 }, replica);
    const streaming = await newClient(port);
    const value = 'v'.repeat(64 * 1024);
    streaming.send(`${Array.from({ length: 8 }, (_, i) => set(`long${i}`, value)).join('')}${set('behind', 'x')}`);
    await until(() => replica.pendingWrites === 3);
    const other = await newClient(port);
    other.send(set('short', 'x'));
    await until(() => replica.pendingWrites === 4);
    expect(replica.proposals).toEqual(['set long0', 'set long1', 'set long2', 'set short']);
    while (streaming.received.length < 9 * 'STORED\r\n'.length) {
      replica.deliverWrites();
      await turn();
    }
    const inOrder = [...Array.from({ length: 8 }, (_, i) => `set long${i}`), 'set behind'];
    expect(replica.proposals.filter((proposal) => proposal !== 'set short')).toEqual(inOrder);
    expect(other.received).toBe('STORED\r\n');
  });

  it('admits large writes even while readers use up every time slice', async () => {
    const replica = replicaWithSlices(1);
    replica.hold = true;
    replica.proposals = [];
    const { connect } = serveFakeSockets({ largeWriteBytesMax: 1 }, replica);
    const [reading, large] = [connect(), connect()];
    for (const i of [0, 1]) connect().send(set(`stream${i}`, 'v'.repeat(20_000)).repeat(20));
    await until(() => replica.pendingWrites === 1);
    large.send(set('large', 'v'.repeat(200_000)).repeat(3));
    reading.send(`get${' a'.repeat(400_000)}\r\n`);
    await until(() => replica.pendingReads === 1);
    replica.deliverReads();
    while (replica.proposals.filter((proposal) => proposal === 'set large').length < 3) {
      replica.deliverWrites();
      for (let i = 0; i < 5; i++) await nextIteration();
    }
    expect(reading.received).toBe('');
    expect(replica.proposals.length).toBeLessThan(20);
  });

  it('does not evict a client with a queued large write while the replica has capacity', async () => {
    const replica = unslicedReplica();
    replica.hold = true;
    const { connect, counters } = serveFakeSockets({ largeWriteBytesMax: 50_000, heldBytesMax: 2_000_000 }, replica);
    const clients = Array.from({ length: 30 }, () => connect());
    const request = set('a', 'v'.repeat(100_000));
    // One at a time, because 30 partial requests exceed the limit.
    for (const [index, client] of clients.entries()) {
      client.send(request);
      await until(() => counters.bytes_read === (index + 1) * request.length);
    }
    await quiet(() => replica.pendingWrites);
    expect(counters.memory_kicks).toBe(0);
    while (clients.some((client) => client.received === '')) {
      replica.deliverWrites();
      await turn();
    }
  });

  it('stops executing for a client that does not read its replies, and resumes when it does', async () => {
    const replica = unslicedReplica();
    const { connect } = serveFakeSockets({ unsentBytesMax: 64 * 1024 }, replica);
    const value = 'v'.repeat(10_000);
    const client = connect();
    client.send(set('a', value));
    await client.reply('STORED\r\n');
    let looked = 0;
    const get = replica.get.bind(replica);
    replica.get = (key) => {
      looked++;
      return get(key);
    };
    client.socket.pause();
    const count = 1000;
    client.send(`${'get a\r\n'.repeat(count / 2)}get${' a'.repeat(count / 2)}\r\n`);
    await quiet(() => looked);
    // The replies so far fill the socket's buffer, and exceed the limit by at most a few chunks.
    expect(looked * value.length).toBeGreaterThan(FAKE_BUFFER_BYTES);
    expect(looked * value.length).toBeLessThan(2 * FAKE_BUFFER_BYTES);
    client.socket.resume();
    const block = `VALUE a 0 ${value.length}\r\n${value}\r\n`;
    const expected = (block.length + 5) * (count / 2) + block.length * (count / 2) + 5;
    const replies = await client.bytes(expected);
    expect(replies.length).toBe(expected);
    expect(replies.endsWith(`${block}END\r\n`)).toBe(true);
  });

  it('sends a slow reader on a real socket the right bytes, though others are served from the same memory', {
    tags: 'long',
  }, async () => {
    const { port, server } = await serveStore({ unsentBytesMax: 4 * 1024 * 1024 });
    const slow = await newClient(port);
    const other = await newClient(port);
    const blockOf = (i: number) => `VALUE k${i} 0 50000\r\n${String.fromCharCode(65 + i).repeat(50_000)}\r\n`;
    for (let i = 0; i < 20; i++) slow.send(set(`k${i}`, String.fromCharCode(65 + i).repeat(50_000)));
    await slow.bytes(20 * 8);
    slow.socket.pause();
    let expected = '';
    // The node holds bytes for the slow reader only once the socket is full, however large its buffers are.
    for (let round = 0; server.heldBytes < 2 * 1024 * 1024; round++) {
      slow.send(`get k${round % 20}\r\n`);
      expected += `${blockOf(round % 20)}END\r\n`;
      other.send(`get k${(round + 7) % 20}\r\n`);
      await other.reply('END\r\n');
    }
    slow.socket.resume();
    expect((await slow.bytes(expected.length)) === expected).toBe(true);
  });

  it.each(['text', 'binary'])(
    'keeps no copy of a large value for clients that do not read it (%s protocol)',
    { tags: 'long' },
    async (protocol) => {
      const { connect, counters, memory } = serveFakeSockets({}, unslicedReplica());
      const value = `${'first'.repeat(200_000)}.`;
      const writer = connect();
      writer.send(set('a', value));
      await writer.reply('STORED\r\n');
      const isText = protocol === 'text';
      const request = isText ? 'get a\r\n' : packet(Opcode.get, { key: 'a' });
      const readers = Array.from({ length: 10 }, () => connect());
      for (const { socket } of readers) socket.pause();
      for (const reader of readers) reader.send(request.repeat(3));
      await quiet(() => counters.bytes_written);
      expect(memory.bytes).toBeGreaterThan(0);
      expect(memory.bytes).toBeLessThan(readers.length * 150_000);
      writer.send(set('a', 'second'));
      await writer.reply('STORED\r\n');
      for (const reader of readers) {
        reader.send(isText ? 'quit\r\n' : packet(Opcode.quit));
        reader.socket.resume();
        const replies = await reader.rest();
        const values = isText
          ? [...replies.matchAll(/VALUE a 0 (\d+)\r\n(\w+\.?)\r\nEND\r\n/g)].map(([, , text]) => text)
          : responsesOf(replies).flatMap((response) => (response.opcode === Opcode.get ? [response.value] : []));
        expect(values.map((text) => (text === value ? 'first' : text))).toEqual(['first', 'second', 'second']);
      }
      expect(memory.bytes).toBe(0);
    },
  );

  it.each([
    { title: 'keeps clients that do not read a large value that is still in the store', isReplaced: false, kept: 10 },
    { title: 'evicts clients that do not read large values that the store has replaced', isReplaced: true, kept: 2 },
  ])('$title', async ({ isReplaced, kept }) => {
    const { connect, counters } = serveFakeSockets({ heldBytesMax: 3_000_000 }, unslicedReplica());
    const writer = connect();
    const storeValue = async () => {
      writer.send(set('a', 'x'.repeat(1_000_000)));
      await writer.reply('STORED\r\n');
    };
    await storeValue();
    const readers = Array.from({ length: 10 }, () => connect());
    for (const reader of readers) {
      reader.socket.pause();
      reader.send('get a\r\n');
      await quiet(() => counters.bytes_written);
      if (isReplaced) await storeValue();
    }
    await quiet(() => counters.memory_kicks);
    expect({ kept: readers.filter(({ closed }) => !closed).length, kicks: counters.memory_kicks }).toEqual({
      kept,
      kicks: readers.length - kept,
    });
  });

  it('serves other clients during a key dump', async () => {
    const { connect } = serveFakeSockets({}, replicaWithSlices(3));
    const writer = connect();
    writer.send(Array.from({ length: 1000 }, (_, i) => set(`key${i}`, 'x')).join(''));
    await writer.bytes(8 * 1000);
    const client = connect();
    client.send('lru_crawler metadump all\r\nversion\r\n');
    await until(() => client.received.length > 0);
    writer.send('version\r\n');
    await writer.reply('\r\n');
    expect(client.received.endsWith('VERSION 1.6.45\r\n')).toBe(false);
    const lines = (await client.reply('VERSION 1.6.45\r\n')).split('\n');
    const keys = lines.filter((line) => line.startsWith('key=')).map((line) => line.slice(4, line.indexOf(' ')));
    expect(new Set(keys).size).toBe(1000);
    expect(lines.slice(-3)).toEqual(['END\r', 'VERSION 1.6.45\r', '']);
  });

  it('time-slices a long pipeline of small requests', async () => {
    const replica = replicaWithSlices(1);
    const { connect } = serveFakeSockets({ queuedBytesMax: 1000 * TEN_REQUESTS_BYTES }, replica);
    const propose = replica.propose.bind(replica);
    const takenInTurns: number[] = [];
    let taken = 0;
    replica.propose = (command, completion) => {
      if (taken++ === 0) {
        setImmediate(() => {
          takenInTurns.push(taken);
          taken = 0;
        });
      }
      propose(command, completion);
    };
    const client = connect();
    client.send(set('a', 'x').repeat(3000));
    expect(await client.bytes(8 * 3000)).toBe('STORED\r\n'.repeat(3000));
    expect(takenInTurns[0]).toBeGreaterThan(255);
    expect(Math.max(...takenInTurns)).toBeLessThan(1100);
  });

  it('spreads a mass disconnect over several event loop iterations', async () => {
    const { port, server } = await serveStore({}, replicaWithSlices(1));
    const clients = await Promise.all(Array.from({ length: 100 }, () => newClient(port)));
    for (const client of clients) client.send('version\r\n');
    for (const client of clients) await client.reply('\r\n');
    for (const client of clients) client.socket.end();
    let mostInTurn = 0;
    for (let left = server.connections; left > 0; left = server.connections) {
      await nextIteration();
      mostInTurn = Math.max(mostInTurn, left - server.connections);
    }
    expect(mostInTurn).toBeLessThan(5);
  });

  it('receives large requests that arrive together in separate time slices', async () => {
    /** The most bytes that the node reads in one event loop iteration. */
    const measure = async (replica: FakeReplica) => {
      const { connect, counters } = serveFakeSockets({}, replica);
      const values = [...'abcdefgh'].map((letter) => letter.repeat(1_000_000));
      const clients = values.map((value, i) => {
        const client = connect(2 * value.length);
        client.send(set(`key${i}`, value));
        return client;
      });
      let bytesMax = 0;
      while (clients.some(({ received }) => received === '')) {
        const before = counters.bytes_read;
        await nextIteration();
        bytesMax = Math.max(bytesMax, counters.bytes_read - before);
      }
      for (const [i, client] of clients.entries()) {
        client.send(`get key${i}\r\n`);
        expect((await client.reply('END\r\n')).includes(`\n${values[i]}\r`)).toBe(true);
      }
      return bytesMax;
    };
    expect(await measure(unslicedReplica())).toBeGreaterThan(8_000_000);
    expect(await measure(replicaWithSlices(1))).toBeLessThan(1_000_000);
  });

  it('evicts the client that has held the most memory for the longest', async () => {
    const { port, server } = await serveStore({ heldBytesMax: 450_000 });
    // The buffer of a request that is nearly complete has the same size, in whatever chunks it has arrived.
    const incomplete = `set a 0 0 200000\r\n${'x'.repeat(199_999)}`;
    const holders = [await newClient(port), await newClient(port)];
    for (const [i, holder] of holders.entries()) {
      holder.send(incomplete);
      await until(() => server.counters.bytes_read === (i + 1) * incomplete.length);
    }
    expect(await converse(port, set('b', 'y'.repeat(150_000)))).toBe('STORED\r\n');
    expect(await holders[0]?.rest()).toBe('');
    holders[1]?.send('x\r\n');
    expect(await holders[1]?.reply('\r\n')).toBe('STORED\r\n');
    expect(await converse(port, 'stats\r\n')).toMatch(/STAT memory_kicks 1\r\n/);
  });
});
