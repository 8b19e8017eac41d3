import { type Cluster, until } from './cluster.ts';

/** The settings that `storeSnapshot` needs. */
export const FREQUENT_SNAPSHOTS = { snapshotLogBytes: 2 ** 20 };

/** Grows the log until node `id` has stored a snapshot of everything written so far. It leaves no item behind. */
export async function storeSnapshot(cluster: Cluster, id: number): Promise<void> {
  const client = await cluster.connect(id);
  await client.set('filler', '');
  const index = (await cluster.status(id))?.appliedIndex ?? 0;
  const grow = async () => {
    await client.set('filler', 'x'.repeat(300_000));
    await client.request('delete filler\r\n');
    return ((await cluster.status(id))?.snapshotIndex ?? 0) >= index || undefined;
  };
  await until(`node ${id} to store a snapshot`, grow);
  client.destroy();
}
