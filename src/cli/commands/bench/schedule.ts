/**
 * Schedules requests at a fixed rate. If a slow server delays a request, its latency is measured from when it was due,
 * not from when it was sent. Otherwise a one-second server stall would show up in only one request per connection, and
 * the thousands of others due in that second would be missing from the result (coordinated omission).
 */

/**
 * How late a Node.js timer normally fires. Requests that become due while the generator sleeps are measured from its
 * wake-up, because timer jitter is not the server's fault. A longer delay means that the generator was busy, and the
 * requests are measured from when they were due.
 */
const TIMER_LATE_MS_MAX = 3;

export function createSchedule(ratePerSecond: number, startMs: number) {
  let claimed = 0;
  /** Requests with an index below this became due during the sleep that ended at `wokenMs`. */
  let dueInSleep = 0;
  let wokenMs = 0;
  let isAsleep = true;
  const plannedMs = (index: number) => startMs + (index * 1000) / ratePerSecond;
  const dueCount = (nowMs: number) => Math.floor(((nowMs - startMs) * ratePerSecond) / 1000) + 1;

  return {
    /** Claims the next request and returns the start time for its latency, or returns null if none is due. */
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
    /** The number of requests that are overdue because the servers are slow. */
    backlog: (nowMs: number) => (isAsleep ? 0 : Math.max(0, dueCount(nowMs) - claimed)),
  };
}
