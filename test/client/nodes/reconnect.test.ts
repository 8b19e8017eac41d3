import { describe, expect, it } from 'vitest';
import { backoffMs } from '../../../src/client/nodes/timers.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

async function createSubscriptions(count: number) {
  const node = new ScriptedNode();
  const network = createNetwork([node]);
  const stop = new AbortController();
  const subscribing = Promise.all(
    Array.from({ length: count }, () => network.streams.follow('a', { signal: stop.signal })),
  );
  await network.timeOf(subscribing);
  const subscriptions = await subscribing;
  const statuses = () => [...new Set(subscriptions.map(({ status, lastError }) => `${status} ${lastError?.code}`))];
  return { ...network, node, stop, subscriptions, statuses };
}

describe('reconnecting', () => {
  it('backs off exponentially up to a second, with jitter', () => {
    expect([0, 1, 2, 3, 4, 2_000].map((retries) => backoffMs(retries, () => 0))).toEqual([
      100, 200, 400, 800, 1_000, 1_000,
    ]);
    expect(backoffMs(4, () => 0.5)).toBe(750);
  });

  it('makes one attempt per backoff for 200 subscriptions and a call, and then restores them all', async () => {
    const { node, events, statuses, get, run, timeOf } = await createSubscriptions(200);
    node.state = 'down';
    await run(2_000);
    expect(statuses()).toEqual(['reconnecting PEER_UNREACHABLE']);
    const { dials } = node;
    const read = get();
    await run(5_000);
    expect(node.dials - dials).toBe(5);
    node.state = 'up';
    expect(await timeOf(read)).toBeLessThan(1_100);
    await run(100);
    expect(statuses()).toEqual(['connected undefined']);
    expect(events.filter((event) => !event.startsWith('error'))).toEqual(['connect node:0', 'connect node:0']);
    expect(events.length).toBeLessThan(20);
  });

  it('lets a call take over when the subscription that was trying the node ends', async () => {
    const { node, stop, get, run, timeOf } = await createSubscriptions(1);
    node.state = 'down';
    await run(150);
    node.state = 'frozen';
    await run(500);
    const read = get();
    node.state = 'up';
    stop.abort();
    expect(await timeOf(read)).toBeLessThan(100);
  });

  it('leaves no timer or socket behind when the client closes during the backoff', async () => {
    const { node, time, sender, stop, run } = await createSubscriptions(3);
    node.state = 'down';
    await run(500);
    stop.abort();
    await sender.close();
    expect([time.pending(), node.sockets.size]).toEqual([0, 0]);
  });
});

describe('a subscription whose login is refused after a restart', () => {
  it('is denied, rejects current(), backs off, and recovers when the login is accepted', async () => {
    const { node, subscriptions, statuses, get, run, timeOf } = await createSubscriptions(20);
    const syncAll = () => Promise.all(subscriptions.map((each) => each.current().catch((error) => error.code)));
    const refusals = subscriptions.map(() => 'ACCESS_REFUSED');
    node.state = 'down';
    const pending = syncAll();
    await run(500);
    node.state = 'denying';
    await run(2_000);
    expect(statuses()).toEqual(['denied ACCESS_REFUSED']);
    expect([await pending, await syncAll()]).toEqual([refusals, refusals]);
    await expect(timeOf(get())).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
    const { dials } = node;
    await run(5_000);
    expect(node.dials - dials).toBeLessThanOrEqual(5);
    node.state = 'up';
    await run(1_200);
    expect(statuses()).toEqual(['connected undefined']);
    const synced = syncAll();
    await timeOf(synced);
    expect(await synced).toEqual(subscriptions.map(() => undefined));
  });
});
