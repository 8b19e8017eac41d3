import { describe, expect, it } from 'vitest';
import { Op } from '../../../src/kv/operations/operations.ts';
import { CommandSplitter } from '../../../src/server/sharing/command-splitter.ts';
import { Request } from '../../replica/support.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { turn } from '../../support/text-client.ts';
import { commandOf } from '../../support/write-command.ts';

const LIMITS = { largeCommandBytes: 100, partBytesMax: 60 };
const LONG = 'long '.repeat(40);

function hold(level?: number) {
  const replica = new FakeReplica(level === undefined ? {} : { level });
  replica.hold = true;
  replica.proposals = [];
  const commands = new CommandSplitter(replica, LIMITS);
  const propose = (key: string, value = LONG) => {
    const request = new Request();
    commands.propose(commandOf(Op.set, key, value), request);
    return request;
  };
  /** Completes proposals until none is in flight. Returns what was proposed in each round. */
  const answerAll = async () => {
    const turns: string[] = [];
    while (replica.pendingWrites > 0) {
      turns.push((replica.proposals ?? []).join(' '));
      replica.proposals = [];
      replica.deliverWrites();
      await turn();
    }
    return turns;
  };
  return { replica, commands, propose, answerAll };
}

describe('a large command', () => {
  it('is proposed in chunks, two at a time, and gets the result of the whole command', async () => {
    const { replica, commands, propose, answerAll } = hold();
    const request = propose('a');
    propose('short', '1');
    expect(commands.isInParts(request)).toBe(true);
    expect(await answerAll()).toEqual(['part part set short', 'part part']);
    expect(request.outcomes).toEqual(['stored']);
    expect(commands.isInParts(request)).toBe(false);
    expect(replica.get('a')?.value).toBe(LONG);
  });

  it('is proposed whole while another is being split, or if the cluster does not support chunks', async () => {
    const { propose, answerAll } = hold();
    propose('a');
    propose('b');
    expect((await answerAll())[0]).toBe('part part set b');
    const old = hold(4);
    old.propose('a');
    expect(await old.answerAll()).toEqual(['set a']);
  });

  it('is abandoned at the first failed chunk, and the next command takes its place', async () => {
    const { replica, propose, answerAll } = hold();
    const request = propose('a');
    replica.deliverWrites();
    await turn();
    replica.fail('timeout');
    await turn();
    expect([request.outcomes, replica.pendingWrites]).toEqual([['failed: timeout'], 0]);
    const next = propose('b');
    await answerAll();
    expect([next.outcomes, replica.get('a'), replica.get('b')?.value]).toEqual([['stored'], undefined, LONG]);
  });

  it('fails as overtaken if the chunks received so far are discarded', async () => {
    const { replica, propose, answerAll } = hold();
    const request = propose('a');
    replica.deliverWrites();
    replica.propose(commandOf(Op.part, '', 'x', { high: 2 }), new Request());
    await turn();
    await answerAll();
    expect([request.outcomes, replica.machine.items]).toEqual([['failed: overtaken'], 0]);
  });
});

describe('after a large command', () => {
  it('requests on the same connection wait, and those on other connections do not', async () => {
    const { port, replica } = await serveStore(LIMITS);
    replica.hold = true;
    replica.proposals = [];
    const [client, other] = [await newClient(port), await newClient(port)];
    client.send(`set a 0 0 ${LONG.length}\r\n${LONG}\r\nversion\r\ndelete a\r\nget a\r\n`);
    while (replica.pendingWrites === 0) await turn();
    other.send('set b 0 0 1\r\nx\r\n');
    while (replica.pendingWrites < 3) await turn();
    await turn();
    expect(replica.proposals).toEqual(['part', 'part', 'set b']);
    replica.release();
    expect(await client.reply('END\r\n')).toBe('STORED\r\nVERSION 1.6.45\r\nDELETED\r\nEND\r\n');
    expect(await other.reply('STORED\r\n')).toBe('STORED\r\n');
  });

  it('another large command waits its turn, and is also split', async () => {
    const { port, replica } = await serveStore({ ...LIMITS, smallWriteBytesMax: 100, largeWriteBytesMax: 100 });
    replica.proposals = [];
    const clients = await Promise.all(['a', 'b', 'c'].map(() => newClient(port)));
    for (const [i, client] of clients.entries()) client.send(`set k${i} 0 0 ${LONG.length}\r\n${LONG}\r\n`.repeat(5));
    for (const client of clients) await client.reply('STORED\r\n'.repeat(5));
    expect(new Set(replica.proposals)).toEqual(new Set(['part']));
    expect(replica.machine.items).toBe(3);
  });

  it('another large command of the same client follows, including within a session', async () => {
    const { port, replica } = await serveStore(LIMITS);
    const client = await newClient(port);
    client.send('session\r\n');
    await client.reply('\r\n');
    const write = (line: string) => `${line} a 0 0 ${LONG.length}\r\n${LONG}\r\n`;
    client.send(write('1 set') + write('2 append'));
    await client.reply('STORED\r\nSTORED\r\n');
    expect(replica.get('a')?.value).toBe(LONG + LONG);
  });
});
