import { describe, expect, it } from 'vitest';
import type { Client, ConnectOptions, Item, RaftkvClient } from '../../../src/client/api.ts';
import { connect } from '../../../src/client/main.ts';
import { renewItem } from '../../../src/client/wrappers.ts';
import { hold, lock } from '../../../src/coordination/main.ts';
import { Random } from '../../support/random.ts';
import { DIRECT_PORT } from '../applications/link.ts';
import { withSimulatedPlatform } from '../applications/platform.ts';
import { hostOf, SimProcess } from '../applications/process.ts';
import { outsideMicrotask } from '../seeds.ts';
import { World } from '../world.ts';
import { sleep } from './flow.ts';
import { LOGIN, type Service, startService } from './service.ts';

/** One distant client holds many locks, in virtual time. */

const TTL = { ttlSeconds: 10 };
const INTERVAL_MS = 2_500;

interface Setup {
  readonly roundTripMs?: number;
  readonly options?: Partial<ConnectOptions>;
}

interface Scene {
  readonly store: RaftkvClient;
  /** A client next to the cluster. */
  readonly rival: RaftkvClient;
  readonly service: Service;
  readonly process: SimProcess;
  /** The keys of each renewal request that `store` has sent. */
  readonly renewals: string[][];
  wait(ms: number): Promise<void>;
  /** Resolves when `store` next sends a request that renews several keys, before it arrives. */
  nextBatch(): Promise<void>;
}

async function play(script: (scene: Scene) => Promise<void>, { roundTripMs = 200, options }: Setup = {}) {
  const world = new World(null);
  let result: Promise<void> | undefined;
  await outsideMicrotask(() =>
    withSimulatedPlatform(world, () => {
      const random = new Random(1, 1);
      const service = startService(world, random, { syncMs: 1, itemBytesMax: 1024, quotas: {} });
      const process = new SimProcess(world, 100, random.fork(1), [...service.nodes, service.direct]);
      const renewals: string[][] = [];
      let onBatch = () => {};
      process.link.roundTripMs = roundTripMs;
      process.link.onRequest = (text) => {
        for (const [request] of text.matchAll(/begin\r\n(check .*\r\ntouch .*\r\n)+/g)) {
          const keys = request.match(/(?<=^touch )\S+/gm) ?? [];
          renewals.push(keys);
          if (keys.length > 1) onBatch();
        }
      };
      let isDone = false;
      process.call(() => {
        const store = connect({ nodes: service.nodes.map(hostOf), discovery: false, ...LOGIN, ...options });
        const rival = connect({ nodes: [`${hostOf(service.direct)}:${DIRECT_PORT}`], discovery: false, ...LOGIN });
        const wait = (ms: number) => sleep(process, ms);
        const nextBatch = () => new Promise<void>((resolve) => (onBatch = resolve));
        result = script({ store, rival, service, process, renewals, wait, nextBatch });
        void Promise.allSettled([result]).then(() => (isDone = true));
      });
      world.run(600_000, () => isDone);
      expect({ isDone, violation: world.violation }).toEqual({ isDone: true, violation: null });
    }),
  );
  await result;
}

const keysOf = (count: number, prefix = 'job:') => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

/** Takes the locks, and returns a function that lists those that have been reported lost. */
async function lockAll(client: Client, keys: readonly string[], options = TTL) {
  const locks = await Promise.all(keys.map((key) => lock(client, key, options)));
  return () => keys.filter((_, i) => locks[i]?.signal.aborted);
}

const missingFrom = ({ replica }: Service, keys: readonly string[]) => keys.filter((key) => !replica.get(key));

it('32 locks are each renewed with a request of their own', () =>
  play(async ({ store, renewals, wait }) => {
    const keys = keysOf(32);
    await lockAll(store, keys);
    await wait(2.5 * INTERVAL_MS);
    expect(renewals).toEqual([...keys, ...keys].map((key) => [key]));
  }));

