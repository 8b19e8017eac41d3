import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { newStore } from '../../client/support.ts';
import { connectPatiently, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { serveFakeSockets } from '../../support/fake-socket.ts';
import { ask } from '../../support/http-client.ts';
import { turn } from '../../support/text-client.ts';

const keysOf = (count: number) => Array.from({ length: count }, (_, i) => `key${i}`);

/** Starts a `get` whose client does not read yet. Each value consists of the letter `a`. */
async function startStalledGet(sizes: readonly number[], heldBytesMax = 2 ** 30) {
  const port = serveFakeSockets({ heldBytesMax }, new FakeReplica({ longWorkMs: 0 }));
  const keys = keysOf(sizes.length);
  const writer = port.connect();
  const writeAll = async (letter: string) => {
    for (const [i, size] of sizes.entries()) writer.send(`set ${keys[i]} 0 0 ${size}\r\n${letter.repeat(size)}\r\n`);
    await writer.reply('STORED\r\n'.repeat(sizes.length));
  };
  const stall = async () => {
    const reader = port.connect(32 * 1024);
    reader.socket.pause();
    reader.send(`get ${keys.join(' ')}\r\n`);
    while (reader.socket.readableLength === 0) await turn();
    return reader;
  };
  await writeAll('a');
  return { ...port, reader: await stall(), stall, writeAll };
}

describe('a multi-get', () => {
  it.each([
    ['1,000 values of 1,100 bytes', Array(1000).fill(1100)],
    ['15 values of 70 kB', Array(15).fill(70_000)],
    ['values that are sent in pieces, and small ones', [10, 500_000, 10, 20_000, 500_000, 0, 10]],
  ])('reads %s from one moment, however slow its client is', async (_, sizes: number[]) => {
    const { reader, writeAll, memory } = await startStalledGet(sizes);
    await writeAll('b');
    reader.socket.resume();
    const reply = await reader.reply('END\r\n');
    const expected = sizes.map((size, i) => `VALUE key${i} 0 ${size}\r\n${'a'.repeat(size)}\r\n`).join('');
    expect({ isIntact: reply === `${expected}END\r\n` }).toEqual({ isIntact: true });
    await expect.poll(() => memory.bytes).toBe(0);
  });

  it.each([100_000, 200_000])('holds only a part of many values of %i bytes', async (size) => {
    const { reader, connections } = await startStalledGet(Array(25).fill(size));
    expect(Math.max(...[...connections].map((each) => each.heldBytes()))).toBeLessThan(1.5 * 2 ** 20);
    reader.socket.resume();
    expect((await reader.reply('END\r\n')).match(/^VALUE/gm)).toHaveLength(25);
  });

  it('holds no memory for large values until they are replaced, and then counts against the limit', async () => {
    const { reader, stall, writeAll, memory } = await startStalledGet([300_000, 300_000, 300_000], 4 * 2 ** 20);
    const readers = [reader];
    while (readers.length < 10) readers.push(await stall());
    const countClosed = () => readers.filter(({ socket }) => socket.destroyed).length;
    expect({ closed: countClosed(), isUnderPressure: memory.isUnderPressure }).toEqual({
      closed: 0,
      isUnderPressure: false,
    });
    await writeAll('b');
    await expect.poll(countClosed).toBeGreaterThanOrEqual(6);
  });
});

it.each(['list a Ka', 'list * K', 'list * Ka Aa', 'list * l Ka', 'list * b K!', `list *${' Ka'.repeat(1100)}`])(
  'rejects a listing of named keys that is malformed (%#)',
  async (line) => {
    const client = serveFakeSockets().connect();
    client.send(`${line}\r\n`);
    expect(await client.reply('\r\n')).toMatch(/^CLIENT_ERROR/);
  },
);

describe('getMany', () => {
  it('reads keys with spaces from the same moment as the others', async () => {
    const replica = new FakeReplica({ longWorkMs: 0 });
    const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] };
    const { server, port } = await serveStore({}, replica, { http });
    const store = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
    onTestFinished(() => store.close());
    const keys = keysOf(1000).map((key, i) => (i % 2 === 0 ? key : `a ${key}`));
    const writeAll = (round: number) => {
      const operations = keys.map((key) => ({ op: 'set', key, value: `${round}`.repeat(900) }));
      return ask(server.httpPort ?? 0, 'POST /transactions', { body: JSON.stringify({ operations }) });
    };
    await writeAll(0);
    replica.hold = true;
    const writing = writeAll(1);
    while (replica.pendingWrites === 0) await turn();
    // The transaction is applied at the first pause after the node has begun to read the values.
    const lookups = [vi.spyOn(replica, 'get'), vi.spyOn(replica.view.store, 'find')];
    const reading = store.getMany(keys);
    while (lookups.every(({ mock }) => mock.calls.length < 10)) {
      await turn();
      replica.deliverReads();
      await Promise.resolve();
    }
    replica.release();
    const [found] = await Promise.all([reading, writing]);
    expect({ keys: found.size, versions: new Set(found.values()).size }).toEqual({ keys: 1000, versions: 1 });
  });

  it('never sees a part of the largest transaction', async () => {
    const { store, newClient } = await newStore({ longWorkMs: 0 });
    const keys = keysOf(1000);
    const writeAll = (round: number) =>
      store.transact(async ({ set }) => {
        for (const key of keys) set(key, `${round}`.repeat(1000));
      });
    await writeAll(0);
    const reader = newClient();
    for (let round = 1; round < 10; round++) {
      const [found] = await Promise.all([reader.getMany(keys), writeAll(round)]);
      expect({ keys: found.size, versions: new Set(found.values()).size }).toEqual({ keys: 1000, versions: 1 });
    }
    expect((await reader.getMany(keysOf(2500).reverse())).size).toBe(1000);
  });
});
