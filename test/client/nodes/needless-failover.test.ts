import { expect, it } from 'vitest';
import { createConnectedNetwork } from './fake-network.ts';

/** A write that no node answers within the node timeout of 3 seconds, as on a full link. */
async function startSlowWrite() {
  const { nodes, sender, events, run } = await createConnectedNetwork();
  for (const node of nodes) node.slowRequests = /touch/;
  sender.send(['t'], Buffer.from(`touch ${'x'.repeat(100_000)}`), 'once').catch(() => {});
  await run(4_000);
  const countFailovers = () => events.filter((event) => event.startsWith('failover')).length;
  expect(countFailovers()).toBe(1);
  return { first: nodes[0], run, countFailovers };
}

it('leaves the next node after the node timeout if the first never responds', async () => {
  const { run, countFailovers } = await startSlowWrite();
  await run(3_000);
  expect(countFailovers()).toBe(2);
});

it('waits longer for the next node if the first was only slow, but not forever', async () => {
  const { first, run, countFailovers } = await startSlowWrite();
  first.replyTo = () => 'SERVER_ERROR session moved: nothing was changed';
  await run(4_000);
  expect(countFailovers()).toBe(1);
  await run(2_000);
  expect(countFailovers()).toBe(2);
});
