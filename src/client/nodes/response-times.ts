/**
 * Decides when a node that answers is worth comparing with another. It only observes the application's own requests,
 * so a client that is idle, or gets fast responses, sends nothing.
 *
 * An overload makes all clients suspicious at once, and each comparison costs a handshake. So the pause between
 * comparisons keeps growing for as long as the response time stays about the same.
 */
import { type ClientSettings, PROBE_DELAY_MS } from './connection.ts';

/** Healthy nodes differ by a few milliseconds, so faster responses are no reason to move. */
export const SLOW_RESPONSE_MS = 10;
/** A healthy follower may need twice as many round trips as its leader, so only more than that is *much* slower. */
export const MUCH_SLOWER_FACTOR = 3;
/** A window ends after this much waiting. One response counts for at most a probe delay, so a pause cannot fill it. */
const WINDOW_WAIT_MS = 1_000;
/** Measured in time, because a throttled node answers most requests quickly and stalls the rest. */
const SLOW_WAIT_SHARE = 0.75;
/** The first pauses are short, because no node is faster until a slow leader has been replaced. */
const PAUSE_MS_MIN = 2_000;
const PAUSE_GROWTH_FACTOR = 1.5;
/** Bounds the time to notice that another node has become faster. */
const PAUSE_MS_MAX = 60_000;
/** If a move changes nothing, the client's own load was the cause, and would follow it again. */
const PAUSE_AFTER_MOVE_MS = 600_000;

export class ResponseTimes {
  readonly #settings: ClientSettings;
  /** The mean response time when it last changed much. */
  #typicalMs = 0;
  #window = createWindow();
  #wasWindowSlow = false;
  #pauseMs = PAUSE_MS_MIN;
  /** Null until the first slow window since `#typicalMs` changed. */
  #dueAtMs: number | null = null;

  constructor(settings: ClientSettings) {
    this.#settings = settings;
  }

  /** Returns whether a comparison is due. */
  record(responseMs: number): boolean {
    const window = this.#window;
    const waitMs = Math.min(responseMs, PROBE_DELAY_MS);
    const isSlow = responseMs > SLOW_RESPONSE_MS;
    window.count++;
    window.totalMs += responseMs;
    window.waitMs += waitMs;
    if (isSlow) window.slowWaitMs += waitMs;
    if (window.waitMs >= WINDOW_WAIT_MS) this.#endWindow();
    if (!isSlow || !this.#wasWindowSlow) return false;
    const nowMs = this.#settings.clock.monotonicMs();
    this.#dueAtMs ??= nowMs + this.#settings.random() * this.#pauseMs;
    return nowMs >= this.#dueAtMs;
  }

  recordComparison(): void {
    this.#wasWindowSlow = false;
    this.#dueAtMs = this.#settings.clock.monotonicMs() + this.#pauseMs;
    this.#pauseMs = Math.min(PAUSE_GROWTH_FACTOR * this.#pauseMs, PAUSE_MS_MAX);
  }

  recordMoveFrom(previous: ResponseTimes): void {
    this.#typicalMs = previous.#typicalMs;
    this.#dueAtMs = this.#settings.clock.monotonicMs() + PAUSE_AFTER_MOVE_MS;
  }

  #endWindow(): void {
    const { count, totalMs, waitMs, slowWaitMs } = this.#window;
    const meanMs = totalMs / count;
    this.#window = createWindow();
    this.#wasWindowSlow = slowWaitMs > SLOW_WAIT_SHARE * waitMs;
    if (Math.max(meanMs, this.#typicalMs) < MUCH_SLOWER_FACTOR * Math.min(meanMs, this.#typicalMs)) return;
    this.#typicalMs = meanMs;
    this.#pauseMs = PAUSE_MS_MIN;
    this.#dueAtMs = null;
  }
}

function createWindow(): Record<'count' | 'totalMs' | 'waitMs' | 'slowWaitMs', number> {
  return { count: 0, totalMs: 0, waitMs: 0, slowWaitMs: 0 };
}
