/** What a request ID costs an HTTP write, and what the records cost a node at the default limit and at ten times it. */
import { equal } from 'node:assert/strict';
import { randomFillSync, randomUUID } from 'node:crypto';
import { connect } from 'node:net';
import { join } from 'node:path';
import { REQUEST_ID_LEVEL } from '../../src/base/versions.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { ID_BYTES } from '../../src/kv/operations/request-id.ts';
import { Driver } from '../../test/kv/harness.ts';
import { builtRelease } from '../../test/support/build-commit.ts';
import { type Cluster, untilHighestLevel } from '../../test/support/cluster.ts';
import { LAST_RELEASE } from '../../test/support/releases.ts';
import { percentile } from '../../test/support/stored-data.ts';
import { MIB, type Size, withCluster } from './benchmark.ts';

const CONNECTIONS = 64;
const BODY = 'x'.repeat(256);
const OPTIONS = { httpOrigins: [] };
const WRITES_PER_BATCH = 64;

export async function requestIds(size: Size): Promise<void> {
  await withCluster(OPTIONS, async (cluster) => {
    await untilHighestLevel(cluster);
    await alternate('with an ID / without', loadOn(cluster, true), loadOn(cluster, false), size);
  });
  // Building a release would take most of a quick run.
  if (size(1, 0) === 1) await compareWithRelease(size);
  for (const records of [size(1_150_000, 1_000), size(11_500_000, 10_000)]) measureTable(records);
}

type Load = (durationMs: number) => Promise<number>;

function loadOn(cluster: Cluster, hasIds: boolean): Load {
  return (durationMs) => writeRate(cluster, hasIds, durationMs);
}

/** Both clusters are new, so that they hold as many records. */
async function compareWithRelease(size: Size): Promise<void> {
  const { version, level } = LAST_RELEASE;
  const program = join(await builtRelease(version), 'bin/raftkv.js');
  await withCluster(OPTIONS, (current) =>
    withCluster({ ...OPTIONS, program: () => program }, async (released) => {
      await Promise.all([untilHighestLevel(current), untilHighestLevel(released, level)]);
      await alternate(`without an ID / ${version}`, loadOn(current, false), loadOn(released, false), size);
      await alternate(`with an ID / ${version}`, loadOn(current, true), loadOn(released, true), size);
    }),
  );
}

/** The order is A B B A, so that a machine whose speed drifts affects both alike. */
async function alternate(label: string, a: Load, b: Load, size: Size): Promise<void> {
  for (const load of [a, b]) await load(size(8_000, 50));
  const durationMs = size(1_000, 50);
  const ratios: number[] = [];
  const rates: number[] = [];
  for (let round = 0; round < size(12, 1); round++) {
    const [a1, b1, b2, a2] = [await a(durationMs), await b(durationMs), await b(durationMs), await a(durationMs)];
    ratios.push((a1 + a2) / (b1 + b2));
    rates.push((a1 + a2) / 2);
  }
  const [low, median, high] = [0.25, 0.5, 0.75].map((share) => percentile(ratios, share).toFixed(2));
  console.log(`  ${label}: ${median} (quartiles ${low} to ${high}), at ${Math.round(percentile(rates, 0.5))} writes/s`);
}

/** Uses raw sockets, because an HTTP client would need more CPU time than the nodes. */
async function writeRate(cluster: Cluster, hasIds: boolean, durationMs: number): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  const write = (index: number) =>
    new Promise((resolve, reject) => {
      const socket = connect({ host: '127.0.0.1', port: cluster.node(1 + (index % 3)).httpPort ?? 0, noDelay: true });
      const send = () => {
        const target = `/items/key${count++ % 10_000}${hasIds ? `?requestId=${randomUUID()}` : ''}`;
        socket.write(`PUT ${target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${BODY.length}\r\n\r\n${BODY}`);
      };
      socket.on('error', reject).on('close', resolve).on('connect', send);
      socket.on('data', (response: Buffer) => {
        if (!response.includes(' 204 ')) socket.destroy(new Error(response.toString()));
        else if (performance.now() - startMs < durationMs) send();
        else socket.destroy();
      });
    });
  await Promise.all(Array.from({ length: CONNECTIONS }, (_, index) => write(index)));
  return (1000 * count) / (performance.now() - startMs);
}

/** Runs the state machine alone, because a cluster would need many minutes to fill the table. */
function measureTable(records: number): void {
  const driver = new Driver();
  const { machine } = driver;
  driver.storeBytesMax = Number.MAX_SAFE_INTEGER;
  machine.raiseLevel(REQUEST_ID_LEVEL);
  const ids = Buffer.alloc(WRITES_PER_BATCH * ID_BYTES);
  const rssBefore = process.memoryUsage.rss();
  console.log(`  ${records} records:`);
  time('recording, with the encoding of each batch', records, () => {
    const { epoch } = machine.requestRecords;
    randomFillSync(ids);
    const batch = Array.from({ length: WRITES_PER_BATCH }, (_, i) => {
      const id = ids.toString('latin1', i * ID_BYTES, (i + 1) * ID_BYTES);
      return { op: Op.put, key: 'key', request: { id, epoch } };
    });
    equal(driver.runAll(batch)[0]?.code, 'stored');
    return machine.requestRecords.store.items < records;
  });
  const rssBytes = process.memoryUsage.rss() - rssBefore;
  const snapshot = machine.beginSnapshot();
  let snapshotBytes = 0;
  time('snapshot', records, () => {
    const chunk = snapshot.next(MIB);
    snapshotBytes += chunk?.length ?? 0;
    return chunk !== null;
  });
  const digest = machine.beginDigest();
  time('digest', records, () => digest?.next() === null);
  time('expiry', records, () => {
    driver.advanceTime(Math.max(0, machine.nextEventMs() - driver.timeMs));
    return machine.requestRecords.store.items > 0;
  });
  const [resident, stored] = [rssBytes, snapshotBytes].map((bytes) => Math.round(bytes / records));
  console.log(`    bytes per record: ${resident} resident, ${stored} in a snapshot`);
}

/** Calls `step` until it returns false. A node serves no requests during a step. */
function time(label: string, records: number, step: () => boolean): void {
  const stepsMs: number[] = [];
  for (let hasMore = true; hasMore; ) {
    const startMs = performance.now();
    hasMore = step();
    stepsMs.push(performance.now() - startMs);
  }
  const perRecordUs = (1000 * stepsMs.reduce((sum, ms) => sum + ms)) / records;
  const [p99, max] = [0.99, 1].map((share) => percentile(stepsMs, share).toFixed(1));
  console.log(`    ${label}: ${perRecordUs.toFixed(2)} µs per record; steps: p99 ${p99}, max ${max} ms`);
}
