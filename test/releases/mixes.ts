import type { RaftkvClient } from '../../src/client/api.ts';

/** Groups of unawaited calls, which a client sends differently depending on its release and on the cluster level. */

/** All clients write this counter, so their updates conflict. */
const SHARED = 'mixes.shared';

const increment = (text: string | null) => `${Number(text) + 1}`;

/** Each method adds 1 to the counter `name`, and records in `expected` what its other keys must hold. */
export class Mixes {
  readonly #client: RaftkvClient;
  readonly #expected: Map<string, string>;

  constructor(client: RaftkvClient, expected: Map<string, string>) {
    this.#client = client;
    this.#expected = expected;
  }

  async sums(name: string, round: number): Promise<void> {
    const created = `${name}.${round}`;
    await Promise.all([this.#sum(name, created), this.#client.get(name), this.#sum(created, SHARED)]);
    this.#expect(created, 2);
    this.#expect(SHARED, 1);
  }

  async updates(name: string): Promise<void> {
    const client = this.#client;
    const [first, second, third, item] = await Promise.all([
      client.update(SHARED, increment),
      client.incr(SHARED),
      client.update(SHARED, increment),
      client.getItem(SHARED),
      client.update(name, increment),
    ]);
    this.#expect(SHARED, 3);
    const isOrdered = Number(first) < second && second < Number(third) && Number(third) <= Number(item?.value);
    if (!isOrdered) throw new Error(`calls took effect out of order: ${[first, second, third, item?.value]}`);
  }

  #sum(...keys: string[]): Promise<void> {
    return this.#client.transact(async (transaction) => {
      for (const key of keys) transaction.sum(key, 1);
    });
  }

  #expect(key: string, amount: number): void {
    this.#expected.set(key, `${Number(this.#expected.get(key) ?? 0) + amount}`);
  }
}
