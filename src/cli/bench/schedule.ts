/**
 * When the requests of a fixed rate are due. A request that waits because the server is slow
 * counts from the moment at which it was due, not from the one at which it was sent. Otherwise a
 * server that stops for a second would delay one request per connection, and the thousand others
 * that the second should have had would be missing from the result (coordinated omission).
 */

/**
 * A timer of Node.js fires up to so much late. Requests that become due while the generator
 * sleeps count from its wake-up, because this delay says nothing about the server. After a
 * longer one the generator was busy, and they count from when they were due.
 */
const TIMER_LATE_MS_MAX = 3;

export function createSchedule(ratePerSecond: number, startMs: number) {
  let claimed = 0;
  /** Requests below this number became due during a sleep that ended at `wokenMs`. */
  let dueInSleep = 0;
  let wokenMs = 0;
  let isAsleep = true;
  const plannedMs = (index: number) => startMs + (index * 1000) / ratePerSecond;
  const dueCount = (nowMs: number) => Math.floor(((nowMs - startMs) * ratePerSecond) / 1000) + 1;

  return {
    /** The time from which the next request counts, or null if none is due. The request is then taken. */
    claimNext(nowMs: number): number | null {
      const planned = plannedMs(claimed);
      if (planned > nowMs) {
        isAsleep = true;
        return null;
      }
      if (isAsleep) {
        isAsleep = false;
        if (nowMs - planned <= TIMER_LATE_MS_MAX) {
          dueInSleep = dueCount(nowMs);
          wokenMs = nowMs;
        }
      }
      claimed++;
      return claimed <= dueInSleep ? wokenMs : planned;
    },
    /** When the next request is due. */
    dueMs: () => plannedMs(claimed),
    /** Requests that are due and wait because the servers are slow. */
    backlog: (nowMs: number) => (isAsleep ? 0 : Math.max(0, dueCount(nowMs) - claimed)),
  };
}
