import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createCluster } from '../support/cluster.ts';
import { checkCatalog } from './catalog.ts';
import { eventually } from './patience.ts';
import type { Soak } from './soak.ts';

/** An item that expires this soon after the later export may be in only one of them. */
const EXPIRY_MARGIN_MS = 2000;

/** Returns the lines that only one of two exports has, except for items that have expired by `nowMs`. */
export function compareExports(
  live: string,
  restored: string,
  nowMs: number,
): { items: number; differences: string[] } {
  const isLasting = (line: string) => line !== '' && !(Date.parse(JSON.parse(line).expiresAt) <= nowMs);
  const [inLive, inRestored] = [
    new Set(live.split('\n').filter(isLasting)),
    new Set(restored.split('\n').filter(isLasting)),
  ];
  const differences = [
    ...[...inLive].filter((line) => !inRestored.has(line)).map((line) => `only in the live store: ${line}`),
    ...[...inRestored].filter((line) => !inLive.has(line)).map((line) => `only in the restore: ${line}`),
  ];
  return { items: inLive.size, differences };
}

/** Waits until the archive alone has a write that follows all others. */
async function untilArchived({ deployment: { operator, raftkv } }: Soak): Promise<void> {
  await operator.set('last-write', '', { ttlSeconds: 1 });
  await eventually('the archive to catch up', async () =>
    (await raftkv(['changes', 'last-write', '--offline', '--json'])).includes('last-write'),
  );
}

/** Stops the clients, restores the archive alone into a new cluster, and compares that with the live store. */
export async function checkRestore(soak: Soak): Promise<void> {
  const { cluster, raftkv, bin, itemClients, archiver } = soak.deployment;
  await Promise.all(itemClients.map((client) => client.kill()));
  await checkCatalog(soak);
  await raftkv(['check']);
  const [backup, live, restored] = ['latest.snapshot', 'live.jsonl', 'restored.jsonl'].map((name) =>
    join(cluster.folder, name),
  ) as [string, string, string];
  await raftkv(['export', live]);
  await raftkv(['archive', 'verify']);
  await untilArchived(soak);
  await archiver.kill('SIGTERM');
  await raftkv(['snapshot', 'save', '--at', 'latest', '--offline', backup]);

  const scratch = await createCluster({ nodes: 1, program: () => bin });
  try {
    await raftkv(['snapshot', 'restore', backup], scratch.file);
    await scratch.start(1);
    await scratch.serving(1);
    await raftkv(['export', restored], scratch.file);
  } finally {
    await scratch.stop();
  }
  const { items, differences } = compareExports(
    readFileSync(live, 'utf8'),
    readFileSync(restored, 'utf8'),
    Date.now() + EXPIRY_MARGIN_MS,
  );
  for (const difference of differences) soak.journal.anomaly('restore differs', difference);
  soak.journal.count('items compared after a restore', items);
}
