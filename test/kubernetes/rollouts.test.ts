import { setTimeout } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { startApplication } from './application.ts';
import { type Namespace, TIMING, useNamespace } from './namespace.ts';

/** An election starts within two timeouts. */
const PARTITION_MS = 3 * TIMING.electionTimeoutMs;

/** Cuts off each other leader until the node wins an election. */
async function makeLeader(cluster: Namespace, id: number): Promise<void> {
  for (;;) {
    const { leader } = await cluster.status();
    if (leader === id) return;
    await cluster.whilePartitioned(leader, () => setTimeout(PARTITION_MS));
  }
}

describe.concurrent.each([1, 2, 3])('with DNS records that are 30 seconds old, and node %d as the leader', (leader) => {
  const cluster = useNamespace(`leader-${leader}`);

  it('the manifests install without a warning', { concurrent: false }, async () => {
    await cluster.follow('Kubernetes');
    // Other clusters start on the same cores, so a node can really be slow.
    expect(await cluster.raftkv('status --wait --strict')).not.toMatch(/Warning(?!: node \d is slow:)/);
    expect(await cluster.run('kubectl logs raftkv-1')).not.toContain('memory');
  });

  it.each([1, 2])('rollout %d fails no call and loses no lock', { concurrent: false }, async (number) => {
    await makeLeader(cluster, leader);
    const application = await startApplication(cluster);
    const oldAddresses = await cluster.podFields('.status.podIP');
    await cluster.configure({ slowRequestMs: 1000 + number });
    await cluster.follow('Roll out a change');
    await cluster.status();
    await application.expectUndisturbed(`rollout ${number}`).finally(application.stop);
    for (const address of await cluster.podFields('.status.podIP')) expect(oldAddresses).not.toContain(address);
  });
});
