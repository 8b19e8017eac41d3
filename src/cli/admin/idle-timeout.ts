import { type Clock, systemClock } from '../../base/clock.ts';

/** For a request whose answer may take any time, as long as something is heard. */
export interface IdleTimeout {
  /** Aborted when nothing was heard for too long, and by `end`. */
  readonly signal: AbortSignal;
  reset(): void;
  /** The time does not count until `heard` is called. */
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
    reset() {
      cancel();
      if (!controller.signal.aborted) cancel = clock.after(msMax, end);
    },
    pause: () => cancel(),
    end,
  };
}
