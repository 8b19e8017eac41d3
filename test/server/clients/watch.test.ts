import { describe, expect, it } from 'vitest';
import { Output } from '../../../src/requests/output.ts';
import { WATCH_FORMAT } from '../../../src/server/protocols/protocols.ts';
import { type Counters, newCounters } from '../../../src/server/requests/counters.ts';
import { Watch, Watchers } from '../../../src/server/streams/watchers.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { converse, turn } from '../../support/text-client.ts';
import { credentialsOf, textLogin } from '../../support/users.ts';

async function watching(port: number, streams = ' mutations') {
  const client = await newClient(port);
  client.send(`watch${streams}\r\n`);
  expect(await client.reply('\r\n')).toBe('OK\r\n');
  return client;
}

/** Returns the lines without the fields that vary between runs. */
function told(lines: string): string[] {
  return lines
    .trimEnd()
    .split('\n')
    .map((line) => line.replace(/^ts=\d{10}\.\d{3}000 /, ''));
}

describe('watch with users', () => {
  it('ends each line with the user who sent the request', async () => {
    const credentials = credentialsOf({ ops: { read: [''] }, 'shop@eu': { write: [''] } });
    const { port } = await serveStore({}, undefined, { credentials });
    const watcher = await newClient(port);
    watcher.send(`${textLogin('ops')}watch mutations fetchers\r\n`);
    await watcher.reply('OK\r\n');
    const requests = ['set a 0 0 1\r\nx', 'begin\r\ndelete a\r\ncommit', 'get b'];
    for (const request of requests) await converse(port, `${textLogin('shop@eu')}${request}\r\n`);
    expect((await watcher.reply('size=0 user=shop%40eu\n')).split('\n')).toEqual([
      expect.stringMatching(/ type=item_store key=a .* size=1 user=shop%40eu$/),
      expect.stringMatching(/ type=deleted key=a .* size=1 user=shop%40eu$/),
      expect.stringMatching(/ type=item_get key=b /),
      '',
    ]);
  });
});

