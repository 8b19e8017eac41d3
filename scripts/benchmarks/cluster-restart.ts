/** Restarts all nodes, together and then one by one, under library clients whose every connection needs mutual TLS. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../test/support/cluster.ts';
import { PASSWORD, USER } from '../../test/support/secure-cluster.ts';
import { clientPorts, type Size, withCluster } from './benchmark.ts';
import { type Collect, withApplications } from './many-clients.ts';
import type { Report } from './many-clients-application.ts';

const INTERVAL_MS = 1000;
/** Long enough for every client to make a call. */
const ROUND_MS = 2 * INTERVAL_MS;
/** Several call timeouts. Clients that are still failing by then will not recover. */
const RECOVERY_MS_MAX = 90_000;
const POLL_MS = 50;

const sum = (numbers: readonly number[]) => numbers.reduce((total, each) => total + each, 0);

export async function clusterRestart(size: Size): Promise<void> {
  const clients = size(1000, 8);
  const settleMs = size(10_000, 0);
  console.log(`  ${clients} clients, each with one increment per second`);
  await withCluster({ quickElections: true, secure: true }, async (cluster) => {
    const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name), 'utf8');
    const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
    const options = { nodes: cluster.addresses, tls, user: USER, password: PASSWORD };
    const stop = async (ids: readonly number[]) => {
      await Promise.all(ids.map((id) => cluster.kill(id, 'SIGTERM')));
      await sleep(ROUND_MS);
    };
    await withApplications({ options, clients, intervalMs: INTERVAL_MS }, async (collect) => {
      /** Starts the stopped nodes, and reports everything since the previous phase. */
      const endPhase = async (label: string) => {
        console.log(`  ${label}`);
        const [reports] = await Promise.all([untilServed(collect), cluster.heal()]);
        await sleep(settleMs);
        reports.push(...(await collect('report')));
        await sleep(ROUND_MS);
        const settled = await collect('report');
        printCosts([...reports, ...settled], clients);
        printSpread(cluster, settled);
      };
      await endPhase('the clients start');
      await stop(cluster.running());
      await endPhase(`all nodes start after an outage of ${ROUND_MS / 1000} s`);
      for (const { id } of cluster.nodes) {
        await stop([id]);
        await cluster.heal();
        await sleep(ROUND_MS);
      }
      await endPhase('a rolling restart has ended');
    });
  });
}

async function untilServed(collect: Collect): Promise<Report[]> {
  const startMs = performance.now();
  const all: Report[] = [];
  for (;;) {
    const reports = await collect('report');
    all.push(...reports);
    const unserved = sum(reports.map((each) => each.unserved));
    const elapsedMs = performance.now() - startMs;
    if (unserved === 0 || elapsedMs > RECOVERY_MS_MAX) {
      console.log(`    ${unserved === 0 ? 'all' : `${unserved} not`} served after ${(elapsedMs / 1000).toFixed(1)} s`);
      return all;
    }
    await sleep(POLL_MS);
  }
}

function printCosts(reports: readonly Report[], clients: number): void {
  const [attempts, opened, handshakes] = (['attempts', 'opened', 'completedHandshakes'] as const).map((name) =>
    (sum(reports.map((each) => each[name])) / clients).toFixed(2),
  );
  const errors = reports.flatMap((each) => each.errors);
  const calls = sum(reports.map((each) => each.latenciesMs.length));
  console.log(`    per client: ${attempts} attempts, ${opened} connections opened, ${handshakes} handshakes completed`);
  console.log(`    ${errors.length} of ${calls} calls failed${errors.length > 0 ? `, such as ${errors[0]}` : ''}`);
}

/** A client may keep connections that it does not use, so the traffic is a better measure than their number. */
function printSpread(cluster: Cluster, reports: readonly Report[]): void {
  const sockets = reports.flatMap((each) => each.openSockets);
  const byNode = clientPorts(cluster).map((port) => sockets.filter((each) => each.port === port));
  const bytes = byNode.map((own) => sum(own.map((each) => each.sentBytes)));
  const shares = bytes.map((each) => `${Math.round((100 * each) / sum(bytes))}%`);
  console.log(
    `    by node: ${shares.join(', ')} of the traffic; ${byNode.map((own) => own.length).join(', ')} connections`,
  );
}
