import { deepStrictEqual, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { ArchiveReport } from '../../src/cli/commands/archive/report.ts';
import { readBackup } from '../../src/cli/history/backup-file.ts';
import { type Client, connect } from '../../src/client/main.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { type Cluster, startCluster } from '../support/cluster.ts';
import { Random } from '../support/random.ts';
import { startArchiver } from './archiver-process.ts';

/**
 * Writes to a cluster while its nodes and its archiver are killed, a member is replaced and snapshots are taken. Then
 * checks that `archive verify` passes, and that `snapshot save --at` matches a model at random moments.
 */

export interface FaultRunOptions {
  readonly seconds: number;
  readonly moments: number;
  readonly seed: number;
}

const WRITERS = 4;
const KEYS_PER_WRITER = 20;
const WRITE_PAUSE_MS = 4;
const FAULT_PAUSE_MS = 1_500;
/** How far cluster time may differ from this process's clock. */
const CLOCK_TOLERANCE_MS = 100;
/** Incompressible filler, written every second, makes the archive grow at a known minimum rate on any machine. */
const FILLER_BYTES = 100_000;
/** Sizes `bytesMax` so that a run adds a few bases and prunes little. */
const ARCHIVE_BYTES_PER_SECOND = 2 * FILLER_BYTES;
const SPARE_ID = 4;

/** One writer's writes are sequential, and no other writer uses its keys. */
interface Write {
  readonly key: string;
  /** Undefined for a deletion. */
  readonly value: string | undefined;
  readonly sentAtMs: number;
  readonly acknowledgedAtMs: number;
}

const keysOf = (writer: number) => Array.from({ length: KEYS_PER_WRITER }, (_, i) => `writer-${writer}:${i}`);

export async function runWithFaults({ seconds, moments, seed }: FaultRunOptions) {
  const cluster = await startCluster({ spares: 1, quickElections: true });
  const directory = join(cluster.folder, 'archive');
  const bytesMax = Math.max(2 ** 20, seconds * ARCHIVE_BYTES_PER_SECOND);
  const settings = { RAFTKV_ARCHIVE_DIR: directory, RAFTKV_ARCHIVE_BYTES_MAX: String(bytesMax) };
  const log: string[] = [];
  // This configuration lists only the first three nodes, so the archiver has to discover the replacement.
  let archiver = startArchiver(cluster.file, settings, log);
  const restartArchiver = async () => {
    await archiver.kill('SIGKILL');
    archiver = startArchiver(cluster.file, settings, log);
  };
  const client = connect({ nodes: cluster.addresses, timeoutMs: 60_000 });
  try {
    const startMs = Date.now();
    const faults = injectFaults(cluster, restartArchiver, new Random(seed), startMs + seconds * 1000);
    let isDone = false;
    const writers = Array.from({ length: WRITERS }, (_, i) => write(client, i, new Random(seed, i + 1), () => isDone));
    const filler = writeFiller(client, () => isDone);
    const [faultCount, , ...models] = await Promise.all([faults.finally(() => (isDone = true)), filler, ...writers]);
    const report = await verify(cluster, directory);
    await archiver.kill('SIGTERM');
    // Restores must work without the cluster.
    for (const id of cluster.running()) await cluster.kill(id);
    await checkMoments(
      cluster,
      directory,
      models,
      pickMoments(report, startMs, moments, new Random(seed, WRITERS + 1)),
    );
    const { bases, logFiles, bytes, gaps, matchingBases } = report;
    return { writes: models.flat().length, faults: faultCount, moments, bases, matchingBases, logFiles, bytes, gaps };
  } catch (error) {
    throw new Error(`seed ${seed} failed; the archiver's log:\n${log.slice(-30).join('')}`, { cause: error });
  } finally {
    await archiver.kill('SIGKILL');
    await cluster.stop();
    await client.close();
  }
}

async function write(client: Client, writer: number, random: Random, isDone: () => boolean): Promise<Write[]> {
  const keys = keysOf(writer);
  const writes: Write[] = [];
  while (!isDone()) {
    const key = keys[random.below(keys.length)] ?? '';
    const noise = Array.from({ length: 10 }, () => random.below(2 ** 32).toString(36)).join('');
    const value = random.chance(0.1) ? undefined : `${writes.length}:${noise}`;
    const sentAtMs = Date.now();
    await (value === undefined ? client.delete(key) : client.set(key, value));
    writes.push({ key, value, sentAtMs, acknowledgedAtMs: Date.now() });
    await pause(WRITE_PAUSE_MS);
  }
  return writes;
}

async function writeFiller(client: Client, isDone: () => boolean): Promise<void> {
  while (!isDone()) await Promise.all([client.set('filler', randomBytes(FILLER_BYTES)), pause(1_000)]);
}

/** Injects each kind of fault at least once, and continues until `endMs`. Returns the number of faults. */
async function injectFaults(cluster: Cluster, restartArchiver: () => Promise<void>, random: Random, endMs: number) {
  const anyNode = () => cluster.running()[random.below(cluster.running().length)] ?? 0;
  const restart = async (id: number) => {
    await cluster.kill(id);
    await pause(random.below(1_000));
    await cluster.start(id);
    await cluster.serving(id);
  };
  let count = 0;
  const faults = [
    () => run(cluster, 'snapshot', 'save', join(cluster.folder, `${count}.snapshot`), '--node', String(anyNode())),
    () => restart(anyNode()),
    restartArchiver,
    async () => Promise.all([restart(await cluster.leader()), restartArchiver()]),
  ];
  const replaceAtMs = (Date.now() + endMs) / 2;
  for (; count < faults.length || Date.now() < endMs || !cluster.isRunning(SPARE_ID); count++) {
    await pause(FAULT_PAUSE_MS / 2 + random.below(FAULT_PAUSE_MS));
    await faults[count < faults.length ? count : random.below(faults.length)]?.();
    if (Date.now() < replaceAtMs || cluster.isRunning(SPARE_ID)) continue;
    await Promise.all([run(cluster, 'member', 'replace', '1', String(SPARE_ID)), cluster.start(SPARE_ID)]);
    await cluster.ended(1);
  }
  return count + 1;
}

async function run(cluster: Cluster, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.command(...args);
  ok(code === 0, `raftkv ${args.join(' ')} exited with ${code}:\n${stdout}${stderr}`);
  return stdout;
}

async function verify(cluster: Cluster, directory: string) {
  // An archiver that was just restarted may need more than one `status` to catch up on a busy machine.
  for (let attempt = 0; attempt < 10; attempt++)
    if ((await cluster.command('archive', 'status', '--archive', directory)).code === 0) break;
  await run(cluster, 'archive', 'status', '--archive', directory);
  const report: ArchiveReport & { matchingBases: number; matchesCluster: boolean } = JSON.parse(
    await run(cluster, 'archive', 'verify', '--archive', directory, '--json'),
  );
  ok(report.matchesCluster, 'the archive was not compared with the cluster');
  return report;
}

function pickMoments({ ranges }: ArchiveReport, startMs: number, count: number, random: Random): number[] {
  const usable = ranges.filter(({ lastTimeMs }) => lastTimeMs > startMs);
  return Array.from({ length: count }, () => {
    const { firstTimeMs = 0, lastTimeMs = 0 } = usable[random.below(usable.length)] ?? {};
    const fromMs = Math.ceil(Math.max(firstTimeMs, startMs));
    return fromMs + random.below(Math.floor(lastTimeMs) - fromMs);
  });
}

async function checkMoments(cluster: Cluster, directory: string, models: Write[][], moments: readonly number[]) {
  for (const [i, timeMs] of moments.entries()) {
    const file = join(cluster.folder, `moment-${i}.snapshot`);
    const time = new Date(timeMs).toISOString();
    await run(cluster, 'snapshot', 'save', file, '--at', time, '--archive', directory);
    const { state } = await readBackup(file);
    const strayKeys = [...state.entries()].filter(([key]) => !/^(writer-|filler$)/.test(key));
    deepStrictEqual(strayKeys, []);
    for (const [writer, writes] of models.entries())
      ok(matchesModel(state, keysOf(writer), writes, timeMs), `writer ${writer} does not match the model at ${time}`);
  }
}

/** Whether the keys are as after some prefix of `writes` that could have been applied at `timeMs`. */
function matchesModel(state: StateMachine, keys: readonly string[], writes: readonly Write[], timeMs: number): boolean {
  const found = keys.map((key) => state.get(key)?.value);
  const model = new Map<string, string | undefined>();
  const matches = () =>
    isDeepStrictEqual(
      found,
      keys.map((key) => model.get(key)),
    );
  for (const { key, value, sentAtMs, acknowledgedAtMs } of writes) {
    if (acknowledgedAtMs >= timeMs - CLOCK_TOLERANCE_MS && matches()) return true;
    if (sentAtMs > timeMs + CLOCK_TOLERANCE_MS) return false;
    model.set(key, value);
  }
  return matches();
}
