import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { closedPort } from '../../support/closed-port.ts';
import { createManualClock, createSignal } from '../../support/manual-clock.ts';
import { answers, type Behaviour, clientOf, dies, fakeNode, holds } from '../fake-node.ts';

describe('calls that are not awaited', () => {
  it('are all sent before the first reply, with reads and writes interleaved', async () => {
    const node = await fakeNode(holds);
    const client = clientOf([node]);
    const calls = Array.from({ length: 1000 }, (_, i) => (i % 2 === 0 ? client.get(`k${i}`) : client.incr(`k${i}`)));
    await Promise.all(['get k998', 'ma k999'].map(node.received));
    const requests = node.requests.join('');
    expect(calls.map((_, i) => requests.includes(` k${i}${i % 2 === 0 ? '\r' : ' '}`))).not.toContain(false);
    client.close();
    await Promise.allSettled(calls);
  });

  it('take effect in order if they use the same key', async () => {
    const node = await fakeNode(holds);
    const client = clientOf([node]);
    const calls = [client.get('a'), client.set('a', 'x'), client.getMany(['b', 'a']), client.delete('a')];
    await node.received('get a');
    // These would arrive after any request that was sent too early.
    const others = [client.get('c'), client.touch('d')];
    await Promise.all([node.received('get c'), node.received('touch d')]);
    expect(node.requests.join('')).not.toMatch(/set a|get b a/);
    node.answer('get a', 'END\r\nEND');
    await node.received('delete a');
    expect(node.requests.at(-1)).toMatch(/^set a .*\r\nx\r\nget b a\r\ndelete a\r\n$/);
    node.answer('delete a', 'TOUCHED\r\nSTORED\r\nVALUE a 0 1\r\nx\r\nEND\r\nDELETED');
    expect(await Promise.all(calls)).toEqual([null, undefined, new Map([['a', 'x']]), true]);
    expect(await Promise.all(others)).toEqual([null, true]);
  });
});

describe('the two connections of a client', () => {
  it('are opened on demand, and fail over together', async () => {
    const nodes = [await fakeNode(holds), await fakeNode(holds)] as const;
    const client = clientOf(nodes);
    const reads = [client.get('a')];
    await nodes[0].received('get a');
    await nodes[0].connected(1);
    const lost = client.set('b', 'x');
    await nodes[0].received('set b');
    await nodes[0].connected(2);
    nodes[0].hangUp('set b');
    await expect(lost).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    const write = client.set('b', 'x');
    await nodes[1].received('set b');
    reads.push(client.get('c'));
    await nodes[1].received('get c');
    // The read that was sent earlier still gets its reply.
    nodes[0].answer('get a', 'END');
    nodes[1].answer('get c', 'END');
    nodes[1].answer('set b', 'STORED');
    expect(await Promise.all([...reads, write])).toEqual([null, null, undefined]);
    await Promise.all([nodes[0].connected(0), nodes[1].connected(2)]);
  });

  it('stay on a node that closes the idle one', async () => {
    const serves: Behaviour = (socket, text) => socket.write(text.startsWith('get') ? 'END\r\n' : 'TOUCHED\r\n');
    const nodes = [await fakeNode(serves), await fakeNode(holds)] as const;
    const client = clientOf(nodes);
    await client.touch('a');
    await client.get('b');
    nodes[0].hangUp('touch a');
    await nodes[0].connected(1);
    // Once a request sent after the first of these has its reply, the client has seen the other connection close.
    for (const key of ['c', 'd']) await client.get(key);
    await client.touch('e');
    await client.get('f');
    expect(nodes[1].requests).toEqual([]);
  });
});

describe('a client whose node dies with a request in flight', () => {
  it('sends a read to the next node', async () => {
    const nodes = [await fakeNode(dies), await fakeNode(answers('END'))] as const;
    await clientOf(nodes).get('a');
    expect(nodes[1].requests).toEqual(nodes[0].requests);
  });

  it('never sends a write twice without a session', async () => {
    const nodes = [await fakeNode(dies), await fakeNode(dies)] as const;
    const client = clientOf(nodes);
    const unknown = { code: 'OUTCOME_UNKNOWN' };
    await expect(client.add('a', 'x')).rejects.toMatchObject(unknown);
    await expect(client.cas('a', 'x', '1')).rejects.toMatchObject(unknown);
    await expect(client.incr('a')).rejects.toMatchObject(unknown);
    await expect(client.set('a', 'x')).rejects.toMatchObject(unknown);
    const commands = nodes.flatMap(({ requests }) => requests).map((text) => text.split(' ')[0]);
    expect(commands.sort()).toEqual(['add', 'cas', 'ma', 'set']);
  });
});

