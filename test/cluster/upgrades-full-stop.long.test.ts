import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { baseLevel } from '../../src/base/versions.ts';
import { itemsOf } from '../fixtures/content.ts';
import { type Cluster, createCluster } from '../support/cluster.ts';
import { releaseOf } from '../support/releases.ts';
import { converse } from '../support/text-client.ts';
import { ALL, allWell, change, cleanUpAfterEachTest, cluster, startAll, untilLevel } from './upgrades.ts';

/** At level 11, a bound read a debt as a huge count. Data of that level must keep the results that clients got. */

const OLD = releaseOf('3.0.0');
const TWO_TO_63 = 2n ** 63n;
const TWO_TO_64 = 2n ** 64n;

cleanUpAfterEachTest();

/** The two rules give each of these sums a different outcome. */
const SUMS = [
  { count: TWO_TO_64 - 30n, line: 'sumdown KEY 5 0 0', unsigned: TWO_TO_64 - 35n, signed: 'refused' },
  { count: TWO_TO_63, line: 'sumdown KEY 1 0 0', unsigned: TWO_TO_63 - 1n, signed: 'refused' },
  { count: TWO_TO_64 - 30n, line: 'sumup KEY 50 0 100', unsigned: 'refused', signed: 20n },
  { count: TWO_TO_63, line: 'sumup KEY 1 0 100', unsigned: 'refused', signed: TWO_TO_63 + 1n },
  { count: TWO_TO_63 - 1n, line: `sumup KEY 1 0 ${TWO_TO_64 - 1n}`, unsigned: TWO_TO_63, signed: 'refused' },
] as const;

/** Sends each sum alone and in a transaction, on keys that start with `prefix`, and checks what is stored. */
async function expectSums(cluster: Cluster, prefix: string, rule: 'unsigned' | 'signed'): Promise<void> {
  const client = await cluster.connect(1);
  for (const [i, { count, line, [rule]: outcome }] of SUMS.entries())
    for (const [form, request] of Object.entries({ alone: line, transaction: `begin\r\n${line}\r\ncommit` })) {
      const key = `${prefix}-${form}-${i}`;
      await client.set(key, `${count}`);
      await converse(cluster.node(1).clientPort, `${request.replace('KEY', key)}\r\n`);
      expect(await client.get(key), key).toBe(`${outcome === 'refused' ? count : outcome}`);
    }
}

async function startOldClusterWithSums() {
  await startAll(OLD.version);
  await untilLevel(OLD.level);
  await expectSums(cluster, 'released', 'unsigned');
  return itemsOf(cluster.node(1).clientPort);
}

it('after an upgrade with a full stop, bounded sums replay by the rule of the level at which they were logged', async () => {
  const writtenByRelease = await startOldClusterWithSums();
  await change(ALL, 'this');
  await allWell();
  await untilLevel(baseLevel());
  await expectSums(cluster, 'upgraded', 'signed');
  const written = await itemsOf(cluster.node(1).clientPort);
  expect(written).toMatchObject(writtenByRelease);

  await change(ALL, 'this');
  await allWell();
  // A new node gets the same log from its leader.
  await cluster.kill(3, 'SIGTERM');
  rmSync(cluster.directory(3), { recursive: true });
  await cluster.start(3);
  await allWell();
  for (const id of ALL) {
    expect(await cluster.status(id), 'no snapshot has replaced the log').toMatchObject({ snapshotIndex: 0 });
    expect(await itemsOf(cluster.node(id).clientPort)).toEqual(written);
  }
});

it('a backup of level 11 restores whole, and its cluster sees debts from its first write', async () => {
  const writtenByRelease = await startOldClusterWithSums();
  const backup = join(cluster.folder, 'backup');
  expect(await cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });

  const restored = await createCluster({ inProcess: true });
  onTestFinished(() => restored.stop());
  expect(await restored.command('snapshot', 'restore', backup, '--id', '1')).toMatchObject({ code: 0 });
  await Promise.all(ALL.map((id) => restored.start(id)));
  await Promise.all(ALL.map((id) => restored.serving(id)));
  expect(await itemsOf(restored.node(1).clientPort)).toEqual(writtenByRelease);
  await expectSums(restored, 'restored', 'signed');
});
