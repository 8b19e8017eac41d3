import { expect, it } from 'vitest';
import type { StateMachine } from '../../../src/kv/state-machine.ts';
import { EMPTY_QUEUE_MS } from '../../../src/replica/lock-waiters.ts';
import { LockQueue, type QueuedWaiter } from '../../../src/replica/locks/queue.ts';
import { LockQueues } from '../../../src/replica/locks/queues.ts';
import { lockMessage } from '../../../src/replica/peers/messages.ts';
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

it('a queue is deleted once it has been empty from one sweep to the next', () => {
  const manual = createManualClock();
  const queues = new LockQueues({
    state: { get: () => undefined, appliedIndex: 0, store: {} as StateMachine['store'] },
    clock: manual.clock,
    mayStartTurns: () => true,
    send: () => {},
  });
  const visit = (id: number) => {
    queues.receive(1, lockMessage('join', { key: 'job', id, turnMs: 100 }));
    queues.receive(1, lockMessage('leave', { id }));
  };
  const sweep = () => {
    manual.advance(EMPTY_QUEUE_MS);
    queues.onTimer(manual.clock.monotonicMs());
  };
  for (const id of [1, 2]) {
    visit(id);
    sweep();
    expect(queues.isEmpty).toBe(false);
  }
  sweep();
  expect(queues.isEmpty).toBe(true);
});
