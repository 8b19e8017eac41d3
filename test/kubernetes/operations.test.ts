import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { ROOT } from '../hosts/runner.ts';
import { runAsStory } from '../hosts/story.ts';
import { type Application, startApplication } from './application.ts';
import { MANIFEST, useNamespace } from './namespace.ts';

describe('without disturbing the application, an operator', () => {
  const cluster = useNamespace('operations');
  let application: Application;
  runAsStory();

  async function describeNodes(ids: readonly number[]): Promise<void> {
    const [first] = (await cluster.config()).nodes;
    await cluster.configure({ nodes: ids.map((id) => ({ ...first, id, host: `raftkv-${id}.raftkv-nodes` })) });
    await cluster.edit(MANIFEST, /replicas: \d/, `replicas: ${ids.length}`);
  }

  /** Makes the changes of the guide's table. */
  async function enableHttp(): Promise<void> {
    const guide =
      readFileSync(join(ROOT, 'docs/guides/deployment.md'), 'utf8').split('### HTTP on Kubernetes')[1] ?? '';
    const [node, origins, container, service, policy] = [...guide.matchAll(/`([^`]+)` \|$/gm)].map((match) => match[1]);
    const nodes = (await cluster.config()).nodes.map((each) => ({ ...each, ...JSON.parse(`{${node}}`) }));
    await cluster.configure({ nodes, ...JSON.parse(`{${origins}}`) });
    await cluster.edit(MANIFEST, /(\n +)- \{ name: client, containerPort.*/, `$&$1${container}`);
    await cluster.edit(MANIFEST, /(\n +)- \{ name: client, port.*/g, `$&$1${service}`);
    await cluster.edit(MANIFEST, /(\n +)- \{ port: client.*/, `$&$1${policy}`);
  }

  it('installs a cluster, whose service serves memcached clients', async () => {
    await enableHttp();
    await cluster.follow('Kubernetes');
    application = await startApplication(cluster);
    const client = String.raw`exec 3<>/dev/tcp/raftkv/11211; printf "set a 0 0 1\r\nb\r\n" >&3; head -1 <&3`;
    expect(await cluster.retry(`kubectl exec application -- bash -ec '${client}'`)).toBe('STORED\r\n');
  });

  it('reads that item over HTTP through the service', async () => {
    const client = 'fetch("http://raftkv:15211/items/a").then((response) => response.text()).then(console.log)';
    expect(await cluster.retry(`kubectl exec application -- node -e '${client}'`)).toBe('b\n');
  });

  it('replaces a lost volume', async () => {
    const volume = () => cluster.run('kubectl get pvc data-raftkv-1 -o jsonpath={.spec.volumeName}');
    const lost = await volume();
    await cluster.follow('Replace a lost volume');
    expect(await volume()).not.toBe(lost);
    await cluster.raftkv('check');
    await application.expectUndisturbed('lost volume');
  });

  it.each([
    { change: 'up', block: 0, ids: [1, 2, 3, 4, 5] },
    { change: 'down', block: 1, ids: [1, 2, 3] },
  ])('scales $change', async ({ change, block, ids }) => {
    await describeNodes(ids);
    await cluster.follow('Change the number of pods', block);
    expect((await cluster.status()).voters).toEqual(ids);
    await cluster.raftkv('status --wait --strict');
    await application.expectUndisturbed(`scaling ${change}`);
  });
});
