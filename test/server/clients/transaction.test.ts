import { describe, expect, it } from 'vitest';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { Random } from '../../support/random.ts';
import { converse, turn } from '../../support/text-client.ts';

/** Sends the lines and returns the reply lines. */
async function talk(port: number, ...lines: string[]): Promise<string[]> {
  const text = await converse(port, lines.map((line) => `${line}\r\n`).join(''));
  return text.split('\r\n').slice(0, -1);
}

const PUT_A = ['set a 0 0 1', 'x'];
/** Complete requests, both valid and invalid. */
const LINES = [
  'set a 0 0 1\r\n1',
  'set b 7 60 1\r\n2',
  'set c 0 -1 1\r\n3',
  'add d 0 0 0\r\n',
  'touch e 5',
  'delete a',
  'delete b',
  'delete c',
  'incr a 1',
  'check d 0',
  'set a x 0 1\r\n1',
  'set a 0 x 1\r\n1',
  'touch a x',
  'incr a x',
  'cas a 0 0 1 x\r\n1',
  'get a',
  'gat x a',
  'gat 5 a',
  'ms a 1 Tx\r\n1',
  'md a C1',
  'flush_all x',
  'verbosity x',
  'nonsense',
];

describe('a transaction', () => {
  it('is answered at commit, with the usual line for each command', async () => {
    const { port } = await serveStore();
    await talk(port, 'set n 0 0 1', '4', 'set old 0 0 1', 'x');
    const lines = [
      'begin',
      ...PUT_A,
      'add b 0 0 1',
      'y',
      'incr n 3',
      'delete old',
      'delete none',
      'touch a2 0',
      'commit',
    ];
    expect(await talk(port, ...lines)).toEqual(['OK', 'NOT_COMMITTED 6 NOT_FOUND']);
    expect(await talk(port, ...lines.filter((line) => line !== 'touch a2 0'), 'gets a b n')).toEqual([
      ...['OK', 'STORED', 'STORED', '7', 'DELETED', 'NOT_FOUND', 'COMMITTED 3'],
      ...['VALUE a 0 1 3', 'x', 'VALUE b 0 1 3', 'y', 'VALUE n 0 1 3', '7', 'END'],
    ]);
  });

  it('is answered the same however its bytes are split', async () => {
    const text = `begin\r\n${[...PUT_A, 'add b 0 0 6', 'commit', 'append a 0 0 1', 'z'].join('\r\n')}\r\ncommit\r\n`;
    const all = `${text}begin\r\nset a 0 0 1\r\n2\r\nabort\r\nbegin\r\nincr a 1\r\nset a 0 0 1 x y\r\n1\r\ncommit\r\nget a\r\n`;
    const { port } = await serveStore();
    const whole = await converse(port, all);
    expect(whole).toMatch(
      /^OK\r\nNOT_COMMITTED 3 CLIENT_ERROR this command can not be in a transaction\r\nOK\r\nOK\r\n/,
    );
    const client = await newClient(port);
    for (const character of all) {
      client.send(character);
      await turn();
    }
    expect(await client.reply('END\r\n')).toBe(whole);
  });

  it('reports the first invalid command, and changes nothing', async () => {
    const { port } = await serveStore();
    const large = 'x'.repeat(2 * 1024 * 1024);
    const wrong: Record<string, string> = {
      'get a': 'CLIENT_ERROR this command can not be in a transaction',
      'append a 0 0 1\r\nx': 'CLIENT_ERROR this command can not be in a transaction',
      'ms a 1\r\nx': 'CLIENT_ERROR this command can not be in a transaction',
      'incr a 1 noreply': 'CLIENT_ERROR this command can not be in a transaction',
      'incr a b noreply': 'CLIENT_ERROR this command can not be in a transaction',
      begin: 'CLIENT_ERROR this command can not be in a transaction',
      version: 'CLIENT_ERROR this command can not be in a transaction',
      'mn notice': 'CLIENT_ERROR this command can not be in a transaction',
      '1 delete a': 'CLIENT_ERROR this command can not be in a transaction',
      'incr a b': 'CLIENT_ERROR invalid numeric delta argument',
      'check a': 'CLIENT_ERROR bad command line format',
      nonsense: 'ERROR',
      [`set a 0 0 ${large.length}\r\n${large}`]: 'SERVER_ERROR object too large for cache',
      'delete a': 'CLIENT_ERROR the transaction writes this item twice',
    };
    for (const [line, reason] of Object.entries(wrong)) {
      const replies = await talk(port, 'begin', ...PUT_A, line, 'incr none 1', 'commit', 'get a');
      expect(replies, line.slice(0, 40)).toEqual(['OK', `NOT_COMMITTED 2 ${reason}`, 'END']);
    }
  });

  it('has a single reply, which earlier requests do not affect', async () => {
    const client = await newClient((await serveStore()).port);
    const random = new Random(1);
    const draw = (count: number) => Array.from({ length: count }, () => random.pick(LINES));
    const seen = new Set<string>();
    for (let i = 0; i < 300; i++) {
      const commands = draw(random.below(4));
      client.send([...draw(3), 'mn', 'begin', ...commands, 'commit', 'version', ''].join('\r\n'));
      const [, answer = ''] = (await client.reply('VERSION 1.6.45\r\n')).split('MN\r\n');
      expect(answer).toMatch(/^OK\r\n(?:.*\r\n)*(?:NOT_COMMITTED \d .*|COMMITTED \d+)\r\nVERSION/);
      const isDone = !answer.includes('NOT_COMMITTED');
      expect(answer.split('\r\n'), commands.join()).toHaveLength(isDone ? 4 + commands.length : 4);
      seen.add(`${isDone} ${commands.length}`);
    }
    expect(seen).toContain('true 3');
  });

  it('is limited to 1000 commands, and to the item size limit plus 64 KiB', async () => {
    const { port } = await serveStore({ itemBytesMax: 1000 }, new FakeReplica({ itemBytesMax: 1000 }));
    const touches = (count: number) => Array.from({ length: count }, (_, i) => `check k${i} 0`);
    expect(await talk(port, 'begin', ...touches(1000), 'commit')).toHaveLength(1002);
    const refusal = 'CLIENT_ERROR the transaction is too large';
    expect(await talk(port, 'begin', ...touches(1001), 'commit')).toEqual(['OK', `NOT_COMMITTED 1001 ${refusal}`]);
    const value = 'v'.repeat(798);
    const sets = (count: number) => Array.from({ length: count }, (_, i) => [`set ${10 + i} 0 0 798`, value]).flat();
    // 83 times 800 bytes are 66,400, and the limit is 66,536.
    expect((await talk(port, 'begin', ...sets(83), 'commit')).at(-1)).toMatch(/^COMMITTED/);
    expect((await talk(port, 'begin', ...sets(84), 'commit')).at(-1)).toBe(`NOT_COMMITTED 84 ${refusal}`);
  });

  it('requires begin, and is discarded on abort, quit and disconnect', async () => {
    const { port, server } = await serveStore();
    const refusal = 'CLIENT_ERROR begin a transaction first: nothing was changed';
    expect(await talk(port, 'commit', 'abort', 'check a 0', '1 commit')).toEqual(Array(4).fill(refusal));
    expect(await talk(port, 'begin', ...PUT_A, 'abort', 'commit', 'get a')).toEqual(['OK', 'OK', refusal, 'END']);
    expect(await talk(port, 'begin', ...PUT_A, 'quit', 'commit')).toEqual(['OK']);
    expect(await talk(port, 'begin', ...PUT_A)).toEqual(['OK']);
    expect(await talk(port, 'get a')).toEqual(['END']);
    while (server.connections > 0) await turn();
    expect(server.heldBytes).toBe(0);
  });

  it('begins even while the disks are full, so that its commands never run on their own', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    const client = await newClient(port);
    client.send('begin\r\nabort\r\n');
    expect(await client.reply('OK\r\nOK\r\n')).toBe('OK\r\nOK\r\n');
    replica.mayPropose = () => false;
    replica.hold = true;
    client.send('begin\r\nincr a 1\r\nabort\r\n');
    expect(await client.reply('OK\r\nOK\r\n')).toBe('OK\r\nOK\r\n');
    expect([replica.pendingReads, replica.pendingWrites]).toEqual([0, 0]);
  });

  it('counts in the statistics as its commands would alone', async () => {
    const { port } = await serveStore();
    await talk(port, 'stats detail on');
    await talk(port, 'begin', 'set p:a 0 0 1', 'x', 'delete p:b', 'check p:c 0', 'commit');
    await talk(port, 'begin', 'set p:b 0 0 1', 'x', 'cas p:a 0 0 1 77', 'x', 'commit');
    const stats = await converse(port, 'stats\r\nstats detail dump\r\n');
    for (const line of ['cmd_set 2', 'cas_badval 1', 'delete_misses 1']) expect(stats).toContain(`STAT ${line}\r\n`);
    expect(stats).toContain('PREFIX p get 0 hit 0 set 3 del 1\r\n');
  });

  it('counts as one failure if its outcome is unknown', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    for (const _ of ['once', 'twice'])
      expect(await talk(port, 'begin', 'replace a 0 0 1', 'x', 'commit')).toContain('NOT_COMMITTED 1 NOT_STORED');
    replica.hold = true;
    const client = await newClient(port);
    client.send('begin\r\ndelete a\r\ncommit\r\n');
    while (replica.pendingWrites === 0) await turn();
    replica.fail('timeout');
    expect(await client.reply('unknown\r\n')).toBe('OK\r\nSERVER_ERROR no quorum: outcome unknown\r\n');
    expect(await converse(port, 'stats\r\n')).toContain('STAT cmd_set 2\r\n');
  });

  it('is ordered after earlier reads, and later reads see all of it', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    replica.hold = true;
    const client = await newClient(port);
    client.send(`get a b\r\nbegin\r\n${PUT_A.join('\r\n')}\r\nadd b 0 0 1\r\ny\r\ncommit\r\nget a b\r\n`);
    while (replica.pendingReads === 0) await turn();
    replica.release();
    const after = 'VALUE a 0 1\r\nx\r\nVALUE b 0 1\r\ny\r\nEND\r\n';
    expect(await client.reply(after)).toBe(`END\r\nOK\r\nSTORED\r\nSTORED\r\nCOMMITTED 1\r\n${after}`);
  });

  it('is atomic for a small multi-get, however busy the node is', async () => {
    const keys = Array.from({ length: 100 }, (_, i) => `key${i}`);
    const replica = new FakeReplica({ longWorkMs: 0 });
    const { port } = await serveStore({}, replica);
    const [reader, writer] = [await newClient(port), await newClient(port)];
    const write = (value: string) => {
      const sets = keys.map((key) => `set ${key} 0 0 650\r\n${value.repeat(650)}\r\n`).join('');
      writer.send(`begin\r\n${sets}commit\r\n`);
    };
    write('a');
    await writer.reply('COMMITTED 1\r\n');
    replica.hold = true;
    write('b');
    reader.send(`get ${keys.join(' ')}\r\n`);
    while (replica.pendingReads === 0 || replica.pendingWrites === 0) await turn();
    replica.deliverReads();
    // The reader's connection is served now, and the transaction is applied before it is served again.
    await Promise.resolve();
    replica.deliverWrites();
    expect(new Set((await reader.reply('END\r\n')).match(/^(a|b)+$/gm))).toEqual(new Set(['a'.repeat(650)]));
  });

  it('queues up with the large writes of other clients', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({ largeWriteBytesMax: 1 }, replica);
    replica.hold = true;
    replica.proposals = [];
    const value = 'v'.repeat(1000);
    const lines = Array.from({ length: 20 }, (_, i) => `set k${i} 0 0 1000\r\n${value}\r\n`).join('');
    const clients = await Promise.all([newClient(port), newClient(port)]);
    for (const client of clients) client.send(`begin\r\n${lines}commit\r\n`);
    for (const client of clients) expect(await client.reply('OK\r\n')).toBe('OK\r\n');
    for (let i = 0; i < 20; i++) await turn();
    expect(replica.proposals).toEqual(['transaction']);
    replica.release();
    for (const client of clients) expect(await client.reply('\r\n')).toMatch(/COMMITTED \d+\r\n$/);
  });

  it('counts against the memory limit', async () => {
    const { port, server } = await serveStore({ heldBytesMax: 400_000 });
    const value = 'v'.repeat(15_000);
    const lines = Array.from({ length: 10 }, (_, i) => `set k${i} 0 0 15000\r\n${value}\r\n`).join('');
    const [first, second] = [await newClient(port), await newClient(port)];
    first.send(`begin\r\n${lines}`);
    while (server.heldBytes < 150_000) await turn();
    second.send(`begin\r\n${lines}`);
    while (server.connections === 2) await turn();
    const replies = await converse(port, 'stats\r\nget k0\r\n');
    expect(replies).toContain('STAT memory_kicks 1\r\n');
    expect(replies).toMatch(/END\r\nEND\r\n$/);
    for (const client of [first, second]) client.destroy();
    while (server.connections > 0) await turn();
    expect(server.heldBytes).toBe(0);
  });

  it('closes its connection after the idle timeout', async () => {
    const { clock, advance } = createManualClock();
    const { port, server } = await serveStore({ transactionIdleMsMax: 1000 }, new FakeReplica(), { clock });
    const [forgetful, slow, idle] = [await newClient(port), await newClient(port), await newClient(port)];
    for (const client of [forgetful, slow]) {
      client.send('begin\r\n');
      await client.reply('OK\r\n');
    }
    idle.send('mn\r\n');
    await idle.reply('MN\r\n');
    for (let passed = 0; passed < 5; passed++) {
      slow.send(passed === 0 ? 'delete b' : 'b');
      for (let i = 0; i < 10; i++) await turn();
      advance(250);
    }
    expect(await forgetful.rest()).toBe('');
    while (server.connections > 2) await turn();
    slow.send('\r\ncommit\r\n');
    expect(await slow.reply('1\r\n')).toBe('NOT_FOUND\r\nCOMMITTED 1\r\n');
    idle.send('mn\r\n');
    await idle.reply('MN\r\n');
  });
});

