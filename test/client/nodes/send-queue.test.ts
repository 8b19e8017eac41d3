import { expect, it } from 'vitest';
import { Call, type Priority } from '../../../src/client/nodes/call.ts';
import { SendQueue } from '../../../src/client/nodes/send-queue.ts';

const ARRIVALS: Record<string, Priority> = {
  write1: 'ordinary',
  lock1: 'reserved',
  write2: 'ordinary',
  renewal: 'urgent',
  lock2: 'reserved',
  write3: 'ordinary',
};

function createQueue() {
  const queue = new SendQueue();
  const calls = Object.entries(ARRIVALS).map(([name, priority]) =>
    Object.assign(new Call(Buffer.from(name), 'once', {}), { name, priority }),
  );
  for (const call of calls) queue.add(call);
  function drain(hasLockShareLeft = false, isOverloaded = false) {
    const names: (string | undefined)[] = [];
    const next = () => queue.chooseNext(hasLockShareLeft, isOverloaded);
    for (let call = next(); call !== undefined; call = next()) {
      names.push(calls.find((each) => each === call)?.name);
      queue.delete(call);
    }
    return names.join(' ');
  }
  return { queue, calls, drain };
}

it('sends urgent calls first, and the others in order of arrival', () => {
  expect(createQueue().drain()).toBe('renewal write1 lock1 write2 lock2 write3');
});

it.each([false, true])('sends new locks next while they have some of their share left (overload: %s)', (overload) => {
  expect(createQueue().drain(true, overload)).toBe('renewal lock1 lock2 write1 write2 write3');
});

it('sends new locks beyond their share last in an overload', () => {
  expect(createQueue().drain(false, true)).toBe('renewal write1 write2 write3 lock1 lock2');
});

it('keeps the order if the calls are queued again for a new connection', () => {
  const { queue, calls, drain } = createQueue();
  queue.clear();
  expect(queue.isEmpty).toBe(true);
  for (const call of calls.toSorted((a, b) => a.priority.localeCompare(b.priority))) queue.add(call);
  expect(drain()).toBe('renewal write1 lock1 write2 lock2 write3');
});

it('skips a call that has been deleted', () => {
  const { queue, calls, drain } = createQueue();
  for (const call of calls) if (call.name.endsWith('2')) queue.delete(call);
  expect(drain()).toBe('renewal write1 lock1 write3');
});
