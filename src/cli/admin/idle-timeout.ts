import { type Clock, systemClock } from '../../base/clock.ts';

/** A timeout for requests that may run indefinitely as long as they show activity. */
export type IdleTimeout = ReturnType<typeof createIdleTimeout>;

export function createIdleTimeout(msMax: number, clock: Clock = systemClock) {
  const controller = new AbortController();
  const end = () => {
    cancel();
    controller.abort();
  };
  let cancel = clock.after(msMax, end);
  return {
    /** Aborted when the timeout expires or `end` is called. */
    signal: controller.signal,
    reset(ms = msMax) {
      cancel();
      if (!controller.signal.aborted) cancel = clock.after(ms, end);
    },
    /** Suspends the timeout until the next `reset`. */
    pause: () => cancel(),
    end,
  };
}
