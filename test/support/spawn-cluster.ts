import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { onTestFailed, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { askStatus, REQUEST_TIMEOUT, until, WAL_SEGMENT_BYTES } from './cluster.ts';
import { converse } from './text-client.ts';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

interface SpawnedNode {
  readonly id: number;
  /** Sends these lines on a new connection, and returns the lines of the reply. */
  send(...lines: string[]): Promise<string[]>;
}

interface SpawnedCluster {
  readonly nodes: readonly SpawnedNode[];
  /** The roles are those at the start. */
  readonly leader: SpawnedNode;
  readonly followers: readonly [SpawnedNode, SpawnedNode];
  /** Like `kill -9`. The nodes stay down until `revive` or `restart`. */
  kill(...nodes: SpawnedNode[]): Promise<void>;
  /** After `kill`, lets the running `raftkv spawn` restart the nodes. */
  revive(): Promise<void>;
  /** After `kill`, runs a new `raftkv spawn` on the same data. */
  restart(): Promise<void>;
}

/** Runs `raftkv spawn` with three nodes, on free ports and in a temporary directory, until the test ends. */
export async function spawnCluster(settings = REQUEST_TIMEOUT): Promise<SpawnedCluster> {
  const { ports, release } = await reservePorts(9);
  const addresses = [1, 2, 3].map((id, i) => {
    const [clientPort = 0, peerPort = 0, adminPort = 0] = ports.slice(3 * i);
    return { id, host: '127.0.0.1', clientPort, peerPort, adminPort };
  });
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-spawn-'));
  const file = join(directory, 'cluster.json');
  const config = { cluster: 'test', dataDir: 'data', nodes: addresses, walSegmentBytes: WAL_SEGMENT_BYTES };
  writeFileSync(file, JSON.stringify({ ...config, ...settings }));
  let spawner = startSpawner(file);
  onTestFinished(async () => {
    await spawner.stop();
    rmSync(directory, { recursive: true, maxRetries: 5 });
    release();
  });

  const nodes = addresses.map(({ id, clientPort }) => ({
    id,
    send: async (...lines: string[]) =>
      (await converse(clientPort, `${lines.join('\r\n')}\r\n`)).split('\r\n').slice(0, -1),
  }));

  /** The cluster serves earlier, but may not survive the loss of a node yet (see `untilAllVote`). */
  const untilHealthy = () =>
    until('three serving nodes that can vote', async () => {
      const replies = await Promise.all(nodes.map((node) => node.send('get probe').catch(() => [])));
      if (replies.some(([line]) => line !== 'END')) return undefined;
      const status = (await Promise.all(addresses.map(askStatus))).find((each) => each?.role === 'leader');
      if (status?.voters.length !== nodes.length || status.commitIndex < status.lastLogIndex) return undefined;
      const leader = nodes.find(({ id }) => id === status.nodeId);
      const [first, second] = nodes.filter((node) => node !== leader);
      return leader && first && second && { leader, followers: [first, second] as const };
    });

  // `raftkv spawn` restarts a killed node at once, unless the node cannot find its configuration.
  const hiddenFile = `${file}.hidden`;
  return {
    nodes,
    ...(await untilHealthy()),
    async kill(...victims) {
      renameSync(file, hiddenFile);
      await Promise.all(victims.map(({ id }) => spawner.killNode(id)));
    },
    async revive() {
      renameSync(hiddenFile, file);
      await untilHealthy();
    },
    async restart() {
      await spawner.stop();
      renameSync(hiddenFile, file);
      spawner = startSpawner(file);
      await untilHealthy();
    },
  };
}

/** Reads the nodes' process ids from the log, and prints the log if the test fails. */
function startSpawner(file: string) {
  const child = spawn(process.execPath, [BIN, 'spawn', '--config', file], { stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  const pids = new Map<number, number>();
  const log: string[] = [];
  createInterface({ input: child.stdout }).on('line', (line) => {
    log.push(line);
    const { node, nodePid } = JSON.parse(line);
    if (nodePid !== undefined) pids.set(node, nodePid);
  });
  onTestFailed(() => console.log(log.join('\n')));
  return {
    async killNode(id: number) {
      const pid = await until(`the process id of node ${id}`, async () => pids.get(id));
      pids.delete(id);
      process.kill(pid, 'SIGKILL');
      await untilExited(pid);
    },
    async stop() {
      child.kill();
      await closed;
      // On Windows, the signal kills the spawner, and the nodes then stop by themselves.
      await Promise.all([...pids.values()].map(untilExited));
    },
  };
}

async function untilExited(pid: number): Promise<void> {
  await until(`process ${pid} to exit`, async () => {
    try {
      process.kill(pid, 0);
      return undefined;
    } catch {
      return true;
    }
  });
}
