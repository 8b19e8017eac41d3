import { describe, expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { converse, type TextClient, turn } from '../../support/text-client.ts';

const set = (key: string, value = '1') => `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
const END = /EN 01234567-\d+\r\n$/;

/** Waits until the mirror is complete, and returns the received lines without CAS values and positions. */
async function heard(client: TextClient): Promise<string> {
  let text = await client.reply('\r\n');
  while (!END.test(text)) text += await client.reply('\r\n');
  return text.replaceAll(/ c\d+/g, '').replaceAll(/EN \S+/g, 'EN');
}

async function following(port: number, line: string) {
  const client = await newClient(port);
  client.send(`follow ${line}\r\n`);
  return client;
}

describe('follow', () => {
  it('sends all items, and then each change', async () => {
    const { port } = await serveStore();
    await converse(port, set('a1') + set('b1') + set('a2', 'two'));
    const client = await following(port, 'a v');
    expect(await heard(client)).toBe('VA 1 ka1\r\n1\r\nVA 3 ka2\r\ntwo\r\nEN\r\n');
    await converse(port, `${set('b2') + set('a3', 'new')}delete a1\r\ntouch a2 0\r\n`);
    expect(await heard(client)).toBe('VA 3 ka3\r\nnew\r\nNF ka1\r\nEN\r\n');
    await converse(port, 'incr a3 1\r\nset a2 0 -1 1\r\n1\r\n');
    expect(await heard(client)).toBe('NF ka2\r\nEN\r\n');
  });

  it('resumes from a position, and starts over if the position is unknown', async () => {
    const { port, replica } = await serveStore();
    await converse(port, set('a1') + set('a2'));
    const first = await following(port, 'a');
    const position = /EN (\S+)/.exec(
      await first.reply('\r\n').then(async (text) => text + (END.test(text) ? '' : await first.reply('\r\n'))),
    )?.[1];
    first.destroy();
    await converse(port, `${set('a3')}delete a1\r\n`);
    expect(await heard(await following(port, `a P${position}`))).toBe('HD ka3\r\nNF ka1\r\nEN\r\n');
    const all = 'RS\r\nHD ka2\r\nHD ka3\r\nEN\r\n';
    for (const unknown of ['76543210-2', '01234567-99999', 'x', '']) {
      expect(await heard(await following(port, `a P${unknown}`))).toBe(all);
    }
    const live = await following(port, 'a');
    await heard(live);
    await converse(port, `flush_all\r\n${set('a4')}`);
    expect(await heard(live)).toBe('RS\r\nHD ka4\r\nEN\r\n');
    expect(replica.view.store.changes.offsetAfter(1)).toBeNull();
  });

  it('follows a single key, or binary keys', async () => {
    const { port } = await serveStore();
    const one = await following(port, 'a o');
    expect(await heard(one)).toBe('EN\r\n');
    const encoded = await following(port, '* b');
    expect(await heard(encoded)).toBe('EN\r\n');
    const key = Buffer.from('a b').toString('base64');
    await converse(port, `ms ${key} 1 b\r\n1\r\n${set('ab')}`);
    await converse(port, set('a'));
    expect(await heard(one)).toBe('HD ka\r\nEN\r\n');
    await converse(port, `md ${key} b\r\n`);
    encoded.send('mn\r\n');
    let text = '';
    while (!text.includes('MN\r\n')) text += await heard(encoded);
    expect(text).toContain(`HD k${key} b\r\n`);
    expect(text).toContain(`NF k${key} b\r\n`);
  });

  it('answers mn with a position that includes all earlier writes', async () => {
    const { port, replica } = await serveStore();
    const client = await following(port, '* v');
    await heard(client);
    replica.hold = true;
    client.send('mn\r\n');
    while (replica.pendingReads === 0) await turn();
    const writer = await newClient(port);
    writer.send(set('a'));
    while (replica.pendingWrites === 0) await turn();
    replica.release();
    expect(await heard(client)).toBe('MN\r\nVA 1 ka\r\n1\r\nEN\r\n');
  });

  it('accepts only mn and quit', async () => {
    const { port } = await serveStore();
    const client = await following(port, '*\r\nget a\r\nset b 0 0 1\r\n1\r\nset c 0 0 1 noreply\r\n1\r\nmn');
    const refusal = 'CLIENT_ERROR only mn and quit are possible while this connection follows\r\n';
    expect(await heard(client)).toBe(`${refusal.repeat(2)}MN\r\nEN\r\n`);
    client.send('quit\r\n');
    expect(await client.rest()).toBe('');
    expect(await converse(port, 'get b c\r\n')).toBe('END\r\n');
  });

  it('sends a half-closed client everything up to that point', async () => {
    const { port } = await serveStore();
    await converse(port, set('a'));
    expect(await converse(port, 'follow *\r\n')).toMatch(/^HD ka c\d+\r\nEN 01234567-\d+\r\n$/);
    expect(await converse(port, 'follow *\r\nquit\r\nget a\r\n')).toMatch(/^HD ka c\d+\r\nEN 01234567-\d+\r\n$/);
    const client = await following(port, '*');
    await heard(client);
    client.end('mn\r\n');
    expect(await client.rest()).toMatch(/^MN\r\nEN \S+\r\n$/);
  });

  it('buffers little for a slow client, and then sends the latest state of each item', { tags: 'long' }, async () => {
    const { port, server } = await serveStore();
    const client = await following(port, '* v');
    await heard(client);
    client.socket.pause();
    const writer = await newClient(port);
    const keys = Array.from({ length: 700 }, (_, i) => `key${i}`);
    let heldBytesMax = 0;
    for (let round = 0; round < 12; round++) {
      writer.send(`${keys.map((key) => set(key, `${round}`.repeat(2000))).join('')}mn\r\n`);
      await writer.reply('MN\r\n');
      heldBytesMax = Math.max(heldBytesMax, server.heldBytes);
    }
    writer.send(
      keys
        .slice(5)
        .map((key) => `delete ${key} noreply\r\n`)
        .join(''),
    );
    writer.send(`${set('last')}mn\r\n`);
    await writer.reply('MN\r\n');
    expect(heldBytesMax).toBeLessThan(4 * 1024 * 1024);
    client.socket.resume();
    const copy = new Map<string, string>();
    for (let text = ''; copy.get('last') === undefined; ) {
      text += await heard(client);
      for (const [, key = '', value] of text.matchAll(/^(?:VA \d+ k(\S+)\r\n(.*)|NF k(\S+))\r$/gm))
        copy.set(key, value ?? '');
      for (const [, key = ''] of text.matchAll(/^NF k(\S+)\r$/gm)) copy.delete(key);
    }
    copy.delete('');
    expect([...copy]).toEqual([...keys.slice(0, 5).map((key) => [key, '11'.repeat(2000)]), ['last', '1']]);
  });

  it('sends a change to all subscribers of its item, and to no others', async () => {
    // The clock is stopped, so that no subscriber gets a position heartbeat.
    const { port } = await serveStore({}, new FakeReplica(), { clock: createManualClock().clock });
    const clients = await Promise.all(
      Array.from({ length: 600 }, (_, i) => following(port, i % 2 === 0 ? 'a v' : i % 3 === 0 ? 'ab o' : 'b')),
    );
    await Promise.all(clients.map(heard));
    await converse(port, set('ab') + set('ac'));
    const news = await Promise.all(
      clients.map((client, i) => (i % 2 === 0 || i % 3 === 0 ? heard(client) : client.take())),
    );
    const expected = (i: number) =>
      i % 2 === 0 ? 'VA 1 kab\r\n1\r\nVA 1 kac\r\n1\r\nEN\r\n' : i % 3 === 0 ? 'HD kab\r\nEN\r\n' : '';
    expect(news).toEqual(clients.map((_, i) => expected(i)));
  });

  it('completes the initial mirror of large items while they change', { tags: 'long' }, async () => {
    const { port } = await serveStore();
    const keys = Array.from({ length: 20 }, (_, i) => `key${i}`);
    await converse(port, keys.map((key) => set(key, 'a'.repeat(300_000))).join(''));
    const client = await following(port, 'key v');
    const writer = await newClient(port);
    writer.send(
      keys
        .slice(0, 7)
        .map((key) => set(key, 'b'.repeat(1000)))
        .join(''),
    );
    writer.send('delete key19\r\n');
    await writer.reply('DELETED\r\n');
    client.send('mn\r\n');
    const text = await heard(client);
    const copy = new Map(
      [...text.matchAll(/^VA \d+ k(\S+)\r\n(.)(.*)\r$/gm)].map(([, key, first, rest]) => [
        key,
        `${first}${rest?.length}`,
      ]),
    );
    for (const [, key] of text.matchAll(/^NF k(\S+)\r$/gm)) copy.delete(key);
    expect([...copy].toSorted()).toEqual(
      keys
        .slice(0, -1)
        .map((key, i) => [key, i < 7 ? 'b999' : 'a299999'])
        .toSorted(),
    );
  });

  it('sends one large value to many clients, without enough memory to copy it for each', { tags: 'long' }, async () => {
    const { port, server } = await serveStore({ heldBytesMax: 2 * 1024 * 1024 });
    const large = (letter: string) => letter.repeat(600_000);
    await converse(port, set('a', large('1')) + set('b', large('2')));
    const clients = await Promise.all(Array.from({ length: 10 }, () => following(port, '* v')));
    const wait = async (client: TextClient, letter: string) => {
      for (let text = ''; !text.includes(`${letter}\r\nEN`); ) text += await client.reply('\r\n');
    };
    await Promise.all(clients.map((client) => wait(client, '2')));
    await converse(port, set('a', large('3')));
    await Promise.all(clients.map((client) => wait(client, '3')));
    expect(server.counters.memory_kicks).toBe(0);
  });

  it('sends the last changes before a shutdown ends it', async () => {
    const { port, server } = await serveStore();
    const client = await following(port, '*');
    await heard(client);
    const stopped = server.stop();
    expect(await client.rest()).toBe('');
    client.end();
    await stopped;
  });

  it('reports its position every 5 seconds, but only while the leader responds', async () => {
    const { clock, advance } = createManualClock();
    const { port, replica } = await serveStore({}, new FakeReplica(), { clock });
    const client = await following(port, '*');
    await heard(client);
    replica.hold = true;
    advance(5000);
    replica.fail('timeout');
    advance(5000);
    expect(replica.pendingReads).toBe(1);
    expect(client.take()).toBe('');
    replica.release();
    expect(await heard(client)).toBe('EN\r\n');
    client.destroy();
  });
});
