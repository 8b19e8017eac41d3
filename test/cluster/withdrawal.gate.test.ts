import { it } from 'vitest';
import {
  changeWithout,
  cleanUpAfterEachTest,
  electStaleNode,
  expectWarnings,
  expectWithdrawn,
  startWithOldFiles,
} from './withdrawal.ts';

cleanUpAfterEachTest();

it('a node that was down during a change honors nothing that was withdrawn, even as the leader', async () => {
  await startWithOldFiles(3);
  await changeWithout([3], [1, 2], 'down');
  await expectWarnings([3]);
  await electStaleNode([1, 2]);
  await expectWithdrawn([1, 2]);
});
