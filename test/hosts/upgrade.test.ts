import { describe, expect, it } from 'vitest';
import { readVersion } from '../../src/base/package.ts';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { LAST_RELEASE } from '../support/releases.ts';
import {
  blocksOf,
  connectApplication,
  download,
  follow,
  hosts,
  installCluster,
  invocationOn,
  nextReport,
  operate,
  restoreBlock,
  runAsSteps,
  status,
  TARBALL,
  untilArchived,
  useHosts,
} from './operator.ts';

let previousVersion: string;
let changes = 0;

async function expectChangeTo(version: string, change: () => Promise<unknown>): Promise<void> {
  const archiver = await invocationOn('backup-1');
  await change();
  expect((await status()).nodes).toMatchObject([{ version }, { version }, { version }]);
  expect(await hosts.run('backup-1', 'raftkv --version')).toContain(version);
  expect(await invocationOn('backup-1')).not.toBe(archiver);
  await untilArchived(`change-${++changes}`);
}

const [preparation, upgrade = 'false'] = blocksOf('upgrading', 'Upgrading');

describe('an operator of the previous release', () => {
  useHosts(['laptop', 'app-1', 'backup-1', 'db-1', 'db-2', 'db-3']);
  runAsSteps();

  it('has a cluster and an application', async () => {
    await installCluster('previous');
    await connectApplication();
    previousVersion = (await status()).nodes[0].version;
    expect(previousVersion).not.toBe(readVersion());
  });

  it('upgrades with push.sh', async () => {
    await operate(preparation);
    await download('current');
    await expectChangeTo(readVersion(), () => operate(upgrade));
  });

  it('does not replace the backup by repeating the preparation', async () => {
    await expect(operate(preparation)).rejects.toThrow('FILE_EXISTS');
    expect((await status()).nodes).toMatchObject(Array(3).fill({ replica: { level: LAST_RELEASE.level } }));
  });

  it('rolls back with push.sh', async () => {
    await download('previous');
    await expectChangeTo(previousVersion, () => operate(upgrade));
  });

  it("upgrades with the guide's script", async () => {
    await download('current', `shop/${TARBALL}`);
    await expectChangeTo(readVersion(), () => follow('upgrading', 'Upgrade without push.sh'));
  });

  it('finishes the upgrade', async () => {
    await operate('raftkv upgrade finish');
    expect((await status()).nodes).toMatchObject(Array(3).fill({ replica: { level: highestSupportedLevel() } }));
    await untilArchived('finished');
  });

  it('rolls back a finished upgrade by restoring with the previous package', async () => {
    await download('previous');
    await operate(`sudo sh -c 'umask 022 && npm install --global --ignore-scripts ../${TARBALL}'`);
    await expectChangeTo(previousVersion, async () => {
      await operate(restoreBlock('before-upgrade.snapshot'));
      await operate('./push.sh --restart backup-1');
    });
    // The application sees the outage, and its counter goes back.
    expect((await nextReport?.())?.lost).toBeGreaterThan(0);
  });
});
