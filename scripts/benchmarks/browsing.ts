/** What the data page's listings cost on a large store, and what they do to a quiet client of the same node. */
import { equal } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { lockIdOf } from '../../src/base/lock-id.ts';
import type { Cluster } from '../../test/support/cluster.ts';
import { ask } from '../../test/support/http-client.ts';
import { probe } from '../../test/support/probe.ts';
import { fill } from '../../test/support/stored-data.ts';
import { clientPorts, compare, elapsedMs, MIB, report, type Size, withCluster } from './benchmark.ts';

const FOLDERS = 1_000;
const LOCKS = 20;
const VALUE = 'x'.repeat(100);

export async function browsing(size: Size): Promise<void> {
  for (const items of [size(100_000, 1_000), size(1_000_000, 2_000)])
    await withCluster({ httpOrigins: [] }, (cluster) => measure(cluster, items, size(4_000, 50)));
}

async function measure(cluster: Cluster, items: number, durationMs: number): Promise<void> {
  const { httpPort = 0, adminPort } = cluster.node(1);
  await fill(clientPorts(cluster), items, (i) => ({ key: `app${i % FOLDERS}:user:${i}`, value: VALUE }));
  for (let i = 0; i < LOCKS; i++)
    await ask(httpPort, `PUT /items/app${i}:lock?ttl=3600`, { body: lockIdOf(randomUUID()) });
  await cluster.caughtUp();
  const residentMib = async () =>
    Math.round(
      Number(/^\w*resident_memory_bytes\S* (\d+)/m.exec((await ask(adminPort, 'GET /metrics')).body)?.[1]) / MIB,
    );
  console.log(`  ${items} items, ${await residentMib()} MiB resident`);
  const quietClient = { ports: clientPorts(cluster, [1]), clients: 1, pauseMs: 5 };
  const baselineMs = await probe(quietClient, () => sleep(durationMs));
  const listings = [
    ['/items?separator=:&values=false', 'prefixes', FOLDERS],
    ['/items?separator=:&values=false&prefix=app7:', 'prefixes', 1],
    ['/locks', 'locks', LOCKS],
    [`/items?values=false&match=*:user:${items - 1}*`, 'items', 1],
  ] as const;
  for (const [path, field, count] of listings) {
    const list = async () => equal(await countEntries(httpPort, path, field), count);
    const timesMs: number[] = [];
    const quietMs = await probe(quietClient, async () => {
      for (const endMs = performance.now() + durationMs; performance.now() < endMs; )
        timesMs.push(await elapsedMs(list));
    });
    report(`${path}, first ${timesMs[0]} ms`, timesMs);
    compare('  the quiet client meanwhile', quietMs, baselineMs);
  }
  console.log(`  ${await residentMib()} MiB resident afterward`);
}

/** Reads all pages, so a search takes as long as for the last key of the store. */
async function countEntries(httpPort: number, path: string, field: string): Promise<number> {
  const page = JSON.parse((await ask(httpPort, `GET ${path}`)).body);
  return page[field].length + (page.next === null ? 0 : await countEntries(httpPort, page.next, field));
}
