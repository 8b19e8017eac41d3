import { randomUUID } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { lock } from '../../src/coordination/main.ts';
import { startCluster, untilHighestLevel } from '../support/cluster.ts';

it("undo neither revives nor removes the client library's locks, but restores other UUIDs", async () => {
  const cluster = await startCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster);
  const client = connect({ nodes: cluster.addresses, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  const ttl = { ttlSeconds: 600 };
  await client.add('session', randomUUID(), ttl);
  await lock(client, 'lost', ttl);
  await (await cluster.connect(1)).request('flush_all\r\n');
  await lock(client, 'held', ttl);

  const lines = (await cluster.command('changes', '--json')).stdout.trim().split('\n');
  const fromFlush = lines.slice(lines.findIndex((line) => line.includes('flush_all')));
  const selection = fromFlush.flatMap((line) => ['--change', JSON.parse(line).change]);
  expect(await cluster.command('undo', ...selection, '--apply')).toMatchObject({ code: 0 });
  expect([...(await client.getMany(['session', 'lost', 'held'])).keys()]).toEqual(['session', 'held']);
});
