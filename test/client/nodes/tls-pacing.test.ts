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
