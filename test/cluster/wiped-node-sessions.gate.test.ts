import { rmSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster, untilAllVote } from '../support/cluster.ts';

it('a wiped node that has not caught up does not report a live session as ended', async () => {
  const cluster = await startCluster({ inProcess: true });
  onTestFinished(() => cluster.stop());
  await untilAllVote(cluster);
  const [, session] = (await (await cluster.connect(1)).request('session\r\n')).split(' ');
  for (const { id } of cluster.nodes) await cluster.kill(id, 'SIGTERM');
  rmSync(cluster.directory(3), { recursive: true });

  // Alone, the node cannot learn the cluster id, which the session's name contains.
  await cluster.start(3);
  const client = await cluster.connect(3);
  const resume = `session ${session} 1\r\n`;
  const early = client.request(resume);
  await Promise.all([1, 2].map((id) => cluster.start(id)));
  expect(await early).toBe('SERVER_ERROR no quorum');

  await cluster.serving(3);
  expect(await client.request(resume)).toBe(`OK ${session} 0`);
});
