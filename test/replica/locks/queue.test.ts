import { expect, it } from 'vitest';
import { LockQueue, type QueuedWaiter } from '../../../src/replica/locks/queue.ts';
import { createManualClock } from '../../support/manual-clock.ts';

it('a waiter that keeps losing its turn gets one retry, and then the next waiter is called', () => {
  const called: QueuedWaiter[] = [];
  const queue = new LockQueue('job', {
    state: { get: () => undefined, appliedIndex: 0 },
    clock: createManualClock().clock,
    mayStartTurns: () => true,
    notify: (waiter) => called.push(waiter),
    onChanged: () => {},
  });
  const loser = { node: 1, id: 1, sinceMs: 0, turnMs: 100 };
  const next = { node: 1, id: 2, sinceMs: 1, turnMs: 100 };
  queue.add(loser);
  queue.add(next);
  queue.advance();
  for (let loss = 0; loss < 2; loss++) {
    queue.remove(loser);
    queue.add(loser);
    queue.recordLostTurn();
    queue.advance();
  }
  expect(called).toEqual([loser, loser, next]);
  queue.close();
});
