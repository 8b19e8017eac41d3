/** Waits for an item to disappear, using a subscription with polling as a fallback. */

import { pause, withAnySignal } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import type { Client, Copy } from '../client/api.ts';

/** The poll interval with a subscription, which can miss an expiry for up to a minute if very many items expire. */
const SUBSCRIBED_POLL_MS = 5_000;
/** The poll interval without one, for example on nodes of version 0.1.0. */
const UNSUBSCRIBED_POLL_MS = 250;

export class ItemWatch {
  readonly #key: string;
  readonly #clock: Clock;
  readonly #stopController = new AbortController();
  readonly #subscription: Promise<Copy>;
  #pollIntervalMs = UNSUBSCRIBED_POLL_MS;
  /** Whether `#watch` is running. It outlives a wait that ends by polling, and serves the next one. */
  #isWatching = false;
  #wakeWaiter = () => {};

  constructor(client: Client, key: string, clock: Clock) {
    this.#key = key;
    this.#clock = clock;
    this.#subscription = client.follow(key, { exact: true, signal: this.#stopController.signal });
  }

  /** Resolves when the item is gone, a poll is due, or `signal` is aborted. The caller must read the item again. */
  wait(signal: AbortSignal): Promise<void> {
    const woken = new AbortController();
    this.#wakeWaiter = () => woken.abort();
    if (!this.#isWatching) void this.#watch();
    return withAnySignal([signal, woken.signal], (ended) => pause(this.#pollIntervalMs, ended, this.#clock));
  }

  stop(): void {
    this.#stopController.abort();
  }

  async #watch(): Promise<void> {
    this.#isWatching = true;
    try {
      const subscription = await this.#subscription;
      this.#pollIntervalMs = SUBSCRIBED_POLL_MS;
      // The mirror may lag behind the caller's read, and not have the item yet.
      await subscription.current();
      for await (const _ of subscription) if (!subscription.items.has(this.#key)) break;
      this.#wakeWaiter();
    } catch {
      // Polling continues without the subscription.
    } finally {
      this.#isWatching = false;
    }
  }
}
