import { type Clock, systemClock } from '../../base/clock.ts';

/** A timeout for requests that may run indefinitely as long as they show activity. */
export interface IdleTimeout {
  /** Aborted when the timeout expires or `end` is called. */
  readonly signal: AbortSignal;
  /** Restarts the timeout, by default with its original duration. */
  reset(ms?: number): void;
  /** Suspends the timeout until the next `reset`. */
  pause(): void;
  end(): void;
}

export function createIdleTimeout(msMax: number, clock: Clock = systemClock): IdleTimeout {
  const controller = new AbortController();
  const end = () => {
    cancel();
    controller.abort();
  };
  let cancel = clock.after(msMax, end);
  return {
    signal: controller.signal,
    reset(ms = msMax) {
      cancel();
      if (!controller.signal.aborted) cancel = clock.after(ms, end);
    },
    pause: () => cancel(),
    end,
  };
}
