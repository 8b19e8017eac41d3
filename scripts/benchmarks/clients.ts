/** How much one group of clients slows down the other clients of the same node. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { connect } from '../../test/support/memcached-client.ts';
import { startNoisyClients, storeItems, untilConnectionsAtMost } from '../../test/support/noisy-clients.ts';
import { CARELESS_MIX, HEAVY_MIX, HEAVY_WORKLOAD_NAMES } from '../../test/support/noisy-workloads.ts';
import { probe } from '../../test/support/probe.ts';
import { clientPorts, compare, report, type Size, withCluster } from './benchmark.ts';

const BARE_SERVER = fileURLToPath(new URL('./bare-server.mjs', import.meta.url));
const RECONNECT_INTERVAL_MS = 500;

/** Alternates between the two, so that other load on the machine affects both alike. */
async function compareAlternating(
  label: string,
  rounds: number,
  disturbed: () => Promise<number[]>,
  baseline: () => Promise<number[]>,
): Promise<void> {
  const [disturbedMs, baselineMs]: [number[][], number[][]] = [[], []];
  for (let round = 0; round < rounds; round++) {
    baselineMs.push(await baseline());
    disturbedMs.push(await disturbed());
  }
  compare(label, disturbedMs.flat(), baselineMs.flat());
}

export function hostileClients(size: Size): Promise<void> {
  return withCluster({ nodes: 1, httpOrigins: [] }, async (cluster) => {
    await storeItems(cluster.node(1).clientPort, size(100_000, 1_000));
    const options = { ports: clientPorts(cluster), valueBytes: 100_000 };
    const measure = () => probe({ ...options, requestsAfter: size(600, 10) });
    const noisy = startNoisyClients(cluster.node(1));
    noisy.lowerPriority();
    for (const workload of HEAVY_WORKLOAD_NAMES.slice(0, size(HEAVY_WORKLOAD_NAMES.length, 2))) {
      const baselineMs = await measure();
      await noisy.run(workload);
      compare(workload, await measure(), baselineMs);
      await noisy.run();
    }
    const reconnectRepeatedly = async () => {
      for (let i = 0; i < size(20, 1); i++) await Promise.all([noisy.run(...HEAVY_MIX), sleep(RECONNECT_INTERVAL_MS)]);
      await noisy.run();
    };
    await compareAlternating(
      'a mix of hostile clients',
      size(6, 1),
      () => probe(options, reconnectRepeatedly),
      () => probe(options, () => sleep(size(4_000, 200))),
    );
    await noisy.stop();
  });
}

export function noisyNeighbors(size: Size): Promise<void> {
  return withCluster({}, async (cluster) => {
    await storeItems(cluster.node(1).clientPort, 0);
    // About 10,000 requests per second in total.
    const options = { ports: clientPorts(cluster, [1]), clients: 500, pauseMs: 100 };
    const measure = () => probe(options, () => sleep(size(3_000, 200)));
    const noisy = startNoisyClients(cluster.node(1));
    // Warm-up.
    await measure();
    for (const workloads of [['5,000 idle connections'] as const, CARELESS_MIX]) {
      const disturbed = async () => {
        await noisy.run(...workloads);
        const latenciesMs = await measure();
        await noisy.run();
        await untilConnectionsAtMost(cluster, 1, 0);
        return latenciesMs;
      };
      await compareAlternating(workloads.join(', '), size(5, 1), disturbed, measure);
    }
    await noisy.stop();
  });
}

/** Latencies of each request, on a connection of its own, while 10,000 other connections end. */
async function latenciesDuringDisconnect(
  clientPort: number,
  disconnect: 'stop' | 'reset',
  requests: readonly string[],
  durationMs: number,
): Promise<number[][]> {
  const noisy = startNoisyClients({ clientPort });
  await noisy.run('10,000 idle connections');
  const clients = await Promise.all(requests.map(() => connect(clientPort)));
  const endMs = performance.now() + durationMs;
  const measuring = clients.map(async (client, i) => {
    const latenciesMs: number[] = [];
    for (let sentMs = performance.now(); sentMs < endMs; sentMs = performance.now()) {
      await client.request(requests[i] ?? '');
      latenciesMs.push(performance.now() - sentMs);
      await sleep(1);
    }
    client.destroy();
    return latenciesMs;
  });
  const [latenciesMs] = await Promise.all([Promise.all(measuring), noisy[disconnect]()]);
  await noisy.stop();
  return latenciesMs;
}

export function massDisconnect(size: Size): Promise<void> {
  return withCluster({}, async (cluster) => {
    const bareServer = fork(BARE_SERVER);
    const [barePort] = await once(bareServer, 'message');
    const durationMs = size(2_000, 500);
    const requests = ['version\r\n', 'get missing\r\n', 'set a 0 0 1\r\nx\r\n'];
    for (const disconnect of ['stop', 'reset'] as const) {
      const [bare = []] = await latenciesDuringDisconnect(barePort, disconnect, ['version\r\n'], durationMs);
      const { clientPort } = cluster.node(1);
      const [version = [], get = [], set = []] = await latenciesDuringDisconnect(
        clientPort,
        disconnect,
        requests,
        durationMs,
      );
      const how = disconnect === 'stop' ? 'closed' : 'reset';
      compare(`${how}, version`, version, bare);
      report(`${how}, get`, get);
      report(`${how}, set`, set);
    }
    bareServer.kill();
  });
}
