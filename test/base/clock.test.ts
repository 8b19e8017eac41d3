import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';

const DAY_MS = 24 * 3600 * 1000;

describe('the system clock', () => {
  beforeEach(() => {
    vi.useFakeTimers();
  });
  afterEach(() => {
    vi.useRealTimers();
  });

  it('supports delays beyond the limit of setTimeout', () => {
    let calls = 0;
    systemClock.after(60 * DAY_MS, () => calls++);
    systemClock.after(Number.POSITIVE_INFINITY, () => calls++);
    vi.advanceTimersByTime(60 * DAY_MS - 1);
    expect(calls).toBe(0);
    vi.advanceTimersByTime(1);
    expect(calls).toBe(1);
    vi.advanceTimersByTime(600 * DAY_MS);
    expect(calls).toBe(1);
  });

  it('can cancel a long delay at any time', () => {
    let calls = 0;
    const cancels = [10, 40].map((days) => {
      const cancel = systemClock.after(60 * DAY_MS, () => calls++);
      return { days, cancel };
    });
    for (const { days, cancel } of cancels) {
      vi.advanceTimersByTime(days * DAY_MS);
      cancel();
    }
    vi.advanceTimersByTime(60 * DAY_MS);
    expect(calls).toBe(0);
    expect(vi.getTimerCount()).toBe(0);
  });
});
