import { expect, it, onTestFinished } from 'vitest';
import { createSender } from '../../../src/client/nodes/failover.ts';
import { Random } from '../../support/random.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

/** TLS clients that all connect at once. With different host names, they share as little as separate processes do. */
function startCrowd(length: number, handshakeMs: number, hostOf: (client: number) => string) {
  const nodes = [0, 1, 2].map(() => Object.assign(new ScriptedNode(), { handshakeMs }));
  const random = new Random(1);
  const { settings, timeOf } = createNetwork(nodes, { tls: {}, timeoutMs: 60_000, random: () => random.between(0, 1) });
  const senders = Array.from({ length }, (_, client) =>
    createSender({ ...settings, nodes: nodes.map((_, port) => ({ host: hostOf(client), port })) }),
  );
  onTestFinished(async () => void (await timeOf(Promise.all(senders.map((sender) => sender.close())))));
  return {
    nodes,
    serveAll: () => timeOf(Promise.all(senders.map((sender) => sender.send(['a'], Buffer.from('get a\r\n'), 'read')))),
    handshakesPerClient: () => nodes.reduce((sum, { dials }) => sum + dials, 0) / length,
  };
}

it('needs one handshake for each client of a process, even if they take longer than the node timeout', async () => {
  const { serveAll, handshakesPerClient } = startCrowd(150, 100, () => 'node');
  expect(await serveAll()).toBeLessThan(7_000);
  expect(handshakesPerClient()).toBe(1);
});

it('serves a crowd of separate processes whose handshakes take longer than the node timeout', async () => {
  const { serveAll, handshakesPerClient } = startCrowd(150, 100, (client) => `node-${client}`);
  expect(await serveAll()).toBeLessThan(15_000);
  expect(handshakesPerClient()).toBeLessThan(3);
});

it('gets all clients of a process past a frozen node well before the node timeout', async () => {
  const { nodes, serveAll } = startCrowd(60, 0, () => 'node');
  Object.assign(nodes[0] ?? {}, { state: 'frozen' });
  expect(await serveAll()).toBeLessThan(1_000);
});

it.each([
  ['a busy startup', 0, 2_000],
  ['slow handshakes', 400, 0],
])(
  'gives up on a frozen node behind one address after the node timeout, despite %s',
  async (_, handshakeMs, busyMs) => {
    const node = Object.assign(new ScriptedNode(), { handshakeMs });
    const { get, touch, incr, step, run, timeOf, sender } = createNetwork([node], { tls: {} });
    const opening = Promise.all([get(), touch()]);
    await step(busyMs);
    await timeOf(opening);
    node.state = 'frozen';
    node.disconnect();
    await run(10);
    const [counting, dials] = [incr(), node.dials];
    await run(3_500);
    expect(node.dials).toBe(dials + 1);
    node.state = 'up';
    await timeOf(counting.then(() => sender.close()));
  },
);

it('leaves a frozen node early, although the application was busy during the handshake', async () => {
  const nodes = [new ScriptedNode(), new ScriptedNode()] as const;
  const { get, step, timeOf, sender } = createNetwork(nodes, { tls: {} });
  const opening = get();
  await step(2_000);
  await timeOf(opening);
  nodes[0].state = 'frozen';
  expect(await timeOf(get())).toBeLessThan(1_000);
  await timeOf(sender.close());
});
