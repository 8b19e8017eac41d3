import { expect, it } from 'vitest';
import { requireProtectedPorts } from '../../src/config/exposure.ts';
import { validateConfigObject } from '../../src/config/load.ts';

it('tells an embedded node, which reads no variables, to trust the network in its configuration', async () => {
  const node = { id: 1, host: '192.0.2.1', clientPort: 1, peerPort: 2, adminPort: 3 };
  const { config } = validateConfigObject({ cluster: 'shop', nodes: [node] });
  await expect(requireProtectedPorts(config, node, async ({ host }) => [host])).rejects.toMatchObject({
    remedy: expect.stringContaining('with startNode, "trustedNetwork": true in its configuration'),
  });
});

function refusalOf(ids: number[], settings: object) {
  const ports = { clientPort: 1, peerPort: 2, adminPort: 3 };
  const nodes = ids.map((id) => ({ id, host: `db-${id}`, listenHost: '0.0.0.0', ...ports }));
  const { config } = validateConfigObject({ cluster: 'shop', nodes, ...settings });
  return Promise.all(config.nodes.map((node) => requireProtectedPorts(config, node, async ({ host }) => [host])));
}

it.each([
  ['with passwords', { authFile: 'users.txt' }, /^Set "peerListenHost": "127.0.0.1".*TLS.*TRUSTED_NETWORK/],
  ['without passwords', {}, /^Set "peerListenHost": "127.0.0.1".*other ports.*TLS.*authFile.*TRUSTED_NETWORK/],
])('first tells a single node %s to keep its peer port on loopback', async (_, settings, remedy) => {
  await expect(refusalOf([1], settings)).rejects.toMatchObject({ remedy: expect.stringMatching(remedy) });
});

it('first tells a node with peers to use TLS', async () => {
  await expect(refusalOf([1, 2, 3], { authFile: 'users.txt' })).rejects.toMatchObject({
    remedy: expect.stringMatching(/^To protect the node, add the TLS setting.*passwords do not protect the peer port/),
  });
});
