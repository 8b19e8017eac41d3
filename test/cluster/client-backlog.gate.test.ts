import { createConnection, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import type { RaftkvClient } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { hold, lock, tryLock } from '../../src/coordination/main.ts';
import { connectPatiently } from '../support/client-port.ts';
import { type Cluster, startCluster, untilHighestLevel } from '../support/cluster.ts';

const HOUR_MS = 3_600_000;
const TTL = { ttlSeconds: 3_600 };
const WRITES_IN_FLIGHT_MAX = 256;

let cluster: Cluster;
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

const clientOptions = () => ({
  nodes: [`${cluster.node(1).host}:${cluster.node(1).clientPort}`],
  timeoutMs: Infinity,
  nodeTimeoutMs: 10 * HOUR_MS,
});

it('new locks get their share beside a backlog of much smaller writes', async () => {
  const store = connectPatiently(clientOptions());
  onTestFinished(() => store.close());
  let written = 0;
  const writes = Array.from({ length: 8 * WRITES_IN_FLIGHT_MAX }, () => store.delete('n').then(() => written++));
  await Promise.all(Array.from({ length: WRITES_IN_FLIGHT_MAX }, (_, index) => lock(store, `share:${index}`, TTL)));
  expect(written).toBeLessThan(6 * WRITES_IN_FLIGHT_MAX);
  await Promise.all(writes);
});

/** A client whose clock a test can advance, and whose connections it can break. */
function connectWithFaults(probeDelayMs: number) {
  const faults = { skippedMs: 0, sockets: [] as Socket[] };
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + faults.skippedMs };
  const dial = ({ host, port }: { host: string; port: number }) => {
    const socket = createConnection(port, host);
    faults.sockets.push(socket);
    return socket;
  };
  const store = createClient(clientOptions(), clock, () => 0, { dial, probeDelayMs });
  onTestFinished(() => store.close());
  return { store, faults };
}

/** Each resolves to whether it has found the key. */
const LATER_CALLS: readonly ((store: RaftkvClient, key: string) => Promise<boolean>)[] = [
  async (store, key) => (await store.get(key)) !== null,
  async (store, key) => (await store.getMany([`${key}:other`, key])).has(key),
  async (store, key) => !(await store.add(key, 'later')),
  async (store, key) => (await tryLock(store, key, TTL)) === null,
  (store, key) => store.transact(async ({ add }) => !(await add(key, 'later'))),
];

it.each([0, 2])('no call overtakes a queued lock or ephemeral key, with %i failovers', async (failovers) => {
  const { store, faults } = connectWithFaults(HOUR_MS);
  const calls = Array.from({ length: 3 * WRITES_IN_FLIGHT_MAX }, async (_, index) => {
    const key = `order:${failovers}:${index}`;
    const taking = index % 2 === 0 ? tryLock(store, key, TTL) : hold(store, key, 'up', TTL);
    const [, isFound] = await Promise.all([taking, LATER_CALLS[index % LATER_CALLS.length]?.(store, key)]);
    return isFound;
  });
  for (let i = 0; i < failovers; i++) {
    await calls[i * WRITES_IN_FLIGHT_MAX];
    for (const socket of faults.sockets) socket.destroy();
  }
  expect(await Promise.all(calls)).not.toContain(false);
});

it('no call overtakes a queued lock on its key while new locks yield to other calls', async () => {
  const { store } = connectWithFaults(HOUR_MS);
  const keys = Array.from({ length: 6 * WRITES_IN_FLIGHT_MAX }, (_, index) => `yield:${index}`);
  const locks = keys.map((key) => tryLock(store, key, TTL));
  // The backlog grows after the first locks have been sent, as it does when their holders start to work.
  await locks[WRITES_IN_FLIGHT_MAX];
  const added = await Promise.all(keys.toReversed().map((key) => store.add(key, 'later')));
  expect(added).not.toContain(true);
  expect(await Promise.all(locks)).not.toContain(null);
});

it('replaces a silently dropped connection without waiting as long as an earlier write has stalled', async () => {
  const { store, faults } = connectWithFaults(250);
  const write = () => store.set('page', 'x'.repeat(2_000));
  await write();
  const stalled = write();
  faults.skippedMs += HOUR_MS;
  await stalled;
  faults.skippedMs += HOUR_MS;
  for (const socket of faults.sockets) socket.write = () => true;
  let isWritten = false;
  const writing = write().then(() => (isWritten = true));
  await Promise.all([writing, expect.poll(() => isWritten).toBe(true)]);
});
