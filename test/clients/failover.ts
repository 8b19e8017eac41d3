import { expect } from 'vitest';
import type { Cluster } from '../support/cluster.ts';

/**
 * A client configured with all three nodes, which writes distinct keys while the leader is killed. `set` contains
 * whatever the application has to do, and returns true if the client reported the write as stored.
 */
interface Writer {
  set(key: string, value: string): Promise<boolean>;
  get(key: string): Promise<string | null>;
}

const WORKERS = 4;
const WRITES_BEFORE = 100;
const WRITES_AFTER = 200;
/** The delay before retrying a failed write. Retries are safe, because they set the same key to the same value. */
const AGAIN_AFTER_MS = 20;

/**
 * Kills the leader while the client writes, and checks on the other nodes that no acknowledged write is lost. Returns
 * the killed node. cluster/failover.gate.test.ts covers how soon a new leader takes over.
 */
export async function writeThroughAKill(cluster: Cluster, writer: Writer, prefix: string): Promise<number> {
  const leader = await cluster.leader();
  const stored: string[] = [];
  let next = 0;
  let enough = Number.POSITIVE_INFINITY;
  let atHalf = () => {};
  const half = new Promise<void>((resolve) => {
    atHalf = resolve;
  });
  const work = async () => {
    while (stored.length < enough) {
      const key = `${prefix}.${next++}`;
      while (!(await writer.set(key, `value of ${key}`))) {
        await new Promise((resolve) => setTimeout(resolve, AGAIN_AFTER_MS));
      }
      stored.push(key);
      if (stored.length === WRITES_BEFORE) atHalf();
    }
  };
  const workers = Array.from({ length: WORKERS }, work);
  await half;
  await cluster.kill(leader);
  enough = stored.length + WRITES_AFTER;
  await Promise.all(workers);

  const [survivor = 0] = cluster.running();
  const reader = await cluster.connect(survivor);
  for (const key of stored) expect(await reader.get(key)).toBe(`value of ${key}`);
  const sample = stored.filter((_, i) => i % 10 === 0);
  for (const key of sample) expect(await writer.get(key)).toBe(`value of ${key}`);
  return leader;
}
