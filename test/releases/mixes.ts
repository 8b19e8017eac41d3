import type { RaftkvClient } from '../../src/client/api.ts';

/** Groups of unawaited calls, which a client sends differently depending on its release and on the cluster level. */

const increment = (text: string | null) => `${Number(text) + 1}`;

/**
 * Lets all clients write the same counters at once, and adds the amounts to `totals`. They share each round, because a
 * client that wrote without pause could starve the updates of another.
 */
export async function sendMixes(
  clients: readonly RaftkvClient[],
  round: number,
  totals: Map<string, string>,
): Promise<void> {
  const count = (key: string, amount: number) => totals.set(key, `${Number(totals.get(key) ?? 0) + amount}`);
  const sum = async (client: RaftkvClient) => {
    const keys = ['sums', `sums.${round}`];
    await client.transact(async (transaction) => {
      for (const key of keys) transaction.sum(key, 1);
    });
    for (const key of keys) count(key, 1);
  };
  const alternate = async (client: RaftkvClient, key: string) => {
    const update = () => client.update(key, increment);
    const writes = [update(), update(), client.incr(key), update()];
    const [item, ...results] = await Promise.all([client.getItem(key), ...writes]);
    count(key, writes.length);
    const values = [...results, item?.value].map(Number);
    if (!values.every((value, i) => value >= (values[i - 1] ?? 0))) throw new Error(`${key} was, in turn, ${values}`);
  };
  // Whether the counter is padded depends on the cluster level, and what a client predicts depends on its release.
  const shorten = async (client: RaftkvClient, key: string) => {
    const [, , value] = await Promise.all([
      client.incr(key, 1e6),
      client.incr(key, -1e6),
      client.update(key, increment),
    ]);
    count(key, 1);
    if (value !== totals.get(key)) throw new Error(`${key} was ${value} instead of ${totals.get(key)}`);
  };
  await Promise.all(
    clients.flatMap((client, i) => [
      ...[sum(client), client.get('sums'), sum(client)],
      ...[alternate(client, 'updates'), alternate(client, `updates.${i}`)],
      shorten(client, `shortened.${i}`),
    ]),
  );
}
