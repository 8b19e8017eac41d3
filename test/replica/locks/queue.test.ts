import { expect, it } from 'vitest';
import type { Item } from '../../../src/kv/operations/operations.ts';
import type { StateMachine } from '../../../src/kv/state-machine.ts';
import { EMPTY_QUEUE_MS } from '../../../src/replica/lock-waiters.ts';
import { LockQueue, type QueuedWaiter } from '../../../src/replica/locks/queue.ts';
import { LockQueues } from '../../../src/replica/locks/queues.ts';
import { lockMessage } from '../../../src/replica/peers/messages.ts';
import { createManualClock } from '../../support/manual-clock.ts';

const counterOf = (served: number, issued: number) => `${(BigInt(served) << 32n) + BigInt(issued)}`;
const ticketsOf = (changes: Partial<Item> = {}) =>
  ({ cas: 1, value: counterOf(2 ** 29, 2 ** 29 + 1), expiresAtMs: 600_000, ...changes }) as Item;

it('a waiter that keeps losing its turn gets one retry, and then the next waiter is called', () => {
  const called: QueuedWaiter[] = [];
  const queue = new LockQueue('job', {
    state: { get: () => undefined, appliedIndex: 0, timeMs: 0 },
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
    state: { get: (key) => (key === 'job.waiting' ? ticketsOf({ cas }) : undefined), appliedIndex: 0, timeMs: 0 },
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

/** The queues of a leader whose only item is `job.waiting`. */
function newQueues(getTickets: () => Item | undefined) {
  const manual = createManualClock();
  let [turnCount, id] = [0, 0];
  const get = (key: string) => (key === 'job.waiting' ? getTickets() : undefined);
  const queues = new LockQueues({
    state: { get, appliedIndex: 0, timeMs: 0, store: {} as StateMachine['store'] },
    clock: manual.clock,
    mayStartTurns: () => true,
    send: (_, { step }) => step === 'turn' && turnCount++,
  });
  /** Returns how long a waiter waits for the free lock. Then nobody wants the lock for several sweeps. */
  const visit = () => {
    const [startMs, countBefore] = [manual.clock.monotonicMs(), turnCount];
    queues.receive(1, lockMessage('join', { key: 'job', id: ++id, turnMs: 100 }));
    if (turnCount === countBefore) manual.advanceToNextTimer();
    const waitedMs = manual.clock.monotonicMs() - startMs;
    queues.receive(1, lockMessage('leave', { id }));
    for (let sweep = 0; sweep < 3; sweep++) {
      manual.advance(EMPTY_QUEUE_MS);
      queues.onTimer(manual.clock.monotonicMs());
    }
    return waitedMs;
  };
  return { queues, visit };
}

it('an abandoned ticket delays a rarely used lock only once, and the queue is deleted after the ticket', () => {
  let tickets: Item | undefined = ticketsOf();
  const { queues, visit } = newQueues(() => tickets);
  expect([visit(), visit(), visit()]).toEqual([1_000, 0, 0]);
  tickets = undefined;
  visit();
  expect(queues.isEmpty).toBe(true);
});

it.each([
  ['has only served tickets', { value: counterOf(2 ** 29, 2 ** 29) }],
  ["is the application's counter", { value: '3', expiresAtMs: Number.POSITIVE_INFINITY }],
  ["is the application's list", { value: '["mail"]' }],
])('KEY.waiting delays nobody if it %s', (_, changes) => {
  const { queues, visit } = newQueues(() => ticketsOf(changes));
  expect(visit()).toBe(0);
  expect(queues.isEmpty).toBe(true);
});