describe('a transaction in a session', () => {
  it('is one numbered write, whose retry gets the final line', async () => {
    const { port } = await serveStore();
    const client = await newClient(port);
    const ask = async (...lines: string[]) => {
      client.send([...lines, 'mn', ''].join('\r\n'));
      return (await client.reply('MN\r\n')).split('\r\n').slice(0, -2);
    };
    await ask('session');
    const add = ['begin', 'add a 0 0 1', 'x', 'add b 0 0 1', 'y'];
    expect(await ask(...add, 'get a', '1 commit')).toEqual([
      'OK',
      'NOT_COMMITTED 3 CLIENT_ERROR this command can not be in a transaction',
    ]);
    for (const _ of ['once', 'twice']) expect(await ask(...add, '1 commit')).toEqual(['OK', 'COMMITTED 2']);
    for (const _ of ['once', 'twice'])
      expect(await ask(...add, '2 commit')).toEqual(['OK', 'NOT_COMMITTED 1 NOT_STORED']);
    // The cached rejection names a command that this retry does not have.
    expect(await ask('begin', '2 commit')).toEqual(['OK', 'NOT_COMMITTED 1 NOT_STORED']);
    expect(await ask(...add, '4 commit')).toEqual(['OK', 'SERVER_ERROR out of order: nothing was changed']);
    expect(await ask('3 delete a')).toEqual(['DELETED']);
    expect(await talk(port, 'begin', '1 commit')).toEqual([
      'OK',
      'CLIENT_ERROR a number needs a session: nothing was changed',
    ]);
  });
});

