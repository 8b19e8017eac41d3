/** Clients at different distances share one lock with 1.0.0-rc.1 clients, on real nodes. */
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import * as current from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { releaseOf } from '../support/releases.ts';

const RELEASE = '1.0.0-rc.1';
const TURNS_WANTED = 6;
const TTL_SECONDS = 600;
const POLL_MS = 50;
const PATIENCE_MS = 180_000;

interface Surroundings {
  readonly cluster: Cluster;
  readonly released: typeof current;
  readonly leader: number;
  /** The follower whose links are delayed. */
  readonly distant: number;
}

/** Connects, and returns a function that runs `work` under the lock. */
type Member = (surroundings: Surroundings) => Promise<(work: () => Promise<void>) => Promise<unknown>>;

const library =
  (version: 'current' | 'released', place: 'leader' | 'distant'): Member =>
  async (surroundings) => {
    const { connect, lock } = version === 'current' ? current : surroundings.released;
    const { host, clientPort } = surroundings.cluster.node(surroundings[place]);
    const store = connect({ nodes: [`${host}:${clientPort}`], discovery: false, timeoutMs: PATIENCE_MS });
    onTestFinished(() => store.close());
    return (work) => lock(store, 'lock', { ttlSeconds: TTL_SECONDS }, work);
  };

const text =
  (request: string): Member =>
  async ({ cluster, leader }) => {
    const connection = await cluster.connect(leader);
    return async (work) => {
      do await setTimeout(request.includes('wait=') ? 0 : POLL_MS);
      while (!/^(STORED|HD)/.test(await connection.request(`${request}\r\nx\r\n`, 'line')));
      await work();
      await connection.request('delete lock\r\n', 'line');
    };
  };
const waitingAdd = text(`add lock 0 ${TTL_SECONDS} 1 wait=${PATIENCE_MS}`);

const http =
  (place: 'leader' | 'distant', request: string, options: Parameters<typeof ask>[2]): Member =>
  async (surroundings) => {
    const port = surroundings.cluster.node(surroundings[place]).httpPort ?? 0;
    return async (work) => {
      do await setTimeout(POLL_MS);
      while ((await ask(port, request, options)).status >= 300);
      await work();
      await ask(port, 'DELETE /items/lock');
    };
  };
const waitingPut = http('distant', `PUT /items/lock?ttl=${TTL_SECONDS}&waitMs=${PATIENCE_MS}`, {
  headers: { 'if-none-match': '*' },
  body: 'x',
});
const pollingTransaction = http('leader', 'POST /transactions', {
  body: JSON.stringify({ operations: [{ op: 'add', key: 'lock', value: 'x', ttl: TTL_SECONDS }] }),
});

const [near, far] = [library('current', 'leader'), library('current', 'distant')];
const [oldNear, oldFar] = [library('released', 'leader'), library('released', 'distant')];
const pollingMeta = text(`ms lock 1 ME T${TTL_SECONDS}`);

it.each([
  ['a distant client beside an older one', 'current', 'clients', 40, 300, [far, oldNear]],
  ['a distant client beside an older one, on older nodes', 'released', 'clients', 40, 300, [far, oldNear]],
  ['a distant older client beside current ones', 'current', 'clients', 300, 100, [oldFar, near, near]],
  ['a distant older client beside current ones, on older nodes', 'released', 'clients', 300, 100, [oldFar, near, near]],
  ['a waiting request on a distant node beside an older client', 'current', 'peers', 80, 300, [waitingPut, oldNear]],
  ['a client that polls with ms', 'current', 'clients', 0, 100, [pollingMeta, waitingAdd, waitingAdd, waitingAdd]],
  ['a client that polls with transactions', 'current', 'clients', 0, 100, [pollingTransaction, waitingAdd, near]],
] as const)('%s keeps getting turns', async (name, nodes, links, roundTripMs, holdMs, members) => {
  const folder = await builtRelease(RELEASE);
  const released: typeof current = await import(pathToFileURL(join(folder, 'dist/library.js')).href);
  const program = () => (nodes === 'released' ? join(folder, 'bin/raftkv.js') : undefined);
  const cluster = await startCluster({ partitionable: true, relaysClients: true, httpOrigins: [], program });
  onTestFinished(() => cluster.stop());
  await untilHighestLevel(cluster, nodes === 'released' ? releaseOf(RELEASE).level : undefined);
  const [leader, [distant = 0]] = [await cluster.leader(), await cluster.followers()];
  cluster.delay(distant, roundTripMs, links);

  let [holders, isOver] = [0, false];
  const records = members.map(() => ({ turns: 0, longestWaitMs: 0 }));
  const loops = records.map(async (record, index) => {
    const use = await members[index]?.({ cluster, released, leader, distant });
    while (!isOver) {
      const sinceMs = performance.now();
      await use?.(async () => {
        expect(++holders).toBe(1);
        record.turns++;
        record.longestWaitMs = Math.max(record.longestWaitMs, Math.round(performance.now() - sinceMs));
        await setTimeout(holdMs);
        holders--;
      });
    }
  });
  const isServed = async () => records.every(({ turns }) => turns >= TURNS_WANTED) || undefined;
  const served = until('every client to get its turns', isServed, PATIENCE_MS).finally(() => {
    isOver = true;
    console.info(`${name}: ${records.map((each) => `${each.turns} turns, at most ${each.longestWaitMs} ms apart`)}`);
  });
  await Promise.all([served, ...loops]);
});
