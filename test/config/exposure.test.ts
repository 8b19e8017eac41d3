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
