import { expect, it } from 'vitest';
import { runWithFaults } from './fault-run.ts';

it('the archive verifies and restores random moments after kills, snapshots and a replaced member', async () => {
  const seconds = Number(process.env['RAFTKV_SECONDS'] ?? 12);
  const { writes, faults } = await runWithFaults({ seconds, moments: 20, seed: 1 });
  expect(writes).toBeGreaterThan(0);
  expect(faults).toBeGreaterThanOrEqual(5);
});
