import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type * as raftkv from '../../src/library/main.ts';
import { type Cluster, until } from '../support/cluster.ts';

/**
 * Clients that take turns on one lock, count their turns in one item, and subscribe to that item. They share this
 * process, so an overlap shows without trusting the store or a clock.
 */
interface LockHolders {
  /** Resolves when every client has had another turn, and every subscription is current. Rejects if a call failed. */
  progress(): Promise<void>;
  /** Checks that no turn was lost or overlapped another. */
  stop(): Promise<void>;
  close(): Promise<void>;
}

const LOCK = 'holders:lock';
const COUNT = 'holders:count';
const CLIENTS_PER_LIBRARY = 2;
const HOLD_MS = 10;
/** Longer than a busy machine takes to restart a node. */
const TIMEOUT_SECONDS = 60;

export async function startLockHolders(
  cluster: Cluster,
  libraries: readonly (typeof raftkv)[],
  login: Pick<raftkv.ConnectOptions, 'user' | 'password'> = {},
): Promise<LockHolders> {
  const options = { nodes: cluster.addresses, timeoutMs: TIMEOUT_SECONDS * 1000, ...login };
  const clients = libraries.flatMap((library) =>
    Array.from({ length: CLIENTS_PER_LIBRARY }, () => ({ library, store: library.connect(options), turns: 0 })),
  );
  const subscriptions = await Promise.all(clients.map(({ store }) => store.follow(COUNT)));
  const totalTurns = () => clients.reduce((sum, { turns }) => sum + turns, 0);
  const failures: unknown[] = [];
  let isHeld = false;
  let lastToken = 0n;
  let isOver = false;

  async function takeTurns(client: (typeof clients)[number]): Promise<void> {
    const { library, store } = client;
    while (!isOver) {
      const held = await library.lock(store, LOCK, { ttlSeconds: TIMEOUT_SECONDS });
      expect(isHeld, 'another client holds the lock').toBe(false);
      expect(held.token).toBeGreaterThan(lastToken);
      isHeld = true;
      lastToken = held.token;
      const count = Number(await store.get(COUNT));
      await sleep(HOLD_MS);
      await store.set(COUNT, `${count + 1}`);
      held.signal.throwIfAborted();
      client.turns++;
      isHeld = false;
      await held.release();
    }
  }

  async function subscribedCounts(): Promise<number[]> {
    await Promise.all(subscriptions.map((subscription) => subscription.current()));
    return subscriptions.map(({ items }) => Number(items.get(COUNT)?.value));
  }

  const running = Promise.all(clients.map((client) => takeTurns(client).catch((error) => failures.push(error))));

  return {
    async progress() {
      const targets = clients.map((client) => ({ client, target: client.turns + 1 }));
      await until('every client to take the lock', async () => {
        expect(failures).toEqual([]);
        return targets.every(({ client, target }) => client.turns >= target) || undefined;
      });
      const written = totalTurns();
      for (const count of await subscribedCounts()) expect(count).toBeGreaterThanOrEqual(written);
    },
    async stop() {
      isOver = true;
      await running;
      expect(failures).toEqual([]);
      expect(await subscribedCounts()).toEqual(clients.map(totalTurns));
      console.log(`turns on the lock: ${clients.map(({ turns }) => turns).join(', ')}`);
    },
    async close() {
      isOver = true;
      await Promise.all(clients.map(({ store }) => store.close()));
    },
  };
}
