import { readdirSync, readFileSync, statSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { descriptorsOf } from '../support/partitionable-network.ts';
import { readTls } from './credentials.ts';
import { quantile } from './growth.ts';
import type { ProcessSample } from './journal.ts';
import type { Soak } from './soak.ts';

/** Samples every process from outside, without forcing garbage collection, and prints the progress. */

const PROGRESS_SECONDS = 30;
/** A frozen process must not hold up the sample. */
const RESPONSE_MS_MAX = 1500;
const MIB = 1024 * 1024;

function readProcess(pid: number | undefined): ProcessSample | null {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    const bytes = (field: string) => 1024 * Number(new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(status)?.[1]);
    const sample = { rssBytes: bytes('VmRSS'), peakBytes: bytes('VmHWM'), descriptors: descriptorsOf(pid ?? 0).length };
    return Number.isNaN(sample.rssBytes) ? null : sample;
  } catch {
    return null;
  }
}

/** Returns undefined if a directory disappears meanwhile. */
function readDiskBytes(directory: string): number | undefined {
  try {
    const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
    return names.reduce(
      (sum, name) => sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0),
      0,
    );
  } catch {
    return undefined;
  }
}

/** Returns no metrics if the node does not respond in time. */
function fetchMetrics({ deployment: { cluster } }: Soak, id: number): Promise<string> {
  const options = { host: '127.0.0.1', port: cluster.node(id).adminPort, path: '/metrics', agent: false };
  return new Promise<string>((resolve, reject) => {
    const access = { ...readTls(cluster.folder, 'admin'), signal: AbortSignal.timeout(RESPONSE_MS_MAX) };
    get({ ...options, ...access }, (response) => text(response).then(resolve, reject)).on('error', reject);
  }).catch(() => '');
}

async function readNodeHeapBytes(soak: Soak, id: number): Promise<number | undefined> {
  const metrics = await fetchMetrics(soak, id);
  const read = (name: string) => Number(new RegExp(`^${name} (\\S+)`, 'm').exec(metrics)?.[1]);
  return read('nodejs_heap_size_used_bytes') + read('nodejs_external_memory_bytes') || undefined;
}

/** Keeps the details that explain growth in the node that is never restarted. */
async function saveMetrics(soak: Soak): Promise<void> {
  const lines = (await fetchMetrics(soak, 1))
    .split('\n')
    .filter((line) => /^\w/.test(line) && !line.includes('_bucket'));
  const seconds = Math.round(soak.journal.seconds());
  soak.journal.append(
    'logs/node-1-metrics.log',
    lines.map((line) => `${seconds} ${line}`),
  );
}

async function sampleProcesses(soak: Soak): Promise<Record<string, ProcessSample>> {
  const { cluster, itemClients, archiver, archive } = soak.deployment;
  const processes: Record<string, ProcessSample> = {};
  const add = (name: string, sample: ProcessSample | null, heapBytes?: number, diskBytes?: number) => {
    if (sample !== null)
      processes[name] = { ...sample, ...(heapBytes && { heapBytes }), ...(diskBytes && { diskBytes }) };
  };
  const nodes = cluster.running().map(async (id) => {
    add(
      `node-${id}`,
      readProcess(cluster.pid(id)),
      await readNodeHeapBytes(soak, id),
      readDiskBytes(cluster.directory(id)),
    );
  });
  const clients = itemClients.map(async (client) => {
    const outcome = await Promise.race([client.call('memory'), sleep(RESPONSE_MS_MAX)]);
    const heapBytes = outcome?.status === 'ok' ? outcome.result.heapUsed + outcome.result.external : undefined;
    add(client.name, readProcess(client.pid), heapBytes);
  });
  add('archiver', readProcess(archiver.pid), undefined, readDiskBytes(archive));
  add('checker', readProcess(process.pid), process.memoryUsage().heapUsed + process.memoryUsage().external);
  await Promise.all([...nodes, ...clients]);
  return processes;
}

export async function runSampler(soak: Soak, intervalMs: number, afterSample: () => void): Promise<void> {
  const { journal } = soak;
  const totals = { ok: 0, failed: 0, unknown: 0 };
  let printedSeconds = 0;
  while (!soak.signal.aborted) {
    await soak.pause(intervalMs);
    const processes = await sampleProcesses(soak);
    const { calls, latenciesMs } = soak.takeCalls();
    const at = (fraction: number) => Number(quantile(latenciesMs, fraction).toFixed(2));
    const latencyMs = latenciesMs.length === 0 ? null : { p50: at(0.5), p99: at(0.99), max: at(1) };
    journal.add({ type: 'sample', processes, calls, latencyMs, checked: journal.checked });
    afterSample();
    for (const status of ['ok', 'failed', 'unknown'] as const) totals[status] += calls[status];
    if (journal.seconds() - printedSeconds < PROGRESS_SECONDS) continue;
    printedSeconds = journal.seconds();
    await saveMetrics(soak);
    const nodeMib = Math.round((processes['node-1']?.rssBytes ?? 0) / MIB);
    const outcomes = `${totals.ok} calls succeeded, ${totals.failed} failed, ${totals.unknown} unknown`;
    journal.print(`${outcomes}; node 1 uses ${nodeMib} MiB; ${journal.anomalies()} anomalies`);
  }
}
