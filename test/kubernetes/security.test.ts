import { describe, expect, it } from 'vitest';
import { runAsStory } from '../hosts/story.ts';
import { type Application, startApplication } from './application.ts';
import { blocksOf, useNamespace } from './namespace.ts';

const ARCHIVER = 'deploy/kubernetes/archiver';
/** Succeeds if the service has a certificate with its name, and asks for a password. The node keeps the connection. */
const CHECK_SERVICE = `grep -m1 'CLIENT_ERROR unauthenticated' <(exec 2>&1; echo get marker |
  openssl s_client -quiet -crlf -verify_return_error -verify_hostname raftkv.shop.svc \
    -connect $(kubectl get service raftkv -o jsonpath={.spec.clusterIP}):11211 \
    -CAfile certs/ca.crt -cert certs/client.crt -key certs/client.key)`;

describe('with TLS and passwords, an operator', () => {
  const cluster = useNamespace('shop');
  const clients = useNamespace('storefront');
  const [certificates, passwords, installation, clientSecret, connection] = blocksOf('TLS on Kubernetes');
  let application: Application;
  runAsStory();

  it('secures a running cluster, which keeps its data', async () => {
    await cluster.follow('Kubernetes');
    await cluster.setMarker('before');
    await cluster.run(certificates);
    await cluster.configure({ authFile: '/etc/raftkv-tls/users.txt' });
    await cluster.run(`${passwords}\n${installation}`);
    expect(await cluster.raftkv('cli get marker')).toBe('before');
    await cluster.retry(CHECK_SERVICE);
  });

  it('connects an application in another namespace', async () => {
    await clients.run(`ln -s ../shop/certs .\n${clientSecret}`);
    application = await startApplication(clients, connection);
  });

  it('adds the archiver', async () => {
    await cluster.edit(`${ARCHIVER}/kustomization.yaml`, '- ../base', '- ../tls');
    await cluster.edit(`${ARCHIVER}/kustomization.yaml`, '# patches:\n#', 'patches:\n');
    await cluster.run(`kubectl apply -k ${ARCHIVER}`);
    await cluster.setMarker('archived');
    await cluster.retry(
      'kubectl exec raftkv-archiver-0 -- raftkv export --at latest --offline --prefix marker | grep archived',
    );
  });

  it('renews the certificates without a restart', async () => {
    await cluster.follow('Update the secret');
    for (const id of [1, 2, 3]) await cluster.retry(`kubectl logs raftkv-${id} | grep 'reloaded certificate'`);
    await cluster.run(CHECK_SERVICE);
    await application.expectUndisturbed('renewal').finally(application.stop);
  });

  it('restores a backup from the archive', async () => {
    const [save, restore = 'false'] = blocksOf('Restore on Kubernetes');
    await cluster.run(save);
    await cluster.setMarker('later');
    await cluster.run(`MANIFESTS=${ARCHIVER}\n${restore}`);
    await cluster.run('kubectl rollout status statefulset/raftkv');
    expect(await cluster.raftkv('cli get marker')).toBe('archived');
    await cluster.raftkv('status --wait');
    await cluster.raftkv('check');
    await (await startApplication(clients, connection)).stop();
  });
});
