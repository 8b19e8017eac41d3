import { describe, expect, it } from 'vitest';
import { BatchDelay } from '../../src/replica/batch-delay.ts';

/** What a batch does in each turn, with so many requests under way, after one that left with `before`. */
function turnsAfter(before: number, counts: readonly number[], turnMs = 0): string[] {
  let asked: string[] = [];
  const delay = new BatchDelay({ scheduleIterationEnd: () => asked.push('waits') });
  expect(delay.shouldWait(before, 0)).toBe(false);
  return counts.map((count, turn) => {
    asked = [];
    if (!delay.shouldWait(count, turn * turnMs)) asked.push('leaves');
    return asked.join(', ');
  });
}

describe('a batch', () => {
  it('leaves once as many requests are under way as before', () => {
    expect(turnsAfter(3, [1, 2, 3])).toEqual(['waits', 'waits', 'leaves']);
    expect(turnsAfter(3, [4])).toEqual(['leaves']);
  });

  it('leaves when three turns have brought none, and the next one expects no more than there were', () => {
    expect(turnsAfter(3, [1, 1, 1, 1, 1])).toEqual(['waits', 'waits', 'waits', 'leaves', 'leaves']);
  });

  it('counts the turns anew after each request', () => {
    expect(turnsAfter(3, [1, 1, 1, 2, 2, 2, 2])).toEqual([...Array(6).fill('waits'), 'leaves']);
  });

  it('does not count the turns of the batch before it', () => {
    expect(turnsAfter(3, [1, 3, 1, 1, 1])).toEqual(['waits', 'leaves', 'waits', 'waits', 'waits']);
  });

  it('leaves after half a millisecond, however many keep coming', () => {
    expect(turnsAfter(100, [1, 2, 3, 4], 0.25)).toEqual(['waits', 'waits', 'waits', 'leaves']);
  });
});
