import { expect, it } from 'vitest';
import { ArrivalBound, ReadProgress } from '../../../src/server/clients/read-progress.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';

it('keeps the requests of open connections fresh while the listen backlog never empties', () => {
  const { clock, advanceToNextTimer } = createManualClock();
  const replica = new FakeReplica({ clock });
  const progress = new ReadProgress(clock, replica, { takeBacklogWasEmpty: () => false });
  progress.start();
  const open = new ArrivalBound(progress);
  replica.machine.requestRecords.epoch = 7;
  advanceToNextTimer();
  advanceToNextTimer();
  const accepted = new ArrivalBound(progress);
  for (const bound of [open, accepted]) bound.onInput(false);
  expect([open.epoch, accepted.epoch]).toEqual([7, 0]);
});
