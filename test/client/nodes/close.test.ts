import { describe, expect, it } from 'vitest';
import { watchStream } from '../../../src/client/nodes/watch-stream.ts';
import { createConnectedNetwork, createNetwork, ScriptedNode } from './fake-network.ts';

describe('closing a sender', () => {
  it('rejects pending calls immediately, and resolves when the session has ended', async () => {
    const { nodes, time, sender, incr, timeOf } = await createConnectedNetwork({ roundTripMs: 100 });
    const count = incr();
    const closed = sender.close();
    await expect(count).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    expect(await timeOf(closed)).toBeGreaterThanOrEqual(100);
    expect(nodes[0].requests.at(-1)).toBe('session end\r\n');
    expect([time.pending(), nodes[0].sockets.size, sender.close()]).toEqual([0, 0, closed]);
  });

  it('ends a session that is still being opened', async () => {
    const node = new ScriptedNode();
    node.state = 'no-leader';
    const { sender, incr, run, timeOf } = createNetwork([node]);
    const count = incr().catch((error) => error.code);
    await run(50);
    const closed = sender.close();
    node.state = 'up';
    await timeOf(closed);
    expect([await count, node.requests]).toEqual(['NOT_DONE', ['session\r\n', 'session end\r\n']]);
  });

  it.each(['down', 'frozen'] as const)('ends the session through another node if its own is %s', async (state) => {
    const { nodes, sender, run, timeOf } = await createConnectedNetwork();
    nodes[0].state = state;
    await run(50);
    await timeOf(sender.close());
    expect(nodes[1].requests).toEqual(['session a-1 2\r\n', 'session end\r\n']);
  });

  it.each([
    ['down', 100],
    ['frozen', 1_050],
  ] as const)('resolves promptly and leaves nothing behind if all nodes are %s', async (state, limitMs) => {
    const { nodes, time, sender, timeOf } = await createConnectedNetwork();
    for (const node of nodes) node.state = state;
    expect(await timeOf(sender.close())).toBeLessThan(limitMs);
    expect([time.pending(), ...nodes.map(({ sockets }) => sockets.size)]).toEqual([0, 0, 0, 0]);
  });
});

describe('draining a sender', () => {
  it('waits for the pending calls, but not for later ones', async () => {
    const { nodes, sender, get, incr, timeOf } = await createConnectedNetwork({ roundTripMs: 100 });
    let finished = 0;
    for (let i = 0; i < 500; i++) void incr().then(() => finished++);
    const drained = sender.drain().then(() => finished);
    nodes[0].slowRequests = /^get a/;
    void get();
    expect(await timeOf(drained)).toBeLessThan(500);
    expect(await drained).toBe(500);
  });
});

describe('draining a connection', () => {
  it('leaves no timer behind if the connection has just failed', async () => {
    const { time, pool, run } = createNetwork([new ScriptedNode()]);
    const connection = pool.connect(pool.endpoints.pick(), { onReady() {}, onClosed() {} });
    await run(50);
    connection.send('get', Buffer.from('get a\r\n'));
    connection.fail('the connection was reset');
    const before = time.pending();
    connection.drain(15_000);
    expect(time.pending()).toBe(before);
  });
});

describe('a watch', () => {
  it.each(['up', 'frozen'] as const)('ends with any of its signals while its node is %s', async (state) => {
    const node = new ScriptedNode();
    node.state = state;
    const { time, pool, run } = createNetwork([node]);
    const clientClosed = new AbortController();
    const signals = [new AbortController().signal, clientClosed.signal];
    const watching = watchStream(pool, Buffer.from('watch\r\n'), () => {}, signals);
    await run(50);
    clientClosed.abort();
    await watching;
    expect([time.pending(), node.sockets.size]).toEqual([0, 0]);
  });
});
