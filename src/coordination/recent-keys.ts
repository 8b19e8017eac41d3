import type { Clock } from '../base/clock.ts';

/** A call within this time of the previous one on its key is taken to be part of a loop. */
const RECENT_MS = 500;

/** Passes a hint from one call to the next on the same key. It needs no timer, so it keeps no process alive. */
export class RecentKeys<Hint> {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #hints = new Map<string, { readonly hint: Hint; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(key: string, hint: Hint): void {
    this.take(key);
    this.#hints.set(key, { hint, untilMs: this.#clock.monotonicMs() + RECENT_MS });
  }

  take(key: string): Hint | undefined {
    const nowMs = this.#clock.monotonicMs();
    for (const [oldest, { untilMs }] of this.#hints) {
      if (untilMs > nowMs) break;
      this.#hints.delete(oldest);
    }
    const hint = this.#hints.get(key)?.hint;
    this.#hints.delete(key);
    return hint;
  }
}
