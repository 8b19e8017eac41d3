/** Checks what clients see behind the shipped proxy configurations while nodes fail, with the production timeouts. */
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { startCluster, untilHighestLevel } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { HTTP_PROXIES, type HttpProxy, spawnProxy } from '../support/http-proxies.ts';
import { hasPython, runPython } from '../support/python.ts';
import { LAST_RELEASE, requireCommit } from '../support/releases.ts';

const FREEZE_MS = Number(process.env['RAFTKV_FREEZE_MS'] ?? 45_000);
/** Less than three attempts that each wait for a node's `requestTimeoutMs`. */
const OUTAGE_MS_MAX = 29_000;
/** Longer than either proxy waits for a single item. */
const SLOW_LISTING_MS = 4_000;

async function startNodes(proxy: HttpProxy, { limits = {}, partitionable = false } = {}) {
  const settings = { requestTimeoutMs: 10_000, limits };
  const cluster = await startCluster({ httpOrigins: [], quickElections: true, settings, partitionable });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster);
  const config = readFileSync(new URL(`../../deploy/proxies/${proxy.file}`, import.meta.url), 'utf8');
  const nodes = cluster.nodes.map(({ httpPort = 0, adminPort }) => ({ httpPort, adminPort }));
  const startProxy = async (): Promise<number> => {
    const port = await spawnProxy(proxy, config, nodes);
    await expect.poll(() => ask(port, 'GET /items')).toMatchObject({ status: 200 });
    return port;
  };
  return { cluster, startProxy };
}

const WORKLOADS = ['raftkv', 'released'].flatMap((module) => [
  { module, locks: 6, threads: 6 },
  { module, locks: 12, threads: 0 },
  { module, locks: 1, threads: 0 },
]);

/** Prints an empty line once it holds the locks, and its results at the end. */
const holdLocks = (port: number, { module, locks, threads }: (typeof WORKLOADS)[number]) => `
import concurrent.futures, contextlib, json, time, ${module}
store, lost, durations = ${module}.Store(['127.0.0.1:${port}']), set(), []
def count():
    while (started_at := time.monotonic()) < end:
        store.sum('n:${port}')
        durations.append(time.monotonic() - started_at)
        time.sleep(0.1)
with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(6) as pool:
    locks = [stack.enter_context(store.lock(f'lock:${port}:{i}', ttl=10)) for i in range(${locks})]
    print(), input()
    end = time.monotonic() + ${FREEZE_MS / 1000}
    counters = [pool.submit(count) for _ in range(${threads})]
    while time.monotonic() < end:
        lost.update(lock for lock in locks if not lock.is_held())
        time.sleep(0.05)
print(json.dumps(dict(
    lost=len(lost), failed=sum(bool(counter.exception()) for counter in counters), calls=len(durations),
    slow=sum(seconds > 2 for seconds in durations), miscounted=store.sum('n:${port}', 0) - len(durations))))`;

/** Sends each kind of request three times at once, so that each node gets some. */
function sendEachKind(port: number) {
  const wait = { body: '1', headers: { 'if-none-match': '*' } };
  const responses = [1, 2, 3].flatMap(() => [
    ask(port, 'GET /items/a'),
    ask(port, 'GET /items'),
    ask(port, 'PUT /items/a', { body: '1' }),
    ask(port, `PUT /items/a?requestId=${randomUUID()}`, { body: '1' }),
    ask(port, `DELETE /items/a?requestId=${randomUUID()}`),
    ask(port, `PUT /items/${randomUUID()}?ttl=10&waitMs=5000&requestId=${randomUUID()}`, wait),
  ]);
  // HAProxy may close the connection instead of responding.
  return Promise.all(responses.map((response) => response.catch(() => ({ status: 502, body: '' }))));
}

