/** Shutdown of a client: open → closing (new calls are rejected, pending ones may drain) → closed. */

import { createDeferred, liftListenerLimit } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { ClientClosed } from './nodes/outcomes.ts';

export class Lifecycle {
  readonly #closingController = new AbortController();
  readonly #closedController = new AbortController();
  /** Aborted as soon as `close` is called. Ends subscriptions, locks, elections and holds. */
  readonly closing: AbortSignal = liftListenerLimit(this.#closingController.signal);
  /** Aborted when pending calls must end too, which is later if they are being drained. */
  readonly closed: AbortSignal = liftListenerLimit(this.#closedController.signal);
  /** What was wrong with the options of a `close` that has rejected the pending calls. Their errors say so. */
  ignoredOption: string | undefined;
  readonly #clock: Clock;
  readonly #disconnect: () => Promise<unknown>;
  readonly #disconnected = createDeferred();
  #cancelDrainTimeout = () => {};
  #pendingCallCount = 0;

  constructor(clock: Clock, disconnect: () => Promise<unknown>) {
    this.#clock = clock;
    this.#disconnect = disconnect;
  }

  onCallStarted(): void {
    this.#pendingCallCount++;
  }

  onCallFinished(): void {
    if (--this.#pendingCallCount === 0 && this.closing.aborted) this.#terminate();
  }

  /** Gives pending calls up to `drainMs` to finish. A later call with 0 cuts that time short. */
  close(drainMs: number, ignoredOption?: string): Promise<void> {
    if (drainMs === 0 && !this.closed.aborted) this.ignoredOption = ignoredOption;
    const isFirstCall = !this.closing.aborted;
    this.#closingController.abort(new ClientClosed());
    if (drainMs === 0 || this.#pendingCallCount === 0) this.#terminate();
    else if (isFirstCall) this.#cancelDrainTimeout = this.#clock.after(drainMs, () => this.#terminate());
    return this.#disconnected.promise;
  }

  #terminate(): void {
    if (this.closed.aborted) return;
    this.#cancelDrainTimeout();
    this.#closedController.abort(new ClientClosed());
    const resolve: () => void = this.#disconnected.resolve;
    this.#disconnect().then(resolve, resolve);
  }
}