describe('begin', () => {
  it('succeeds on a node that has applied nothing yet', async () => {
    const { port } = await serveStore({}, new FakeReplica({ level: FIRST_LEVEL }));
    expect(await talk(port, 'begin', 'abort')).toEqual(['OK', 'OK']);
  });

  it('succeeds while the disks are full, which commit then reports', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    replica.mayPropose = () => false;
    const client = await newClient(port);
    client.send('begin\r\n');
    expect(await client.reply('\r\n')).toBe('OK\r\n');
    replica.hold = true;
    client.send('delete a\r\ncommit\r\n');
    while (replica.pendingWrites === 0) await turn();
    replica.fail('diskFull');
    expect(await client.reply('\r\n')).toBe('SERVER_ERROR disk full: nothing was changed\r\n');
  });
});

describe('a node that stops', () => {
  it('rejects a transaction with one line, at its commit', async () => {
    const { port, server } = await serveStore();
    const client = await newClient(port);
    client.send('begin\r\ndelete a\r\n');
    await client.reply('OK\r\n');
    const stopping = server.stop();
    client.send('delete b\r\ncommit\r\nbegin\r\ndelete a\r\ncommit\r\nget a\r\n');
    const stopped = 'SERVER_ERROR node is stopping\r\n';
    expect(await client.rest()).toBe(`${stopped}OK\r\n${stopped}${stopped}`);
    client.destroy();
    await stopping;
  });

  it('sends a single shutdown notice for an open transaction', async () => {
    const replica = new FakeReplica();
    replica.proposals = [];
    const { port, server } = await serveStore({}, replica);
    const client = await newClient(port);
    client.send('mn notice\r\nbegin\r\ndelete a\r\n');
    await client.reply('OK\r\n');
    const stopping = server.stop();
    expect(await client.rest()).toBe('SERVER_ERROR node has stopped\r\n');
    client.destroy();
    await stopping;
    expect(replica.proposals).toEqual([]);
  });
});
