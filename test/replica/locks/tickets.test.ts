import { expect, it } from 'vitest';
import { encodeTickets, parseTickets, skipDelayMs, TICKET_TIMEOUT_MS } from '../../../src/base/lock-tickets.ts';
import { LockTickets } from '../../../src/replica/locks/tickets.ts';
import { newStore } from '../../client/support.ts';

const SERVED = 2 ** 29;
const TURN_MS = 500;

async function createTickets(waitingCount: number) {
  const { store, replica } = await newStore();
  const value = encodeTickets({ served: SERVED, issued: SERVED + waitingCount });
  await store.set('job.waiting', `${value}`, { ttlSeconds: 600 });
  const writes: Promise<unknown>[] = [];
  const write: ConstructorParameters<typeof LockTickets>[1]['write'] = (commands, onSettled) => {
    const results = commands.map(
      (command) =>
        new Promise((resolve) => replica.propose(command, { onWriteResult: resolve, onWriteFailed: resolve })),
    );
    writes.push(Promise.all(results).then(onSettled));
  };
  const tickets = new LockTickets('job', { state: replica.machine, write }, () => {});
  /** The tickets that a client sees once the leader's writes are applied. */
  const countWaiting = async () => {
    await Promise.all(writes);
    const { served, issued } = parseTickets((await store.get('job.waiting')) ?? '');
    return issued - served;
  };
  return { store, replica, tickets, countWaiting };
}

it.each([
  ['two clients wait', 2, 2],
  ['nobody waits', 0, 0],
  ['more tickets were served than issued', -3, 0],
])('a barrier holds the owners back for one turn and no longer if %s', async (_, before, after) => {
  const { tickets, countWaiting } = await createTickets(before);
  tickets.raiseBarrier(TURN_MS);
  expect(skipDelayMs(await countWaiting(), TICKET_TIMEOUT_MS)).toBeGreaterThanOrEqual(TURN_MS);
  tickets.lowerBarrier();
  expect(await countWaiting()).toBe(after);
});

it('a barrier is removed although a client has served some of it', async () => {
  const { store, tickets, countWaiting } = await createTickets(0);
  tickets.raiseBarrier(TURN_MS);
  await countWaiting();
  await store.incr('job.waiting', encodeTickets({ served: 4, issued: 0 }));
  tickets.lowerBarrier();
  expect(await countWaiting()).toBe(0);
});

it('a ticket that is taken while such a barrier is being removed is the next one', async () => {
  const { store, replica, tickets, countWaiting } = await createTickets(0);
  tickets.raiseBarrier(TURN_MS);
  await countWaiting();
  await store.incr('job.waiting', encodeTickets({ served: 4, issued: 0 }));
  replica.hold = true;
  const taking = store.incr('job.waiting');
  await expect.poll(() => replica.pendingWrites, { timeout: 60_000 }).toBe(1);
  tickets.lowerBarrier();
  replica.release();
  await taking;
  expect(await countWaiting()).toBe(1);
});

it('an item that the application has stored over a barrier is left alone', async () => {
  const { store, tickets, countWaiting } = await createTickets(0);
  tickets.raiseBarrier(TURN_MS);
  await countWaiting();
  await store.set('job.waiting', '007');
  const stored = await store.getItem('job.waiting');
  tickets.lowerBarrier();
  await countWaiting();
  expect([await store.getItem('job.waiting'), tickets.barrier]).toEqual([stored, 'down']);
});

it('a missed open turn costs only the first ticket its place, and a second one all of them', async () => {
  const { tickets, countWaiting } = await createTickets(5);
  tickets.recordOpenTurn('used');
  tickets.recordOpenTurn('missed');
  expect(await countWaiting()).toBe(4);
  tickets.recordOpenTurn('missed');
  tickets.deleteIfAbandoned();
  expect(await countWaiting()).toBe(0);
});
