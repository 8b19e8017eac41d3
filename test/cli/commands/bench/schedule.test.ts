import { describe, expect, it } from 'vitest';
import { createSchedule } from '../../../../src/cli/commands/bench/schedule.ts';

/** Claims every request that is due at `nowMs`, and returns their start times. */
function takeAll(schedule: ReturnType<typeof createSchedule>, nowMs: number): number[] {
  const starts: number[] = [];
  for (let start = schedule.claimNext(nowMs); start !== null; start = schedule.claimNext(nowMs)) starts.push(start);
  return starts;
}

describe('a fixed-rate schedule', () => {
  it('returns the requests that are due, and the time of the next one', () => {
    const schedule = createSchedule(1000, 5000);
    expect(takeAll(schedule, 5000)).toEqual([5000]);
    expect(schedule.dueMs()).toBe(5001);
    expect(takeAll(schedule, 5000.9)).toEqual([]);
    expect(takeAll(schedule, 5001)).toEqual([5001]);
  });

  it('does not blame the server for a timer that fires late', () => {
    const schedule = createSchedule(2000, 0);
    takeAll(schedule, 0);
    expect(takeAll(schedule, 1.7)).toEqual([1.7, 1.7, 1.7]);
    expect(schedule.backlog(3)).toBe(0);
  });

  it('measures requests delayed by a slow server from when they were due', () => {
    const schedule = createSchedule(100, 0);
    expect(schedule.claimNext(0)).toBe(0);
    // The only connection is blocked on a reply until 50 ms.
    expect(schedule.claimNext(10)).toBe(10);
    expect(schedule.claimNext(50)).toBe(20);
    expect(schedule.backlog(50)).toBe(3);
    expect(takeAll(schedule, 50)).toEqual([30, 40, 50]);
  });

  it('measures requests from when they were due if the generator was busy', () => {
    const schedule = createSchedule(100, 0);
    takeAll(schedule, 0);
    expect(takeAll(schedule, 40)).toEqual([10, 20, 30, 40]);
  });
});
