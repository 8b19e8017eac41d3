import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { createClient } from '../../src/client/client.ts';
import type { Copy, RaftkvClient } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';

/** Clients mirror the store from three nodes while another client changes it and nodes are killed. */

const SECONDS = Number(process.env['RAFTKV_SECONDS'] ?? 20);
const WRITES_PER_SECOND = 500;
const WRITE_INTERVAL_MS = 20;
/** The fraction of these intervals that end with a `flush_all`. */
const FLUSHED_SHARE = 0.005;
const KILL_INTERVAL_MS = 3_000;
const KEYS = Array.from({ length: 100 }, (_, i) => `copy:${i}`);
/** The key that holds the number of the latest change. */
const LAST = 'copy:last';

const random = new Random(SEED);

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

/** One transaction, which also writes `LAST`; or a `flush_all`. */
interface Change {
  readonly key: string;
  /** Null to remove the item. */
  readonly value: string | null;
  readonly expires: boolean;
}
const FLUSH: Change = { key: '', value: null, expires: false };

/** Models the state of the store after each change, for one subscriber that advances through them. */
function createModel(changes: readonly Change[]) {
  let at = 0;
  const items = new Map<string, Change>();
  const next = () => {
    const change = changes[at++] ?? FLUSH;
    if (change === FLUSH) items.clear();
    else if (change.value === null) items.delete(change.key);
    else items.set(change.key, change);
  };
  return {
    /** Returns how `copy` differs from the store as of the last change it has seen. */
    differences(copy: Copy): string[] {
      const last = copy.items.get(LAST)?.value.toString();
      // Only a flush removes this key.
      if (last === undefined) return [...copy.items.keys()];
      while (at < Number(last)) next();
      const wrong = KEYS.filter((key) => {
        const [expected, seen] = [items.get(key), copy.items.get(key)?.value.toString()];
        return seen !== expected?.value && !(seen === undefined && expected?.expires);
      });
      return at === Number(last) ? wrong : [`${last} came after ${at}`];
    },
  };
}

/** Flushes the store through any available node. */
async function flush(): Promise<void> {
  await until('a flush', async () => {
    const [id] = cluster.running();
    if (id === undefined) return undefined;
    const client = await cluster.connect(id).catch(() => null);
    const reply = await client?.request('flush_all\r\n').catch(() => '');
    client?.destroy();
    return reply === 'OK' || undefined;
  });
}

it(`gives three followers the store as it was at some moment, always (RAFTKV_SEED=${SEED})`, async () => {
  const { addresses: nodes } = cluster;
  // Each client starts with a different node.
  const clients = nodes.map((_, i) =>
    createClient({ nodes: [...nodes.slice(i), ...nodes.slice(0, i)], timeoutMs: 60_000 }, systemClock, () => 0),
  );
  const [writer] = clients as [RaftkvClient];
  const changes: Change[] = [];
  const copies = await Promise.all(clients.map((client) => client.follow('copy:')));
  let looks = 0;
  const looking = copies.map(async (copy) => {
    const model = createModel(changes);
    for await (const _ of copy) {
      expect(model.differences(copy)).toEqual([]);
      looks++;
    }
  });

  const write = (number: number): Promise<void> => {
    const change: Change = {
      key: random.pick(KEYS),
      value: random.chance(0.3) ? null : `${number}`,
      expires: random.chance(0.2),
    };
    changes.push(change);
    return writer.transact(async (transaction) => {
      if (change.value === null) transaction.delete(change.key);
      else transaction.set(change.key, change.value, change.expires ? { ttlSeconds: 1 } : {});
      transaction.set(LAST, `${number}`);
    });
  };
  const startMs = performance.now();
  const endMs = startMs + SECONDS * 1000;
  const writing = (async () => {
    const open: Promise<void>[] = [];
    while (performance.now() < endMs) {
      const due = ((performance.now() - startMs) / 1000) * WRITES_PER_SECOND;
      while (changes.length < due) open.push(write(changes.length + 1));
      if (random.chance(FLUSHED_SHARE)) {
        await Promise.all(open.splice(0));
        changes.push(FLUSH);
        await flush();
      }
      await pause(WRITE_INTERVAL_MS);
    }
    await Promise.all(open);
  })();
  const killing = (async () => {
    while (performance.now() < endMs) {
      await pause(KILL_INTERVAL_MS);
      const id = 1 + random.below(nodes.length);
      await cluster.kill(id);
      await cluster.start(id);
      await cluster.serving(id);
    }
  })();
  await Promise.race([Promise.all([writing, killing]), ...looking]);

  await write(changes.length + 1);
  for (const copy of copies) {
    await copy.current();
    expect(copy.items.get(LAST)?.value.toString()).toBe(`${changes.length}`);
  }
  await until('what has expired to go', async () => {
    const stored = await writer.getMany(KEYS);
    return copies.every((copy) => KEYS.every((key) => copy.items.has(key) === stored.has(key))) || undefined;
  });
  console.log(`${changes.length} changes, ${looks} looks (RAFTKV_SEED=${SEED})`);
  for (const client of clients) client.close();
  await Promise.all(looking);
  expect(looks).toBeGreaterThan(SECONDS);
});