describe.each<[string, (store: RaftkvClient) => Client]>([
  ['a client', (store) => store],
  ['a wrapper', (store) => ({ ...store })],
])('through %s', (_, wrap) => {
  it('1,000 locks stay held with a few requests', () =>
    play(async ({ store, service, renewals, wait }) => {
      const keys = keysOf(1_000);
      const lost = await lockAll(wrap(store), keys);
      await wait(5 * INTERVAL_MS);
      expect({ lost: lost(), missing: missingFrom(service, keys) }).toEqual({ lost: [], missing: [] });
      expect(renewals.length).toBeLessThan(renewals.flat().length / 5);
    }));

  it.each([
    ['one lock', 256],
    ['every tenth lock', 10],
    ['every other lock', 2],
  ])('%s is taken over while its batch is in flight, and fails alone', (_, step) =>
    play(async ({ store, rival, service, renewals, wait, nextBatch }) => {
      const keys = keysOf(256);
      const taken = keys.filter((_, i) => (i + 156) % step === 0);
      const lost = await lockAll(wrap(store), keys);
      await nextBatch();
      await Promise.all(taken.map((key) => rival.set(key, 'rival', { ttlSeconds: 600 })));
      const expiries = () => taken.map((key) => service.replica.get(key)?.expiresAtMs);
      const rivalsExpiries = expiries();
      await wait(500);
      expect(lost()).toEqual(taken);
      await wait(1_000);
      expect(renewals.length).toBeLessThan(keys.length / 2);
      await wait(5 * INTERVAL_MS);
      expect({ lost: lost(), missing: missingFrom(service, keys) }).toEqual({ lost: taken, missing: [] });
      expect(expiries()).toEqual(rivalsExpiries);
    }),
  );

  it('locks without a permission expire, and the others stay held', () =>
    play(async ({ store, service, wait }) => {
      const keys = keysOf(1_500).map((key, i) => `${'abc'[i % 3]}:${key}`);
      const lost = await lockAll(wrap(store), keys, { ttlSeconds: 3 });
      service.grantWrites(['a:', 'c:']);
      await wait(6_000);
      expect(lost()).toEqual(keys.filter((key) => key.startsWith('b:')));
    }));
});

it('ephemeral keys with a short TTL survive although a new process takes over every other one', () =>
  play(
    async ({ store, rival, service, wait, nextBatch }) => {
      const keys = keysOf(200);
      await Promise.all(keys.map((key) => hold(store, key, 'up', { ttlSeconds: 3 })));
      await nextBatch();
      // The value stays the same, so only the renewals notice.
      await Promise.all(keys.filter((_, i) => i % 2 === 0).map((key) => rival.set(key, 'up', { ttlSeconds: 600 })));
      for (let i = 0; i < 100; i++) await wait(50).then(() => expect(missingFrom(service, keys)).toEqual([]));
    },
    { roundTripMs: 400 },
  ));

it('thousands of denied ephemeral keys cost no lock, delay no write, and return with their permission', () =>
  play(
    async ({ store, service, process, renewals, wait }) => {
      const denied = keysOf(2_000, 'denied:');
      await Promise.all(denied.map((key) => hold(store, key, 'up', { ttlSeconds: 20 })));
      const lost = await lockAll(store, keysOf(100), { ttlSeconds: 4 });
      service.grantWrites(['job:']);
      await wait(8_000);
      renewals.length = 0;
      const startMs = process.nowMs;
      for (let i = 0; i < 5; i++) await store.set('job:progress', `${i}`);
      expect(process.nowMs - startMs).toBeLessThan(6 * 400);
      expect(renewals.filter((keys) => keys.length > 1 && keys.some((key) => key.startsWith('denied:')))).toEqual([]);
      service.grantWrites(['']);
      await wait(3_000);
      renewals.length = 0;
      await wait(10_000);
      expect({ lost: lost(), missing: missingFrom(service, denied) }).toEqual({ lost: [], missing: [] });
      expect(renewals.length).toBeLessThan(denied.length / 2);
    },
    { roundTripMs: 400 },
  ));

it('renewals of one key do not fail each other', () =>
  play(async ({ store }) => {
    await store.set('shared', 'up', TTL);
    const item = (await store.getItem('shared')) as Item;
    const uniques = await Promise.all(keysOf(50).map(() => renewItem(store, 'shared', item, 60)));
    expect(new Set(uniques)).toEqual(new Set([item.unique]));
  }));

