import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { MOVABLE_CLOCK_FLAGS } from './bounded-work.ts';

const TTL_MS = 3_000;
/** How far the leader's clock may differ from the majority's before it is overruled. */
const CLOCK_TOLERANCE_MS = 1_000;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodeFlags: () => MOVABLE_CLOCK_FLAGS });
});
afterAll(() => cluster?.stop());

it("neither expires items early nor stops expiring them after the leader's clock was a month ahead", async () => {
  const leader = await cluster.leader();
  const client = await cluster.connect(leader);
  const toggleClock = () => process.kill(cluster.pid(leader), 'SIGWINCH');
  const warnings = async () => (await cluster.command('status')).stdout.match(/clock of node \d.*/g) ?? undefined;
  expect(await client.set('before', 'x', { exptime: 3600 })).toBe('STORED');
  toggleClock();
  await until('a warning about the clock', warnings);
  expect(await client.set('during', 'x', { exptime: 3600 })).toBe('STORED');
  toggleClock();
  const sentMs = performance.now();
  expect(await client.set('after', 'x', { exptime: TTL_MS / 1000 })).toBe('STORED');
  await until('the item to expire', async () => (await client.get('after')) === null || undefined);
  expect(performance.now() - sentMs).toBeGreaterThan(TTL_MS - CLOCK_TOLERANCE_MS);
  for (const key of ['before', 'during']) expect(await client.get(key)).toBe('x');
});
