import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { buildNextRelease, NEXT_VERSION } from '../releases/next.ts';
import { runCommand } from '../support/node-process.ts';
import {
  ALL,
  allWell,
  builds,
  change,
  cleanUpAfterEachTest,
  cluster,
  expectEveryWriteOnce,
  expectRefusal,
  logged,
  programOf,
  runs,
  startAll,
  startLoad,
  startWith,
  upgrade,
} from './upgrades.ts';

/** The build takes minutes on a busy machine. */
const BUILD_MS_MAX = 600_000;

let folder: string;

cleanUpAfterEachTest();
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-releases-'));
  await buildNextRelease(join(folder, 'next'));
  builds.set('next', join(folder, 'next'));
}, BUILD_MS_MAX);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

it.each(runs)(
  'nodes upgrade to the next release one by one, and can roll back until the upgrade is finished (run %i)',
  async () => {
    await startAll('this');
    const writers = await startLoad();
    await upgrade('next');
    await upgrade('this');
    await upgrade('next', [1, 2]);
    const early = await cluster.command('upgrade', 'finish');
    expect(early).toMatchObject({ code: 1, stderr: expect.stringContaining('node 3 runs an older version') });
    await upgrade('next', [3]);
    expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    await expectEveryWriteOnce(writers);
    await expectNewOperation(3);
    await expectNoWayBack(3);
    expect(await writers.lost()).toEqual([]);
  },
);

/** Since the level has risen, `incr` goes into the log as `count`. */
async function expectNewOperation(id: number): Promise<void> {
  await cluster.kill(id, 'SIGTERM');
  const { stdout } = await runCommand(['log', 'dump', cluster.directory(id)], [], programOf('next'));
  const [before = '', after = ''] = stdout.split(`raises the level of the cluster to ${NEXT_VERSION}`);
  expect(before).toContain('incr plain.incr');
  expect(before).not.toContain('count plain.incr');
  expect(after).toContain('count plain.incr');
}

/** A node that was stopped can't come back with an older release, neither with its data nor with an empty disk. */
async function expectNoWayBack(id: number): Promise<void> {
  const known = `this binary supports levels up to ${highestSupportedLevel()}; nothing was changed`;
  await expectRefusal(id, 'this', `the log requires cluster level ${NEXT_VERSION}; ${known}`);
  await startWith(id, 'next');
  await allWell();
  await cluster.kill(id, 'SIGTERM');
  rmSync(cluster.directory(id), { recursive: true });
  const from = cluster.lines().length;
  await startWith(id, 'this');
  for (const each of ALL)
    await logged(each, from, 'PEER_REFUSED', `the cluster has been upgraded to level ${NEXT_VERSION}`);
  await change([id], 'next');
  await allWell();
}
