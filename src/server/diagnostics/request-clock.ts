import type { Clock } from '../../base/clock.ts';
import type { StallDetector } from './stall-detector.ts';

/** How long one reading of the clock is reused, which is about the error of a request's duration. */
const RESOLUTION_MS = 10;
/** A timer that is late by this much means that input may have waited in the kernel. Less is scheduling noise. */
const PAUSE_MS_MIN = 50;

/**
 * A coarse monotonic clock for timing requests, in whole milliseconds. Reading the real clock costs about as much as
 * encoding a command, so it is read once per `RESOLUTION_MS` while requests arrive, and not for each of them.
 */
export class RequestClock {
  readonly #clock: Clock;
  readonly #stalls: Pick<StallDetector, 'check'>;
  #nowMs = 0;
  /** Whether a timer is pending that will mark `#nowMs` as outdated. */
  #isCurrent = false;
  #wallMs = 0;
  /** The latest pause, until the input that arrived during it has been read. */
  #pause: { readonly startMs: number; readonly endMs: number } | null = null;

  constructor(clock: Clock, stalls: Pick<StallDetector, 'check'>) {
    this.#clock = clock;
    this.#stalls = stalls;
  }

  /** Call after each check of the stall detector, which is what reads the real clock. */
  checked(previousMs: number, nowMs: number, lateMs: number): void {
    this.#nowMs = nowMs;
    if (lateMs < PAUSE_MS_MIN) return;
    const pause = { startMs: this.#pause?.startMs ?? previousMs, endMs: nowMs };
    this.#pause = pause;
    const endPause = () => {
      if (this.#pause === pause) this.#pause = null;
    };
    // Waits for further rounds of I/O, because a connection is read only in the iteration after it was accepted.
    this.#clock.after(RESOLUTION_MS, () => this.#clock.endOfIteration(endPause));
  }

  nowMs(): number {
    if (!this.#isCurrent) {
      this.#isCurrent = true;
      this.#clock.after(RESOLUTION_MS, this.#expire);
      this.#stalls.check();
    }
    return this.#nowMs;
  }

  /**
   * Like `nowMs`, for a caller that has just read the wall clock anyway. That reveals a pause even if no timer has
   * fired since.
   */
  nowMsAt(wallMs: number): number {
    if (Math.abs(wallMs - this.#wallMs) >= RESOLUTION_MS) {
      this.#wallMs = wallMs;
      this.#stalls.check();
    }
    return this.#nowMs;
  }

  /**
   * Returns the earliest time at which input that is read now can have arrived. The kernel accepts input while the
   * process is paused, so a connection's first input after a pause is dated to the start of the pause.
   * @param lastActiveMs when the connection was last read or served
   */
  arrivalMs(lastActiveMs: number): number {
    const nowMs = this.nowMs();
    return this.#pause !== null && lastActiveMs < this.#pause.endMs ? this.#pause.startMs : nowMs;
  }

  readonly #expire = (): void => {
    this.#isCurrent = false;
  };
}
