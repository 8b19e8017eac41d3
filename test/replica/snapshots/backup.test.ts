import { expect, it } from 'vitest';
import { awaitReadBarrier } from '../../../src/replica/snapshots/backup.ts';

it.each([
  ['timeout', /^a majority of the nodes did not respond/],
  ['stopping', /stopping or out of service$/],
  ['outOfService', /stopping or out of service$/],
] as const)('a backup whose read fails with %s says so', async (failure, message) => {
  const confirmed = awaitReadBarrier({ read: (completion) => completion.onReadFailed(failure) });
  await expect(confirmed).rejects.toMatchObject({ code: 'BACKUP_INVALID', message: expect.stringMatching(message) });
});
