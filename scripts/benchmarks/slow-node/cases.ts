/** The faults that leadership and clients should move away from, and the controls in which they should stay. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, ClusterOptions } from '../../../test/support/cluster.ts';
import { runCommand } from '../../../test/support/node-process.ts';
import type { DelayedLinks } from '../../../test/support/partitionable-network.ts';
import { THROTTLE, throttle } from '../../../test/support/slowness.ts';
import { MIB } from '../benchmark.ts';
import type { Application } from './application.ts';

export const RELAYED: ClusterOptions = { partitionable: true, relaysClients: true };

export interface Fault {
  readonly name: string;
  label(roundTripMs: number): string;
  /** Returns a function that ends the fault. */
  inject(cluster: Cluster, id: number, roundTripMs: number): () => void;
}

function delayOf(links: DelayedLinks): Fault['inject'] {
  return (cluster, id, roundTripMs) => {
    cluster.delay(id, roundTripMs, links);
    return () => cluster.delay(id, 0);
  };
}

export const FAULTS: readonly Fault[] = [
  { name: 'delay', label: (ms) => `has a ${ms} ms round trip on all links`, inject: delayOf('all') },
  { name: 'peers', label: (ms) => `has a ${ms} ms round trip on its peer links`, inject: delayOf('peers') },
  {
    name: 'throttle',
    label: () => `runs for ${THROTTLE.runningMs} ms in every ${THROTTLE.periodMs}`,
    inject: throttle,
  },
];

interface Stage {
  readonly cluster: Cluster;
  readonly application: Application;
  readonly roundTripMs: number;
  readonly seconds: number;
}

export interface Control {
  readonly name: string;
  readonly options?: ClusterOptions;
  /** Keeps up the condition for the stage's duration, and returns a description of it. */
  run(stage: Stage): Promise<string>;
}

export const CONTROLS: readonly Control[] = [
  { name: 'everywhere', options: RELAYED, run: delayAllLinks },
  { name: 'saturated', run: saturate },
  { name: 'large-values', run: writeLargeValues },
  { name: 'snapshots', options: { settings: { snapshotLogBytes: MIB } }, run: causeSnapshots },
  // A relay would pause with the application, because they share a process.
  { name: 'pauses', run: pauseApplication },
  { name: 'flapping', options: RELAYED, run: flap },
];

/** Just below the default `limits.itemBytesMax`. */
const LARGE_VALUE_BYTES = 1_000_000;
const LARGE_VALUE_SHARE = 0.05;
/** The time that `raftkv bench` gets to store its keys and to delete them. */
const LOAD_SETUP_MS_MAX = 120_000;

const between = (min: number, max: number) => min + Math.random() * (max - min);

/** Repeats `step` until the time is up, and returns how often it ran. */
async function repeatFor(seconds: number, step: () => Promise<void>): Promise<number> {
  let count = 0;
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs; count++) await step();
  return count;
}

/** Generates load from another process, so that the application itself stays responsive. */
async function runLoad({ cluster, seconds }: Stage, options: string): Promise<void> {
  const args = ['bench', '--config', cluster.operatorFile, '--seconds', `${seconds}`, '--warmup', '0'];
  const timeoutMs = seconds * 1000 + LOAD_SETUP_MS_MAX;
  const { code, stdout, stderr } = await runCommand([...args, ...options.split(' ')], [], undefined, timeoutMs);
  if (code !== 0) throw new Error(`raftkv bench exited with ${code}\n${stdout}${stderr}`);
}

async function delayAllLinks({ cluster, roundTripMs, seconds }: Stage): Promise<string> {
  for (const { id } of cluster.nodes) cluster.delay(id, roundTripMs);
  await sleep(seconds * 1000);
  return `All links have a ${roundTripMs} ms round trip`;
}

async function saturate(stage: Stage): Promise<string> {
  await runLoad(stage, '--connections 192 --pipeline 32 --mix get=1,set=1');
  return 'Other clients saturate the cluster';
}

async function writeLargeValues({ application, seconds }: Stage): Promise<string> {
  application.valueBytes = () => (Math.random() < LARGE_VALUE_SHARE ? LARGE_VALUE_BYTES : 0);
  await sleep(seconds * 1000);
  return `${100 * LARGE_VALUE_SHARE}% of the values have ${LARGE_VALUE_BYTES / 1e6} MB`;
}

async function causeSnapshots(stage: Stage): Promise<string> {
  const { nodes, metric } = stage.cluster;
  await runLoad(stage, '--connections 6 --rate 200 --mix set=1 --keys 1000 --value-bytes 10000');
  const counts = await Promise.all(nodes.map(({ id }) => metric(id, 'raftkv_snapshot_duration_seconds_count')));
  return `The nodes take ${counts.reduce((total, each) => total + each)} snapshots of 10 MB`;
}

async function pauseApplication({ seconds }: Stage): Promise<string> {
  const neverNotified = new Int32Array(new SharedArrayBuffer(4));
  const count = await repeatFor(seconds, async () => {
    await sleep(between(10, 500));
    // Blocks the event loop without taking CPU time from the nodes.
    Atomics.wait(neverNotified, 0, 0, between(20, 1000));
  });
  return `The application pauses ${count} times for up to 1 s`;
}

/** Slows whichever node leads at the time. Otherwise one transfer would end the test of the placement rules. */
async function flap({ cluster, roundTripMs, seconds }: Stage): Promise<string> {
  const count = await repeatFor(seconds, async () => {
    const leader = await cluster.leader();
    cluster.delay(leader, roundTripMs);
    await sleep(between(2000, 5000));
    cluster.delay(leader, 0);
    await sleep(between(2000, 5000));
  });
  return `The leader has a ${roundTripMs} ms round trip ${count} times for 2 to 5 s`;
}