it('renewals of the longest keys fit into a batch at the lowest item size limit', () =>
  play(async ({ store, wait }) => {
    const keys = keysOf(256).map((key) => key.padEnd(250, '-'));
    const errors: unknown[] = [];
    store.on('error', (error) => errors.push(error));
    await Promise.all(keys.map((key) => hold(store, key, 'up', TTL)));
    await wait(2 * INTERVAL_MS);
    expect(errors).toEqual([]);
  }));

it('waiting for a batch does not cost a lock whose TTL is under three round trips', () =>
  play(
    async ({ store, wait }) => {
      await store.set('warm-up', '');
      const [long, short] = await Promise.all([
        lockAll(store, keysOf(40, 'long:'), { ttlSeconds: 60 }),
        lockAll(store, keysOf(200), { ttlSeconds: 1 }),
      ]);
      await wait(16_000);
      expect([...long(), ...short()]).toEqual([]);
    },
    { roundTripMs: 400 },
  ));

it('a lock that is released while its renewal waits fails no batch', () =>
  play(async ({ store, process, renewals, wait }) => {
    await store.set('warm-up', '');
    const startMs = process.nowMs;
    const locks = await Promise.all(keysOf(200).map((key) => lock(store, key, TTL)));
    await wait(startMs + INTERVAL_MS + 50 - process.nowMs);
    await Promise.all(locks.filter((_, i) => i >= 100).map((held) => held.release()));
    await wait(1_000);
    expect(renewals.flat().sort()).toEqual(keysOf(100).sort());
  }));

it('locks are reported lost before they expire, although the response to their last batch was slow', () =>
  play(async ({ store, service, process, wait, nextBatch }) => {
    const keys = keysOf(200);
    const lost = await lockAll(store, keys);
    await nextBatch();
    process.link.stalledUntilMs = process.nowMs + 2_000;
    await wait(2_300);
    process.link.silent = [1, 2, 3];
    const expiresInMs = (key: string) => (service.replica.get(key)?.expiresAtMs ?? 0) - process.clock.wallMs();
    await wait(Math.min(...keys.map(expiresInMs)));
    expect(lost()).toEqual(keys);
  }));

it('batches that time out are repeated as batches', () =>
  play(
    async ({ store, service, process, renewals, wait, nextBatch }) => {
      const lost = await lockAll(store, keysOf(1_000), { ttlSeconds: 20 });
      await nextBatch();
      service.replica.leaderlessUntilMs = process.nowMs + 6_000;
      await wait(20_000);
      expect(lost()).toEqual([]);
      expect(renewals.length).toBeLessThan(renewals.flat().length / 5);
    },
    { options: { timeoutMs: 2_000 } },
  ));

it('locks survive a frozen node', () =>
  play(async ({ store, service, process, wait, nextBatch }) => {
    const lost = await lockAll(store, keysOf(1_000));
    await nextBatch();
    const [socket] = process.sockets;
    service.nodes.find(({ id }) => id === socket?.nodeId)?.process.pause();
    await wait(5 * INTERVAL_MS);
    expect(lost()).toEqual([]);
  }));

it('batches get past a connection that large writes have clogged', () =>
  play(
    async ({ store, process, wait }) => {
      const lost = await lockAll(store, keysOf(200), { ttlSeconds: 4 });
      process.link.bytesPerMs = 100;
      await Promise.all(keysOf(900, 'row:').map((key) => store.set(key, 'x'.repeat(1_000)).catch(() => {})));
      await wait(1_000);
      expect(lost()).toEqual([]);
    },
    { roundTripMs: 20 },
  ));

it('closing the client while renewals wait leaves no timer, and sends none of them', () =>
  play(async ({ store, process, renewals, wait }) => {
    await store.set('warm-up', '');
    const startMs = process.nowMs;
    const keys = keysOf(200);
    const lost = await lockAll(store, keys, { ttlSeconds: 600 });
    await wait(startMs + 150_050 - process.nowMs);
    await store.close();
    expect({ lost: lost(), renewals: renewals.length }).toEqual({ lost: keys, renewals: 32 });
    expect([...process.libraryTimers]).toEqual([]);
  }));
