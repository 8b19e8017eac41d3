import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { probe } from '../support/probe.ts';
import { findMismatches } from '../support/stored-data.ts';

/**
 * One client writes large values back to back while another uses a small item. The benchmark `large-values` reports
 * the latency of the small requests, and whether leadership moved.
 */
const KIB = 1024;
const MIB = 1024 * KIB;
const ITEM_BYTES_MAX = 8 * MIB;
/** The item limit includes the key and some overhead. */
const SIZES = [64 * KIB, MIB, ITEM_BYTES_MAX - 100];
/** Per value size; spans more than one log segment. */
const TOTAL_BYTES = 48 * MIB;
const KEYS = 2;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ quickElections: true, settings: { limits: { itemBytesMax: ITEM_BYTES_MAX } } });
});
afterAll(() => cluster?.stop());

it.each(SIZES)('replicates a stream of %i-byte values, and serves small requests meanwhile', async (bytes) => {
  const writer = await cluster.connect(await cluster.leader());
  const [follower = 0] = await cluster.followers();
  const stored = new Map<string, string>();
  await probe({ ports: [cluster.node(follower).clientPort], pauseMs: 5 }, async () => {
    for (let i = 0; i * bytes < TOTAL_BYTES; i++) {
      const [key, value] = [`large${i % KEYS}`, `${i}`.padEnd(bytes, 'v')];
      expect(await writer.set(key, value)).toBe('STORED');
      stored.set(key, value);
    }
  });
  expect(await findMismatches(cluster, follower, stored)).toEqual([]);
});
