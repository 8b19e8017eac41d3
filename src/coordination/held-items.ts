/**
 * Detects when the item of a lock or hold is deleted or overwritten.
 *
 * All items of a client are polled with one `getMany` on its existing connection. `follow` would react sooner, but
 * needs a connection per key, which hundreds of locks cannot afford, and nodes of version 0.1.0 do not support it.
 */
import { type Clock, repeat } from '../base/clock.ts';
import type { Client } from '../client/api.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';

/** Bounds how late a holder learns that its item was deleted or overwritten, at five reads per second and client. */
const POLL_INTERVAL_MS = 200;

/** Four renewals per TTL leave time for retries. */
export const renewalIntervalMs = (ttlSeconds: number): number => (ttlSeconds * 1000) / 4;

interface HeldItem {
  readonly key: string;
  readonly value: string;
  /** Called after each poll that finds the item missing or with another value. */
  readonly onChanged: () => void;
  /** Called when a poll finds the client closed. This covers wrappers that have no `closeSignal`. */
  readonly onClosed: () => void;
}

export class HeldItems {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #items = new Set<HeldItem>();
  #stopPolling: () => unknown = () => {};

  constructor(client: Client, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Watches an item that this client has stored, until the returned function is called. */
  watch(item: HeldItem): () => void {
    if (this.#items.size === 0) this.#stopPolling = repeat(this.#clock, POLL_INTERVAL_MS, () => this.#poll());
    this.#items.add(item);
    return () => {
      if (this.#items.delete(item) && this.#items.size === 0) this.#stopPolling();
    };
  }

  async #poll(): Promise<void> {
    const items = this.#items;
    // An item that is added during the read may have been stored after the read, so it waits for the next poll.
    const polled = [...items];
    try {
      const values = await this.#client.getMany(polled.map(({ key }) => key));
      for (const item of polled) if (items.has(item) && values.get(item.key) !== item.value) item.onChanged();
    } catch (error) {
      // Other errors are ignored. If the cluster is unreachable, the holder of each lock or ephemeral key finds out
      // when its own TTL renewal fails.
      if (error instanceof ClientClosed) for (const item of items) item.onClosed();
    }
  }
}
