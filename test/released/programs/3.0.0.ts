import { type Client, type IncrOptions, type RaftkvClient, RaftkvError } from 'raftkv';

/** Uses what this release added to the package: it must compile with every later one. It is never run. */
export async function sellSeat(store: RaftkvClient, order: string): Promise<string | undefined> {
  try {
    await store.transact(async (transaction) => {
      transaction.sum('seats', -1, { min: 0 });
      transaction.sum('sold', 1, { max: 100n });
      transaction.set(order, 'paid');
    });
    return undefined;
  } catch (error) {
    if (!(error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS')) throw error;
    const soldOut: typeof error.key = error.key;
    return soldOut;
  }
}

export function withBounds(store: Client, { min, max }: IncrOptions): Pick<Client, 'incr'> {
  return { incr: (key, by, options) => store.incr(key, by, { min, max, ...options }) };
}

export const fullCounter: Pick<Client, 'incr'> = {
  incr: async (_key, _by, options) => BigInt(options?.max ?? 0),
};
