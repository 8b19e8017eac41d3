import { expect, it } from 'vitest';
import { Queue } from '../../../src/replica/writes/queue.ts';

it('a queue gives items back in the order in which they came, and shows each that waits', () => {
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
