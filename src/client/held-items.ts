/**
 * Detects when the item of a lock or hold is deleted or overwritten.
 *
 * All items of a client are polled with one `getMany` on its existing connection. `follow` would react sooner, but
 * needs a connection per key, which hundreds of locks cannot afford, and nodes of version 0.1.0 do not support it.
 */
import { type Clock, repeat } from '../base/clock.ts';
import type { Client } from './api.ts';
import { ClientClosed } from './nodes/outcomes.ts';

/** Bounds how late a holder learns that its item was deleted or overwritten, at five reads per second and client. */
const POLL_INTERVAL_MS = 200;

interface HeldItem {
  readonly key: string;
  readonly value: string;
  /** Called after each poll that finds the item missing or with another value. */
  readonly onChanged: () => void;
  /** Called when a poll finds the client closed. This covers wrappers for which `closeSignalOf` has no signal. */
  readonly onClosed: () => void;
}

interface Poller {
  readonly items: Set<HeldItem>;
  readonly stop: () => Promise<void>;
}

/** Has an entry only while the client holds at least one item. */
const pollers = new WeakMap<Client, Poller>();

/** Watches an item that this client has stored, until the returned function is called. */
export function watchHeldItem(client: Client, item: HeldItem, clock: Clock): () => void {
  const poller = pollers.get(client) ?? startPoller(client, clock);
  pollers.set(client, poller);
  poller.items.add(item);
  return () => {
    if (!poller.items.delete(item) || poller.items.size > 0) return;
    pollers.delete(client);
    void poller.stop();
  };
}

function startPoller(client: Client, clock: Clock): Poller {
  const items = new Set<HeldItem>();
  const poll = async () => {
    // An item that is added during the read may have been stored after the read, so it waits for the next poll.
    const polled = [...items];
    try {
      const values = await client.getMany(polled.map(({ key }) => key));
      for (const item of polled) if (items.has(item) && values.get(item.key) !== item.value) item.onChanged();
    } catch (error) {
      // Other errors are ignored. If the cluster is unreachable, the holder of each lock or ephemeral key finds out
      // when its own TTL renewal fails.
      if (error instanceof ClientClosed) for (const item of items) item.onClosed();
    }
  };
  return { items, stop: repeat(clock, POLL_INTERVAL_MS, poll) };
}
