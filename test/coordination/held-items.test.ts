import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { upkeepOf } from '../client/support.ts';
import { connectPatiently, newClient, serveStore } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { turn } from '../support/text-client.ts';
import { awaitCalls, holdItem, runForLeadership, takeLock } from './support.ts';

const TTL = { ttlSeconds: 100 };
/** The manual promises that a holder notices a change within this time. */
const POLL_MS = 200;
const DELETE = 'delete job\r\n';
const OVERWRITE = 'set job 0 0 5\r\nother\r\n';
const FLUSH = 'flush_all\r\n';

/** A client whose locks run on a manual clock, which these tests never advance as far as a renewal. */
async function newHolder() {
  const { port } = await serveStore();
  const store = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
  onTestFinished(() => store.close());
  const other = await newClient(port);
  const time = createManualClock();
  return {
    store,
    time,
    /** Sends a request as another application. */
    send(request: string, lastLine = '\r\n') {
      other.send(request);
      return other.reply(lastLine);
    },
    poll: () => awaitCalls(() => time.advance(POLL_MS)),
  };
}

async function aborted(signal: AbortSignal | undefined): Promise<unknown> {
  if (signal?.aborted === false) await once(signal, 'abort');
  return signal?.reason;
}

describe.each([
  ['deleted', DELETE],
  ['overwritten', OVERWRITE],
  ['flushed', FLUSH],
])('a key that is %s', (_, request) => {
  it('aborts the signal of its lock at the next poll', async () => {
    const { store, time, send, poll } = await newHolder();
    const lock = await takeLock(store, 'job', TTL, time.clock);
    await poll();
    expect(lock?.signal.aborted).toBe(false);
    await send(request);
    time.advance(POLL_MS);
    expect(await aborted(lock?.signal)).toMatchObject({ code: 'LOCK_LOST' });
    await lock?.release();
    expect([await store.get('job'), time.pending()]).toEqual([request === OVERWRITE ? 'other' : null, 0]);
  });

  it('aborts the signal of its leader at the next poll', async () => {
    const { store, time, send } = await newHolder();
    const stop = new AbortController();
    let reason: unknown;
    const lead = async ({ signal }: { signal: AbortSignal }) => {
      await send(request);
      time.advance(POLL_MS);
      reason = await aborted(signal);
      stop.abort();
    };
    await runForLeadership(store, 'job', { ...TTL, signal: stop.signal }, lead, time.clock);
    expect(reason).toMatchObject({ code: 'LOCK_LOST' });
  });
});

