/**
 * Detects when the item of a lock or hold is deleted or overwritten.
 *
 * An item is polled unless a subscription shows it intact. Subscribing through a wrapper could cost a connection
 * per key, so there all items stay polled, with one `getMany`.
 */
import { onAbort } from '../base/abort.ts';
import { type Clock, repeat } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Client } from '../client/api.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';
import { closeSignalOf, internalsOf, upkeepReaderOf } from '../client/wrappers.ts';
import { watchItem } from './item-watch.ts';

/** A lock that is released sooner costs no subscription. */
const SUBSCRIBE_DELAY_MS = 100;
/** Bounds how late a holder without a subscription learns of a change. */
const POLL_INTERVAL_MS = 200;
/** A poll transfers the values, so without a subscription a larger one is checked only when it is renewed. */
const POLLED_VALUE_BYTES_MAX = 4096;

/** Four renewals per TTL leave time for retries. */
export const renewalIntervalMs = (ttlSeconds: number): number => (ttlSeconds * 1000) / 4;
/** The delay after a failed write. It is short, so that an item is kept or returns as soon as an outage ends. */
export const RETRY_DELAY_MS = 250;

interface HeldItem {
  readonly key: string;
  readonly value: Buffer;
  /** Called repeatedly while the item is missing or has another value. */
  readonly onChanged: (isMissing: boolean) => void;
  readonly onClosed: () => void;
}

export class HeldItems {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #items = new Set<HeldItem>();
  readonly #polledItems = new Set<HeldItem>();
  #cleanups: (() => unknown)[] = [];

  constructor(client: Client, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Watches an item that this client has stored, until the returned function is called. */
  watch(held: HeldItem): () => void {
    if (this.#items.size === 0)
      this.#cleanups = [
        repeat(this.#clock, POLL_INTERVAL_MS, () => this.#poll([...this.#polledItems])),
        onAbort(closeSignalOf(this.#client), () => this.#reportClosed()),
      ];
    this.#items.add(held);
    this.#setPolled(held, true);
    const stopWatching = watchItem(this.#clock, {
      key: held.key,
      startDelayMs: SUBSCRIBE_DELAY_MS,
      subscribe: (signal) => internalsOf(this.#client)?.followShared(held.key, signal),
      onItem: (item) => {
        const isIntact = item?.value.equals(held.value) ?? false;
        this.#setPolled(held, !isIntact);
        if (!isIntact && item !== undefined) held.onChanged(item === null);
      },
    });
    return () => {
      stopWatching();
      this.#setPolled(held, false);
      if (this.#items.delete(held) && this.#items.size === 0) for (const cleanup of this.#cleanups) cleanup();
    };
  }

  #setPolled(held: HeldItem, isPolled: boolean): void {
    if (isPolled && held.value.length <= POLLED_VALUE_BYTES_MAX) this.#polledItems.add(held);
    else this.#polledItems.delete(held);
  }

  /** Ignores an unreachable cluster, which each holder notices when it renews. */
  async #poll(items: readonly HeldItem[]): Promise<void> {
    if (items.length === 0) return;
    try {
      const values = await upkeepReaderOf(this.#client).getMany(items.map(({ key }) => key));
      for (const held of items)
        if (this.#items.has(held) && values.get(held.key) !== held.value.toString())
          held.onChanged(!values.has(held.key));
    } catch (error) {
      // A wrapper may have no `closeSignal`.
      if (error instanceof ClientClosed) this.#reportClosed();
      if (!(error instanceof RaftkvError && error.code === 'ACCESS_REFUSED')) return;
      // One denied key fails the whole read, so bisect. It stays polled, because its grant may return at any time.
      const half = Math.floor(items.length / 2);
      if (half > 0) await Promise.all([this.#poll(items.slice(0, half)), this.#poll(items.slice(half))]);
    }
  }

  #reportClosed(): void {
    for (const held of this.#items) held.onClosed();
  }
}
