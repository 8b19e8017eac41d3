import { describe, expect, it, onTestFinished } from 'vitest';
import type { Copy, RaftkvClient } from '../../src/client/api.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { connectPatiently, serveStore } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { clientOf, fakeNode, holds } from './fake-node.ts';

const key = (text: string) => `k${Buffer.from(text).toString('base64')}`;
const line = (name: string, value: string, unique: number) =>
  `VA ${value.length} ${key(name)} c${unique} b f0 t-1\r\n${value}`;
const texts = (copy: Copy) => Object.fromEntries([...copy.items].map(([name, { value }]) => [name, value.toString()]));

/** A mirror of `a:` that has completed its initial sync from the first of two nodes. */
async function newCopy() {
  const time = createManualClock();
  const nodes = [await fakeNode(holds), await fakeNode(holds)] as const;
  const client = clientOf(nodes, time.clock);
  const following = client.follow('a:');
  await nodes[0].received('follow YTo= v f t b\r\n');
  nodes[0].answer('follow', `${line('a:1', 'x', 1)}\r\n${line('a:2', 'y', 2)}\r\nEN h-5`);
  return { time, nodes, client, copy: await following };
}

describe('a mirror of a real store', () => {
  it('has every write that resolved before it was requested, and applies transactions atomically', async () => {
    const { port } = await serveStore();
    const [writer, reader] = [1, 2].map(() => connectPatiently({ nodes: [`127.0.0.1:${port}`] })) as [
      RaftkvClient,
      RaftkvClient,
    ];
    onTestFinished(() => {
      for (const client of [writer, reader]) client.close();
    });
    await writer.set('a:1', '0');
    const copy = await reader.follow('a:');
    const sums = new Set<number>();
    const looking = (async () => {
      for await (const _ of copy) sums.add(Object.values(texts(copy)).reduce((sum, text) => sum + Number(text), 0));
    })();
    for (let i = 1; i <= 50; i++) {
      await writer.transact(async (transaction) => {
        transaction.set('a:1', `${i}`);
        transaction.set('a:2', `${-i}`);
      });
      await copy.current();
      expect(texts(copy)).toEqual({ 'a:1': `${i}`, 'a:2': `${-i}` });
    }
    expect(await writer.deleteAll('a:')).toBe(2);
    await copy.current();
    expect(copy.items.size).toBe(0);
    reader.close();
    await looking;
    expect([...sums]).toEqual([0]);
  });
});

describe('a mirror created by follow', () => {
  it('resumes from its position on the next node, and is replaced atomically', async () => {
    const { nodes, copy } = await newCopy();
    expect(texts(copy)).toEqual({ 'a:1': 'x', 'a:2': 'y' });
    nodes[0].answer('follow', `NF ${key('a:1')} b`);
    nodes[0].hangUp('follow');
    await nodes[1].received('follow YTo= v f t b Ph-5\r\n');
    const loop = copy[Symbol.asyncIterator]();
    await loop.next();
    nodes[1].answer('follow', `RS\r\n${line('a:2', 'z', 7)}`);
    expect(texts(copy)).toEqual({ 'a:1': 'x', 'a:2': 'y' });
    nodes[1].answer('follow', 'EN h-9');
    expect([...((await loop.next()).value ?? [])].map(([name]) => name)).toEqual(['a:2', 'a:1']);
    expect(texts(copy)).toEqual({ 'a:2': 'z' });
  });

  it('keeps small values outside the shared buffer pool', async () => {
    const { copy } = await newCopy();
    expect([...copy.items.values()].map(({ value }) => value.buffer.byteLength)).toEqual([1, 1]);
  });

  it('fails over from a node that is unresponsive for ten seconds', async () => {
    const { time, nodes } = await newCopy();
    time.advance(9_000);
    expect(nodes[1].requests).toEqual([]);
    time.advance(1_000);
    await nodes[1].received('Ph-5');
  });

  it('is current only when a node has responded to that specific sync request', async () => {
    const { nodes, copy } = await newCopy();
    const [first, second] = [copy.current(), copy.current()];
    await nodes[0].received('mn');
    nodes[0].hangUp('follow');
    await nodes[1].received('Ph-5\r\nmn\r\n');
    nodes[1].answer('follow', `EN h-5\r\nMN\r\n${line('a:1', 'z', 7)}\r\nEN h-7`);
    await Promise.all([first, second]);
    expect(texts(copy)).toEqual({ 'a:1': 'z', 'a:2': 'y' });
  });

  it('ends with its signal and with its client', async () => {
    const { nodes, client, copy } = await newCopy();
    const stop = new AbortController();
    const other = client.follow('b', { signal: stop.signal, exact: true });
    await nodes[0].received('follow Yg== v f t b o\r\n');
    stop.abort();
    await expect(other).rejects.toBe(stop.signal.reason);
    const loop = copy[Symbol.asyncIterator]();
    await loop.next();
    const ends = Promise.all([loop.next(), copy.current().catch((error) => error.code)]);
    client.close();
    expect(await ends).toEqual([{ done: true, value: undefined }, 'NOT_DONE']);
    await nodes[0].connected(0);
    await expect(client.follow('a:')).rejects.toMatchObject({ code: 'NOT_DONE' });
  });

  it('is rejected with a wrong password', async () => {
    const credentials = createCredentials([{ user: 'ada', password: 'lovelace' }]);
    const { port } = await serveStore({}, undefined, { credentials });
    const nodes = [`127.0.0.1:${port}`, `127.0.0.1:${port}`];
    const [right, wrong] = ['lovelace', 'byron'].map((password) => connectPatiently({ nodes, user: 'ada', password }));
    onTestFinished(() => {
      for (const client of [right, wrong]) client?.close();
    });
    expect((await right?.follow('a'))?.items.size).toBe(0);
    await expect(wrong?.follow('a')).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
  });

  it('fails if no node starts the subscription', async () => {
    const time = createManualClock();
    const node = await fakeNode((socket) => socket.write('ERROR\r\n'));
    const failed = expect(clientOf([node], time.clock).follow('a:')).rejects.toMatchObject({
      code: 'NOT_DONE',
      message: expect.stringContaining('the node answered "ERROR"'),
    });
    await time.settle(failed, 60_000);
  });
});
