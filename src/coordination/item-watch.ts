/** Keeps a subscription to one key going. While there is none, the caller has to poll. */
import type { Clock } from '../base/clock.ts';
import type { Copy, Item } from '../client/api.ts';

/**
 * The delay before a subscription that has ended is replaced. The causes last a while, such as a limit or a
 * revoked permission, and a client may watch thousands of keys.
 */
const RESUBSCRIBE_DELAY_MS = 10_000;

interface ItemWatch {
  readonly key: string;
  readonly startDelayMs: number;
  /** Returns undefined if the client cannot subscribe. */
  subscribe(signal: AbortSignal): Promise<Copy> | undefined;
  /** Gets the item at first and after each change, or undefined whenever the subscription has failed. */
  onItem(item: Item | null | undefined): void;
}

/** Returns a function that stops the watch. */
export function watchItem(clock: Clock, { key, startDelayMs, subscribe, onItem }: ItemWatch): () => void {
  let stop = () => {};
  const follow = async () => {
    const controller = new AbortController();
    const { signal } = controller;
    stop = () => controller.abort();
    try {
      const mirror = await subscribe(signal);
      if (mirror) for await (const _ of mirror) if (!signal.aborted) onItem(mirror.items.get(key) ?? null);
    } catch {
      // If the cause matters, the caller's reads report it.
    }
    if (signal.aborted) return;
    stop = clock.after(RESUBSCRIBE_DELAY_MS, follow);
    onItem(undefined);
  };
  stop = clock.after(startDelayMs, follow);
  return () => stop();
}
