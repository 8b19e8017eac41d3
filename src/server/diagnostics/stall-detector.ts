import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';

/**
 * Detects periods in which the event loop did not run: a stopped process or virtual machine, swapping, CPU throttling,
 * a long garbage collection or a blocking call. All of them make a periodic timer late. An idle node's timer is on
 * time, and a busy node calls `check` while it works, so neither counts as stalled.
 */

/** Bounds the error of a stall's duration. A shorter interval would add noticeably to an idle node's CPU usage. */
export const CHECK_INTERVAL_MS = 50;
/** Shorter delays are routine on a shared machine. Longer ones approach the default election timeout. */
export const STALL_MS_MIN = 250;
/** Enough to see a pattern. The log has all of them. */
export const RECENT_STALLS_MAX = 10;
/** The time that the live page shows. */
const LONGEST_STALLS_WINDOW_MS = 10 * 60_000;
/** How long a node counts as lagging after a check was a whole interval late. It bridges the lulls of a flood. */
const LAGGING_MS = 3000;

export interface Stall {
  /** When the stall began, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly durationMs: number;
  /** The CPU time that the process used meanwhile. Near 0 if it was paused; near `durationMs` if it was blocked. */
  readonly cpuMs: number;
}

export interface StallDetectorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the CPU time that the process has used so far. */
  readonly cpuMs: () => number;
}

/** Called after each check, with whole monotonic milliseconds. `lateMs` is 0 unless the check was overdue. */
type CheckListener = (previousMs: number, nowMs: number, lateMs: number) => void;

export class StallDetector {
  count = 0;
  totalMs = 0;
  /** Oldest first. */
  readonly recent: Stall[] = [];
  /** The latest stall and the longest ones before it, so that frequent short stalls cannot hide an outage. */
  longest: readonly Stall[] = [];
  readonly #options: StallDetectorOptions;
  #listener: CheckListener = () => {};
  #checkedAtMs = 0;
  /** When the timer should fire; Infinity while the detector is not running. */
  #dueAtMs = Number.POSITIVE_INFINITY;
  #cpuMs = 0;
  #laggingUntilMs = 0;
  #cancelTimer = () => {};

  constructor(options: StallDetectorOptions) {
    this.#options = options;
  }

  /** Call once the node serves clients. Startup blocks the event loop, but delays no request. */
  start(): void {
    this.#tick();
  }

  stop(): void {
    this.#cancelTimer();
    this.#dueAtMs = Number.POSITIVE_INFINITY;
  }

  /** Whether the timer is or has recently been late, because of a stall, a CPU limit or long iterations. */
  get isLagging(): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    return nowMs < this.#laggingUntilMs || this.#isLateAt(nowMs);
  }

  /** Sets the only listener. */
  onCheck(listener: CheckListener): void {
    this.#listener = listener;
  }

  /** Notes that the event loop is running, and reports a stall if one has just ended. */
  check(): void {
    const previousMs = this.#checkedAtMs;
    const nowMs = Math.floor(this.#options.clock.monotonicMs());
    const lateMs = Math.max(0, nowMs - Math.max(this.#dueAtMs, previousMs));
    this.#checkedAtMs = nowMs;
    if (lateMs >= STALL_MS_MIN) this.#report(nowMs - previousMs);
    this.#listener(previousMs, nowMs, lateMs);
  }

  #isLateAt(nowMs: number): boolean {
    return nowMs - this.#dueAtMs >= CHECK_INTERVAL_MS;
  }

  readonly #tick = (): void => {
    this.check();
    if (this.#isLateAt(this.#checkedAtMs)) this.#laggingUntilMs = this.#checkedAtMs + LAGGING_MS;
    this.#cpuMs = this.#options.cpuMs();
    this.#dueAtMs = this.#checkedAtMs + CHECK_INTERVAL_MS;
    this.#cancelTimer = this.#options.clock.after(CHECK_INTERVAL_MS, this.#tick);
  };

  #report(durationMs: number): void {
    const { clock, logger } = this.#options;
    const cpuMs = Math.round(this.#options.cpuMs() - this.#cpuMs);
    this.#cpuMs += cpuMs;
    this.count++;
    this.totalMs += durationMs;
    const stall = { atMs: clock.wallMs() - durationMs, durationMs, cpuMs };
    this.longest = this.longest
      .filter((each) => each.atMs + each.durationMs > clock.wallMs() - LONGEST_STALLS_WINDOW_MS)
      .sort((a, b) => b.durationMs - a.durationMs)
      .slice(0, RECENT_STALLS_MAX - 1)
      .sort((a, b) => a.atMs - b.atMs)
      .concat(stall);
    this.recent.push(stall);
    if (this.recent.length > RECENT_STALLS_MAX) this.recent.shift();
    logger.warn({ durationMs, cpuMs }, `the node stalled for ${durationMs} ms: ${explainStall({ durationMs, cpuMs })}`);
  }
}

export function explainStall({ durationMs, cpuMs }: Pick<Stall, 'durationMs' | 'cpuMs'>): string {
  return cpuMs < durationMs / 2
    ? 'the process was paused, swapped out or starved of CPU'
    : 'garbage collection or other work blocked the event loop';
}
