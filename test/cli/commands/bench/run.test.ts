import { connect, createServer, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createGenerator } from '../../../../src/cli/commands/bench/generator.ts';
import { describeProgress, describeResult, summarize } from '../../../../src/cli/commands/bench/report.ts';
import { emptyStats, type Measurement, type RunOptions, runBenchmark } from '../../../../src/cli/commands/bench/run.ts';
import { createWorkload, OPERATIONS, type WorkloadOptions } from '../../../../src/cli/commands/bench/workload.ts';
import { createCredentials } from '../../../../src/server/access/credentials.ts';
import { newClient, serveStore } from '../../../support/client-port.ts';
import { FakeReplica } from '../../../support/fake-replica.ts';
import { seededRandom } from '../../../support/random.ts';
import { SEED } from '../../../support/seed.ts';

const PREFIX = 'bench:';
/** Runs stop after this many requests, so that no test waits for a timer. */
const REQUESTS = 2000;

async function newGenerator(ports: readonly number[], connections = 4, login: string | null = null) {
  const servers = ports.map((port) => ({ address: { host: '127.0.0.1', port }, tls: null, login }));
  const generator = await createGenerator(servers, connections);
  onTestFinished(() => generator.close());
  return generator;
}

/** Options for a run that stops after `REQUESTS` requests. `onRequest` receives each request's number. */
function runOf(workload: Partial<WorkloadOptions>, run: Partial<RunOptions> = {}, onRequest = (_: number) => {}) {
  const stop = new AbortController();
  const all = createWorkload({
    mix: [{ operation: 'get', weight: 1 }],
    keys: 50,
    valueBytes: 10,
    prefix: PREFIX,
    ttlSeconds: 100,
    random: seededRandom(SEED),
    ...workload,
  });
  let count = 0;
  const next = (startMs: number) => {
    if (++count === REQUESTS) stop.abort();
    onRequest(count);
    return all.next(startMs);
  };
  const options = { warmupSeconds: 0, seconds: 3600, pipeline: 3, rate: null };
  return { ...options, workload: { ...all, next }, signal: stop.signal, onProgress() {}, ...run };
}

