import fc from 'fast-check';
import { expect, it } from 'vitest';
import { Queue } from '../../../src/raft/state/queue.ts';

it('a queue returns items in FIFO order and supports random access', () => {
  const queue = new Queue<number>();
  let next = 0;
  let oldest = 0;
  for (const [pushed, shifted] of [
    [3000, 1000],
    [10, 1900],
    [5, 100],
    [0, 15],
  ] as const) {
    for (let i = 0; i < pushed; i++) queue.push(next++);
    for (let i = 0; i < shifted; i++) expect(queue.shift()).toBe(oldest++);
    expect(queue.length).toBe(next - oldest);
    expect([queue.at(-1), queue.at(next - oldest)]).toEqual([undefined, undefined]);
    if (oldest < next) expect([queue.at(0), queue.at(next - oldest - 1)]).toEqual([oldest, next - 1]);
  }
  expect([queue.shift(), queue.length]).toEqual([undefined, 0]);
});

it('a queue behaves like an array under random push, shift and pop calls', () => {
  fc.assert(
    fc.property(fc.array(fc.constantFrom('push', 'push', 'push', 'shift', 'pop'), { size: 'medium' }), (calls) => {
      const queue = new Queue<number>();
      const array: number[] = [];
      for (const [i, call] of calls.entries()) {
        if (call === 'push') for (const both of [queue, array]) both.push(i);
        else expect(queue[call]()).toBe(array[call]());
        expect(Array.from({ length: queue.length + 1 }, (_, at) => queue.at(at))).toEqual([...array, undefined]);
      }
    }),
  );
});