describe('watch mutations', () => {
  it('reports every store, increment and delete in order, whatever its result', async () => {
    const { port } = await serveStore();
    const watcher = await watching(port);
    await converse(
      port,
      [
        'set a 5 0 3\r\nabc\r\nset a 5 100 3 noreply\r\nabc\r\nappend a 0 0 1\r\nd\r\nadd a 0 0 2\r\nxx\r\n',
        'cas a 0 0 1 999\r\nx\r\nreplace b 0 9 1\r\nx\r\nset gone 0 -1 3\r\nabc\r\n',
        'set n 0 0 1\r\n9\r\nincr n 1\r\ndecr n 1\r\nincr none 1\r\ntouch n 0\r\nget n\r\ndelete n\r\ndelete n\r\n',
        'ms m 2 T30\r\nxx\r\nms m 1 MA\r\ny\r\nms m 1 C1\r\ny\r\nma m\r\nma c N0 J7\r\nma c MD\r\nmd m I\r\nmd m\r\n',
        'flush_all\r\nset last 0 0 0\r\n\r\n',
      ].join(''),
    );
    expect(
      told(await watcher.reply('gid=18 type=item_store key=last status=stored cmd=set ttl=0 clsid=1 cfd=0 size=0\n')),
    ).toEqual(
      [
        'type=item_store key=a status=stored cmd=set ttl=0 clsid=1 cfd=0 size=3',
        'type=item_store key=a status=stored cmd=set ttl=100 clsid=1 cfd=0 size=3',
        'type=item_store key=a status=stored cmd=append ttl=100 clsid=1 cfd=0 size=4',
        'type=item_store key=a status=not_stored cmd=add ttl=0 clsid=1 cfd=0 size=2',
        'type=item_store key=a status=exists cmd=cas ttl=0 clsid=1 cfd=0 size=1',
        'type=item_store key=b status=not_stored cmd=replace ttl=9 clsid=1 cfd=0 size=1',
        'type=item_store key=gone status=stored cmd=set ttl=0 clsid=1 cfd=0 size=3',
        'type=item_store key=n status=stored cmd=set ttl=0 clsid=1 cfd=0 size=1',
        'type=item_store key=n status=stored cmd=incr ttl=0 clsid=1 cfd=0 size=2',
        'type=item_store key=n status=stored cmd=decr ttl=0 clsid=1 cfd=0 size=1',
        'type=deleted key=n cmd=delete clsid=1 size=1',
        'type=item_store key=m status=stored cmd=set ttl=30 clsid=1 cfd=0 size=2',
        'type=item_store key=m status=stored cmd=append ttl=30 clsid=1 cfd=0 size=3',
        'type=item_store key=m status=exists cmd=cas ttl=0 clsid=1 cfd=0 size=1',
        'type=item_store key=c status=stored cmd=incr ttl=0 clsid=1 cfd=0 size=1',
        'type=item_store key=c status=stored cmd=decr ttl=0 clsid=1 cfd=0 size=1',
        'type=deleted key=m cmd=delete clsid=1 size=3',
        'type=item_store key=last status=stored cmd=set ttl=0 clsid=1 cfd=0 size=0',
      ].map((line, i) => `gid=${i + 1} ${line}`),
    );
  });

  it('reports the time of the entry, and why a write was rejected', async () => {
    const { port, replica } = await serveStore({ itemBytesMax: 1024 }, new FakeReplica({ storeBytesMax: 300 }));
    const watcher = await watching(port);
    await converse(port, `set a 0 0 1\r\n1\r\nset b 0 0 99\r\n${'x'.repeat(99)}\r\nset a 0 0 2000\r\n`);
    const { timeMs } = replica.machine;
    const ts = `${Math.floor(timeMs / 1000)}.${String(timeMs % 1000).padStart(3, '0')}000`;
    expect(await watcher.reply('gid=3 type=deleted key=a cmd=delete clsid=1 size=1\n')).toBe(
      `ts=${ts} gid=1 type=item_store key=a status=stored cmd=set ttl=0 clsid=1 cfd=0 size=1\n` +
        `ts=${ts} gid=2 type=item_store key=b status=no_memory cmd=set ttl=0 clsid=1 cfd=0 size=99\n` +
        `ts=${ts} gid=3 type=deleted key=a cmd=delete clsid=1 size=1\n`,
    );
  });

  it('shows keys as listings do', async () => {
    const { port } = await serveStore();
    const watcher = await watching(port);
    await converse(port, 'set k%"/~-_.\xe4\x01 0 0 1\r\n1\r\n');
    expect(await watcher.reply('\n')).toContain(' key=k%25%22%2F~-_.%E4%01 status=');
  });

  it('streams to every watcher after its earlier replies, and ignores its later requests', async () => {
    const { port, replica } = await serveStore();
    const watchers = [await newClient(port), await newClient(port)];
    for (const watcher of watchers) watcher.send('version\r\nget none\r\nwatch mutations\r\nversion\r\n');
    for (const watcher of watchers) expect(await watcher.reply('OK\r\n')).toBe('VERSION 1.6.45\r\nEND\r\nOK\r\n');
    for (const watcher of watchers) watcher.send('version\r\nset x 0 0 1\r\n1\r\nquit\r\n');
    await turn();
    await converse(port, 'set a 0 0 1\r\n1\r\n');
    for (const watcher of watchers) expect(told(await watcher.reply('\n'))).toHaveLength(1);
    expect(replica.machine.get('x')).toBeUndefined();
    expect(await converse(port, 'stats\r\n')).toContain('STAT log_watchers 2\r\n');
    expect(await converse(port, 'stats conns\r\n')).toContain('conn_watch\r\n');
  });

  it('holds lines back until earlier requests have their replies', async () => {
    const { port, replica } = await serveStore();
    replica.hold = true;
    const [watcher, writer] = [await newClient(port), await newClient(port)];
    watcher.send('get none\r\nwatch mutations\r\n');
    while (replica.machine.observer === null) await turn();
    writer.send('set a 0 0 1\r\n1\r\n');
    while (replica.pendingWrites === 0) await turn();
    replica.deliverWrites();
    await writer.reply('STORED\r\n');
    replica.deliverReads();
    expect(await watcher.reply('size=1\n')).toMatch(/^END\r\nOK\r\nts=.*\n$/);
  });

  it('observes the state machine only while a client is watching', async () => {
    const { port, replica } = await serveStore();
    expect(replica.machine.observer).toBeNull();
    const watcher = await watching(port);
    expect(replica.machine.observer).not.toBeNull();
    watcher.end();
    expect(await watcher.rest()).toBe('');
    expect(await converse(port, 'stats\r\n')).toContain('STAT log_watchers 0\r\n');
    expect(replica.machine.observer).toBeNull();
  });

  it('ends when the port closes', async () => {
    const { port, server } = await serveStore();
    const watcher = await watching(port);
    await Promise.all([server.stop(), watcher.rest().then(() => watcher.end())]);
    expect(server.connections).toBe(0);
  });

  it('limits the number of watchers', async () => {
    const { port } = await serveStore({ watchersMax: 1 });
    await watching(port);
    expect(await converse(port, 'watch mutations\r\nversion\r\n')).toBe(
      'WATCHER_TOO_MANY log watcher limit reached\r\nVERSION 1.6.45\r\n',
    );
  });

  it('reports deletes in their own topic, and nothing in topics that do not apply', async () => {
    const { port } = await serveStore();
    const silent = ' rawcmds evictions sysevents connevents proxyreqs proxyevents proxyuser';
    const watchers = [
      await watching(port, silent),
      await watching(port, ' deletions evictions'),
      await watching(port, ' deletions mutations'),
    ];
    await converse(port, 'set a 0 0 1\r\n1\r\ndelete a\r\n');
    const deleted = 'gid=2 type=deleted key=a cmd=delete clsid=1 size=1';
    const stored = 'gid=1 type=item_store key=a status=stored cmd=set ttl=0 clsid=1 cfd=0 size=1';
    expect(told((await watchers[2]?.reply(`${deleted}\n`)) ?? '')).toEqual([stored, deleted]);
    expect(told((await watchers[1]?.reply(`${deleted}\n`)) ?? '')).toEqual([deleted]);
    expect(watchers[0]?.received).toBe('');
  });

  it('reports each key that a client of this node reads, with its connection id', async () => {
    const { port, replica } = await serveStore();
    const watcher = await watching(port, '');
    const client = await newClient(port);
    client.send('set a/b 0 0 3\r\nabc\r\nget a/b none\r\ngat 0 a/b\r\nmg a/b v\r\nmg a/b T0\r\nmg none\r\n');
    expect(told(await watcher.reply('gid=6 type=item_get key=none status=not_found clsid=0 cfd=2 size=0\n'))).toEqual(
      ['a/b', 'none', 'a/b', 'a/b', 'a/b', 'none'].map((key, i) => {
        const found = key === 'none' ? 'status=not_found clsid=0 cfd=2 size=0' : 'status=found clsid=1 cfd=2 size=3';
        return `gid=${i + 1} type=item_get key=${encodeURIComponent(key)} ${found}`;
      }),
    );
    expect(await converse(port, 'stats conns\r\n')).toMatch(
      /STAT 1:state conn_watch\r\n(?:STAT .*\r\n)*STAT 2:state conn_read\r\n/,
    );
    // Its lines come from the clients alone.
    expect(replica.machine.observer).toBeNull();
  });

  it('rejects streams that memcached does not have', async () => {
    const { port } = await serveStore();
    const lines = 'watch everything\r\nwatch mutations noreply\r\nversion\r\n';
    expect(await converse(port, lines)).toBe('ERROR\r\nERROR\r\nVERSION 1.6.45\r\n');
  });

  it('drops and counts the lines of a slow watcher without delaying other clients', { tags: 'long' }, async () => {
    const { port } = await serveStore({ watchedBytesMax: 4096, unsentBytesMax: 1024 });
    const watcher = await watching(port);
    watcher.socket.pause();
    const writer = await newClient(port);
    const skipped = async () => Number(/log_watcher_skipped (\d+)/.exec(await converse(port, 'stats\r\n'))?.[1]);
    while ((await skipped()) === 0) {
      writer.send(`${`set ${'k'.repeat(240)} 0 0 1 noreply\r\n1\r\n`.repeat(5000)}mn\r\n`);
      await writer.reply('MN\r\n');
    }
    watcher.socket.resume();
    const countsOf = () => [...watcher.received.matchAll(/^skipped=(\d+)\n/gm)].map(([, count]) => Number(count));
    // No further write is needed to learn of the last ones that were dropped.
    await expect.poll(() => countsOf().reduce((sum, count) => sum + count, 0)).toBe(await skipped());
    writer.send('set one 0 0 1\r\n1\r\n');
    await expect.poll(() => watcher.received).toMatch(/ key=one .*\n$/);
    const lines = watcher.received.slice(0, watcher.received.lastIndexOf('\n')).split('\n');
    const notes = lines.flatMap((line) => /^skipped=(\d+)$/.exec(line)?.[1] ?? []).map(Number);
    const lost = notes.reduce((sum, count) => sum + count, 0);
    expect(lost).toBe(await skipped());
    expect(lines.at(-1)).toContain(` gid=${lines.length - notes.length + lost} `);
  });
});

