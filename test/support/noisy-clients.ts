import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setPriority } from 'node:os';
import { fileURLToPath } from 'node:url';
import { type Cluster, untilNoneRemain } from './cluster.ts';
import type { Order } from './noisy-clients-process.ts';
import { LARGE_VALUE_BYTES, type WorkloadName } from './noisy-workloads.ts';
import { fill } from './stored-data.ts';

/** Misbehaving clients of one node. They run in their own process, so they cannot stall the caller's event loop. */
export interface NoisyClients {
  /** Closes the previous connections and starts these workloads. Resolves once all of their connections are open. */
  run(...workloads: WorkloadName[]): Promise<void>;
  /** Ends all connections with a TCP reset. */
  reset(): Promise<void>;
  /** Leaves the CPU to the node and the measuring clients first, as if the noisy ones ran on other machines. */
  lowerPriority(): void;
  /** Kills the process, which closes all of its connections at once. */
  stop(): Promise<void>;
}

const PROGRAM = fileURLToPath(new URL('./noisy-clients-process.ts', import.meta.url));
const LOWEST_PRIORITY = 19;

export function startNoisyClients(ports: { readonly clientPort: number; readonly httpPort?: number }): NoisyClients {
  const { clientPort, httpPort = clientPort } = ports;
  const child = fork(PROGRAM, { execArgv: ['--import', 'tsx'] });
  const exited = once(child, 'exit');
  const send = async (workloads: readonly WorkloadName[], reset: boolean) => {
    child.send({ clientPort, httpPort, workloads, reset } satisfies Order);
    const [reply] = await Promise.race([once(child, 'message'), exited]);
    if (reply !== 'done') throw new Error('the process of the noisy clients exited');
  };
  return {
    run: (...workloads) => send(workloads, false),
    reset: () => send([], true),
    lowerPriority() {
      if (child.pid !== undefined) setPriority(child.pid, LOWEST_PRIORITY);
    },
    async stop() {
      child.kill('SIGKILL');
      await exited;
    },
  };
}

/** Stores the two large values that the workloads use, and `smallItems` items for them to list. */
export async function storeItems(port: number, smallItems: number): Promise<void> {
  await fill([port], 2, (i) => ({ key: i === 0 ? 'large' : 'growing', value: 'x'.repeat(LARGE_VALUE_BYTES) }));
  await fill([port], smallItems, (i) => ({ key: `key${i}`, value: 'v'.repeat(100) }));
}

/** Resolves once the node has at most `count` client connections. */
export async function untilConnectionsAtMost(cluster: Cluster, id: number, count: number): Promise<void> {
  const excess = async () => (await cluster.metric(id, 'raftkv_client_connections')) - count;
  await untilNoneRemain(`node ${id} to have at most ${count} connections`, excess);
}
