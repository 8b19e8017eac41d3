import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { StatusBody } from '../../src/server/admin/admin-port.ts';
import { until } from '../support/cluster.ts';
import { connect } from '../support/memcached-client.ts';

/**
 * Runs a cluster and a host behind a slow network: `slow-network-world.ts SCENARIO FOLDER SIZES`, in private network,
 * mount and pid namespaces. Prints the scenario's measurements as JSON.
 *
 *   10.78.0.1 nodes 1, 2, 3 and their clients ── slow line, both ways ── 10.78.0.4 a new node, or a command
 */
const [scenario = '', folder = '', sizes = ''] = process.argv.slice(2);
const ROOT = resolve(import.meta.dirname, '../..');
const PROGRAM = [process.execPath, join(ROOT, 'bin/raftkv.js')] as const;
const NEAR = '10.78.0.1';
const FAR = '10.78.0.4';
const FAR_NAMESPACE = 'far';
const IDS = [1, 2, 3];
const NEWCOMER = 4;
const CONFIG = join(folder, 'cluster.json');
const VALUE_BYTES = 500_000;
const MINUTE_MS = 60_000;
const JOIN_MS_MAX = 10 * MINUTE_MS;
const MIB = 1024 * 1024;

interface Sizes {
  readonly mbit: number;
  /** How much data is stored beforehand. */
  readonly bytes: number;
  readonly writtenBytesPerSecond?: number;
  readonly watchedMs?: number;
}

const ip = (...args: string[]) => execFileSync('ip', args);
const sleep = (delayMs: number) => new Promise((done) => setTimeout(done, delayMs));
const nodeOf = (id: number) => ({
  id,
  host: id === NEWCOMER ? FAR : NEAR,
  clientPort: 11210 + id,
  peerPort: 12210 + id,
  adminPort: 13210 + id,
});

/** The network drops packets that are queued for longer than this, as a router does. */
const QUEUE_MS = 400;

