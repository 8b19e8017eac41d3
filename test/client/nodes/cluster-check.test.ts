import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createClient } from '../../../src/client/client.ts';
import { connectPatiently, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';

async function newNode(clusterId: string) {
  const replica = new FakeReplica();
  replica.clusterId = clusterId;
  const { port, server } = await serveStore({}, replica);
  return { replica, server, address: `127.0.0.1:${port}` };
}

const nodeOf = async (clusterId: string) => (await newNode(clusterId)).address;

/** A node that accepts connections and never responds. */
async function silentNode(): Promise<string> {
  const server = createServer((socket) => onTestFinished(() => void socket.destroy()));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const WAIT_MS = 15_000;
const ONE = '11111111aaaa';
const OTHER = '22222222bbbb';

describe('a client whose nodes belong to different clusters', () => {
  it('changes nothing in any of them, and names both', async () => {
    const [one, other, third] = [await nodeOf(ONE), await nodeOf(OTHER), await nodeOf(ONE)];
    for (const first of [0, 1, 2]) {
      // Time stands still, because the client waits only briefly for the ids of the other nodes.
      const client = createClient({ nodes: [one, other, third] }, createManualClock().clock, () => first / 3);
      onTestFinished(() => client.close());
      const message = expect.stringMatching(/127\.0\.0\.1:\d+ to (11111111|22222222), .* to (?!\1)/);
      const refused = expect.objectContaining({ code: 'CONFIG_INVALID', message });
      const calls = [client.set('lock', 'x'), client.get('lock'), client.incr('n')];
      const reasons = (await Promise.allSettled(calls)).map((result) => 'reason' in result && result.reason);
      expect(reasons).toEqual([refused, refused, refused]);
      await expect(client.get('lock')).rejects.toEqual(refused);
    }
    for (const node of [one, other, third]) {
      const client = connectPatiently({ nodes: [node] });
      onTestFinished(() => client.close());
      expect(await client.getMany(['lock', 'n'])).toEqual(new Map());
    }
  });
});

describe('a mirror whose nodes belong to different clusters', () => {
  it('is rejected at the start, and if already running, stays with its cluster', async () => {
    const [one, other] = [await newNode(ONE), await newNode(OTHER)];
    const nodes = [one.address, other.address];
    const { clock, settle } = createManualClock();
    const client = createClient({ nodes }, clock, () => 0);
    onTestFinished(() => client.close());
    const refused = { code: 'CONFIG_INVALID', message: expect.stringContaining('belong to different clusters') };
    await expect(client.follow('a')).rejects.toMatchObject(refused);
    other.replica.clusterId = ONE;
    const copy = await settle(client.follow('a'), WAIT_MS);
    other.replica.clusterId = OTHER;
    const reported = new Promise((resolve) =>
      client.on('error', (error) => error.code === refused.code && resolve(error.message)),
    );
    one.server.leave(true);
    one.server.leave(false);
    expect(await settle(reported, WAIT_MS)).toContain(`${other.address}: the node has the cluster id 22222222`);
    await settle(client.set('a', 'x'), WAIT_MS);
    await settle(copy.current(), WAIT_MS);
    expect([...copy.items.keys()]).toEqual(['a']);
    expect(other.replica.status().items).toBe(0);
  });
});

describe('a client whose nodes belong to one cluster', () => {
  it('uses them, even before all have joined, and after a restore', async () => {
    const nodes = [await newNode(ONE), await newNode(''), await newNode(ONE)];
    const client = connectPatiently({ nodes: nodes.map(({ address }) => address) });
    onTestFinished(() => client.close());
    await client.set('a', 'x');
    for (const { replica } of nodes) replica.clusterId = OTHER;
    for (const { server } of nodes) server.leave(true);
    for (const { server } of nodes) server.leave(false);
    await client.set('a', 'y');
    expect(await client.get('a')).toBe('y');
  });

  it('waits only briefly for an unresponsive node', async () => {
    const { clock, settle } = createManualClock();
    const client = createClient({ nodes: [await nodeOf(ONE), await silentNode()] }, clock, () => 0);
    onTestFinished(() => client.close());
    expect(await settle(client.add('a', 'x'), 500)).toBe(true);
  });
});
