import {
  type AsJson,
  type Client,
  charge,
  type PeriodOptions,
  type RaftkvClient,
  type RequestOptions,
  type RunOnceOptions,
  runEveryPeriod,
  runOnce,
} from 'raftkv';

/** Uses what this release added to the package: it must compile with every later one. It is never run. */
interface Receipt {
  readonly number: bigint;
  readonly paidAt: Date;
}

type Tree = { readonly at: Date; readonly children: Tree[] };

export async function checkOut(store: RaftkvClient, options: RunOnceOptions): Promise<AsJson<Receipt>> {
  const receipt = await runOnce<Receipt>(store, options, async (transaction) => {
    transaction.sum('stock', -1, { min: 0 });
    return { number: await transaction.incr('orders'), paidAt: new Date() };
  });
  const paidAt: string = receipt.paidAt;
  const number: number | bigint = receipt.number;
  // @ts-expect-error: JSON has made text of it
  receipt.paidAt.getTime();
  return { number, paidAt };
}

export const firstChildAt = (tree: AsJson<Tree>): string | undefined => tree.children[0]?.at;

export async function throughWrapper(wrapper: Client, request: RequestOptions, period: PeriodOptions): Promise<bigint> {
  const options = { ...request, scope: 7n, fingerprint: 'tea' };
  const nothing: undefined = await runOnce(wrapper, options, (transaction) => transaction.sum('a', 1));
  await runEveryPeriod(wrapper, 7, period, (transaction, date) => transaction.setJson('a', [date, nothing]));
  return charge(wrapper, 'account', 30n, request);
}

export const reportDaily = (store: RaftkvClient, signal: AbortSignal): Promise<void> =>
  runEveryPeriod(store, 'report', { periodMs: 86_400_000, ttlSeconds: 30, signal, onError: console.error }, ({ sum }) =>
    sum('reports', 1),
  );

export const doubles: { charge: typeof charge; runEveryPeriod: typeof runEveryPeriod; runOnce: typeof runOnce } = {
  charge: async (_store, _key, amount) => BigInt(amount),
  runEveryPeriod: async () => {},
  runOnce: (store, options, work) => runOnce(store, { ...options, ttlSeconds: 1 }, work),
};

export const newestFirst = (store: RaftkvClient) => store.listJson('build:', { reverse: true, limit: 20 });