/** A proxy to the store that can be shut down along with all its connections. */
async function newProxy(port: number) {
  const sockets = new Set<Socket>();
  const proxy = createServer((socket) => {
    const behind = connect(port, '127.0.0.1');
    for (const each of [socket, behind]) {
      sockets.add(each);
      each.on('error', () => {});
    }
    socket.pipe(behind).pipe(socket);
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  const breakAll = () => {
    proxy.close();
    for (const socket of sockets) socket.destroy();
    sockets.clear();
  };
  onTestFinished(breakAll);
  const address = proxy.address();
  return { port: typeof address === 'object' && address !== null ? address.port : 0, breakAll };
}

describe('a benchmark', () => {
  it('measures every operation and leaves the store unchanged', async () => {
    const { port, replica } = await serveStore();
    const other = await newClient(port);
    other.send('set mine 0 0 1\r\nx\r\n');
    await other.reply('STORED\r\n');
    const mix = OPERATIONS.map((operation) => ({ operation, weight: 1 }));
    const measurement = await runBenchmark(await newGenerator([port]), runOf({ mix }));
    const { operations, total } = summarize(measurement);
    expect(Object.keys(operations)).toEqual([...OPERATIONS]);
    for (const { count, errors, latencyMs } of Object.values(operations)) {
      expect([count > 0, errors]).toEqual([true, 0]);
      expect(latencyMs.p50).toBeLessThanOrEqual(latencyMs.max);
    }
    expect(operations['get']?.misses).toBeLessThan(operations['get']?.count ?? 0);
    expect(total.count).toBeGreaterThanOrEqual(REQUESTS - 1);
    expect([...replica.view.entries()].map(([key]) => key)).toEqual(['mine']);
  });

  it('stores its items with a TTL and hits on every read', async () => {
    const { port, replica } = await serveStore();
    let ttlsMs: number[] = [];
    const options = runOf({}, {}, (count) => {
      if (count === 1) ttlsMs = [...replica.view.entries()].map(([, { expiresAtMs }]) => expiresAtMs - Date.now());
    });
    const { operations } = await runBenchmark(await newGenerator([port]), options);
    expect(operations.get('get')?.misses).toBe(0);
    expect(ttlsMs).toHaveLength(50);
    expect(Math.min(...ttlsMs)).toBeGreaterThan(0);
  });

  it('fails over if a server dies, and counts the lost requests', async () => {
    const { port, replica } = await serveStore();
    const proxy = await newProxy(port);
    const options = runOf({}, {}, (count) => count === REQUESTS / 2 && proxy.breakAll());
    const generator = await newGenerator([proxy.port, port], 1);
    const measurement = await runBenchmark(generator, options);
    const { total, errors } = summarize(measurement);
    expect(total.errors).toBeGreaterThan(0);
    expect(total.count + total.errors).toBeGreaterThanOrEqual(REQUESTS - 1);
    expect(Object.keys(errors).join()).toContain(`127.0.0.1:${proxy.port}: `);
    expect(replica.view.entries().next().done).toBe(true);
  });

  it('maintains a fixed rate', async () => {
    const { port } = await serveStore();
    const measurement = await runBenchmark(await newGenerator([port]), runOf({}, { rate: 20_000 }));
    // The last request was due this long after the first.
    expect(measurement.seconds).toBeGreaterThanOrEqual((REQUESTS - 1) / 20_000);
  });

  it('reports why it cannot store its items, and removes those already stored', async () => {
    const { port, replica } = await serveStore({}, new FakeReplica({ storeBytesMax: 1000 }));
    const run = runBenchmark(await newGenerator([port]), runOf({ valueBytes: 200 }));
    await expect(run).rejects.toMatchObject({ code: 'REQUEST_REFUSED', message: expect.stringContaining('memory') });
    expect(replica.view.entries().next().done).toBe(true);
  });

  it('names the connection limit if it cannot open all its connections', async () => {
    const { port } = await serveStore({ connectionsMax: 2 });
    await expect(newGenerator([port], 8)).rejects.toMatchObject({
      reason: 'CONNECTIONS_FULL',
      remedy: expect.stringMatching(/--connections.*connectionsMax.*ulimit/),
    });
  });

  it('requires a reachable server and the correct password', async () => {
    const credentials = createCredentials([{ user: 'ada', password: 'lovelace' }]);
    const { port } = await serveStore({}, undefined, { credentials });
    const login = (login: string) => newGenerator([port], 4, login);
    await expect(login('ada byron')).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
    await login('ada lovelace');
    const closed = await newProxy(port);
    closed.breakAll();
    await expect(newGenerator([closed.port])).rejects.toMatchObject({ code: 'PEER_UNREACHABLE' });
  });
});

describe('the benchmark report', () => {
  it('shows a progress line', () => {
    const line = describeProgress({ stage: 'measuring', completedFraction: 0.25, replyCount: 3000, elapsedMs: 2000 });
    expect(line).toBe(`measuring          ${'█'.repeat(10)}${'░'.repeat(30)} 1,500 ops/s`);
  });

  /** Records each latency a thousand times, because histograms with few samples are imprecise. */
  const measured = (...ms: readonly number[]) => {
    const all = emptyStats();
    for (const each of ms) for (let i = 0; i < 1000; i++) all.latencies.record(each * 1000);
    return all;
  };
  const measurement: Measurement = {
    seconds: 2000,
    operations: new Map([
      ['get', measured(0.5, 0.5, 0.5, 0.9)],
      ['set', { ...measured(2, 20), errors: 1 }],
    ]),
    errors: new Map([['SERVER_ERROR no quorum', 1]]),
    unsent: 0,
    generator: { busyShare: 0.2, cpuSeconds: 0.1 },
    isCleanedUp: true,
  };

  it('contains a table, a histogram and the errors', () => {
    expect(describeResult(measurement)).toBe(
      `     ops/s       p50       p90       p99     p99.9       max  misses  errors
get      2  0.500 ms  0.900 ms  0.900 ms  0.900 ms  0.900 ms       0       0
set      1   2.00 ms   20.0 ms   20.0 ms   20.0 ms   20.0 ms       0       1
all      3  0.500 ms   20.0 ms   20.0 ms   20.0 ms   20.0 ms       0       1

≤ 0.63 ms   50.0 %  ████████████████████████████████████████
≤ 1 ms      16.7 %  █████████████
≤ 1.6 ms     0.0 %
≤ 2.5 ms    16.7 %  █████████████
≤ 4 ms       0.0 %
≤ 6.3 ms     0.0 %
≤ 10 ms      0.0 %
≤ 16 ms      0.0 %
≤ 25 ms     16.7 %  █████████████

Errors:
1 × SERVER_ERROR no quorum`,
    );
  });

  it('warns if the generator was saturated, the rate was too high, or items were left behind', () => {
    const generator = { busyShare: 0.97, cpuSeconds: 2 };
    const { warnings } = summarize({ ...measurement, generator, unsent: 1234, isCleanedUp: false });
    expect(warnings).toEqual([
      expect.stringContaining('busy for 97% of the time'),
      expect.stringContaining('1,234 requests were due but not sent'),
      expect.stringContaining('could not be removed'),
    ]);
    expect(summarize(measurement).warnings).toEqual([]);
  });
});
