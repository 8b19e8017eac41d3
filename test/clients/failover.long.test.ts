import { Memcache } from 'memcache';
import { MemcacheClient } from 'memcache-client';
import Memcached from 'memcached';
import { Client as Memjs } from 'memjs';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { createClient } from '../../src/client/client.ts';
import { Opcode } from '../../src/memcached/binary-packets.ts';
import { arithmetic, numbers, responsesOf } from '../support/binary-packets.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { connectText } from '../support/text-client.ts';
import { adaptMemcacheClient, adaptMemcached } from './adapters.ts';
import { writeThroughAKill } from './failover.ts';

/** Tests npm clients, each configured with all three nodes, while the leader is killed under load. */

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
});
afterEach(() => cluster.heal());
afterAll(() => cluster?.stop());

describe("raftkv's own client: promises, one node at a time", () => {
  it('continues without an error when the leader is killed, and counts exactly', async () => {
    const leader = cluster.node(await cluster.leader());
    const others = cluster.nodes.filter(({ id }) => id !== leader.id);
    const nodes = [leader, ...others].map(({ host, clientPort }) => `${host}:${clientPort}`);
    const client = createClient({ nodes }, systemClock, () => 0);
    let counted = 0n;
    const set = async (key: string, value: string) => {
      await client.set(key, value);
      expect(await client.incr('raftkv.count')).toBeGreaterThan(0n);
      counted++;
      return true;
    };
    await writeThroughAKill(cluster, { set, get: client.get }, 'raftkv');
    expect(await client.get('raftkv.count')).toBe(`${counted}`);
    client.close();
  });
});

describe('memcache (jaredwray): promises, a hash ring over the nodes', () => {
  it('fails over when the leader is killed, once the application removes the node', async () => {
    const nodes = [...cluster.addresses];
    const client = new Memcache({ nodes, timeout: 12_000 });
    await client.connect();
    // If it stayed in the ring, a dead node would turn every get of its keys into a miss and every set into a failure.
    client.on('close', (node: string) => void client.removeNode(node));
    const set = (key: string, value: string) => client.set(key, value).catch(() => false);
    const get = async (key: string) => (await client.get(key)) ?? null;
    const leader = await writeThroughAKill(cluster, { set, get }, 'memcache');
    expect(client.nodeIds).toHaveLength(2);
    await cluster.start(leader);
    await cluster.serving(leader);
    const [gone = ''] = nodes.filter((node) => !client.nodeIds.includes(node));
    await client.addNode(gone);
    for (let i = 0; i < 20; i++) expect(await client.set(`memcache.back${i}`, 'x')).toBe(true);
    await client.disconnect();
  });
});

describe('memcache-client (electrode): promises, a random node for each request', () => {
  it('fails over when the leader is killed, and uses the node again later', async () => {
    const servers = cluster.nodes.map(({ host, clientPort }) => ({
      server: `${host}:${clientPort}`,
      maxConnections: 2,
    }));
    const client = new MemcacheClient({
      server: { servers, config: { failedServerOutTime: 500, retryFailedServerInterval: 100 } },
      connectTimeout: 10_000,
      cmdTimeout: 12_000,
    });
    const plain = adaptMemcacheClient(client);
    // Requests in flight to the killed node reject, and the application retries them.
    const set = (key: string, value: string) => plain.set(key, value).catch(() => false);
    const get = async (key: string) => (await plain.get(key)) as string | null;
    const leader = await writeThroughAKill(cluster, { set, get }, 'memcache-client');
    await cluster.start(leader);
    await cluster.serving(leader);
    const restarted = await cluster.connect(leader);
    const connections = async () =>
      Number(/STAT total_connections (\d+)/.exec(await restarted.request('stats\r\n', 'block'))?.[1]);
    await until('the client to use the node again', async () => {
      for (let i = 0; i < 10; i++) expect(await set(`memcache-client.back${i}`, 'x')).toBe(true);
      return (await connections()) > 1 || undefined;
    });
    client.shutdown();
  });
});

/** When a connection breaks, the callbacks of its in-flight requests are never called. */
const CALLBACK_MS_MAX = 1_000;

function falseIfLate(answer: Promise<boolean>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(false), CALLBACK_MS_MAX);
    const finish = (stored: boolean) => {
      clearTimeout(timer);
      resolve(stored);
    };
    answer.then(finish, () => finish(false));
  });
}

describe('memcached (3rd-Eden): callbacks, a hash ring over the nodes, connection pools', () => {
  it('fails over when the leader is killed', async () => {
    const servers = [...cluster.addresses];
    // Remove a node from the ring at its first error. Otherwise its requests would fail for `retry` ms, 30 s by
    // default.
    const client = new Memcached(servers, { retries: 0, timeout: 10_000, failures: 0, remove: true, idle: 12_000 });
    const removed: string[] = [];
    client.on('remove', ({ server }) => removed.push(server));
    const plain = adaptMemcached(client);
    const set = (key: string, value: string) => falseIfLate(plain.set(key, value));
    const get = async (key: string) => (await plain.get(key)) as string | null;
    await writeThroughAKill(cluster, { set, get }, 'memcached');
    expect(new Set(removed).size).toBe(1);
    client.end();
  });
});

describe('memjs: the binary protocol, a node for each key, the next one if that fails', () => {
  it('fails over when the leader is killed', async () => {
    const options = { failover: true, failoverTime: 1, retries: 1, timeout: 12, logger: { log() {} } };
    const client = Memjs.create(cluster.addresses.join(), options);
    const set = (key: string, value: string) => falseIfLate(client.set(key, value));
    const get = async (key: string) => (await client.get(key)).value?.toString() ?? null;
    await writeThroughAKill(cluster, { set, get }, 'memjs');
    client.close();
  });
});

describe('a pipeline of the binary protocol', () => {
  it('counts each request once and in order when the leader is killed', async () => {
    const [follower = 0] = await cluster.followers();
    const client = await connectText(cluster.node(follower).clientPort);
    const counts = 20_000;
    const half = arithmetic(Opcode.increment, 'pipeline', 1n, 1n, 0).repeat(counts / 2);
    client.send(half);
    const first = await client.bytes(1);
    const killed = cluster.kill(await cluster.leader());
    client.end(half);
    const responses = responsesOf(first + (await client.rest()));
    await killed;
    const wrong = responses.findIndex(({ value }, i) => value !== numbers(BigInt(i + 1)));
    expect([responses.length, wrong]).toEqual([counts, -1]);
    client.destroy();
  });
});
