import { describe, expect, it, vi } from 'vitest';
import { BatchDelay } from '../../src/replica/batch-delay.ts';
import { createManualClock } from '../support/manual-clock.ts';

/**
 * Returns the batch's decision in each iteration, given the pending `counts`, after a previous batch of size `before`.
 */
function turnsAfter(before: number, counts: readonly number[], turnMs = 0): string[] {
  let asked: string[] = [];
  const delay = new BatchDelay({ scheduleIterationEnd: () => asked.push('waits') }, createManualClock().clock);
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

  it('closes after a millisecond even if requests keep arriving', () => {
    expect(turnsAfter(7, [1, 2, 3, 4], 0.4)).toEqual(['waits', 'waits', 'waits', 'leaves']);
  });
});

describe('a batch on a busy node', () => {
  function openBatch() {
    const time = createManualClock();
    const scheduleIterationEnd = vi.fn();
    const delay = new BatchDelay({ scheduleIterationEnd }, time.clock);
    delay.expectedRequests = 8;
    for (let i = 0; i < 10; i++) expect(delay.shouldWait(1, 0)).toBe(true);
    return { time, scheduleIterationEnd, delay };
  }

  it('sleeps instead of polling, and closes after a millisecond without requests', () => {
    const { time, scheduleIterationEnd, delay } = openBatch();
    expect(scheduleIterationEnd).not.toHaveBeenCalled();
    time.advance(1);
    expect(scheduleIterationEnd).toHaveBeenCalledTimes(1);
    expect(delay.shouldWait(1, 1)).toBe(false);
  });

  it('is woken again if the timer fires early', () => {
    const { time, scheduleIterationEnd, delay } = openBatch();
    time.advance(1);
    expect(delay.shouldWait(1, 0.9)).toBe(true);
    time.advance(1);
    expect(scheduleIterationEnd).toHaveBeenCalledTimes(2);
  });

  it('closes as soon as the expected requests are pending, and leaves no timer behind', () => {
    const { time, scheduleIterationEnd, delay } = openBatch();
    expect(delay.shouldWait(8, 0.1)).toBe(false);
    time.advance(10);
    expect(scheduleIterationEnd).not.toHaveBeenCalled();
  });
});
