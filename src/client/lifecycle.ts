/**
 * Shutdown of a client: open → closing (new calls are rejected, pending ones may drain) → closed.
 *
 * Locks, elections and holds are built on the public `Client` interface, so that they also work with an application's
 * wrapper around a client. They learn of a shutdown through `closeSignalOf`.
 */
import type { Clock } from '../base/clock.ts';
import type { Client } from './api.ts';
import { ClientClosed } from './nodes/outcomes.ts';
import { liftListenerLimit } from './pause.ts';

/** In the global registry, so that the package's ES module and CommonJS builds recognize each other's clients. */
const UNWRAPPED_CLIENT_KEY = Symbol.for('raftkv.ClientOrigin');

interface UnwrappedClient {
  readonly client: Client;
  readonly closing: AbortSignal;
}

export class Lifecycle {
  readonly #closingController = new AbortController();
  readonly #closedController = new AbortController();
  /** Aborted as soon as `close` is called. Ends subscriptions, locks, elections and holds. */
  readonly closing: AbortSignal = liftListenerLimit(this.#closingController.signal);
  /** Aborted when pending calls must end too, which is later if they are being drained. */
  readonly closed: AbortSignal = liftListenerLimit(this.#closedController.signal);
  readonly #clock: Clock;
  readonly #disconnect: () => Promise<unknown>;
  readonly #disconnectedPromise: Promise<void>;
  #resolveDisconnected = () => {};
  #cancelDrainTimeout = () => {};
  #pendingCallCount = 0;

  constructor(clock: Clock, disconnect: () => Promise<unknown>) {
    this.#clock = clock;
    this.#disconnect = disconnect;
    this.#disconnectedPromise = new Promise((resolve) => {
      this.#resolveDisconnected = resolve;
    });
  }

  /** Marks the client. The property is enumerable, so that a wrapper such as `{ ...client }` inherits it. */
  attach(client: Client): Client {
    return Object.assign(client, {
      [UNWRAPPED_CLIENT_KEY]: { client, closing: this.closing } satisfies UnwrappedClient,
    });
  }

  onCallStarted(): void {
    this.#pendingCallCount++;
  }

  onCallFinished(): void {
    if (--this.#pendingCallCount === 0 && this.closing.aborted) this.#terminate();
  }

  /** Gives pending calls up to `drainMs` to finish. A later call with 0 cuts that time short. */
  close(drainMs: number): Promise<void> {
    const isFirstCall = !this.closing.aborted;
    this.#closingController.abort(new ClientClosed());
    if (drainMs === 0 || this.#pendingCallCount === 0) this.#terminate();
    else if (isFirstCall) this.#cancelDrainTimeout = this.#clock.after(drainMs, () => this.#terminate());
    return this.#disconnectedPromise;
  }

  #terminate(): void {
    if (this.closed.aborted) return;
    this.#cancelDrainTimeout();
    this.#closedController.abort(new ClientClosed());
    this.#disconnect().then(this.#resolveDisconnected, this.#resolveDisconnected);
  }
}

/** Undefined for a wrapper that forwards only methods. There, a shutdown shows as `ClientClosed` on the next call. */
export function closeSignalOf(client: Client): AbortSignal | undefined {
  return unwrapClient(client)?.closing;
}

/** Whether this is the very object that `connect` returned. A wrapper may lack newer methods or drop new arguments. */
export function isUnwrapped(client: Client): boolean {
  return unwrapClient(client)?.client === client;
}

function unwrapClient(client: Client): UnwrappedClient | undefined {
  return Reflect.get(client, UNWRAPPED_CLIENT_KEY);
}