describe('a client whose node rejects requests', () => {
  it.each(['no quorum', 'node is stopping', 'node is out of service'])(
    'retries an increment on the next node: %s',
    async (why) => {
      const nodes = [await fakeNode(answers(`SERVER_ERROR ${why}`)), await fakeNode(answers('VA 1\r\n7'))];
      expect(await clientOf(nodes).incr('n')).toBe(7n);
    },
  );

  it('treats a shutdown notice as the reply to all unexecuted requests', async () => {
    const nodes = [await fakeNode(holds), await fakeNode(holds)] as const;
    const client = clientOf(nodes);
    const counts = [client.incr('a'), client.incr('b'), client.incr('c')];
    await nodes[0].received('ma c');
    nodes[0].answer('ma a', 'VA 1\r\n5\r\nSERVER_ERROR node has stopped');
    expect(await counts[0]).toBe(5n);
    await nodes[1].received('ma c');
    nodes[1].answer('ma b', 'VA 1\r\n7');
    nodes[1].answer('ma c', 'VA 1\r\n8');
    expect(await Promise.all(counts)).toEqual([5n, 7n, 8n]);
    expect(nodes[1].requests.join('')).not.toContain('ma a');
  });

  it('does not mistake a failed read for a shutdown notice', async () => {
    const nodes = [await fakeNode(holds), await fakeNode(answers('VALUE a 0 1 1\r\n5\r\nEND'))] as const;
    const client = clientOf(nodes);
    const calls = [client.incr('a'), client.get('a'), client.incr('b')];
    await nodes[0].received('ma b');
    nodes[0].answer('ma a', 'VA 1\r\n5\r\nSERVER_ERROR node is stopping\r\nVA 1\r\n8');
    expect(await Promise.all(calls)).toEqual([5n, '5', 8n]);
    expect(nodes[1].requests.join('')).not.toContain('ma b');
  });

  it('fails over if an idle node sends a shutdown notice', async () => {
    const nodes = [
      await fakeNode(answers('VA 1\r\n5\r\nSERVER_ERROR node has stopped')),
      await fakeNode(answers('VA 1\r\n7')),
    ];
    const client = clientOf(nodes);
    expect([await client.incr('n'), await client.incr('n')]).toEqual([5n, 7n]);
    expect(nodes[0]?.requests).toHaveLength(1);
  });

  it('does not retry an increment whose outcome is unknown to the node', async () => {
    const nodes = [
      await fakeNode(answers('SERVER_ERROR no quorum: outcome unknown')),
      await fakeNode(answers('VA 1\r\n7')),
    ];
    const client = clientOf(nodes);
    await expect(client.incr('n')).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    expect(nodes[1]?.requests).toEqual([]);
  });

  it('reports that nothing was changed if the disks are full', async () => {
    const client = clientOf([await fakeNode(answers('SERVER_ERROR disk full: nothing was changed'))]);
    await expect(client.set('a', 'x')).rejects.toMatchObject({ code: 'NOT_DONE' });
  });

  it('does not report that for a write that another node may have executed', async () => {
    const full = await fakeNode(answers('SERVER_ERROR disk full: nothing was changed'));
    await expect(clientOf([await fakeNode(dies), full]).set('a', 'x')).rejects.toMatchObject({
      code: 'OUTCOME_UNKNOWN',
    });
  });

  it('sends nothing to a node that has too many connections', async () => {
    const full = createServer((socket) =>
      socket
        .on('error', () => {})
        .resume()
        .end('ERROR Too many open connections\r\n'),
    );
    full.listen(0, '127.0.0.1');
    await once(full, 'listening');
    onTestFinished(() => void full.close());
    const address = `127.0.0.1:${(full.address() as AddressInfo).port}`;
    expect(await clientOf([{ address }, await fakeNode(answers('VA 1\r\n7'))]).incr('n')).toBe(7n);
  });
});

