import { describe, expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { converse, turn } from '../../support/text-client.ts';

const set = (key: string, value = '1') => `set ${key} 7 0 ${value.length} noreply\r\n${value}\r\n`;
/** A key that is not valid in a command line. */
const BINARY = Buffer.from('c \n').toString('base64');

describe('list', () => {
  it('returns the items with a key prefix, in key order', async () => {
    const { port } = await serveStore();
    await converse(port, `${set('b2')}${set('a')}${set('b10', 'ten')}${set('b')}${set('c')}`);
    const unique = (text: string) => text.replaceAll(/ c\d+/g, ' c#');
    expect(unique(await converse(port, 'list b v f\r\n'))).toBe(
      'VA 1 kb c# f7\r\n1\r\nVA 3 kb10 c# f7\r\nten\r\nVA 1 kb2 c# f7\r\n1\r\nEN\r\n',
    );
    expect(unique(await converse(port, 'list b s t Ab\r\n'))).toBe('HD kb10 c# s3 t-1\r\nHD kb2 c# s1 t-1\r\nEN\r\n');
    expect(unique(await converse(port, 'list b o\r\nlist x\r\n'))).toBe('HD kb c#\r\nEN\r\nEN\r\n');
    expect(unique(await converse(port, 'list *\r\n')).split('\r\n')).toHaveLength(7);
  });

  it('encodes binary keys in base64, and all keys on request', async () => {
    const { port } = await serveStore();
    await converse(port, `ms ${BINARY} 1 b q\r\n1\r\n${set('caf\xe9')}`);
    const encoded = Buffer.from('caf\xe9', 'latin1').toString('base64');
    const unique = (text: string) => text.replaceAll(/ c\d+/g, ' c#');
    expect(unique(await converse(port, 'list c\r\n'))).toBe(`HD k${BINARY} c# b\r\nHD kcaf\xe9 c#\r\nEN\r\n`);
    const prefix = Buffer.from('c').toString('base64');
    expect(unique(await converse(port, `list ${prefix} b A${BINARY}\r\n`))).toBe(`HD k${encoded} c# b\r\nEN\r\n`);
  });

  it('rejects malformed requests', async () => {
    const { port } = await serveStore();
    const lines = ['list', 'list a x', 'list a P1', 'list a v v', 'list a! b', `list ${'k'.repeat(251)}`, 'list a vv'];
    expect((await converse(port, `${lines.join('\r\n')}\r\n`)).trimEnd().split('\r\n')).toEqual([
      'CLIENT_ERROR bad command line format',
      'CLIENT_ERROR invalid flag',
      'CLIENT_ERROR invalid flag',
      'CLIENT_ERROR duplicate flag',
      'CLIENT_ERROR error decoding key',
      'CLIENT_ERROR bad command line format',
      'CLIENT_ERROR invalid flag',
    ]);
  });

  it('returns pages of at most 1,000 items, each a consistent view, while other clients write', async () => {
    const { port } = await serveStore();
    const keys = Array.from({ length: 2500 }, (_, i) => `key${String(i).padStart(4, '0')}`);
    await converse(port, keys.map((key) => set(key)).join(''));
    const reader = await newClient(port);
    const writer = await newClient(port);
    const seen: string[] = [];
    for (let after = '', isLast = false; !isLast; ) {
      reader.send(`list key${after}\r\n`);
      // Both items of a pair are written by one batch.
      writer.send(set('key0000', 'x') + set('other', 'x'));
      const lines = (await reader.reply('\r\n')).trimEnd().split('\r\n');
      while (!/^EN/.test(lines.at(-1) ?? '')) lines.push(...(await reader.reply('\r\n')).trimEnd().split('\r\n'));
      isLast = lines.pop() === 'EN';
      expect(lines.length).toBe(isLast ? 500 : 1000);
      seen.push(...lines.map((line) => line.split(' ')[1]?.slice(1) ?? ''));
      after = ` A${seen.at(-1)}`;
    }
    expect(seen).toEqual(keys);
  });

  it('skips any number of expired items', { tags: 'long' }, async () => {
    const { clock, advance } = createManualClock();
    const { port, replica } = await serveStore({}, new FakeReplica({ clock }));
    const due = Array.from({ length: 17_000 }, (_, i) => `set a${i} 0 1 0 noreply\r\n\r\n`);
    await converse(port, `${due.join('')}${set('b')}`);
    advance(2000);
    await converse(port, set('c'));
    expect(replica.machine.items).toBeGreaterThan(16_500);
    expect((await converse(port, 'list *\r\nlist a\r\n')).replaceAll(/ c\d+/g, '')).toBe(
      'HD kb\r\nHD kc\r\nEN\r\nEN\r\n',
    );
  });

  it('never splits a value, and ends a page after 1 MiB', async () => {
    const { port } = await serveStore();
    const values = ['a', 'b', 'c', 'd'].map((letter) => letter.repeat(400_000));
    await converse(port, values.map((value) => set(`v${value[0]}`, value)).join(''));
    const reply = await converse(port, 'list v v\r\nmn\r\n');
    const shown = values.slice(0, 3).map((value) => `VA 400000 kv${value[0]} c#\r\n${value}\r\n`);
    expect(reply.replaceAll(/ c\d+/g, ' c#') === `${shown.join('')}EN m\r\nMN\r\n`).toBe(true);
  });

  it('sends large values to many clients, without enough memory to copy them for each', async () => {
    const { port, server } = await serveStore({ heldBytesMax: 2 * 1024 * 1024 });
    await converse(port, set('a', 'a'.repeat(600_000)) + set('b', 'b'.repeat(600_000)));
    const clients = await Promise.all(Array.from({ length: 10 }, () => newClient(port)));
    for (const client of clients) client.send('list * v\r\n');
    for (const client of clients) expect((await client.reply('\r\nEN\r\n')).length).toBeGreaterThan(1_200_000);
    expect(server.counters.memory_kicks).toBe(0);
  });

  it('sees earlier writes, but not later ones', async () => {
    const { port, replica } = await serveStore();
    const client = await newClient(port);
    replica.hold = true;
    client.send(`${set('a')}list a\r\n${set('ab')}`);
    while (replica.pendingReads === 0) await turn();
    replica.release();
    expect(await client.reply('EN\r\n')).toMatch(/^HD ka c\d+\r\nEN\r\n$/);
  });

  it('reports why the read failed', async () => {
    const { port, replica } = await serveStore();
    const client = await newClient(port);
    replica.hold = true;
    client.send('list *\r\n');
    while (replica.pendingReads === 0) await turn();
    replica.fail('timeout');
    expect(await client.reply('\r\n')).toBe('SERVER_ERROR no quorum\r\n');
  });
});
