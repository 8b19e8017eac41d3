import type * as Library from '../../../src/library/main.ts';
import { HOST } from '../compare/processes.ts';
import { startRaftkv } from '../compare/systems.ts';
import { CLIENTS, LOCK_TTL_SECONDS, MARKER_TTL_SECONDS, type Operations, STOCK, type Store } from './patterns.ts';

const { charge, connect, lock }: typeof Library = await import(
  new URL('../../../dist/library.js', import.meta.url).href
);

export async function startRaftkvStore(): Promise<Store> {
  const { name, version, pids, native } = await startRaftkv();
  const nodes = native.ports.map((port) => `${HOST}:${port}`);
  // A client picks one of its nodes at random. Spreading the clients evenly instead keeps runs comparable.
  const clients = Array.from({ length: CLIENTS }, (_, i) => connect(`raftkv://${nodes[i % nodes.length]}`));
  return { name, version, pids, clients: clients.map(operationsOf) };
}

function operationsOf(client: Library.RaftkvClient): Operations {
  return {
    get: (key) => client.get(key),
    set: (key, value) => client.set(key, value),
    incr: (key) => client.incr(key),
    order: (key, value, counter) =>
      client.transact(async (transaction) => {
        transaction.set(key, value);
        transaction.sum(counter, 1);
      }),
    sell: (key, value, counter) =>
      client.transact(async (transaction) => {
        transaction.set(key, value);
        transaction.sum(counter, 1, { max: STOCK });
      }),
    charge: (account, id) => charge(client, account, 1, { id, ttlSeconds: MARKER_TTL_SECONDS }),
    update: (key, change) => client.update(key, change),
    lockAndRelease: async (key) => (await lock(client, key, { ttlSeconds: LOCK_TTL_SECONDS })).release(),
  };
}
