import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { lock } from '../../src/coordination/main.ts';
import { startCluster, untilHighestLevel } from '../support/cluster.ts';

it('changes lists, and undo reverts, sums and guarded updates, but not the lock that a transaction checked', async () => {
  const cluster = await startCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster);
  const client = connect({ nodes: cluster.addresses, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  await Promise.all([client.set('stock', '50'), client.set('note', 'a')]);
  const held = await lock(client, 'job', { ttlSeconds: 600 });
  await held.transact(async (transaction) => {
    transaction.sum('sold', 2);
    transaction.sum('stock', -2);
  });
  const exclaim = () => client.update('note', (text) => `${text}!`);
  await Promise.all([exclaim(), exclaim(), client.set('note', 'b'), exclaim()]);
  await held.release();
  await lock(client, 'job', { ttlSeconds: 600 });
  const holder = await client.get('job');

  const lines = (await cluster.command('changes', '--json')).stdout.trim().split('\n');
  const [, , ...changes] = lines.map((line) => JSON.parse(line)).filter(({ key }) => key !== 'job');
  // The first update runs alone, as a `cas`. The others are guarded.
  expect(changes.map(({ operation, key }) => `${operation} ${key}`)).toEqual([
    ...['incr sold', 'decr stock'],
    ...['cas note', 'set note', 'set note', 'set note'],
  ]);
  const selection = [changes[0], changes.at(-1)].flatMap(({ change }) => ['--change', change]);
  expect(await cluster.command('undo', ...selection, '--apply')).toMatchObject({ code: 0 });
  const values = await Promise.all(['sold', 'stock', 'note', 'job'].map((key) => client.get(key)));
  expect(values).toEqual([null, '50', 'b', holder]);
});
