import { expect, it } from 'vitest';
import { createConnectedNetwork } from './fake-network.ts';

/** The simulator's scenes cover the other rules. Its values are too small for this one. */
it('keeps most of a burst of large writes in the client until the node answers', async () => {
  const { nodes, sender, run, timeOf } = await createConnectedNetwork({ roundTripMs: 20 });
  const request = Buffer.from(`touch ${'x'.repeat(1024 * 1024)}`);
  const before = nodes[0].requests.length;
  const burst = Promise.all(Array.from({ length: 20 }, (_, i) => sender.send([`${i}`], request, 'once')));
  await run(10);
  expect(nodes[0].requests.length - before).toBeLessThan(6);
  expect(await timeOf(burst)).toBeLessThan(50);
});
