/** Builds and runs the Go load generator in load/. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { directory, HOST, run } from './processes.ts';
import type { System } from './systems.ts';
import { type Load, WARM_UP_WORKLOADS } from './workloads.ts';

const GENERATOR = join(directory, 'load');
/** How long a cluster may take to start and elect a leader. */
const STARTUP_MS_MAX = 60_000;
const RETRY_MS = 200;

interface RunOptions {
  readonly seconds: number;
  readonly valueBytes: number;
  /** Selects the node of the first client, so that a single client does not depend on where the leader is. */
  readonly round: number;
}

export async function buildGenerator(): Promise<void> {
  // Debian installs Go libraries as sources in this GOPATH, not as modules.
  const env = { ...process.env, GO111MODULE: 'off', GOPATH: '/usr/share/gocode' };
  await run('go', ['build', '-o', GENERATOR, './load'], env);
}

export function supports({ features }: System, { needs }: Load): boolean {
  return needs === undefined || features.includes(needs);
}

/** Returns the operations per second. */
export async function measure(system: System, workload: Load, options: RunOptions): Promise<number> {
  const endpoint = workload.needs === 'http' ? system.http : system.native;
  if (endpoint === undefined) throw new Error(`${system.name} has no HTTP endpoint`);
  const { protocol, ports } = endpoint;
  const addresses = ports.map((_, i) => `${HOST}:${ports[(i + options.round) % ports.length]}`);
  const output = await run(GENERATOR, [
    `--protocol=${protocol}`,
    `--addresses=${addresses.join(',')}`,
    `--operation=${workload.operation}`,
    `--clients=${workload.clients}`,
    `--pipeline=${workload.pipeline ?? 1}`,
    `--seconds=${options.seconds}`,
    `--value-bytes=${options.valueBytes}`,
  ]);
  return Number(output);
}

/** Stores the keys, retrying until every node serves them. */
async function populate(system: System, valueBytes: number): Promise<void> {
  const deadlineMs = Date.now() + STARTUP_MS_MAX;
  const load: Load = { operation: 'populate', clients: system.native.ports.length };
  for (;;) {
    try {
      await measure(system, load, { seconds: 0, valueBytes, round: 0 });
      return;
    } catch (cause) {
      if (Date.now() > deadlineMs) throw new Error(`${system.name} did not become ready`, { cause });
      await sleep(RETRY_MS);
    }
  }
}

/** Waits for the system to start, then runs it under load for its share of `seconds`. */
export async function warmUp(system: System, seconds: number, valueBytes: number): Promise<void> {
  await populate(system, valueBytes);
  const workloads = WARM_UP_WORKLOADS.filter((workload) => supports(system, workload));
  const options = { seconds: (seconds * system.warmUpShare) / workloads.length, valueBytes, round: 0 };
  if (options.seconds === 0) return;
  for (const workload of workloads) await measure(system, workload, options);
}