describe('the locks of a client', () => {
  it('share one connection for their subscriptions, and then notice a change without polling', async () => {
    const { store, time, send, poll } = await newHolder();
    const getMany = vi.spyOn(upkeepOf(store), 'getMany');
    const locks = await Promise.all(['job', 'job:1', 'job:2'].map((key) => takeLock(store, key, TTL, time.clock)));
    time.advanceToNextTimer();
    // Responses on a connection are in order, so the earlier subscriptions have started too.
    await (await store.follow('last', { exact: true })).current();
    await poll();
    await send(DELETE);
    await aborted(locks[0]?.signal);
    expect(locks.map((lock) => lock?.signal.aborted)).toEqual([true, false, false]);
    expect(getMany).not.toHaveBeenCalled();
    // Writes, subscriptions, and the connection that sends this query.
    expect(await send('stats\r\n', 'END\r\n')).toContain('STAT total_connections 3\r\n');
  });

  it('notice a change while their subscriptions cannot reconnect', async () => {
    const { port } = await serveStore();
    const sockets: Socket[] = [];
    const proxy = createServer((socket) => {
      sockets.push(socket);
      pipeline(socket, createConnection(port, '127.0.0.1'), socket, () => {});
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const store = connectPatiently({ nodes: [`127.0.0.1:${(proxy.address() as AddressInfo).port}`] });
    onTestFinished(() => store.close());
    const time = createManualClock();
    const lock = await takeLock(store, 'job', TTL, time.clock);
    // This opens the connection for reads, so that the subscriptions get the last one.
    await store.get('job');
    time.advanceToNextTimer();
    const last = await store.follow('last', { exact: true });
    await last.current();
    proxy.close();
    sockets.at(-1)?.destroy();
    while (last.status === 'connected') await turn();
    await store.delete('job');
    await awaitCalls(() => time.advance(POLL_MS));
    expect(lock?.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
  });

  it("leave alone another holder's item that has the same cas unique", async () => {
    const { store, time, send } = await newHolder();
    const held = await holdItem(store, 'job', 'ours', TTL, time.clock);
    await send(`ms job 6 E${(await store.getItem('job'))?.unique}\r\ntheirs\r\n`);
    time.advance(POLL_MS);
    await aborted(held.signal);
    await held.release();
    expect(await store.get('job')).toBe('theirs');
  });

  it('notice a change although another held key may no longer be read', async () => {
    const { store, time, send, poll } = await newHolder();
    const getMany: Client['getMany'] = (keys) =>
      [...keys].includes('revoked') ? Promise.reject(new RaftkvError('ACCESS_REFUSED', 'denied')) : store.getMany(keys);
    const confined = { ...store, getMany };
    await holdItem(confined, 'revoked', 'here', TTL, time.clock);
    const lock = await takeLock(confined, 'job', TTL, time.clock);
    await send(DELETE);
    await poll();
    expect(lock?.signal.aborted).toBe(true);
  });

  it('notice a change once a key that was denied may be read again', async () => {
    const { store, time, send, poll } = await newHolder();
    const getMany = vi.fn(store.getMany).mockRejectedValueOnce(new RaftkvError('ACCESS_REFUSED', 'denied'));
    const lock = await takeLock({ ...store, getMany }, 'job', TTL, time.clock);
    // The attempt to subscribe ends first. Its failure would restart the polling.
    await awaitCalls(() => time.advanceToNextTimer());
    await send(DELETE);
    await poll();
    expect(lock?.signal.aborted).toBe(false);
    await poll();
    expect(lock?.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
  });

  it('share one read per poll through a wrapper, and only the changed one is lost', async () => {
    const { store: original, time, send, poll } = await newHolder();
    const store = { ...original };
    const getMany = vi.spyOn(upkeepOf(store), 'getMany');
    const keys = ['job', ...Array.from({ length: 300 }, (_, i) => `job:${i}`)];
    const locks = await Promise.all(keys.map((key) => takeLock(store, key, TTL, time.clock)));
    await send(DELETE);
    await poll();
    expect(keys.filter((_, i) => locks[i]?.signal.aborted)).toEqual(['job']);
    expect(getMany).toHaveBeenCalledTimes(1);
    // The client's read and write connections, plus the one that sends this query.
    expect(await send('stats\r\n', 'END\r\n')).toContain('STAT total_connections 3\r\n');
    await Promise.all(locks.map((lock) => lock?.release()));
    expect(time.pending()).toBe(0);
  });

  it('ignore a poll that started before they were taken or ended after they were released', async () => {
    const { store, time } = await newHolder();
    let respond = (_: Map<string, string>) => {};
    const slow: Client = { ...store, getMany: () => new Promise((resolve) => (respond = resolve)) };
    const released = await takeLock(slow, 'a', TTL, time.clock);
    time.advance(POLL_MS);
    const taken = await takeLock(slow, 'b', TTL, time.clock);
    await released?.release();
    respond(new Map());
    await turn();
    expect([released?.signal.aborted, taken?.signal.aborted]).toEqual([false, false]);
    await taken?.release();
  });

  it('survive a poll that fails', async () => {
    const { store, time, poll } = await newHolder();
    const lock = await takeLock(store, 'job', TTL, time.clock);
    vi.spyOn(upkeepOf(store), 'getMany').mockRejectedValueOnce(new Error('no node'));
    await poll();
    expect(lock?.signal.aborted).toBe(false);
    await lock?.release();
  });
});

describe('the item of a hold', () => {
  it.each([DELETE, FLUSH])('is stored again at the next poll after %j', async (request) => {
    const { store, time, send, poll } = await newHolder();
    const held = await holdItem(store, 'job', 'mine', TTL, time.clock);
    await send(request);
    await poll();
    await vi.waitUntil(async () => (await store.get('job')) === 'mine', { timeout: 60_000 });
    expect(held.signal.aborted).toBe(false);
    await held.release();
  });

  it('stays deleted if it is released while it is being stored again', async () => {
    const { store, time, send, poll } = await newHolder();
    const held = await holdItem(store, 'job', 'mine', TTL, time.clock);
    await send(DELETE);
    await poll();
    await held.release();
    expect([await store.get('job'), time.pending()]).toEqual([null, 0]);
  });

  it('is not polled if its value is large', async () => {
    const { store, time, poll } = await newHolder();
    const getMany = vi.spyOn(upkeepOf(store), 'getMany');
    const held = await holdItem(store, 'job', 'x'.repeat(4097), TTL, time.clock);
    await poll();
    expect(getMany).not.toHaveBeenCalled();
    await held.release();
  });
});