function openLine(mbitPerSecond: number): void {
  // Namespace names are files in /run, so keep the host's /run untouched.
  execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/run']);
  ip('link', 'set', 'lo', 'up');
  ip('netns', 'add', FAR_NAMESPACE);
  ip('link', 'add', 'line', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', FAR_NAMESPACE);
  ip('address', 'add', `${NEAR}/24`, 'dev', 'line');
  ip('link', 'set', 'line', 'up');
  ip('-n', FAR_NAMESPACE, 'link', 'set', 'lo', 'up');
  ip('-n', FAR_NAMESPACE, 'address', 'add', `${FAR}/24`, 'dev', 'eth0');
  ip('-n', FAR_NAMESPACE, 'link', 'set', 'eth0', 'up');
  const limit = ['root', 'tbf', 'rate', `${mbitPerSecond}mbit`, 'burst', '32kb', 'latency', `${QUEUE_MS}ms`];
  execFileSync('tc', ['qdisc', 'add', 'dev', 'line', ...limit]);
  execFileSync('tc', ['-n', FAR_NAMESPACE, 'qdisc', 'add', 'dev', 'eth0', ...limit]);
}

function run(where: 'near' | 'far', ...args: string[]): ChildProcess {
  const command = [...PROGRAM, ...args, '--config', CONFIG];
  const [program = '', ...rest] = where === 'near' ? command : ['ip', 'netns', 'exec', FAR_NAMESPACE, ...command];
  const child = spawn(program, rest, { stdio: ['ignore', 'pipe', 'pipe'] });
  for (const stream of [child.stdout, child.stderr])
    createInterface({ input: stream }).on('line', (line) => process.stderr.write(`${line}\n`));
  return child;
}

function writeConfig(ids: readonly number[]): void {
  const settings = { cluster: 'lines', trustedNetwork: true, dataDir: join(folder, 'data'), walSegmentBytes: 32 * MIB };
  // Small enough for the leader to have compacted its log before a node joins.
  const snapshotLogBytes = 24 * MIB;
  writeFileSync(CONFIG, JSON.stringify({ ...settings, snapshotLogBytes, nodes: ids.map(nodeOf) }));
}

async function statusOf(id: number): Promise<StatusBody | undefined> {
  try {
    const { host, adminPort } = nodeOf(id);
    const response = await fetch(`http://${host}:${adminPort}/status`, { signal: AbortSignal.timeout(5_000) });
    return (await response.json()) as StatusBody;
  } catch {
    return undefined;
  }
}

/** Starts the cluster and stores `bytes` of incompressible data. */
async function startCluster(bytes: number): Promise<void> {
  writeConfig(IDS);
  for (const id of IDS) run('near', 'node', '--id', String(id));
  for (const id of IDS) await until(`node ${id}`, async () => ((await statusOf(id))?.ready ? true : undefined));
  const client = await connect(nodeOf(1).clientPort, undefined, null, NEAR);
  for (let i = 0; i * VALUE_BYTES < bytes; i++) await client.set(`kept${i}`, randomText(VALUE_BYTES));
  client.destroy();
}

function randomText(bytes: number): string {
  return Buffer.from(crypto.getRandomValues(new Uint8Array(Math.min(bytes, 65_536))))
    .toString('hex')
    .repeat(Math.ceil(bytes / 65_536))
    .slice(0, bytes);
}

/** A new node joins over the slow network while clients write at less than its bandwidth. */
async function joinWhileOthersWrite({ bytes, writtenBytesPerSecond = 0 }: Sizes) {
  await startCluster(bytes);
  let writing = true;
  let written = 0;
  const client = await connect(nodeOf(1).clientPort, undefined, null, NEAR);
  const beganMs = performance.now();
  const writer = (async () => {
    for (let i = 0; writing; i++) {
      await client.set(`new${i % 100}`, randomText(10_000));
      written += 10_000;
      await sleep((written / writtenBytesPerSecond) * 1000 - (performance.now() - beganMs));
    }
  })();
  writeConfig([...IDS, NEWCOMER]);
  run('far', 'node', '--id', String(NEWCOMER), '--join');
  const startedMs = performance.now();
  run('near', 'member', 'add', String(NEWCOMER));
  const seconds = () => Math.round((performance.now() - startedMs) / 1000);
  const isVoter = async () => (await statusOf(1))?.replica?.voters.includes(NEWCOMER) || undefined;
  await until('the new node to be a voter', isVoter, JOIN_MS_MAX);
  writing = false;
  await writer;
  return { written, carriedBytes: carriedBytes(), voterAfterSeconds: seconds() };
}

/** The bytes sent to the remote host, including headers. */
function carriedBytes(): number {
  const [line] = JSON.parse(String(ip('-statistics', '-json', 'link', 'show', 'line'))) as LinkStatistics[];
  return line?.stats64.tx.bytes ?? 0;
}

interface LinkStatistics {
  readonly stats64: { readonly tx: { readonly bytes: number } };
}

/** Saves a backup over the slow network, and monitors it for `watchedMs` or until the command exits. */
async function backUp({ bytes, watchedMs = Number.POSITIVE_INFINITY }: Sizes) {
  await startCluster(bytes);
  const save = run('far', 'snapshot', 'save', join(folder, 'far.snapshot'));
  const startedMs = performance.now();
  /** The size of the backup file, sampled once a minute. */
  const sizes: number[] = [];
  while (save.exitCode === null && performance.now() - startedMs < watchedMs) {
    await sleep(100);
    if (performance.now() - startedMs < sizes.length * MINUTE_MS) continue;
    const [file] = readdirSync(folder).filter((name) => name.startsWith('far.snapshot'));
    sizes.push(file === undefined ? 0 : statSync(join(folder, file)).size);
  }
  return { sizes, seconds: Math.round((performance.now() - startedMs) / 1000), code: save.exitCode };
}

const SCENARIOS: Record<string, (sizes: Sizes) => Promise<object>> = { join: joinWhileOthersWrite, backup: backUp };

const chosen = SCENARIOS[scenario];
if (chosen === undefined) throw new Error(`no scenario ${scenario}`);
const given = JSON.parse(sizes) as Sizes;
openLine(given.mbit);
console.log(JSON.stringify(await chosen(given)));
process.exit(0);
