import { describe, expect, it, onTestFinished } from 'vitest';
import { type Change, type ClientOptions, connect } from '../../src/client/main.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createSignal } from '../support/manual-clock.ts';
import { platformHas } from '../support/platform.ts';
import { probesAt } from '../support/tcp-probes.ts';
import { turn } from '../support/text-client.ts';

function clientOf(port: number, options: Partial<ClientOptions> = {}) {
  const client = connect({ nodes: [`127.0.0.1:${port}`], ...options });
  onTestFinished(() => client.close());
  return client;
}

const newStore = async () => clientOf((await serveStore()).port);

describe('the client', () => {
  it('stores text and bytes, and returns null for a missing key', async () => {
    const store = await newStore();
    const bytes = Buffer.from([0, 13, 10, 255]);
    await store.set('größe', 'zehn Meter');
    await store.set('bytes', bytes, { flags: 7 });
    expect(await store.get('größe')).toBe('zehn Meter');
    expect(await store.get('missing')).toBeNull();
    expect(await store.getItem('missing')).toBeNull();
    expect(await store.getItem('bytes')).toEqual({
      value: bytes,
      flags: 7,
      ttlSeconds: null,
      unique: expect.any(String),
    });
    expect(await store.delete('bytes')).toBe(true);
    expect(await store.delete('bytes')).toBe(false);
  });

  it('returns many values, even for more keys than fit into one request', async () => {
    const store = await newStore();
    const keys = Array.from({ length: 1100 }, (_, i) => `key${i}`);
    await Promise.all(keys.map((key) => store.set(key, `value of ${key}`)));
    const found = await store.getMany(['missing', ...keys, 'key1']);
    expect(found).toEqual(new Map(keys.map((key) => [key, `value of ${key}`])));
    expect(await store.getMany([])).toEqual(new Map());
  });

  it('reads while a write is in flight, and writes while a read is', async () => {
    const replica = new FakeReplica();
    const store = clientOf((await serveStore({}, replica)).port);
    await store.touch('a');
    replica.hold = true;
    const [write, read] = [store.set('a', 'x'), store.get('b')];
    while (replica.pendingWrites === 0 || replica.pendingReads === 0) await turn();
    replica.deliverReads();
    expect(await read).toBeNull();
    const lateRead = store.get('b');
    while (replica.pendingReads === 0) await turn();
    replica.deliverWrites();
    await write;
    replica.release();
    expect(await lateRead).toBeNull();
  });

  it('completes 10,000 concurrent calls, in order for each key', { tags: 'long' }, async () => {
    const { port } = await serveStore();
    const store = clientOf(port, { timeoutMs: Number.POSITIVE_INFINITY, nodeTimeoutMs: Number.POSITIVE_INFINITY });
    const counts = Array.from({ length: 2_500 }, (_, i) => i + 1);
    const calls = counts.flatMap((i) => [store.incr('n'), store.get('n'), store.set(`key${i}`, 'x'), store.get('a')]);
    expect(await Promise.all(calls)).toEqual(counts.flatMap((i) => [BigInt(i), `${i}`, undefined, null]));
  });

  it('adds only missing items, and replaces only unchanged ones', async () => {
    const store = await newStore();
    expect(await store.add('a', 'one')).toBe(true);
    expect(await store.add('a', 'two')).toBe(false);
    const { unique = '' } = (await store.getItem('a')) ?? {};
    expect(await store.cas('a', 'three', unique)).toBe(true);
    expect(await store.cas('a', 'four', unique)).toBe(false);
    expect(await store.cas('missing', 'four', unique)).toBe(false);
    expect(await store.get('a')).toBe('three');
    expect(await store.delete('a', unique)).toBe(false);
    expect(await store.delete('a', (await store.getItem('a'))?.unique)).toBe(true);
    expect(await store.delete('a', unique)).toBe(false);
  });

  it('counts from 0, exactly up to 64 bits, and down to 0', async () => {
    const store = await newStore();
    expect(await store.incr('n')).toBe(1n);
    expect(await store.incr('n', 2n ** 60n)).toBe(2n ** 60n + 1n);
    expect(await store.incr('n', -1)).toBe(2n ** 60n);
    expect(await store.incr('n', -(2n ** 61n))).toBe(0n);
    expect(await store.incr('new', -5)).toBe(0n);
    await store.incr('visits', 1, { ttlSeconds: 60 });
    expect((await store.getItem('visits'))?.ttlSeconds).toBeGreaterThan(50);
  });

  it('sets, changes and removes the TTL, including one beyond 30 days', async () => {
    const store = await newStore();
    const yearSeconds = 365 * 24 * 3600;
    const ttl = async () => (await store.getItem('a'))?.ttlSeconds;
    await store.set('a', 'x', { ttlSeconds: yearSeconds });
    expect(await ttl()).toBeGreaterThan(yearSeconds - 60);
    expect(await store.touch('a', 100)).toBe(true);
    expect(await ttl()).toBeLessThanOrEqual(100);
    expect(await store.touch('a')).toBe(true);
    expect(await ttl()).toBeNull();
    expect(await store.touch('missing', 100)).toBe(false);
  });

  it('touches an item only if it still has the given version, and keeps that version', async () => {
    const store = await newStore();
    await store.set('a', 'old');
    const { unique = '' } = (await store.getItem('a')) ?? {};
    expect(await store.touch('a', 100, unique)).toBe(true);
    expect(await store.getItem('a')).toMatchObject({ unique, ttlSeconds: expect.any(Number) });
    await store.set('a', 'new');
    expect([await store.touch('a', 100, unique), await store.touch('missing', 100, unique)]).toEqual([false, false]);
    expect(await store.getItem('a')).toMatchObject({ value: Buffer.from('new'), ttlSeconds: null });
  });

  it('reports the writes of other clients until it is aborted or the node stops', async () => {
    const { port, server } = await serveStore();
    const [writer, watcher] = [clientOf(port), clientOf(port)];
    const stop = new AbortController();
    const seen: Change[] = [];
    const signal = createSignal();
    const record = (change: Change) => {
      seen.push(change);
      signal.changed();
    };
    const watching = watcher.watch(record, stop.signal);
    // Writes are not reported until the node has started the stream.
    while (seen.length === 0) await writer.set('a/b', 'abc');
    seen.length = 0;
    await writer.delete('a/b');
    await signal.until(() => seen.at(-1)?.command === 'delete');
    expect(seen.at(-1)).toEqual({
      timeMs: expect.any(Number),
      key: 'a%2Fb',
      command: 'delete',
      status: 'deleted',
      valueBytes: 3,
    });
    stop.abort();
    await watching;
    const ended = watcher.watch(record, new AbortController().signal).catch((error) => error);
    seen.length = 0;
    while (seen.length === 0) await writer.set('a', 'x');
    await server.stop();
    expect(await ended).toMatchObject({ code: 'WATCH_ENDED' });
    await expect(watcher.watch(record, new AbortController().signal)).rejects.toMatchObject({ code: 'NOT_DONE' });
  });

  it.runIf(platformHas('/proc'))('enables TCP keepalive', async () => {
    const { port } = await serveStore();
    await clientOf(port).get('a');
    expect(await probesAt(port, 'client')).toEqual([true]);
  });

  it('rejects invalid arguments before it sends anything', async () => {
    const store = await newStore();
    const wrong = { code: 'REQUEST_INVALID' };
    for (const key of ['', 'a b', 'a\r\nflush_all', 'x'.repeat(251), '\ud800'])
      await expect(store.set(key, 'x'), key).rejects.toMatchObject(wrong);
    // Values that untyped JavaScript can pass.
    for (const value of ['5', '{}', 'null']) {
      await expect(store.set('a', JSON.parse(value)), value).rejects.toMatchObject(wrong);
      await expect(store.get(JSON.parse(value)), value).rejects.toMatchObject(wrong);
      expect(() => connect({ nodes: JSON.parse(value) })).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }));
    }
    await expect(store.set('a', 'x', { ttlSeconds: 0 })).rejects.toMatchObject(wrong);
    await expect(store.set('a', 'x', { flags: -1 })).rejects.toMatchObject(wrong);
    await expect(store.cas('a', 'x', '')).rejects.toMatchObject(wrong);
    await expect(store.incr('a', 0.5)).rejects.toMatchObject(wrong);
    await expect(store.incr('a', 2n ** 64n)).rejects.toMatchObject(wrong);
    for (const nodes of [[], ['a:b:c'], ['a:0'], ['a b']])
      expect(() => connect({ nodes })).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }));
    for (const limit of [{ timeoutMs: 0 }, { nodeTimeoutMs: Number.NaN }])
      expect(() => connect({ nodes: ['a'], ...limit })).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }));
  });

  it('reports what the store rejects, and remains usable', async () => {
    const store = await newStore();
    await store.set('a', 'text');
    await expect(store.incr('a')).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    await expect(store.set('a', Buffer.alloc(2 ** 21))).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    await store.set('a', Buffer.alloc(900_000, 'x'));
    expect(await store.get('a')).toHaveLength(900_000);
  });

  it('logs in, and fails immediately if it cannot', async () => {
    const credentials = createCredentials([{ user: 'ada', password: 'lovelace' }]);
    const { port } = await serveStore({}, undefined, { credentials });
    const store = clientOf(port, { user: 'ada', password: 'lovelace' });
    await store.set('a', 'x');
    expect(await store.get('a')).toBe('x');
    await expect(clientOf(port).get('a')).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
    const wrong = clientOf(port, { user: 'ada', password: 'byron' });
    await expect(wrong.get('a')).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
  });
});
