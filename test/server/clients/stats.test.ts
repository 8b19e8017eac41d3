import { describe, expect, it } from 'vitest';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { packet, responsesOf } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { converse } from '../../support/text-client.ts';

function statsOf(text: string): Record<string, string> {
  const lines = text.split('\r\n').filter((line) => line.startsWith('STAT '));
  return Object.fromEntries(lines.map((line) => [line.split(' ', 2)[1], line.split(' ').slice(2).join(' ')]));
}

describe('stats', () => {
  it('reports the versions, the node and the process', async () => {
    const { port } = await serveStore();
    const stats = statsOf(await converse(port, 'stats\r\n'));
    expect(stats).toMatchObject({ version: '1.6.45', raftkv_version: '9.8.7', node_id: '1' });
    expect(stats['pid']).toBe(String(process.pid));
  });

  it('has only numbers and versions, because dashboards add them up; the role is in a topic of its own', async () => {
    const { port } = await serveStore();
    const words = Object.entries(statsOf(await converse(port, 'stats\r\n'))).filter(
      ([, value]) => !/^[\d.]+$/.test(value),
    );
    expect(words).toEqual([]);
    expect(statsOf(await converse(port, 'stats raftkv\r\n'))).toEqual({
      raftkv_version: '9.8.7',
      role: 'leader',
      node_id: '1',
      term: expect.stringMatching(/^\d+$/),
      leader: '1',
      commit_index: expect.stringMatching(/^\d+$/),
      applied_index: expect.stringMatching(/^\d+$/),
      last_log_index: expect.stringMatching(/^\d+$/),
    });
  });

  it('describes the store as pages of chunks that have the average size of an item', async () => {
    const { port } = await serveStore();
    // 59 bytes are added to each key and value.
    await converse(port, `set a 0 0 100\r\n${'x'.repeat(100)}\r\nset b 0 0 901\r\n${'x'.repeat(901)}\r\n`);
    const slabs = statsOf(await converse(port, 'stats slabs\r\n'));
    const items = statsOf(await converse(port, 'stats items\r\n'));
    const bytes = Number(items['items:1:mem_requested']);
    const chunkBytes = Math.floor(bytes / 2) + 1;
    const chunks = Math.floor(1024 ** 2 / chunkBytes);
    expect(bytes).toBeGreaterThan(1000);
    expect(slabs).toMatchObject({
      '1:chunk_size': String(chunkBytes),
      '1:chunks_per_page': String(chunks),
      '1:total_pages': '1',
      '1:total_chunks': String(chunks),
      '1:used_chunks': '2',
      '1:free_chunks': String(chunks - 2),
      '1:free_chunks_end': '0',
      // Rounded to whole pages, so the number is stable while new items replace old ones.
      total_malloced: String(1024 ** 2),
    });
    // An exporter that found it here, too, would report the same metric twice and fail.
    expect(slabs).not.toHaveProperty('1:mem_requested');
    expect(items).toMatchObject({
      'items:1:number': '2',
      'items:1:age': '0',
      'items:1:evicted': '0',
      'items:1:evicted_time': '0',
      'items:1:outofmemory': '0',
    });
  });

  it('has the per-class slab counters that exporters expect', async () => {
    const { port } = await serveStore();
    await converse(port, 'set a 0 0 1\r\n5\r\nget a\r\ntouch a 0\r\nincr a 1\r\ncas a 0 0 1 999\r\n7\r\n');
    expect(statsOf(await converse(port, 'stats slabs\r\n'))).toMatchObject({
      '1:used_chunks': '1',
      '1:get_hits': '1',
      '1:cmd_set': '2',
      '1:delete_hits': '0',
      '1:incr_hits': '1',
      '1:decr_hits': '0',
      '1:cas_hits': '0',
      '1:cas_badval': '1',
      '1:touch_hits': '1',
      active_slabs: '1',
    });
  });

  it('counts an append with a CAS value as a set, not as a cas', async () => {
    const { port } = await serveStore();
    await converse(port, 'set a 0 0 1\r\n5\r\nms a 1 MA C99\r\n1\r\nms a 1 MP C99\r\n1\r\nms a 1 C99\r\n1\r\n');
    expect(statsOf(await converse(port, 'stats\r\n'))).toMatchObject({ cmd_set: '4', cas_badval: '1' });
  });

  it('counts arithmetic on text as neither a hit nor a miss', async () => {
    const { port } = await serveStore();
    await converse(port, 'set a 0 0 1\r\nx\r\nincr a 1\r\ndecr a 1\r\nma a\r\n');
    const stats = statsOf(await converse(port, 'stats\r\n'));
    expect(stats).toMatchObject({ incr_hits: '0', incr_misses: '0', decr_hits: '0', decr_misses: '0' });
  });

  it('counts what the clients of this node did', async () => {
    const { port } = await serveStore({ itemBytesMax: 1000 });
    await converse(
      port,
      [
        'set a 0 0 1\r\n5\r\nset b 0 0 1 noreply\r\n5\r\nget a b c\r\ngets a\r\n',
        'delete b\r\ndelete b\r\nincr a 1\r\nincr x 1\r\ndecr a 1\r\ndecr x 1\r\n',
        'cas a 0 0 1 999\r\n7\r\ncas x 0 0 1 1\r\n7\r\ntouch a 0\r\ntouch x 0\r\ngat 0 a x\r\nma a T0\r\nmd x\r\n',
        `set big 0 0 2000\r\n${'x'.repeat(2000)}\r\nadd big 0 0 2000\r\n${'x'.repeat(2000)}\r\n`,
      ].join(''),
    );
    const stats = statsOf(await converse(port, 'stats\r\n'));
    expect(stats).toMatchObject({
      cmd_get: '6',
      get_hits: '4',
      get_misses: '2',
      cmd_set: '5',
      delete_hits: '1',
      delete_misses: '2',
      incr_hits: '2',
      cmd_meta: '2',
      incr_misses: '1',
      decr_hits: '1',
      decr_misses: '1',
      cas_badval: '1',
      cas_misses: '1',
      cas_hits: '0',
      cmd_touch: '4',
      touch_hits: '2',
      touch_misses: '2',
      store_too_large: '2',
      total_connections: '2',
      curr_connections: '1',
      curr_items: '1',
    });
    expect(Number(stats['bytes_read'])).toBeGreaterThan(4000);
    const reset = statsOf(await converse(port, 'stats reset\r\nstats\r\n'));
    expect(reset).toMatchObject({ cmd_get: '0', get_hits: '0', curr_items: '1' });
  });

  it('answers every topic as memcached does', async () => {
    const { port } = await serveStore();
    expect(await converse(port, 'stats items\r\n')).toBe('END\r\n');
    expect(await converse(port, 'stats reset\r\n')).toBe('RESET\r\n');
    expect(await converse(port, 'stats detail on\r\nstats detail dump\r\nstats detail off\r\n')).toBe(
      'OK\r\nEND\r\nOK\r\n',
    );
    expect(await converse(port, 'stats detail\r\n')).toBe('CLIENT_ERROR usage: stats detail on|off|dump\r\n');
    expect(await converse(port, 'stats sizes\r\n')).toBe('STAT sizes_status disabled\r\nEND\r\n');
    expect(await converse(port, 'stats bogus\r\nstats noreply\r\n')).toBe('ERROR\r\nERROR\r\n');
    expect(await converse(port, 'set a 0 0 1\r\nx\r\nstats items\r\n')).toMatch(
      /^STORED\r\nSTAT items:1:number 1\r\n(?:STAT items:1:\w+ \d+\r\n)+END\r\n$/,
    );
    expect(statsOf(await converse(port, 'stats slabs\r\n'))).toMatchObject({ active_slabs: '1', '1:used_chunks': '1' });
    expect(statsOf(await converse(port, 'stats settings\r\n'))).toMatchObject({
      maxconns: '16384',
      item_size_max: '1048576',
      tcpport: String(port),
      evictions: 'off',
    });
  });

  it('reports the idle time of each connection', async () => {
    const { clock, advance } = createManualClock();
    const { port } = await serveStore({}, new FakeReplica({ clock }), { clock });
    const [silent, client] = [await newClient(port), await newClient(port)];
    for (const one of [silent, client]) {
      one.send('version\r\n');
      await one.reply('\r\n');
    }
    advance(7_900);
    client.send('version\r\n');
    await client.reply('\r\n');
    client.send('stats conns\r\n');
    const stats = statsOf(await client.reply('END\r\n'));
    expect([stats['1:secs_since_last_cmd'], stats['2:secs_since_last_cmd']]).toEqual(['7', '0']);
  });

  it('lists the connections', async () => {
    const { port } = await serveStore();
    const client = await newClient(port);
    client.send('stats conns\r\n');
    const stats = statsOf(await client.reply('END\r\n'));
    expect(stats['1:addr']).toBe(`tcp:127.0.0.1:${client.socket.localPort}`);
    expect(stats['1:listen_addr']).toBe(`tcp:127.0.0.1:${port}`);
    expect(stats['1:secs_since_last_cmd']).toBe('0');
    expect(stats).toMatchObject({ '0:addr': `tcp:127.0.0.1:${port}`, '0:state': 'conn_listening' });
  });

  describe('detail', () => {
    const dump = (port: number) => converse(port, 'stats detail dump\r\n');

    it('counts requests by the prefix of their keys while it is on', async () => {
      const { port } = await serveStore();
      const requests = [
        'set a:1 0 0 1\r\nx\r\nadd a:1 0 0 1\r\nx\r\nset a:b:2 0 0 1 noreply\r\nx\r\nget a:1 a:3 b:1 none\r\n',
        'mg a:1\r\nms b:1 1\r\nx\r\nms Yjox 1 b\r\nx\r\ndelete a:1\r\ndelete a:1\r\nmd c:\r\ntouch d:1 0\r\n',
      ].join('');
      await converse(port, requests);
      expect(await dump(port)).toBe('END\r\n');
      expect(await converse(port, 'stats detail on\r\n')).toBe('OK\r\n');
      await converse(port, requests);
      const counted =
        'PREFIX a get 3 hit 2 set 3 del 2\r\nPREFIX b get 1 hit 1 set 2 del 0\r\nPREFIX c get 0 hit 0 set 0 del 1\r\nEND\r\n';
      expect(await dump(port)).toBe(counted);
      expect(statsOf(await converse(port, 'stats settings\r\n'))['detail_enabled']).toBe('yes');
      await converse(port, 'stats detail off\r\n');
      await converse(port, requests);
      expect(await dump(port)).toBe(counted);
      expect(await converse(port, 'stats reset\r\nstats detail dump\r\n')).toBe('RESET\r\nEND\r\n');
    });

    it('is one statistic of the binary protocol', async () => {
      const { port } = await serveStore();
      const key = 'a:1';
      const ask = (topic: string) => packet(Opcode.stat, { key: `detail ${topic}` });
      await converse(port, ask('on'));
      const stream = packet(Opcode.get, { key }) + packet(Opcode.delete, { key }) + ask('dump');
      expect(responsesOf(await converse(port, stream)).slice(2)).toMatchObject([
        { status: 0, key: 'detailed', value: 'PREFIX a get 1 hit 0 set 0 del 1\r\nEND\r\n' },
        { status: 0, key: '', value: '' },
      ]);
    });

    it('limits the number of prefixes, and skips those that would break the dump', async () => {
      const { port } = await serveStore();
      const keys = Array.from({ length: 10_002 }, (_, i) => `${i}:`);
      await converse(port, `stats detail on\r\nget ${keys.join(' ')}\r\nget 0:\r\n`);
      await converse(port, packet(Opcode.get, { key: 'x y:' }));
      const lines = (await dump(port)).split('\r\n');
      expect(lines).toHaveLength(10_000 + 2);
      expect(lines[0]).toBe('PREFIX 0 get 2 hit 0 set 0 del 0');
    });

    it('does not block other clients with a dump of long prefixes', async () => {
      const { port } = await serveStore();
      const ask = () => {
        const keys = Array.from({ length: 2000 }, (_, i) => `${i}:`.padStart(250, 'x'));
        return converse(port, `stats detail on\r\nget ${keys.join(' ')}\r\n`);
      };
      await ask();
      expect((await dump(port)).length).toBeLessThan(300_000);
      await converse(port, 'stats reset\r\n');
      await ask();
      expect((await dump(port)).length).toBeGreaterThan(250_000);
    });
  });
});
