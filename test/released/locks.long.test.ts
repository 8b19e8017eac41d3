/** Locks of this library and of the last release exclude each other, on nodes of either version. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { renewItem } from '../../src/client/wrappers.ts';
import * as current from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { LAST_RELEASE } from '../support/releases.ts';

const TTL = { ttlSeconds: 60 };
/** A build takes minutes on a busy machine. */
const BUILD_TIMEOUT_MS = 600_000;

const release = LAST_RELEASE.version;

describe.each([release, 'this version'])('with the released client library and nodes of %s', (nodes) => {
  let cluster: Cluster;
  let released: typeof current;
  showLogOfFailure(() => cluster);
  beforeAll(async () => {
    const folder = await builtRelease(release);
    released = await import(pathToFileURL(join(folder, 'dist/library.js')).href);
    const program = () => (nodes === release ? join(folder, 'bin/raftkv.js') : undefined);
    cluster = await startCluster({ nodes: 1, program });
  }, BUILD_TIMEOUT_MS);
  afterAll(() => cluster?.stop());

  function clientOf(library: typeof current) {
    const client = library.connect({ nodes: cluster.addresses });
    onTestFinished(() => client.close());
    return client;
  }

  it('a lock excludes the other version until it is released, also after a renewal', async () => {
    const [oldClient, newClient] = [clientOf(released), clientOf(current)];
    const oldLock = await released.tryLock(oldClient, 'job', TTL);
    expect(await current.tryLock(newClient, 'job', TTL)).toBeNull();
    await oldLock?.release();
    const newLock = await current.tryLock(newClient, 'job', TTL);
    expect(newLock?.token).toBeGreaterThan(oldLock?.token ?? Number.POSITIVE_INFINITY);
    const item = await newClient.getItem('job');
    expect(item && (await renewItem(newClient, 'job', item, 600))).toEqual(expect.any(String));
    expect((await oldClient.getItem('job'))?.ttlSeconds).toBeGreaterThan(TTL.ttlSeconds);
    expect(await released.tryLock(oldClient, 'job', TTL)).toBeNull();
    await newLock?.release();
    expect(await oldClient.get('job')).toBeNull();
  });

  it('waiters of both versions all get the lock, one at a time and with increasing tokens', async () => {
    const tokens: bigint[] = [];
    let holders = 0;
    const takeTurns = async (library: typeof current) => {
      const client = clientOf(library);
      for (let i = 0; i < 5; i++) {
        const held = await library.lock(client, 'contended', TTL);
        expect(++holders).toBe(1);
        tokens.push(held.token);
        await client.set('work', `${held.token}`);
        holders--;
        await held.release();
      }
    };
    await Promise.all([released, current, released, current, released, current].map(takeTurns));
    expect(tokens).toHaveLength(30);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => Number(a - b)));
  });

  it('a holder learns of a loss before it renews, without a connection per lock', async () => {
    const client = clientOf(current);
    const admin = await cluster.connect(1);
    const connections = async () =>
      Number(/curr_connections (\d+)/.exec(await admin.request('stats\r\n', 'block'))?.[1]);
    const before = await connections();
    const keys = Array.from({ length: 50 }, (_, i) => `held:${i}`);
    const locks = await Promise.all(keys.map((key) => current.lock(client, key, { ttlSeconds: 10_000 })));
    for (const i of [0, 1, 2]) {
      await client.delete(`held:${i}`);
      await until('the loss', async () => locks[i]?.signal.reason);
    }
    expect(locks.filter(({ signal }) => signal.aborted)).toHaveLength(3);
    expect((await connections()) - before).toBeLessThanOrEqual(4);
  });

  it('a hold is re-created and released', async () => {
    const client = clientOf(current);
    const held = await current.hold(client, 'service', 'here', TTL);
    await client.delete('service');
    await until('the item', async () => (await client.get('service')) ?? undefined);
    await held.release();
    expect(await client.get('service')).toBeNull();
  });
});
