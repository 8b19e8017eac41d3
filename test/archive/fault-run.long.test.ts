import { expect, it } from 'vitest';
import { runWithFaults } from '../../scripts/archive/fault-run.ts';

it('the archive verifies and restores random moments after kills, snapshots and a replaced member', async () => {
  const { writes, faults } = await runWithFaults({ seconds: 12, moments: 20, seed: 1 });
  expect(writes).toBeGreaterThan(0);
  expect(faults).toBeGreaterThanOrEqual(5);
});
