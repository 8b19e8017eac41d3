import { describe, expect, it } from 'vitest';
import { readVersion } from '../../src/base/package.ts';
import { runAsStory } from '../hosts/story.ts';
import { type Application, startApplication } from './application.ts';
import { useNamespace } from './namespace.ts';

describe('an operator of the previous release', () => {
  const cluster = useNamespace('upgrade');
  const versions = async () => (await cluster.status()).nodes.map(({ version }) => version);
  let application: Application;
  runAsStory();

  /** Returns the request that `kubectl drain` repeats for each pod. A real drain would close the only machine. */
  const eviction = (pod: string) =>
    `echo '${JSON.stringify({ apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: pod } })}' |
      kubectl create --raw /api/v1/namespaces/${cluster.name}/pods/${pod}/eviction -f -`;

  it('has a cluster and an application', async () => {
    await cluster.checkOut('previous');
    await cluster.follow('Kubernetes');
    expect(await versions()).not.toContain(readVersion());
    application = await startApplication(cluster);
  });

  it('upgrades without a failed call', async () => {
    await cluster.checkOut('current');
    await cluster.follow('Roll out a change');
    expect(await versions()).toEqual(Array(3).fill(readVersion()));
    await application.expectUndisturbed('upgrade');
  });

  it('evicts all pods as fast as the disruption budget allows, without a failed call', async () => {
    const oldPods = await cluster.podFields('.metadata.uid');
    await cluster.retry(eviction('raftkv-1'));
    await expect(cluster.run(eviction('raftkv-2'))).rejects.toThrow('disruption budget');
    await cluster.retry(eviction('raftkv-2'));
    await cluster.retry(eviction('raftkv-3'));
    await cluster.retry(`test "$(kubectl get pod raftkv-3 -o jsonpath={.metadata.uid})" != ${oldPods[2]}`);
    await cluster.status();
    for (const pod of await cluster.podFields('.metadata.uid')) expect(oldPods).not.toContain(pod);
    await application.expectUndisturbed('evictions');
  });
});
