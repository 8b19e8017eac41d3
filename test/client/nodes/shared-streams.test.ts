import { describe, expect, it, onTestFinished } from 'vitest';
import { TOO_MANY_SUBSCRIPTIONS, TOO_MANY_USER_SUBSCRIPTIONS } from '../../../src/memcached/reply-texts.ts';
import { serveStore } from '../../support/client-port.ts';
import { converse } from '../../support/text-client.ts';
import { clientOf } from '../fake-node.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

/** A node that can be at a subscription limit. */
class LimitedNode extends ScriptedNode {
  isFull = false;
  isUserAtLimit = false;

  override replyTo(request: string): string | null {
    if (this.isUserAtLimit && /^follow.* I\d/.test(request)) return TOO_MANY_USER_SUBSCRIPTIONS;
    if (!this.isFull || !request.startsWith('follow')) return super.replyTo(request);
    return / I\d/.test(request) ? TOO_MANY_SUBSCRIPTIONS : 'EN h-1';
  }

  push(...lines: string[]): void {
    for (const socket of this.sockets) socket.emit('data', Buffer.from(`${lines.join('\r\n')}\r\n`));
  }
}

async function createSubscriptions() {
  const node = new LimitedNode();
  const network = createNetwork([node]);
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const { signal } = stop;
  const { streams } = network;
  const all = Promise.all([
    streams.follow('a', { signal }),
    streams.follow('b', { signal }),
    streams.followShared('c', signal),
  ]);
  await network.timeOf(all);
  const subscriptions = await all;
  return { ...network, node, stop, statuses: () => subscriptions.map(({ status }) => status) };
}

describe('the subscriptions of a client', () => {
  it('share one connection up to the limit of the node, and end independently', async () => {
    const { port, server } = await serveStore({ connectionSubscriptionsMax: 50 });
    const client = clientOf([{ address: `127.0.0.1:${port}` }]);
    const stop = new AbortController();
    const aborted = await client.follow('k', { signal: stop.signal });
    const others = await Promise.all(Array.from({ length: 49 }, (_, i) => client.follow(`k${i}`, { exact: true })));
    expect(server.connections).toBe(1);
    others.push(await client.follow('k49', { exact: true }));
    expect(server.connections).toBe(2);
    stop.abort();
    await Promise.all(others.map((_, i) => client.set(`k${i}`, '')));
    await Promise.all(others.map((each) => each.current()));
    expect(others.map(({ items }) => [...items.keys()])).toEqual(others.map((_, i) => [`k${i}`]));
    expect([aborted.status, aborted.items.size, server.subscribers.clients]).toEqual(['ended', 0, 50]);
    await client.close();
    expect(new Set(others.map(({ status }) => status))).toEqual(new Set(['ended']));
  });

  it('load large copies side by side, while more requests arrive than the node queues', async () => {
    const { port } = await serveStore({ queuedBytesMax: 4096 });
    const client = clientOf([{ address: `127.0.0.1:${port}` }]);
    for (let i = 0; i < 4; i++) await converse(port, `set k${i} 0 0 600000\r\n${'x'.repeat(600_000)}\r\n`);
    const prefixes = ['k', 'k', ...Array<string>(40).fill('none')];
    const subscriptions = await Promise.all(prefixes.map((prefix) => client.follow(prefix)));
    expect(subscriptions.map(({ items }) => items.size)).toEqual(prefixes.map((prefix) => (prefix === 'k' ? 4 : 0)));
  });

  it('resume from the last heartbeat, unless they have a later position or none yet', async () => {
    const { node, streams, stop, run } = await createSubscriptions();
    streams.follow('d', { signal: stop.signal }).catch(() => {});
    node.push('HB h-5', 'ID 2', 'EN h-6', 'HB');
    node.disconnect();
    await run(500);
    // The optional subscription has ended.
    expect(node.requests.slice(-3).map((line) => / P(\S+)/.exec(line)?.[1])).toEqual(['h-5', 'h-6', undefined]);
  });

  it('get connections of their own at the limit of a node, unless they are optional, and share again after a failover', async () => {
    const { node, streams, stop, run, statuses } = await createSubscriptions();
    for (const [isFull, connections] of [
      [true, 3],
      [false, 1],
    ] as const) {
      node.isFull = isFull;
      node.disconnect();
      await run(2000);
      if (isFull) {
        const refused = streams.followShared('d', stop.signal).catch((error) => error);
        await run(100);
        expect(await refused).toMatchObject({ code: 'NOT_DONE' });
      }
      expect([node.sockets.size, ...statuses()]).toEqual([connections, 'connected', 'connected', 'ended']);
    }
  });

  it('keep retrying on the shared connection if their user is at the limit after a failover', async () => {
    const { node, run, statuses } = await createSubscriptions();
    node.isUserAtLimit = true;
    node.disconnect();
    await run(12_000);
    expect([node.sockets.size, ...statuses()]).toEqual([1, 'reconnecting', 'reconnecting', 'ended']);
    const [socket] = node.sockets;
    node.isUserAtLimit = false;
    await run(5000);
    expect([...node.sockets].map((each) => each === socket)).toEqual([true]);
    expect(statuses()).toEqual(['connected', 'connected', 'ended']);
  });

  it('report a denial as an event, unless they are optional', async () => {
    const { node, events, statuses } = await createSubscriptions();
    node.push('DN 1 permission denied: a', 'DN 3 permission denied: c');
    expect(statuses()).toEqual(['denied', 'connected', 'denied']);
    expect(events).toEqual(['connect node:0', 'error ACCESS_REFUSED']);
  });

  it('keep their connection for a moment after the last one has ended', async () => {
    const { node, stop, run, events } = await createSubscriptions();
    stop.abort();
    await run(4000);
    expect(node.sockets.size).toBe(1);
    await run(2000);
    expect([node.sockets.size, events]).toEqual([0, ['connect node:0']]);
  });
});
