import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { connect, OutcomeUnknown } from '../support/memcached-client.ts';
import { type NodeProcess, startNodeProcess } from '../support/node-process.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';
import { NO_SYNCS, raftkv } from './commands.ts';
import { cutAfter, Drive, type Outcome, outcomeOf, type Report, runControl, sh } from './drive.ts';

const random = new Random(SEED);

/** The network namespace is private, so these ports are free. */
const NODES = [1, 2, 3].map((id) => ({
  ...{ id, host: '127.0.0.1' },
  ...{ clientPort: 11_210 + id, peerPort: 12_210 + id, adminPort: 13_210 + id },
}));
const MIB = 1024 * 1024;
/** The smallest segments and the most frequent snapshots, and timeouts that suit a busy machine. */
const SETTINGS = { cluster: 'power', walSegmentBytes: 32 * MIB, snapshotLogBytes: MIB, requestTimeoutMs: 60_000 };
const WRITERS_PER_NODE = 3;
const VALUE_BYTES = 8_192;
/** With values of this size, a cut comes before, during or after a snapshot. */
const WRITES_PER_CUT = { min: 50, max: 300 };
/** A node may wait eight seconds for a lock that a cut has left, so most cuts remove it. */
const CUTS_PER_KEPT_LOCK = 5;

const valueFor = (key: string) => key.padEnd(VALUE_BYTES, key);

/** Three nodes, each with its own drive. */
class Cluster {
  readonly drives: readonly Drive[];
  readonly acknowledged: string[] = [];
  readonly #running = new Map<number, NodeProcess>();
  #keys = 0;

  constructor(fileSystem: string) {
    this.drives = NODES.map(({ id }) => new Drive(resolve(`drive-${id}`), fileSystem));
    writeFileSync('cluster.json', JSON.stringify({ ...SETTINGS, nodes: NODES }));
  }

  async start(nodes = NODES, nodeFlags: readonly string[] = []): Promise<void> {
    for (const { id } of nodes.filter((node) => !this.#running.has(node.id))) {
      const args = ['--config', 'cluster.json', '--data-dir', resolve(`drive-${id}/data`)];
      this.#running.set(id, startNodeProcess(id, args, console.error, nodeFlags));
    }
    await Promise.all([...this.#running.values()].map((node) => node.event('serving')));
  }

  async kill(): Promise<void> {
    for (const node of this.#running.values()) node.signal('SIGKILL');
    await Promise.all([...this.#running.values()].map((node) => node.exited()));
    this.#running.clear();
  }

  /** Cuts the power of all nodes as soon as `count` more writes are acknowledged, while others are in flight. */
  async writeAndCut(count: number, { keepsLocks = false, commitsJournal = false } = {}): Promise<void> {
    const target = this.acknowledged.length + count;
    const ports = NODES.flatMap(({ clientPort }) => Array<number>(WRITERS_PER_NODE).fill(clientPort));
    const clients = await Promise.all(ports.map((port) => connect(port)));
    const writers = clients.map(async (client) => {
      try {
        while (this.acknowledged.length < target) {
          const key = `key-${this.#keys++}`;
          assert.equal(await client.set(key, valueFor(key)), 'STORED');
          if (this.acknowledged.push(key) === target) await this.kill();
        }
      } catch (error) {
        if (!(error instanceof OutcomeUnknown) || this.acknowledged.length < target) throw error;
      } finally {
        client.destroy();
      }
    });
    await Promise.all(writers);
    for (const [i, drive] of this.drives.entries()) {
      if (commitsJournal) drive.syncUnrelatedFile();
      drive.cut();
      if (!keepsLocks) rmSync(join(drive.path, `data/node-${i + 1}/LOCK`), { recursive: true, force: true });
    }
  }

  /** Starts only two nodes, because every majority must have every acknowledged write. */
  async findLost(): Promise<string[]> {
    const majority = NODES.toSpliced(random.below(NODES.length), 1);
    await this.start(majority);
    const client = await connect(majority[0]?.clientPort ?? 0);
    const values = await Promise.all(this.acknowledged.map((key) => client.get(key)));
    client.destroy();
    return this.acknowledged.filter((key, i) => values[i] !== valueFor(key));
  }
}

export async function cutNodes(fileSystem: string, cuts: number): Promise<Report> {
  const cluster = new Cluster(fileSystem);
  const lost = new Set<string>();
  await cluster.start();
  // Until every node has a vote, two nodes may not be a majority.
  raftkv('.', 'status --wait');
  for (let cut = 1; cut <= cuts; cut++) {
    await cluster.start();
    await cluster.writeAndCut(Math.floor(random.between(WRITES_PER_CUT.min, WRITES_PER_CUT.max)), {
      keepsLocks: cut % CUTS_PER_KEPT_LOCK === 0,
      commitsJournal: cut % 2 === 0,
    });
    for (const key of await cluster.findLost()) lost.add(key);
  }
  const outcomes = [
    outcomeOf('writes', cuts, cluster.acknowledged.length, [...lost]),
    ...(await cutBackups(fileSystem)),
  ];
  const control = await runControl(() => cutWithoutSyncs(cluster));
  await cluster.kill();
  return { outcomes, control };
}

async function cutWithoutSyncs(cluster: Cluster): Promise<Outcome> {
  await cluster.kill();
  // An unsynced snapshot would stop the nodes with a corruption error before the lost writes could be counted.
  writeFileSync('cluster.json', JSON.stringify({ ...SETTINGS, snapshotLogBytes: undefined, nodes: NODES }));
  await cluster.start(NODES, NO_SYNCS);
  for (const drive of cluster.drives) drive.sync();
  cluster.acknowledged.length = 0;
  await cluster.writeAndCut(WRITES_PER_CUT.min);
  return outcomeOf('writes', 1, cluster.acknowledged.length, await cluster.findLost());
}

async function cutBackups(fileSystem: string): Promise<Outcome[]> {
  const drive = new Drive(resolve('backups'), fileSystem);
  // Root gives the restored files to the directory's owner.
  sh('install -d -o 999 backups/data');
  const lines = [
    'snapshot save backups/snapshot',
    'export backups/export',
    'snapshot restore backups/snapshot --data-dir backups/data',
    'recover --id 1 --force-new-cluster --yes --data-dir backups/data',
  ];
  const outcomes: Outcome[] = [];
  for (const line of lines) outcomes.push(await cutAfter(drive, line, () => raftkv('.', line)));
  return outcomes;
}
