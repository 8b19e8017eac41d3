import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import * as current from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { LAST_RELEASE } from '../support/releases.ts';
import { startLockHolders } from './lock-holders.ts';
import {
  ALL,
  allWell,
  cleanUpAfterEachTest,
  cluster,
  expectEveryWriteOnce,
  expectRefusal,
  runs,
  startAll,
  startLoad,
  untilLevel,
  upgrade,
} from './upgrades.ts';

const { version, level } = LAST_RELEASE;

cleanUpAfterEachTest();

it.each(runs)(
  'a cluster on the last release is upgraded node by node and rolled back, with clients of both versions (run %i)',
  async () => {
    await startAll(version);
    await untilLevel(level);
    const library = pathToFileURL(join(await builtRelease(version), 'dist/library.js')).href;
    const released: typeof current = await import(library);
    const writers = await startLoad({ connectReleased: released.connect, withTransactions: true, withMixes: true });
    const holders = await startLockHolders(cluster, [current, released]);
    onTestFinished(() => holders.close());
    const changeEachNode = async (to: typeof version | 'this') => {
      for (const id of ALL) {
        await upgrade(to, [id]);
        await holders.progress();
      }
    };

    await changeEachNode('this');
    await changeEachNode(version);
    await untilLevel(level);
    await changeEachNode('this');
    expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    await untilLevel(highestSupportedLevel());
    // A release that adds no level can always be rolled back. Either way, both libraries must fail over at this level.
    const canRollBack = highestSupportedLevel() === level;
    await changeEachNode(canRollBack ? version : 'this');
    await holders.stop();
    await expectEveryWriteOnce(writers);
    await allWell();
    if (canRollBack) return;
    await cluster.kill(3, 'SIGTERM');
    await expectRefusal(3, version, `levels up to ${level}`);
  },
);
