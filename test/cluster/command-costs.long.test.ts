import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { cpuMs } from '../support/stored-data.ts';
import { COSTLY_COMMANDS, sendCostly } from './bounded-work.ts';

const COMMANDS = 10_000;
/**
 * CPU time, which other processes do not add to. The limit separates constant from linear cost per command: it is more
 * than ten times what the commands need, and they would need 5 to 100 s if each processed the whole value.
 */
const CPU_MS_MAX = 4_000;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

it.each(COSTLY_COMMANDS)('does not process the whole of a large value for each $what', async (costly) => {
  const before = cpuMs(cluster.pid(1));
  await sendCostly(cluster, costly, COMMANDS);
  const spentMs = cpuMs(cluster.pid(1)) - before;
  expect(spentMs).toBeLessThan(CPU_MS_MAX);
});
