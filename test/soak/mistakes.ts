import { setTimeout as sleep } from 'node:timers/promises';
import { CATALOG_KEYS, checkCatalog } from './catalog.ts';
import { checkWrite } from './checks.ts';
import { EPHEMERAL_KEYS, EPHEMERAL_PREFIX, EPHEMERAL_SECONDS, REGISTRY_PREFIX } from './ephemeral-keys.ts';
import { eventually } from './patience.ts';
import type { Soak } from './soak.ts';

/** Bad writes that `raftkv undo` must revert, and nothing else with them. */

/** Allows for the leader's coarser timestamps, and is too short to reach the previous mistake. */
const UNDO_MARGIN_MS = 200;

/** Resolves with a description. */
export async function undoMistakes(soak: Soak): Promise<string> {
  const items = await undoInCatalog(soak);
  await undoBesideEphemeralKeys(soak);
  return `${items} items deleted or overwritten, and one beside ${EPHEMERAL_KEYS.length} ephemeral keys`;
}

async function revert({ deployment }: Soak, user: string, prefix: string, mistake: () => Promise<unknown>) {
  const since = new Date(Date.now() - UNDO_MARGIN_MS).toISOString();
  await mistake();
  await deployment.raftkv(['undo', '--user', user, '--prefix', prefix, '--since', since, '--apply']);
}

async function undoInCatalog(soak: Soak): Promise<number> {
  const keys = [...new Set(Array.from({ length: 40 }, () => soak.random.pick(CATALOG_KEYS)))];
  await revert(soak, 'deploy', 'catalog:', async () => {
    const client = soak.deployment.connectAs('deploy');
    await Promise.all(keys.map((key, i) => (i % 2 === 0 ? client.delete(key) : client.set(key, 'a mistake'))));
    await client.close();
  });
  await checkCatalog(soak);
  return keys.length;
}

/** The holder's user makes the mistake, so its renewals match the selection too. */
async function undoBesideEphemeralKeys(soak: Soak): Promise<void> {
  const key = `${REGISTRY_PREFIX}route`;
  await eventually('the route', () => soak.deployment.operator.set(key, 'good').then(() => true));
  // A key that the previous fault has let expire must return before the selection begins.
  await sleep(EPHEMERAL_SECONDS * 500);
  const before = await eventually('the ephemeral keys', async () => {
    const versions = await readVersions(soak);
    return versions.size === EPHEMERAL_KEYS.length && versions;
  });
  await sleep(2 * UNDO_MARGIN_MS);
  await revert(soak, 'app', REGISTRY_PREFIX, async () => {
    await soak.observe(soak.random.pick(soak.deployment.applications).call('set', key, 'a mistake'));
    await sleep(EPHEMERAL_SECONDS * 500);
  });
  soak.report(checkWrite(key, 'ok', 'good', (await soak.read(key)).get(key)));
  // The holder would recreate a deleted key at once, but with a new version.
  const after = await eventually('a listing of the ephemeral keys', () => readVersions(soak));
  const changed = EPHEMERAL_KEYS.filter((each) => after.get(each) !== before.get(each));
  if (changed.length > 0)
    soak.journal.anomaly('wrong value', `an undo deleted or rewrote ${changed.length} ephemeral keys`);
  soak.journal.count('ephemeral keys checked after an undo', EPHEMERAL_KEYS.length);
}

async function readVersions({ deployment }: Soak): Promise<Map<string, string>> {
  const versions = new Map<string, string>();
  for await (const [key, { unique }] of deployment.operator.entries(EPHEMERAL_PREFIX)) versions.set(key, unique);
  return versions;
}
