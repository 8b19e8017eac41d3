import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { lock } from '../../src/coordination/main.ts';
import { awaitWaiters } from '../coordination/support.ts';
import { connectPatiently } from '../support/client-port.ts';
import { type Cluster, createCluster, showLogOfFailure } from '../support/cluster.ts';
import { connect } from '../support/memcached-client.ts';
import { textLogin } from '../support/users.ts';

const IDS = [1, 2, 3];
const WRITERS = 8;

let cluster: Cluster;
showLogOfFailure(() => cluster);
afterEach(() => cluster.stop());

async function loginResults(password: string): Promise<string[]> {
  const results = new Set<string>();
  for (const id of IDS) {
    const connection = await connect(cluster.node(id).clientPort);
    results.add(await connection.request(textLogin('app', password)));
    connection.destroy();
  }
  return [...results];
}

it('rotates a password without a failed call, a repeated write or a lost lock', async () => {
  cluster = await createCluster({ inProcess: true, settings: { authFile: 'users.txt' } });
  const writeUsers = (text: string) => writeFileSync(join(cluster.folder, 'users.txt'), text, { mode: 0o600 });
  writeUsers('app:old\n');
  await Promise.all(IDS.map((id) => cluster.start(id)));
  await Promise.all(IDS.map((id) => cluster.serving(id)));
  let password = 'old';
  const open = () => {
    const client = connectPatiently({ nodes: cluster.addresses, user: 'app', password: () => password });
    onTestFinished(() => client.close());
    return client;
  };
  const [holder, waiter] = [open(), open()];
  const held = await lock(holder, 'job', { ttlSeconds: 60 });
  const waiting = lock(waiter, 'job', { ttlSeconds: 60 });
  await awaitWaiters(holder, 'job');
  const mirror = await waiter.follow('count');
  await holder.set('count', '0');
  let isRotating = true;
  let increments = 0;
  const writers = Array.from({ length: WRITERS }, async () => {
    while (isRotating) {
      await holder.incr('count', 1);
      increments++;
    }
  });

  writeUsers('app:old\napp:new\n');
  await expect.poll(() => loginResults('new')).toEqual(['STORED']);
  password = 'new';
  writeUsers('# app:old\napp:new\n');
  await expect.poll(() => loginResults('old')).toEqual(['CLIENT_ERROR authentication failure']);
  isRotating = false;
  await Promise.all(writers);

  expect(await holder.get('count')).toBe(String(increments));
  await expect.poll(() => mirror.items.get('count')?.value.toString()).toBe(String(increments));
  expect(held.signal.aborted).toBe(false);
  await held.release();
  const next = await waiting;
  expect(next.token).toBeGreaterThan(held.token);
  await next.release();
});