describe('the buffer of a watcher', () => {
  const line = (n: number) => `${n}`.padEnd(9, '.').concat('\n');
  const startWatch = (watchedBytesMax: number, counters: Counters) => {
    const watchers = new Watchers(new FakeReplica(), { watchersMax: 1, watchedBytesMax }, counters, WATCH_FORMAT);
    const watch = new Watch(watchers, () => {});
    watch.start();
    return watch;
  };
  const taken = (watch: Watch, most = 9) => {
    const output = new Output();
    let left = most;
    watch.sendNext({ ensureCapacity: () => left-- > 0 }, { output });
    return output.bufferedBytes().toString();
  };

  it('is bounded to the byte, and reports the dropped lines in their place', () => {
    const counters = newCounters();
    const watch = startWatch(30, counters);
    for (let n = 1; n <= 3; n++) watch.push(line(n));
    watch.push(line(4));
    watch.push(line(5));
    expect(taken(watch, 1)).toBe(line(1));
    watch.push(line(6));
    expect(taken(watch, 2)).toBe(line(2) + line(3));
    watch.push(line(7));
    watch.push(line(8));
    expect(taken(watch)).toBe(`skipped=3\n${line(7)}${line(8)}`);
    expect(counters).toMatchObject({ log_watcher_skipped: 3, log_watcher_sent: 5 });
  });

  it('reports dropped lines even if no line follows them', () => {
    const watch = startWatch(10, newCounters());
    for (let n = 1; n <= 3; n++) watch.push(line(n));
    expect(taken(watch, 1)).toBe(line(1));
    expect(taken(watch)).toBe('skipped=2\n');
    expect(taken(watch)).toBe('');
  });

  it('comes out in order for a reader that is always a few lines behind', () => {
    const watch = startWatch(100, newCounters());
    for (let n = 0; n < 7; n++) watch.push(line(n));
    for (let n = 0; n < 1000; n++) {
      expect(taken(watch, 1)).toBe(line(n));
      watch.push(line(n + 7));
    }
  });
});
