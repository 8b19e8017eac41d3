/** Thousands of library clients increment one counter, while each node in turn is frozen and killed. */
import { equal } from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../test/support/cluster.ts';
import { residentBytes } from '../../test/support/stored-data.ts';
import { MIB, report, type Size, withCluster } from './benchmark.ts';
import type { Report, Workload } from './many-clients-application.ts';

const APPLICATION = new URL('./many-clients-application.ts', import.meta.url);
const PROCESSES = 4;
/** Of all clients together. */
const INCREMENTS_PER_SECOND = 1000;

export async function manyClients(size: Size): Promise<void> {
  for (const clients of new Set([size(1000, 100), size(10_000, 100)])) {
    console.log(`  ${clients} clients in ${PROCESSES} processes, ${INCREMENTS_PER_SECOND} increments per second`);
    await withCluster({ quickElections: true }, async (cluster) => {
      const intervalMs = (1000 * clients) / INCREMENTS_PER_SECOND;
      printMemory(cluster, 'without clients');
      await withApplications({ options: { nodes: cluster.addresses }, clients, intervalMs }, (collect) =>
        // In each phase, every client makes a call.
        runPhases(cluster, collect, Math.max(intervalMs, size(4000, 1000))),
      );
    });
  }
}

/** Returns each process's report, once the calls that are pending now have ended. */
export type Collect = (message: 'report' | 'stop') => Promise<Report[]>;

/** Divides the workload's clients among several processes. */
export async function withApplications(workload: Workload, use: (collect: Collect) => Promise<void>): Promise<void> {
  const share = JSON.stringify({ ...workload, clients: workload.clients / PROCESSES });
  const applications = Array.from({ length: PROCESSES }, () => fork(APPLICATION, [share]));
  try {
    await use((message) => Promise.all(applications.map((each) => requestReport(each, message))));
  } finally {
    for (const application of applications) application.kill();
  }
}

async function runPhases(cluster: Cluster, collect: Collect, phaseMs: number): Promise<void> {
  const all = await collect('report');
  const phase = async (label: string) => {
    await sleep(phaseMs);
    const reports = await collect('report');
    const latenciesMs = reports.flatMap((each) => each.latenciesMs);
    const errors = reports.flatMap((each) => each.errors);
    report(`  ${label}`, latenciesMs);
    if (errors.length > 0) console.log(`      ${errors.length} errors, such as ${errors[0]}`);
    all.push(...reports);
  };
  await phase('connecting');
  await phase('no fault');
  printMemory(cluster, `with ${(await cluster.status(1))?.clientSessions} sessions`);
  const describeNode = async (id: number) => `${(await cluster.leader()) === id ? 'leader' : 'follower'} ${id}`;
  for (const { id } of cluster.nodes) {
    const frozen = await describeNode(id);
    cluster.pause(id);
    await phase(`${frozen} frozen`);
    await cluster.heal();
    // The frozen node has lost its clients, so kill one that has some, and is not frozen next.
    const next = ((id + 1) % cluster.nodes.length) + 1;
    const killed = await describeNode(next);
    await cluster.kill(next);
    await phase(`${killed} killed`);
    await cluster.heal();
  }
  all.push(...(await collect('stop')));
  printMemory(cluster, 'at the end');
  await checkCount(cluster, all);
}

async function requestReport(application: ChildProcess, message: string): Promise<Report> {
  application.send(message);
  return (await once(application, 'message'))[0];
}

function printMemory(cluster: Cluster, when: string): void {
  const mebibytes = cluster.nodes.map(({ id }) => Math.round(residentBytes(cluster.pid(id)) / MIB));
  console.log(`    resident memory ${when}: ${mebibytes.join(', ')} MiB`);
}

async function checkCount(cluster: Cluster, reports: readonly Report[]): Promise<void> {
  const counts = reports.flatMap((each) => each.counts);
  const errors = reports.flatMap((each) => each.errors);
  const counter = Number(await (await cluster.connect(1)).get('counter'));
  console.log(`    ${counts.length} increments acknowledged, ${errors.length} errors, counter ${counter}`);
  equal(errors[0], undefined);
  equal(counter, counts.length);
  equal(new Set(counts).size, counts.length, 'two increments returned the same count');
  equal((await cluster.command('check')).code, 0, 'raftkv check failed');
}
