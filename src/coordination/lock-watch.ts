/** What a waiter knows about a lock and its queue, from a subscription to each. */
import { onAbort } from '../base/abort.ts';
import { previewValue } from '../base/errors.ts';
import type { Client, Item } from '../client/api.ts';
import type { Context } from './context.ts';
import { watchItem } from './item-watch.ts';
import { parseQueue, queueKeyOf, readQueue, type TicketQueue } from './tickets.ts';

export interface LockState {
  readonly isHeld: boolean;
  readonly queue: TicketQueue;
  /** True if it comes from a linearizable read. Subscriptions may lag. */
  readonly isConfirmed: boolean;
}

/** Subscriptions do not report an outage, and can miss an expiry for up to a minute if very many items expire. */
const SUBSCRIBED_POLL_MS = 5_000;
/** The poll interval while the subscription is missing or lags. */
const UNSUBSCRIBED_POLL_MS = 250;

export async function readLockState({ client }: Context, key: string): Promise<LockState> {
  const [item, queue] = await Promise.all([client.getItem(key), readQueue(client, key)]);
  if (item?.ttlSeconds === null) warnAboutPermanentItem(client, key);
  return { isHeld: item !== null, queue, isConfirmed: true };
}

/** Once per client rather than per key, because the mistake is usually made for many keys. */
const warnedClients = new WeakSet<Client>();

function warnAboutPermanentItem(client: Client, key: string): void {
  if (warnedClients.has(client)) return;
  warnedClients.add(client);
  const message =
    `raftkv: waiting for the lock ${previewValue(key)}, whose item never expires and is probably data. ` +
    `Give the lock its own key, such as ${previewValue(`lock:${key}`)}.`;
  process.emitWarning(message, { code: 'RAFTKV_LOCK_NEVER_EXPIRES' });
}

/** `lock` and `queue` are undefined without a subscription. */
type Mirrored = Partial<Record<'lock' | 'queue', Item | null | undefined>>;

export class LockWatch {
  readonly #context: Context;
  readonly #mirrored: Mirrored = {};
  readonly #stops: (() => void)[];
  #hasChanged = false;
  #wake = () => {};

  constructor(context: Context, key: string) {
    this.#context = context;
    this.#stops = [this.#watch('lock', key), this.#watch('queue', queueKeyOf(key))];
  }

  /** Returns the state after the next change, or null if the caller should read it, at the latest after `timeoutMs`. */
  async next(known: LockState, timeoutMs: number, signal: AbortSignal): Promise<LockState | null> {
    const pollMs = known.isHeld && this.#mirrored.lock ? SUBSCRIBED_POLL_MS : UNSUBSCRIBED_POLL_MS;
    if (!this.#hasChanged) {
      const woken = new Promise<void>((resolve) => (this.#wake = resolve));
      const cleanups = [
        this.#context.clock.after(Math.min(pollMs, timeoutMs), this.#wake),
        onAbort(signal, this.#wake),
      ];
      await woken;
      for (const cleanup of cleanups) cleanup();
    }
    signal.throwIfAborted();
    const { lock, queue } = this.#hasChanged ? this.#mirrored : {};
    this.#hasChanged = false;
    if (lock === undefined || queue === undefined) return null;
    return { isHeld: lock !== null, queue: parseQueue(queue), isConfirmed: false };
  }

  stop(): void {
    for (const stop of this.#stops) stop();
  }

  #watch(name: keyof Mirrored, key: string): () => void {
    return watchItem(this.#context.clock, {
      key,
      startDelayMs: 0,
      subscribe: (signal) => this.#context.client.follow(key, { exact: true, signal }),
      onItem: (item) => {
        this.#mirrored[name] = item;
        this.#hasChanged = true;
        this.#wake();
      },
    });
  }
}
