import { it } from 'vitest';
import { LAST_RELEASE } from '../support/releases.ts';
import { cleanUpAfterEachTest, expectRollingUpgrade, runs } from './upgrades.ts';

cleanUpAfterEachTest();

it.each(runs)(
  'a cluster on the last release is upgraded node by node, rolled back, and upgraded permanently (run %i)',
  () => expectRollingUpgrade(LAST_RELEASE),
);
