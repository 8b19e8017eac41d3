import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { findUnshareOptions, scenarioRunner } from '../support/namespaces.ts';

/** Nodes on network addresses, in a network namespace of their own (exposed-ports-world.ts). */

const UNSHARE = findUnshareOptions(['ip', 'link', 'set', 'lo', 'up']);
const SCENARIO_MS_MAX = 600_000;
const run = scenarioRunner(UNSHARE, join(import.meta.dirname, 'exposed-ports-world.ts'), SCENARIO_MS_MAX);

const NETWORK = '192.0.2.1';
const ALL = ['clientPort', 'peerPort', 'adminPort', 'httpPort'];
const PASSWORDS = { authFile: 'users.txt' };
const tls = (modes = {}) => ({
  tls: { ca: 'certs/ca.crt', cert: 'certs/node-1.crt', key: 'certs/node-1.key', ...modes },
});
const onLoopback = (node: object) => ({ node: { host: '127.0.0.1', ...node } });

/** A node on `NETWORK` with these changes, and the ports for which it refuses to start. */
const CONFIGURATIONS: [name: string, changes: object, refused: string[]][] = [
  ['no protection', {}, ALL],
  ['all IPv4 addresses', onLoopback({ listenHost: '0.0.0.0' }), ALL],
  ['a name of a network address', { node: { host: 'db-1' } }, ALL],
  ['a localhost that is a network address', { node: { host: 'localhost' } }, ALL],
  ['passwords', { settings: PASSWORDS }, ['peerPort']],
  ['TLS without client certificates', { settings: tls({ clients: 'encrypted' }) }, ['clientPort', 'httpPort']],
  ['TLS without operator certificates', { settings: tls({ admin: 'encrypted' }) }, ['adminPort']],
  ['passwords, and TLS except for peers', { settings: { ...PASSWORDS, ...tls({ peers: 'plain' }) } }, ['peerPort']],
  ['only the HTTP port on the network', onLoopback({ httpListenHost: NETWORK }), ['httpPort']],
  ['only the admin port on the network', onLoopback({ adminListenHost: NETWORK }), ['adminPort']],
  ['a variable that withdraws the trust', { settings: { trustedNetwork: true }, trusts: 'false' }, ALL],
  ['no protection, under spawn', { launcher: 'spawn' }, ALL],
  ['a name of a network address, under spawn', { launcher: 'spawn', node: { host: 'db-1' } }, ALL],
  ['no protection, in startNode', { launcher: 'startNode' }, ALL],

  ['mutual TLS', { settings: tls() }, []],
  ['passwords, and TLS for peers', { settings: { ...PASSWORDS, ...tls({ clients: 'plain', admin: 'plain' }) } }, []],
  ['passwords, and the peer port on loopback', { settings: PASSWORDS, node: { peerListenHost: '127.0.0.1' } }, []],
  ['trustedNetwork', { settings: { trustedNetwork: true } }, []],
  ['trustedNetwork, in startNode', { settings: { trustedNetwork: true }, launcher: 'startNode' }, []],
  ['RAFTKV_TRUSTED_NETWORK', { trusts: 'true' }, []],
  ['RAFTKV_TRUSTED_NETWORK, under spawn', { trusts: 'true', launcher: 'spawn' }, []],
  ['loopback', onLoopback({}), []],
  ['a name of a loopback address', { node: { host: 'laptop' } }, []],
  ['only the probe port on the network', onLoopback({ probePort: 14_211, probeListenHost: NETWORK }), []],
];

describe.skipIf(UNSHARE === undefined)('ports on a network (needs network namespaces and ip)', () => {
  describe('a node with', () => {
    let outcomes: Record<string, { text: string }>;
    beforeAll(async () => {
      outcomes = await run('start', JSON.stringify(CONFIGURATIONS));
    }, SCENARIO_MS_MAX);

    it.each(CONFIGURATIONS.filter(([, , refused]) => refused.length > 0))('%s refuses to start', (name, _, refused) => {
      expect(outcomes[name]).toMatchObject({ exit: 1, hasData: false });
      const text = outcomes[name]?.text ?? '';
      expect(text.match(/\w+Port(?= (192\.0\.2\.1|0\.0\.0\.0):\d+)/g)).toEqual(refused);
      expect(text).toMatch(/(TLS|mutual).*RAFTKV_TRUSTED_NETWORK=true/s);
      expect(text).toContain('CONFIG_INVALID');
    });

    it.each(CONFIGURATIONS.filter(([, , refused]) => refused.length === 0))('%s serves', (name) => {
      expect(outcomes[name]).toMatchObject({ exit: null, hasData: true });
    });
  });

  it('stay on loopback if localhost also has a link-local address, as on some Macs', async () => {
    const hostsFile = '127.0.0.1 localhost\n::1 localhost\nfe80::1%lo0 localhost\n';
    expect(await run('localhost', hostsFile)).toEqual({ exit: null, addresses: ['127.0.0.1', '[::1]'] });
  });

  it('stay on the address that was checked if the name moves during the start', async () => {
    expect(await run('move', '')).toEqual({ exit: null, hasMoved: true, addresses: ['127.0.1.1'] });
  });

  it('log the cause and the step if they are on IPv4 and their names have only IPv6 addresses', async () => {
    const [first, second] = await run('ipv6', '0.0.0.0');
    expect(first).toMatch(/node 2 .*0\.0\.0\.0.* db-2 has only IPv6 addresses/);
    expect(second).toMatch(/node 1 .*0\.0\.0\.0.* db-1 has only IPv6 addresses/);
    expect(first).toMatch(/listenHost.* to ::/);
  });

  it('form a cluster on :: if their names have only IPv6 addresses', async () => {
    expect(await run('ipv6', '::')).toEqual([
      expect.stringContaining('"serving"'),
      expect.stringContaining('"serving"'),
    ]);
  });
});
