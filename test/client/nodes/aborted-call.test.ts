import { expect, it } from 'vitest';
import { createNetwork, ScriptedNode } from './fake-network.ts';

/** The only call is aborted while the client waits for its session. */
async function abortDuringOutage() {
  const nodes = [new ScriptedNode(), new ScriptedNode(), new ScriptedNode()];
  for (const node of nodes) Object.assign(node, { state: 'no-leader', roundTripMs: 100 });
  const network = createNetwork(nodes);
  const controller = new AbortController();
  const { signal } = controller;
  network.sender.send(['t'], Buffer.from('touch t 0\r\n'), 'once', {}, { signal }).catch(() => {});
  await network.run(500);
  controller.abort();
  await network.run(3_000);
  return { ...network, nodes };
}

it('has a session ready after an outage, although the call that needed it was aborted', async () => {
  const { nodes, run, timeOf, touch } = await abortDuringOutage();
  for (const node of nodes) node.state = 'up';
  await run(1_000);
  expect(await timeOf(touch())).toBeLessThan(200);
});

it('stops reconnecting if the outage lasts and there are no calls', async () => {
  const { nodes, run } = await abortDuringOutage();
  await run(5_000);
  expect(nodes.map(({ sockets }) => sockets.size)).toEqual([0, 0, 0]);
});
