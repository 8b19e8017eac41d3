import { onTestFinished, vi } from 'vitest';

/**
 * Stops `Date.now` until the end of the test. A store reports the seconds that an item has left, so a test that expects
 * an exact TTL, or an item with a short one, would otherwise fail on a slow machine. Timers keep running.
 */
export function freezeWallClock(): void {
  const nowMs = Date.now();
  const now = vi.spyOn(Date, 'now').mockReturnValue(nowMs);
  onTestFinished(() => now.mockRestore());
}
