/** Thousands of library clients increment one counter, while the leader is killed and its successor frozen. */
import { equal, ok } from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, until } from '../../test/support/cluster.ts';
import { percentile, residentBytes } from '../../test/support/stored-data.ts';
import { MIB, type Size, withCluster } from './benchmark.ts';
import type { Report, Workload } from './many-clients-application.ts';

const APPLICATION = new URL('./many-clients-application.ts', import.meta.url);
const PROCESSES = 4;
/** Of all clients together. */
const INCREMENTS_PER_SECOND = 1000;

/** Longer than the default node timeout, so that a client that waits for the timeout shows it. */
const FAULT_MS = 4000;

const FIGURES = {
  startMs: 'longest call while all clients start, in ms',
  steadyMs: 'longest call without a fault, in ms',
  killMs: 'longest call after the leader is killed, in ms',
  freezeMs: 'longest call after the next leader is frozen, in ms',
  memoryMiB: 'resident memory of the largest node, in MiB',
};
type Round = Record<keyof typeof FIGURES, number>;

export async function manyClients(size: Size): Promise<void> {
  for (const clients of new Set([size(1000, 100), size(10_000, 100)])) {
    console.log(`  ${clients} clients in ${PROCESSES} processes, ${INCREMENTS_PER_SECOND} increments per second`);
    const intervalMs = (1000 * clients) / INCREMENTS_PER_SECOND;
    const rounds: Round[] = [];
    // Clients do not return to a node that has failed, so only a new cluster is evenly loaded.
    while (rounds.length < size(5, 1)) {
      await withCluster({ quickElections: true }, (cluster) =>
        withApplications({ options: { nodes: cluster.addresses }, clients, intervalMs }, async (collect) => {
          rounds.push(await runRound(cluster, collect, intervalMs, size(FAULT_MS, 1000)));
        }),
      );
    }
    for (const [figure, label] of Object.entries(FIGURES) as [keyof Round, string][]) {
      const values = rounds.map((round) => Math.round(round[figure]));
      console.log(`    ${label}: median ${percentile(values, 0.5)}, ${Math.min(...values)} to ${Math.max(...values)}`);
    }
  }
}

/** Returns each process's report, once the calls that are pending now have ended. */
type Collect = (message: 'report' | 'stop') => Promise<Report[]>;

/** Divides the workload's clients among several processes. */
async function withApplications(workload: Workload, use: (collect: Collect) => Promise<void>): Promise<void> {
  const share = JSON.stringify({ ...workload, clients: workload.clients / PROCESSES });
  const applications = Array.from({ length: PROCESSES }, () => fork(APPLICATION, [share]));
  try {
    await use((message) => Promise.all(applications.map((each) => requestReport(each, message))));
  } finally {
    for (const application of applications) application.kill();
  }
}

async function runRound(cluster: Cluster, collect: Collect, intervalMs: number, phaseMs: number): Promise<Round> {
  const all = await collect('report');
  const longestCallMs = async (durationMs: number) => {
    await sleep(durationMs);
    const reports = await collect('report');
    all.push(...reports);
    return percentile(
      reports.flatMap((each) => each.latenciesMs),
      1,
    );
  };
  const failLeader = async (fault: 'kill' | 'pause') => {
    await cluster[fault](await cluster.leader());
    return longestCallMs(phaseMs).finally(() => cluster.heal());
  };
  const startMs = await longestCallMs(Math.max(intervalMs, phaseMs));
  const steadyMs = await longestCallMs(phaseMs);
  const memoryMiB = Math.max(...cluster.nodes.map(({ id }) => residentBytes(cluster.pid(id)) / MIB));
  const killMs = await failLeader('kill');
  const freezeMs = await failLeader('pause');
  await checkCount(cluster, [...all, ...(await collect('stop'))]);
  return { startMs, steadyMs, killMs, freezeMs, memoryMiB };
}

async function requestReport(application: ChildProcess, message: string): Promise<Report> {
  application.send(message);
  return (await once(application, 'message'))[0];
}

async function checkCount(cluster: Cluster, reports: readonly Report[]): Promise<void> {
  const counts = reports.flatMap((each) => each.counts);
  const errors = reports.flatMap((each) => each.errors);
  const counter = Number(await (await cluster.connect(1)).get('counter'));
  console.log(`    ${counts.length} increments acknowledged, ${errors.length} errors, counter ${counter}`);
  if (errors.length > 0) console.log(`      such as ${errors[0]}`);
  ok(counts.length <= counter && counter <= counts.length + errors.length, 'an increment was lost or repeated');
  equal(new Set(counts).size, counts.length, 'two increments returned the same count');
  // The node that was frozen may still be too busy to report its digest.
  await until('equal replicas', async () => {
    const { code, stdout, stderr } = await cluster.command('check');
    ok(!stdout.includes('DIFFERS'), stdout);
    if (code !== 0) console.log(`    repeating raftkv check:\n${stdout}${stderr}`);
    return code === 0 || undefined;
  });
}
