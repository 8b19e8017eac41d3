import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { createCluster } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { basicAuth } from '../support/users.ts';
import { checkCatalog } from './catalog.ts';
import { readPassword, readTls } from './credentials.ts';
import { eventually } from './patience.ts';
import type { Soak } from './soak.ts';

/** An item that expires this soon after the later export may be in only one of them. */
const EXPIRY_MARGIN_MS = 2000;
/** A copy may run again after ten minutes. This leaves time for it to reach the node. */
const COPY_AGE_MS_MAX = 6 * 60_000;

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

/**
 * Increments a counter with a request ID. Returns a function that resends the request to the restored cluster, which
 * must replay the response. A second increment would also show in its export.
 */
async function writeWithRequestId({ deployment: { cluster }, journal }: Soak) {
  const path = `/transactions?requestId=${randomUUID()}`;
  const body = JSON.stringify({ operations: [{ op: 'sumup', key: 'shared:before-restore' }] });
  const headers = basicAuth('plain', readPassword(cluster.folder, 'plain'));
  const { host, httpPort: port } = cluster.node(1);
  const options = { host, port, method: 'POST', path, headers, agent: false, ...readTls(cluster.folder) };
  const startMs = Date.now();
  const original = await eventually('a write with a request ID', async () => {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(options, resolve).on('error', reject).end(body);
    });
    const content = await text(response);
    return response.statusCode === 200 && content;
  });
  return async (restoredPort: number) => {
    if (Date.now() - startMs > COPY_AGE_MS_MAX) return journal.note('the restore took too long to resend a write');
    const copy = await eventually('the restored cluster to answer a copy', async () => {
      const response = await ask(restoredPort, `POST ${path}`, { headers, body });
      return response.status < 500 && response.body;
    });
    if (copy !== original) journal.anomaly('restore differs', `a write got ${original}, but its copy got ${copy}`);
    journal.count('writes resent after a restore');
  };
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
  await raftkv(['archive', 'verify']);
  const resend = await writeWithRequestId(soak);
  await raftkv(['export', live]);
  await untilArchived(soak);
  await archiver.kill('SIGTERM');
  await raftkv(['snapshot', 'save', '--at', 'latest', '--offline', backup]);

  const scratch = await createCluster({ nodes: 1, httpOrigins: [], program: () => bin });
  try {
    await raftkv(['snapshot', 'restore', backup], scratch.file);
    await scratch.start(1);
    await scratch.serving(1);
    await resend(scratch.node(1).httpPort ?? 0);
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
