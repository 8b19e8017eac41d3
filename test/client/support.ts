import { onTestFinished } from 'vitest';
import { systemRandom } from '../../src/base/clock.ts';
import type { Client, UrlOptions } from '../../src/client/api.ts';
import { internalsOf } from '../../src/client/wrappers.ts';
import { connectPatiently, serveStore } from '../support/client-port.ts';
import { FakeReplica, type FakeReplicaOptions } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';

const START_MS = 1_800_000_000_000;

/** A store on a manual clock, with clients that never time out. */
export async function newStore(options: FakeReplicaOptions = {}) {
  const { clock, advance } = createManualClock();
  advance(START_MS);
  const replica = new FakeReplica({ clock, ...options });
  const proposals: string[] = [];
  replica.proposals = proposals;
  const { port } = await serveStore({}, replica);
  const newClient = (clientOptions: UrlOptions = {}) => {
    const patient = { nodes: [`127.0.0.1:${port}`], timeoutMs: Infinity, nodeTimeoutMs: Infinity };
    const client = connectPatiently({ ...patient, ...clientOptions }, systemRandom, replica.realTimerClock);
    onTestFinished(() => void client.close());
    return client;
  };
  const ticker = newClient();
  return {
    store: newClient(),
    newClient,
    port,
    replica,
    /** The store learns the time from a write. */
    async advance(ms: number) {
      advance(ms);
      await ticker.touch('tick');
    },
    /** How many writes the store has received. A transaction is one write. */
    writes: () => proposals.filter((proposal) => !proposal.endsWith(' tick')).length,
  };
}

/** What an application could have written for 0.2.0: it forwards only that version's methods and arguments. */
export function asReleasedWrapper(client: Client): Client {
  const { get, getItem, getMany, set, add, cas, incr, follow, transact, close } = client;
  const wrapper: Partial<Client> = {
    ...{ get, getItem, getMany, set, add, cas, incr, follow, transact, close },
    delete: client.delete,
    touch: (key, ttlSeconds) => client.touch(key, ttlSeconds),
  };
  return wrapper as Client;
}

/** The methods with which locks and holds are renewed and polled. */
export const upkeepOf = (client: Client) => internalsOf(client)?.upkeep ?? client;

export async function collect<Value>(values: AsyncIterable<Value>): Promise<Value[]> {
  const all: Value[] = [];
  for await (const value of values) all.push(value);
  return all;
}
