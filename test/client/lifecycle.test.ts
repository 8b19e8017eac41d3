import { once } from 'node:events';
import { describe, expect, it, vi } from 'vitest';
import { Lifecycle } from '../../src/client/lifecycle.ts';
import type { RaftkvClient } from '../../src/client/main.ts';
import { awaitWaiters, holdItem, runForLeadership, takeLock, waitForLock } from '../coordination/support.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { turn } from '../support/text-client.ts';
import { clientOf, fakeNode, holds } from './fake-node.ts';
import { asReleasedWrapper, collect, newStore } from './support.ts';

const TTL = { ttlSeconds: 100 };
const CLOSED = { code: 'NOT_DONE', message: expect.stringContaining('closed') };

describe('close', () => {
  it.each([
    ['a client', (client: RaftkvClient) => client, {}],
    ['a client that drains', (client: RaftkvClient) => client, { drain: true }],
    ['a spread wrapper', (client: RaftkvClient) => ({ ...client }), {}],
  ])('ends the locks, elections, holds, waiters and timers of %s at once', async (_, wrap, options) => {
    const { store: other, newClient } = await newStore();
    const store = wrap(newClient());
    const { clock, pending } = createManualClock();
    await other.set('busy', 'x');
    const lock = await takeLock(store, 'lock', TTL, clock);
    const held = await holdItem(store, 'hold', 'x'.repeat(5000), TTL, clock);
    let isLeading = false;
    const work = async ({ signal }: { signal: AbortSignal }) => {
      isLeading = true;
      await once(signal, 'abort');
    };
    const leaders = [1, 2].map(() => runForLeadership(store, 'leader', TTL, work, clock));
    const waiters = Promise.allSettled([1, 2].map(() => waitForLock(store, 'busy', TTL, clock)));
    await awaitWaiters(other, 'busy');
    while (!isLeading) await turn();

    const closed = store.close(options);
    expect([lock?.signal.reason, held.signal.reason]).toMatchObject([{ code: 'LOCK_LOST' }, { code: 'LOCK_LOST' }]);
    await Promise.all([closed, ...leaders]);
    expect(await waiters).toMatchObject([{ reason: CLOSED }, { reason: CLOSED }]);
    expect(pending()).toBe(0);
    // The work that they protect may still be running, so they are left to expire.
    expect(await collect(other.keys(''))).toEqual(expect.arrayContaining(['hold', 'leader', 'lock']));
  });

  it('ends the locks and holds of a wrapper written for 0.2.0 at the next poll', async () => {
    const store = asReleasedWrapper((await newStore()).store);
    const time = createManualClock();
    const lock = await takeLock(store, 'lock', TTL, time.clock);
    const held = await holdItem(store, 'hold', 'x', TTL, time.clock);
    await store.close();
    time.advance(200);
    await once(held.signal, 'abort');
    expect([lock?.signal.aborted, time.pending()]).toEqual([true, 0]);
  });

  it('ends a watch', async () => {
    const node = await fakeNode((socket) => socket.write('OK\r\n'));
    const client = clientOf([node]);
    const watching = client.watch(() => {}, new AbortController().signal);
    await node.received('watch');
    await client.close();
    expect(await watching).toBeUndefined();
    await node.connected(0);
  });

  it('resolves after the session has ended, also if it is called twice', async () => {
    const { store, writes } = await newStore();
    await store.set('a', 'x');
    const before = writes();
    void store.close();
    await store.close();
    expect(writes()).toBe(before + 1);
  });
});

describe('close with drain', () => {
  it('lets pending calls finish, including those with several steps, and rejects new ones', async () => {
    const { store, newClient } = await newStore();
    const calls = Promise.all([
      ...Array.from({ length: 500 }, (_, i) => store.set(`key:${i}`, 'x')),
      ...Array.from({ length: 5 }, () => store.update('n', (text) => `${Number(text) + 1}`)),
      store.transact(async ({ incr }) => [await incr('a'), await incr('b')]),
    ]);
    const closed = store.close({ drain: true });
    await expect(store.get('n')).rejects.toMatchObject(CLOSED);
    await Promise.all([closed, calls]);
    const other = newClient();
    expect([(await other.list('key:')).size, await other.get('n'), await other.get('b')]).toEqual([500, '5', '1']);
  });

  it('is what `await using` does, and completes releases that were not awaited', async () => {
    const { store, replica } = await newStore();
    const { clock } = createManualClock();
    const [lock, held] = [await takeLock(store, 'lock', TTL, clock), await holdItem(store, 'hold', 'x', TTL, clock)];
    const releases = [lock?.release(), held.release()];
    await store[Symbol.asyncDispose]();
    await Promise.all(releases);
    expect([replica.get('lock'), replica.get('hold')]).toEqual([undefined, undefined]);
  });

  it('gives up after timeoutMs on a transaction whose function never returns', async () => {
    const time = createManualClock();
    const client = clientOf([await fakeNode(holds)], time.clock);
    const hung = client.transact(() => new Promise(() => {})).catch((error) => error);
    const closed = client.close({ drain: true });
    time.advance(15_000);
    await closed;
    expect(await hung).toMatchObject(CLOSED);
    expect(time.pending()).toBe(0);
  });

  it('signals the end to pending calls only after the drain, and disconnects once', async () => {
    const time = createManualClock();
    const disconnect = vi.fn(async () => {});
    const lifecycle = new Lifecycle(time.clock, disconnect);
    lifecycle.onCallStarted();
    const closed = lifecycle.close(1_000);
    expect([lifecycle.closing.aborted, lifecycle.closed.aborted]).toEqual([true, false]);
    time.advance(1_000);
    expect(lifecycle.closed.reason).toMatchObject(CLOSED);
    lifecycle.onCallFinished();
    await Promise.all([closed, lifecycle.close(0)]);
    expect(disconnect).toHaveBeenCalledTimes(1);
  });

  it('is cut short by a plain close', async () => {
    const node = await fakeNode(holds);
    const client = clientOf([node], createManualClock().clock);
    const read = client.get('a').catch((error) => error);
    await node.received('get a');
    await Promise.all([client.close({ drain: true }), client.close()]);
    expect(await read).toMatchObject(CLOSED);
  });
});
