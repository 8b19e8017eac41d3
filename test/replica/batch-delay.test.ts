import { describe, expect, it } from 'vitest';
import { BatchDelay } from '../../src/replica/batch-delay.ts';

/**
 * Returns the batch's decision in each iteration, given the pending `counts`, after a previous batch of size `before`.
 */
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
  it('closes once as many requests are pending as last time', () => {
    expect(turnsAfter(3, [1, 2, 3])).toEqual(['waits', 'waits', 'leaves']);
    expect(turnsAfter(3, [4])).toEqual(['leaves']);
  });

  it('closes after three idle iterations and lowers the expectation for the next batch', () => {
    expect(turnsAfter(3, [1, 1, 1, 1, 1])).toEqual(['waits', 'waits', 'waits', 'leaves', 'leaves']);
  });

  it('resets the idle count after each request', () => {
    expect(turnsAfter(3, [1, 1, 1, 2, 2, 2, 2])).toEqual([...Array(6).fill('waits'), 'leaves']);
  });

  it('does not count the idle iterations of the previous batch', () => {
    expect(turnsAfter(3, [1, 3, 1, 1, 1])).toEqual(['waits', 'leaves', 'waits', 'waits', 'waits']);
  });

  it('closes after half a millisecond even if requests keep arriving', () => {
    expect(turnsAfter(100, [1, 2, 3, 4], 0.25)).toEqual(['waits', 'waits', 'waits', 'leaves']);
  });
});
