import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createDeferred } from '../../src/base/abort.ts';
import { systemClock } from '../../src/base/clock.ts';
import type { Client, RaftkvClient } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { notDoneError, outcomeUnknownError } from '../../src/client/nodes/outcomes.ts';
import { createContext } from '../../src/coordination/context.ts';
import { deleteItem } from '../../src/coordination/item-writes.ts';
import { lock, tryLock } from '../../src/coordination/main.ts';
import { newStore } from '../client/support.ts';
import { until } from '../support/cluster.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { awaitCalls, holdItem, runForLeadership, takeLock } from './support.ts';

const TTL = { ttlSeconds: 100 };
const RENEWAL_MS = 25_000;
const ROWS = 2000;

const writeRows = (store: Client) => Array.from({ length: ROWS }, (_, i) => store.set(`row:${i}`, 'x'));

/** A proxy whose current connections can be clogged, as they are by a backlog of large values. */
async function startProxy(port: number) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    const upstream = createConnection(port, '127.0.0.1');
    for (const each of [socket, upstream]) sockets.push(each.on('error', () => {}));
    socket.pipe(upstream).pipe(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    clog: () => sockets.map((socket) => socket.unpipe()),
  };
}

describe.each<[string, (store: RaftkvClient) => Client]>([
  ['a client', (store) => store],
  [
    'a wrapper that delays calls and copies options',
    (store) => ({
      ...store,
      cas: async (key, value, unique, options) => store.cas(await key, value, unique, { ...options }),
    }),
  ],
])('through %s', (_, wrap) => {
  it.each(['lock', 'hold'])('a %s is renewed ahead of a backlog of writes', async (kind) => {
    const { store, replica, advance } = await newStore();
    const time = createManualClock();
    const held = await (kind === 'lock'
      ? takeLock(wrap(store), 'job', TTL, time.clock)
      : holdItem(wrap(store), 'job', 'up', TTL, time.clock));
    const expiresAtMs = replica.get('job')?.expiresAtMs ?? 0;
    await advance(RENEWAL_MS);
    const rows = writeRows(store);
    time.advance(RENEWAL_MS);
    await rows[ROWS / 2];
    expect(replica.get('job')?.expiresAtMs).toBe(expiresAtMs + RENEWAL_MS);
    await Promise.all([...rows, held?.release()]);
  });

  it('a lock is renewed while earlier requests clog the connections', { tags: 'long' }, async () => {
    const { port, replica, advance } = await newStore();
    const proxy = await startProxy(port);
    const options = { nodes: [proxy.address], timeoutMs: Infinity, nodeTimeoutMs: Infinity };
    // A health check would take the clogged connections for dropped ones, and replace them.
    const store = createClient(options, systemClock, () => 0, { probeDelayMs: 3_600_000 });
    onTestFinished(() => store.close());
    const time = createManualClock();
    await takeLock(wrap(store), 'job', TTL, time.clock);
    const expiresAtMs = replica.get('job')?.expiresAtMs ?? 0;
    await advance(RENEWAL_MS);
    proxy.clog();
    store.set('large', 'x'.repeat(100_000)).catch(() => {});
    time.advance(RENEWAL_MS);
    await until('the renewal', async () => replica.get('job')?.expiresAtMs === expiresAtMs + RENEWAL_MS || undefined);
  });
});

it('a free lock is taken ahead of a backlog of writes, but not ahead of a write to its key', async () => {
  const { store, replica } = await newStore();
  await (await tryLock(store, 'free', TTL))?.release();
  const writes = [...writeRows(store), store.set('taken', 'x')];
  const [free, taken] = [tryLock(store, 'free', TTL), tryLock(store, 'taken', TTL)];
  expect(await free).not.toBeNull();
  expect(replica.get(`row:${ROWS - 1}`)).toBeFalsy();
  expect(await taken).toBeNull();
  await Promise.all(writes);
});

it('a release is repeated although it has waited in the backlog for longer than the TTL', async () => {
  const { store } = await newStore();
  const time = createManualClock();
  await store.set('job', 'renewed meanwhile', TTL);
  const { unique = '' } = (await store.getItem('job')) ?? {};
  let attempts = 0;
  const client: Client = {
    ...store,
    async delete(...args) {
      if (++attempts > 1) return store.delete(...args);
      time.advance(2 * TTL.ttlSeconds * 1000);
      throw notDoneError('the call could not finish', 'BACKLOG');
    },
  };
  const deletion = deleteItem(createContext(client, time.clock), 'job', { unique, ...TTL });
  deletion.catch(() => {});
  await until('the first attempt', async () => attempts > 0 || undefined);
  time.advance(1);
  expect(await deletion).toBe(true);
  expect(await store.get('job')).toBeNull();
});

describe('after attempts whose outcome is unknown', () => {
  /** Until `recover`, each `add` loses its response, and each `delete` is stuck. */
  async function newOverloadedStore() {
    const { store } = await newStore();
    const recovery = createDeferred();
    const counts = { add: 0, delete: 0 };
    let isOverloaded = true;
    const client: Client = {
      ...store,
      async add(...args) {
        const isAdded = await store.add(...args);
        counts.add++;
        if (isOverloaded) throw outcomeUnknownError('no answer within 15000 ms', 'BACKLOG');
        return isAdded;
      },
      async delete(...args) {
        counts.delete++;
        await recovery.promise;
        return store.delete(...args);
      },
    };
    const recover = () => {
      isOverloaded = false;
      recovery.resolve();
    };
    return { store, client, counts, recover };
  }

  it('the error names the call, and keeps the reason', async () => {
    const { client } = await newOverloadedStore();
    const message = expect.stringMatching(/^lock "job": the outcome of the write is unknown/);
    await expect(lock(client, 'job', TTL)).rejects.toMatchObject({
      code: 'OUTCOME_UNKNOWN',
      reason: 'BACKLOG',
      message,
    });
  });

  it('a caller that retries has one cleanup pending, and leaves no lock behind', async () => {
    const { store, client, counts, recover } = await newOverloadedStore();
    for (let i = 0; i < 5; i++) {
      await store.delete('job');
      await expect(tryLock(client, 'job', TTL)).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    }
    expect(counts.delete).toBe(1);
    recover();
    await expect.poll(() => store.get('job')).toBeNull();
  });

  it.each(['leads', 'can withdraw'])('a candidate sends no more until it has cleaned up, and %s', async (end) => {
    const { client, counts, recover } = await newOverloadedStore();
    const [time, controller] = [createManualClock(), new AbortController()];
    let hasLed = false;
    const work = async () => {
      hasLed = true;
    };
    const leading = runForLeadership(client, 'job', { ...TTL, signal: controller.signal }, work, time.clock);
    await expect.poll(() => counts.delete).toBe(1);
    const before = { ...counts };
    for (let i = 0; i < 5; i++) await awaitCalls(() => time.advance(1_000));
    expect(counts).toEqual(before);
    if (end === 'leads') recover();
    else controller.abort();
    await leading;
    expect(hasLed).toBe(end === 'leads');
  });
});
