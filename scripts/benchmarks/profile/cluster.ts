import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reservePorts } from '../../../src/library/ports.ts';
import { type NodeProcess, startNodeProcess } from '../../../test/support/node-process.ts';
import { type CpuTimes, cpuOf } from '../cpu-time.ts';

/** Three node processes of one build, whose CPU usage is read from `/proc`. Linux only. */
export interface MeasuredCluster {
  readonly clientPorts: readonly number[];
  cpu(): CpuTimes;
  /** Resolves when the processes have exited. */
  stop(): Promise<void>;
}

const NODES = 3;
/** The largest item size that a cluster can be configured for. */
const ITEM_BYTES_MAX = 8 * 1024 * 1024;

/** Creates a directory that is removed when this process exits. */
export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-performance-'));
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/**
 * @param root the folder of the checkout whose `dist` is to run
 * @param nodeFlags flags of Node.js itself
 */
export async function startMeasuredCluster(root: string, nodeFlags: readonly string[] = []): Promise<MeasuredCluster> {
  const folder = temporaryFolder();
  const block = await reservePorts(NODES * 3);
  const nodes = Array.from({ length: NODES }, (_, at) => {
    const [clientPort = 0, peerPort = 0, adminPort = 0] = block.ports.slice(at * 3);
    return { id: at + 1, host: '127.0.0.1', clientPort, peerPort, adminPort };
  });
  const file = join(folder, 'cluster.json');
  const limits = { itemBytesMax: ITEM_BYTES_MAX };
  writeFileSync(file, JSON.stringify({ cluster: 'performance', dataDir: './data', nodes, limits }));
  const lines: string[] = [];
  const bin = join(root, 'bin/raftkv.js');
  const start = (id: number): NodeProcess =>
    startNodeProcess(id, ['--config', file], (line) => lines.push(line), nodeFlags, [], bin);
  const processes = nodes.map(({ id }) => start(id));
  try {
    await Promise.all(processes.map((node) => node.event('serving')));
  } catch (error) {
    throw new Error(lines.join('\n'), { cause: error });
  }
  return {
    clientPorts: nodes.map(({ clientPort }) => clientPort),
    cpu: () => processes.map(({ pid }) => cpuOf(pid)).reduce(sum),
    async stop() {
      for (const node of processes) node.signal('SIGTERM');
      await Promise.all(processes.map((node) => node.exited()));
      block.release();
    },
  };
}

function sum(a: CpuTimes, b: CpuTimes): CpuTimes {
  return {
    userUs: a.userUs + b.userUs,
    systemUs: a.systemUs + b.systemUs,
    mainThreadUs: a.mainThreadUs + b.mainThreadUs,
  };
}
