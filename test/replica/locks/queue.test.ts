import { expect, it } from 'vitest';
import type { Item } from '../../../src/kv/operations/operations.ts';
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

it('a ticket gets an open turn, which is not repeated if its owner has gone', () => {
  const manual = createManualClock();
  let [calledCount, cas] = [0, 1];
  const queue = new LockQueue('job', {
    state: { get: (key) => (key === 'job.waiting' ? ({ cas } as Item) : undefined), appliedIndex: 0 },
    clock: manual.clock,
    mayStartTurns: () => true,
    notify: () => calledCount++,
    onChanged: () => {},
  });
  const waiter = { node: 1, id: 1, sinceMs: 0, turnMs: 100 };
  const rejoin = () => {
    queue.remove(waiter);
    queue.add(waiter);
    queue.advance();
  };
  rejoin();
  expect(calledCount).toBe(0);
  manual.advanceToNextTimer();
  expect(calledCount).toBe(1);
  manual.advance(10_000);
  rejoin();
  expect(calledCount).toBe(2);
  cas++;
  rejoin();
  expect(calledCount).toBe(2);
  queue.close();
});