describe('a client whose node is unresponsive', () => {
  it('reads through the next node, and still accepts the late result of an increment', async () => {
    const time = createManualClock();
    const silent = await fakeNode(holds);
    const client = clientOf([silent, await fakeNode(answers('END'))], time.clock);
    const count = client.incr('n');
    await silent.received('ma n');
    const read = client.get('a');
    await silent.received('get a');
    time.advance(3_000);
    expect(await read).toBeNull();
    silent.answer('ma n', 'VA 1\r\n7');
    expect(await count).toBe(7n);
  });

  it('reads a key through the next node while an increment of it is pending', async () => {
    const time = createManualClock();
    const silent = await fakeNode(holds);
    const client = clientOf([silent, await fakeNode(answers('END'))], time.clock);
    const count = client.incr('n');
    const read = client.get('n');
    await silent.received('ma n');
    time.advance(3_000);
    expect(await read).toBeNull();
    silent.answer('ma n', 'VA 1\r\n7');
    expect(await count).toBe(7n);
  });

  it('uses the result from the last node tried, even if the first one rejects late', async () => {
    const time = createManualClock();
    const nodes = [await fakeNode(holds), await fakeNode(holds)] as const;
    const client = clientOf(nodes, time.clock);
    const [read, count] = [client.get('a'), client.incr('n')];
    await Promise.all(['get a', 'ma n'].map(nodes[0].received));
    time.advance(3_000);
    await nodes[1].received('get a');
    nodes[0].answer('get a', 'SERVER_ERROR no quorum');
    nodes[0].answer('ma n', 'VA 1\r\n7');
    expect(await count).toBe(7n);
    nodes[1].answer('get a', 'VALUE a 0 1\r\nx\r\nEND');
    expect(await read).toBe('x');
    expect(nodes[1].requests).toEqual(['get a\r\n']);
  });

  it('fails over from a node that accepts a connection but never answers the greeting', async () => {
    const time = createManualClock();
    const accepted = createSignal();
    const sockets: Socket[] = [];
    const hung = createServer((socket) => {
      sockets.push(socket);
      accepted.changed();
    });
    hung.listen(0, '127.0.0.1');
    await once(hung, 'listening');
    onTestFinished(() => {
      for (const socket of sockets) socket.destroy();
      hung.close();
    });
    const address = `127.0.0.1:${(hung.address() as AddressInfo).port}`;
    const count = clientOf([{ address }, await fakeNode(answers('VA 1\r\n7'))], time.clock).incr('n');
    await accepted.until(() => sockets.length === 1);
    time.advance(3_000);
    expect(await count).toBe(7n);
  });

  it('gives up after the timeout, and reports what is known about the outcome', async () => {
    const time = createManualClock();
    const silent = await fakeNode(() => {});
    const client = clientOf([silent], time.clock);
    const outcomes = Promise.allSettled([client.get('a'), client.set('b', 'x'), client.incr('n')]);
    await silent.received('ma n');
    time.advance(15_000);
    const codes = (await outcomes).map((one) => one.status === 'rejected' && one.reason.code);
    expect(codes).toEqual(['NOT_DONE', 'OUTCOME_UNKNOWN', 'OUTCOME_UNKNOWN']);
  });
});

describe('a client with no reachable node', () => {
  it('tries the nodes in turn with a delay, and reports after the timeout that nothing was changed', async () => {
    const time = createManualClock();
    const address = `127.0.0.1:${closedPort()}`;
    const client = clientOf([{ address }, { address }], time.clock);
    const count = client.incr('n').catch((error) => error);
    expect(await time.settle(count, 15_000)).toMatchObject({
      code: 'NOT_DONE',
      message: expect.stringContaining('ECONNREFUSED'),
    });
  });

  it('rejects its pending calls when it is closed', async () => {
    const silent = await fakeNode(() => {});
    const client = clientOf([silent]);
    const count = client.incr('n').catch((error) => error);
    await silent.received('ma n');
    client.close();
    expect(await count).toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    await expect(client.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
  });
});
