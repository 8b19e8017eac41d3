import { describe, expect, it, vi } from 'vitest';
import { FIRST_LEVEL, highestSupportedLevel } from '../../../src/base/versions.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { converse, turn } from '../../support/text-client.ts';

/** Sends the lines and returns the reply lines. */
async function talk(port: number, ...lines: string[]): Promise<string[]> {
  const text = await converse(port, lines.map((line) => `${line}\r\n`).join(''));
  return text.split('\r\n').slice(0, -1);
}

/** Starts a session on a connection that stays open. */
async function begin(port: number) {
  const client = await newClient(port);
  const ask = async (...lines: string[]) => {
    client.send([...lines, 'mn', ''].join('\r\n'));
    return (await client.reply('MN\r\n')).split('\r\n').slice(0, -2);
  };
  const [reply = ''] = await ask('session');
  const [, id = '', last] = reply.split(' ');
  expect([reply.slice(0, 2), last]).toEqual(['OK', '0']);
  return { client, ask, id };
}

describe('the session of a client', () => {
  it('applies a write once, even if it is retried on another connection', async () => {
    const { port } = await serveStore();
    const { ask, id } = await begin(port);
    expect(await ask('1 incr n 1')).toEqual(['NOT_FOUND']);
    expect(await ask('2 add n 0 0 1\r\n4')).toEqual(['STORED']);
    expect(await ask('3 incr n 1')).toEqual(['5']);
    const again = [`session ${id} 2`, '2 add n 0 0 1', '4', '3 incr n 1', '4 incr n 1'];
    // A client waits for the reply to `session`, because it can't know whether this server has sessions.
    const { client } = await begin(port);
    client.send(`${again[0]}\r\n`);
    expect(await client.reply('\r\n')).toBe(`OK ${id} 3\r\n`);
    client.send(`${again.slice(1).join('\r\n')}\r\n`);
    expect(await client.reply('6\r\n')).toBe('STORED\r\n5\r\n6\r\n');
    expect(await ask('5 incr n 1')).toEqual(['SERVER_ERROR session moved: nothing was changed']);
  });

  it('answers meta writes from their result alone', async () => {
    const { port } = await serveStore();
    const { ask } = await begin(port);
    expect(await ask('1 ms a 1 F5 T60\r\nx')).toEqual(['HD']);
    for (const _ of ['once', 'twice']) expect(await ask('2 ma n N0 J7 v Oabc k')).toEqual(['VA 1 Oabc kn', '7']);
  });

  it("ends at its client's request", async () => {
    const { port } = await serveStore();
    const { ask, id } = await begin(port);
    expect(await ask('session end')).toEqual(['OK']);
    expect(await ask('1 incr n 1')).toEqual(['CLIENT_ERROR a number needs a session: nothing was changed']);
    expect(await ask(`session ${id} 1`)).toEqual(['SERVER_ERROR session ended: nothing was changed']);
  });

  it('cannot be resumed with an unknown id or that of another cluster', async () => {
    const { port } = await serveStore();
    const ended = 'SERVER_ERROR session ended: nothing was changed';
    const { id } = await begin(port);
    const [history, number] = id.split('-');
    expect(await talk(port, `session 00000000-${number} 1`)).toEqual([ended]);
    expect(await talk(port, `session ${history}-999999 1`)).toEqual([ended]);
  });

  it('allows numbers only on writes whose reply can be repeated', async () => {
    const { port } = await serveStore();
    const { ask } = await begin(port);
    const refused = 'CLIENT_ERROR this command can not have a number';
    for (const line of ['get a', 'gat 0 a', 'mg a v', 'incr n 1 noreply', 'md a q', 'ma n t v', '2 incr n 1'])
      expect((await ask(`1 ${line}`))[0], line).toMatch(/^(CLIENT_)?ERROR/);
    expect(await ask('1 ms a 1 c\r\nx')).toEqual([refused]);
    expect(await ask('session 1')).toEqual(['CLIENT_ERROR bad command line format']);
    // None of these requests has consumed the sequence number.
    expect(await ask('1 set a 0 0 1\r\nx')).toEqual(['STORED']);
  });

  it('says whether a value that is too large has removed the old one', async () => {
    const { port } = await serveStore();
    const { ask } = await begin(port);
    const large = 'x'.repeat(2 * 1024 * 1024);
    for (const line of [`set a 0 0 ${large.length}`, `ms a ${large.length}`]) {
      expect(await ask(`9 ${line}\r\n${large}`)).toEqual(['SERVER_ERROR out of order: nothing was changed']);
    }
    expect(await ask(`1 set a 0 0 ${large.length}\r\n${large}`)).toEqual(['SERVER_ERROR object too large for cache']);
  });

  it('does not consume a number for a write that never reached the log', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    const { client, ask } = await begin(port);
    expect(await ask('1 append a x 0 1\r\nv', '1 incr a b')).toEqual([
      'CLIENT_ERROR bad command line format',
      'CLIENT_ERROR invalid numeric delta argument',
    ]);
    replica.hold = true;
    client.send('1 incr n 1\r\n');
    while (replica.pendingWrites === 0) await turn();
    replica.release();
    expect(await client.reply('\r\n')).toBe('NOT_FOUND\r\n');
  });

  it('is not rejected by a node that has yet to learn that the cluster supports sessions', async () => {
    const replica = new FakeReplica({ level: FIRST_LEVEL });
    const { port } = await serveStore({}, replica);
    replica.hold = true;
    const client = await newClient(port);
    client.send('session\r\n');
    while (replica.pendingReads === 0) await turn();
    replica.machine.raiseLevel(highestSupportedLevel());
    replica.release();
    expect(await client.reply('\r\n')).toBe('SERVER_ERROR no quorum\r\n');
    client.send('session\r\n');
    expect(await client.reply('\r\n')).toMatch(/^OK /);
  });

  it('waits until the cluster level has been raised', async () => {
    const { port } = await serveStore({}, new FakeReplica({ level: FIRST_LEVEL }));
    expect(await talk(port, 'session', 'set a 0 0 1', 'x')).toEqual([
      'SERVER_ERROR no sessions now: an upgrade is not finished, or the disks are full',
      'STORED',
    ]);
  });
});

it('does not acknowledge a session command that was never proposed, even right after one that failed', async () => {
  const { port, replica } = await serveStore();
  const client = await newClient(port);
  replica.hold = true;
  client.send('session\r\n');
  while (replica.pendingWrites === 0) await turn();
  replica.fail('timeout');
  replica.release();
  expect(await client.reply('\r\n')).toMatch(/outcome unknown/);
  vi.spyOn(replica, 'mayPropose').mockReturnValue(false);
  client.send('session\r\n');
  expect(await client.reply('\r\n')).toMatch(/^SERVER_ERROR no sessions now/);
});
