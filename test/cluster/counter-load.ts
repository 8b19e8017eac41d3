import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect } from 'vitest';
import type { RaftkvClient } from '../../src/client/api.ts';
import { type Cluster, until } from '../support/cluster.ts';

/** Applications of different releases that change the same counters in every way, and keep their own totals. */

/** Longer than a busy machine takes to restart a node. */
const CALL_MS_MAX = 60_000;
/** No window ends during a test. */
const WINDOW_MS = 86_400_000;
const LIMITER_PREFIX = 'limit:';
const VISITOR = 'ada';
const HITS_KEY = `${LIMITER_PREFIX}${VISITOR}`;
const FAR_MAX = 1_000_000_000;

export type Application = Awaited<ReturnType<typeof openApplication>>;

/** Connects with the library that is built in `folder`. The caller closes the client. */
export async function openApplication(folder: string, cluster: Cluster) {
  const load = <Module>(file: string): Promise<Module> => import(pathToFileURL(join(folder, 'dist', file)).href);
  const { connect, counter } = await load<typeof import('../../src/library/main.ts')>('library.js');
  const { rateLimitStore } = await load<typeof import('../../src/adapters/rate-limit.ts')>('adapters/rate-limit.js');
  const client = connect({ nodes: cluster.addresses, timeoutMs: CALL_MS_MAX });
  const limiter = rateLimitStore(client, { prefix: LIMITER_PREFIX });
  await limiter.init?.({ windowMs: WINDOW_MS });
  return { client, limiter, counter: (key: string) => counter(client, key) };
}

/** Like `transfer` in docs/guides/transactions.md. The increase is sent with the largest `max`. */
export function transfer(client: RaftkvClient, from: string, to: string, amount: number): Promise<void> {
  return client.transact(async ({ sum }) => {
    sum(from, -amount, { min: 0 });
    sum(to, amount, { min: 0 });
  });
}

/** Returns the call's result, or `refused` if a bound has stopped it. */
export function unlessRefused<Result>(call: Promise<Result>): Promise<Result | 'refused'> {
  return call.catch((error) => (error.reason === 'OUT_OF_BOUNDS' ? 'refused' : Promise.reject(error)));
}

/** Each application keeps taking `account` into debt and out again, while it counts a visitor's hits. */
export function startCounterLoad(applications: readonly Application[]) {
  const totals = { account: 0n, savings: 0n, [HITS_KEY]: 0n };
  const errors: unknown[] = [];
  let isStopping = false;

  const record = async (call: unknown, changes: Partial<typeof totals>) => {
    if ((await unlessRefused(Promise.resolve(call))) === 'refused') return;
    totals.account += changes.account ?? 0n;
    totals.savings += changes.savings ?? 0n;
    totals[HITS_KEY] += changes[HITS_KEY] ?? 0n;
  };
  const useAccount = async ({ client, counter }: Application) => {
    const step = (await counter('account').total()) < 0n ? 20n : -20n;
    await record(counter('account').add(step), { account: step });
    await record(client.incr('account', -3, { min: 0 }), { account: -3n });
    await record(client.incr('account', 4, { max: FAR_MAX }), { account: 4n });
    await record(transfer(client, 'account', 'savings', 7), { account: -7n, savings: 7n });
    await record(transfer(client, 'savings', 'account', 5), { account: 5n, savings: -5n });
  };
  /** The decreases follow larger increases, so none stops at 0. */
  const countHits = async ({ client, counter, limiter }: Application) => {
    await record(limiter.increment(VISITOR), { [HITS_KEY]: 1n });
    await record(counter(HITS_KEY).add(2), { [HITS_KEY]: 2n });
    await record(client.incr(HITS_KEY, 3, { max: FAR_MAX }), { [HITS_KEY]: 3n });
    await record(limiter.decrement(VISITOR), { [HITS_KEY]: -1n });
    await record(client.incr(HITS_KEY, -2, { min: 0 }), { [HITS_KEY]: -2n });
  };

  const workers = applications.flatMap((application) =>
    [useAccount, countHits].map((work) => ({ rounds: 0, runRound: () => work(application) })),
  );
  const running = workers.map(async (worker) => {
    try {
      for (; !isStopping; worker.rounds++) await worker.runRound();
    } catch (error) {
      errors.push(error);
    }
  });

  async function stop(): Promise<void> {
    isStopping = true;
    await Promise.all(running);
  }

  return {
    stop,
    /** Resolves when each worker has run a whole round since the call. */
    async progress(): Promise<void> {
      const goals = workers.map((worker) => ({ worker, rounds: worker.rounds + 2 }));
      const isDone = () => errors.length > 0 || goals.every(({ worker, rounds }) => worker.rounds >= rounds);
      await until('a round of each worker', async () => isDone() || undefined);
      expect(errors).toEqual([]);
    },
    /** Stops the load, and checks that every application reads the sum of the acknowledged changes. */
    async expectExactTotals(): Promise<void> {
      await stop();
      expect(errors).toEqual([]);
      for (const { counter, limiter } of applications) {
        for (const [key, total] of Object.entries(totals)) expect(await counter(key).total(), key).toBe(total);
        expect(await limiter.get?.(VISITOR)).toMatchObject({ totalHits: Number(totals[HITS_KEY]) });
      }
    },
  };
}