for (const proxy of HTTP_PROXIES)
  describe.skipIf(!proxy.isInstalled)(proxy.name, () => {
    it.skipIf(!hasPython).each([
      ['follower', 'frozen'],
      ['leader', 'frozen'],
      ['leader', 'partitioned'],
    ])("keeps Python's locks while a %s is %s", async (role, fault) => {
      const { cluster, startProxy } = await startNodes(proxy, { partitionable: fault === 'partitioned' });
      const file = `${requireCommit(LAST_RELEASE.version)}:examples/raftkv.py`;
      const released = execFileSync('git', ['show', file], { cwd: import.meta.dirname });
      writeFileSync(join(cluster.folder, 'released.py'), released);
      const runs = [];
      for (const workload of WORKLOADS) {
        // A shared proxy would learn of the frozen node from another workload's requests.
        const run = runPython(holdLocks(await startProxy(), workload), cluster.folder);
        await Promise.race([run, once(run.child.stdout as Readable, 'data')]);
        runs.push(run);
      }
      const leader = await cluster.leader();
      cluster[fault === 'frozen' ? 'pause' : 'isolate'](role === 'leader' ? leader : 1 + (leader % 3));
      for (const { child } of runs) child.stdin?.end('\n');
      const results = (await Promise.all(runs)).map(({ stdout }, i) => ({ ...WORKLOADS[i], ...JSON.parse(stdout) }));
      console.info(results.map((result) => JSON.stringify(result)).join('\n'));
      expect(results).toMatchObject(WORKLOADS.map(() => ({ lost: 0, failed: 0, miscounted: 0 })));
      for (const { slow, calls } of results) expect(slow).toBeLessThanOrEqual(calls / 10);
    });

    it('stops sending renewals to a frozen node by the time that their clients retry', async () => {
      const { cluster, startProxy } = await startNodes(proxy);
      const url = `http://127.0.0.1:${await startProxy()}/items/a`;
      const write = () => fetch(url, { method: 'PUT', signal: AbortSignal.timeout(3000) }).catch(() => null);
      cluster.pause(1 + ((await cluster.leader()) % 3));
      const statuses = [];
      for (let i = 0; i < 9; i++) statuses.push((await write())?.status);
      expect(statuses.filter((status) => status !== 204).length).toBeLessThanOrEqual(1);
    });

    // HAProxy's health checks would take the paused node out of the rotation.
    it.runIf(proxy.name === 'nginx')('waits for a slow listing instead of repeating it', async () => {
      const { cluster, startProxy } = await startNodes(proxy);
      const port = await startProxy();
      const [slow = 0] = await cluster.followers();
      cluster.pause(slow);
      let isPaused = true;
      // Each round reaches every node once.
      const rounds = [];
      for (const request of ['GET /items', 'HEAD /items?prefix=key=', 'GET /locks?prefix=a']) {
        let responseCount = 0;
        const send = async () => {
          const { status } = await ask(port, request);
          responseCount++;
          return isPaused ? 'early' : status;
        };
        rounds.push(Promise.all([send(), send(), send()]));
        await expect.poll(() => responseCount).toBeGreaterThanOrEqual(2);
      }
      await sleep(SLOW_LISTING_MS);
      isPaused = false;
      cluster.resume(slow);
      for (const round of await Promise.all(rounds)) expect(round).toContain(200);
    });

    it("lets the data page save and search, but not another port's page", async () => {
      const port = await (await startNodes(proxy)).startProxy();
      const { id } = JSON.parse((await ask(port, 'GET /whoami')).body).cluster;
      const save = async (cluster: string, originPort: number) => {
        const headers = { host: `127.0.0.1:${port}`, origin: `http://127.0.0.1:${originPort}` };
        const line = `PUT /items/a:cart:1?cluster=${cluster}&requestId=${randomUUID()}`;
        return (await ask(port, line, { headers, body: '1' })).status;
      };
      expect([await save(id, port), await save('another', port), await save(id, port + 1)]).toEqual([204, 421, 403]);
      expect((await ask(port, `GET /items?cluster=${id}&match=*:cart:*`)).body).toContain('a:cart:1');
    });

    it('passes on REQUEST_IDS_FULL, also while a node is down', async () => {
      const { cluster, startProxy } = await startNodes(proxy, {
        limits: { itemBytesMax: 64 * 1024, storeBytesMax: 1024 * 1024 },
      });
      const port = await startProxy();
      const operations = Array.from({ length: 1000 }, (_, i) => ({ op: 'delete', key: `${i}` }));
      const body = JSON.stringify({ operations });
      const write = () => ask(port, `POST /transactions?requestId=${randomUUID()}`, { body });
      while ((await write()).status === 200);
      for (let i = 0; i < 20; i++) {
        if (i === 10) await cluster.kill(1 + ((await cluster.leader()) % 3));
        expect((await write()).body, `write ${i}`).toContain('REQUEST_IDS_FULL');
      }
    });

    it('reports a lost majority', async () => {
      const { cluster, startProxy } = await startNodes(proxy);
      const port = await startProxy();
      for (const id of [1, 2]) await cluster.kill(id);
      for (const { status, body } of await sendEachKind(port)) {
        expect([503, 504]).toContain(status);
        // HAProxy responds by itself once no node is ready.
        if (proxy.name === 'nginx') expect(body).toMatch(/"code":"(NOT_DONE|OUTCOME_UNKNOWN)"/);
      }
    });

    it.each([2, 3])('fails each request in bounded time while %i nodes are frozen', async (count) => {
      const { cluster, startProxy } = await startNodes(proxy);
      const port = await startProxy();
      for (let id = 1; id <= count; id++) cluster.pause(id);
      const startMs = performance.now();
      for (const { status } of await sendEachKind(port)) expect([502, 503, 504]).toContain(status);
      const elapsedMs = Math.round(performance.now() - startMs);
      console.info(`the last request failed after ${elapsedMs} ms`);
      expect(elapsedMs).toBeLessThan(OUTAGE_MS_MAX);
    });
  });
