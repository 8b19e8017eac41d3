import { describe, expect, it, onTestFinished } from 'vitest';
import type { Client } from '../../../src/client/api.ts';
import { followTurn } from '../../../src/client/wrappers.ts';
import { TOO_MANY_SUBSCRIPTIONS, TOO_MANY_USER_SUBSCRIPTIONS } from '../../../src/memcached/reply-texts.ts';
import { serveStore } from '../../support/client-port.ts';
import { converse } from '../../support/text-client.ts';
import { clientOf } from '../fake-node.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

const DENIAL = 'CLIENT_ERROR permission denied: user shop lacks read permission';

/** A node that can be at a subscription limit, or deny subscriptions. */
class LimitedNode extends ScriptedNode {
  isFull = false;
  isUserAtLimit = false;
  deniedPrefixes: readonly string[] = [];

  override replyTo(request: string): string | null {
    if (this.deniedPrefixes.some((prefix) => request.startsWith(`follow ${btoa(prefix)} `))) return DENIAL;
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

  it('report a denial as an event, unless they are optional, which end', async () => {
    const { node, events, statuses } = await createSubscriptions();
    node.push('DN 1 permission denied: a', 'DN 3 permission denied: c');
    expect(statuses()).toEqual(['denied', 'connected', 'ended']);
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

describe('a subscription that has lost its permission', () => {
  async function createDenied({ hasFallback = false } = {}) {
    const node = Object.assign(new LimitedNode(), { isFull: hasFallback });
    const network = createNetwork([node]);
    const stop = new AbortController();
    onTestFinished(() => stop.abort());
    const following = network.streams.follow('a', { signal: stop.signal });
    await network.timeOf(following);
    const deny = () => {
      node.deniedPrefixes = ['a'];
      const id = / I(\d+)/.exec(node.requests.findLast((line) => line.startsWith('follow')) ?? '')?.[1];
      [...node.sockets].at(-1)?.emit('data', Buffer.from(id ? `DN ${id} permission denied: a\r\n` : `${DENIAL}\r\n`));
    };
    // A shared connection without subscriptions is now close to its heartbeat timeout.
    await network.run(9000);
    const mirror = await following;
    const pendingSync = mirror.current().catch((error) => error.code);
    deny();
    return { ...network, node, stop, mirror, pendingSync, deny };
  }

  it.each([{ hasFallback: false }, { hasFallback: true }])(
    'is retried every five seconds without reconnecting, and reports each loss once: %o',
    async (options) => {
      const { node, mirror, pendingSync, events, run, timeOf, deny } = await createDenied(options);
      const { dials } = node;
      node.received.length = 0;
      await run(32_000);
      expect(await pendingSync).toBe('ACCESS_REFUSED');
      await expect(mirror.current()).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
      expect({
        status: mirror.status,
        retries: node.requests.filter((line) => line.startsWith('follow')).length,
        dials: node.dials,
        events,
      }).toEqual({ status: 'denied', retries: 6, dials, events: ['connect node:0', 'error ACCESS_REFUSED'] });
      node.deniedPrefixes = [];
      await run(5000);
      expect(mirror).toMatchObject({ status: 'connected', lastError: null });
      if (!options.hasFallback) await timeOf(mirror.current());
      deny();
      await run(12_000);
      expect(events).toEqual(['connect node:0', 'error ACCESS_REFUSED', 'error ACCESS_REFUSED']);
    },
  );

  it('stays denied through an outage, and does not report the loss again', async () => {
    const { node, mirror, events, run } = await createDenied();
    node.state = 'down';
    await run(7000);
    expect(mirror.status).toBe('denied');
    node.state = 'up';
    await run(7000);
    expect(mirror.status).toBe('denied');
    expect(events.filter((event) => event === 'error ACCESS_REFUSED')).toHaveLength(1);
    node.deniedPrefixes = [];
    await run(5000);
    expect(mirror.status).toBe('connected');
  });

  it('keeps its own position while the heartbeats advance that of the others', async () => {
    const { node, run } = await createSubscriptions();
    node.deniedPrefixes = ['a'];
    node.push('DN 1 permission denied: a', 'HB h-5');
    node.received.length = 0;
    node.disconnect();
    await run(6000);
    node.push('HB h-6');
    node.disconnect();
    await run(500);
    const positionsOf = (prefix: string) =>
      node.requests
        .filter((line) => line.startsWith(`follow ${btoa(prefix)} `))
        .map((line) => / P(\S+)/.exec(line)?.[1]);
    expect({ denied: positionsOf('a'), healthy: positionsOf('b') }).toEqual({
      denied: ['h-1', 'h-1', 'h-1'],
      healthy: ['h-5', 'h-6'],
    });
  });

  it('ends when it is aborted, and leaves no timer or socket behind', async () => {
    const { node, mirror, stop, time, sender, run } = await createDenied();
    await run(4900);
    stop.abort();
    for await (const _ of mirror) expect.unreachable();
    await run(6000);
    await sender.close();
    expect({ status: mirror.status, timers: time.pending(), sockets: node.sockets.size }).toEqual({
      status: 'ended',
      timers: 0,
      sockets: 0,
    });
  });

  it('is not retried if it is still loading, optional or waiting for a lock', async () => {
    const { node, streams, stop, run, timeOf } = await createSubscriptions();
    const client = { follow: streams.follow.bind(streams) } as unknown as Client;
    const turn = { turnMs: 100, waitedMs: () => 0, onQueuedChange() {} };
    await timeOf(followTurn(client, 'lock', turn, AbortSignal.any([stop.signal])));
    node.deniedPrefixes = ['d'];
    await expect(timeOf(streams.follow('d'))).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
    node.push('DN 3 permission denied: c', 'DN 4 permission denied: lock');
    node.received.length = 0;
    await run(6000);
    expect(node.requests.filter((line) => line.startsWith('follow'))).toEqual([]);
  });
});
