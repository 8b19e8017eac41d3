import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { connectText } from '../support/text-client.ts';

/**
 * Measures how long a small write waits while another client streams large writes. The wait is counted in writes of the
 * stream, so that it does not depend on the machine's speed.
 */
const VALUE_BYTES = 64 * 1024;
const STREAMED = 350;
/** A node accepts 512 KiB of large writes at a time. A small write may need a few network hops in the meantime. */
const PASSED_MAX = (3 * 1024 * 1024) / VALUE_BYTES;
const STORED = 'STORED\r\n';

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
});
afterAll(() => cluster?.stop());

it.each(['the leader', 'a follower'])(
  'a stream of large writes through %s delays the small writes of other clients only briefly',
  async (who) => {
    const id = who === 'the leader' ? await cluster.leader() : ((await cluster.followers())[0] ?? 0);
    const stream = await connectText(cluster.node(id).clientPort);
    const value = 'v'.repeat(VALUE_BYTES);
    for (let i = 0; i < STREAMED; i++) stream.send(`set stream${i % 20} 0 0 ${VALUE_BYTES}\r\n${value}\r\n`);
    const begun = await stream.bytes(1);
    const stored = () => (begun.length + stream.received.length) / STORED.length;
    const others = await Promise.all(cluster.nodes.map(({ id }) => cluster.connect(id)));
    const passed: number[] = [];
    for (const other of [...others, ...others]) {
      const before = stored();
      expect(await other.set('short', 'x')).toBe('STORED');
      passed.push(stored() - before);
    }
    expect(stored()).toBeLessThan(STREAMED);
    expect(Math.max(...passed)).toBeLessThanOrEqual(PASSED_MAX);
    expect(begun + (await stream.bytes(STREAMED * STORED.length - begun.length))).toBe(STORED.repeat(STREAMED));
    for (const client of [stream, ...others]) client.destroy();
  },
);
