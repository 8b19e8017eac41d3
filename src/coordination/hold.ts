/**
 * Ephemeral items, for service discovery: an item with a TTL that is renewed for as long as the application runs, and
 * re-created if it is deleted or has expired.
 *
 * The item belongs to the holder that wrote it last, which is recognized by the cas unique. In a graceful reload, a new
 * process holds the same key with the same value. The old process then keeps the item alive, but does not delete it.
 */

import { unlessAborted } from '../base/abort.ts';
import { repeat } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';
import { createErrorReporter, renewItem, upkeepReaderOf } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS, renewalIntervalMs } from './held-items.ts';
import { createItem, deleteItem } from './item-writes.ts';
import { awaitRelease, type LockOptions } from './lock.ts';
import { releaseMethods } from './release.ts';

/** An item that exists for as long as its application runs. */
export interface Hold {
  /** Aborted when the item is overwritten with a different value, or the client is closed. */
  readonly signal: AbortSignal;
  /**
   * Stops renewing the ephemeral key, and deletes it. If someone else has written the item since, it stays.
   * @throws RaftkvError as `Client` does
   */
  release(): Promise<void>;
  /** Calls `release`, for `await using`. Never rejects: an item that cannot be deleted expires. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface HoldOptions extends LockOptions {
  /** Aborts the call. It does not release an item that the call has returned. */
  readonly signal?: AbortSignal | undefined;
}

export async function holdItem(
  context: Context,
  key: string,
  value: string,
  { ttlSeconds, signal }: HoldOptions,
): Promise<Hold> {
  signal?.throwIfAborted();
  const lease = new HoldLease(context, key, Buffer.from(value), ttlSeconds);
  const starting = lease.start(signal);
  try {
    await unlessAborted(starting, signal);
  } catch (error) {
    // After an abort, the write in flight may still store the item.
    const released = starting.then(() => lease.release());
    await awaitRelease(released, signal, context.clock);
    throw error;
  }
  return { signal: lease.signal, ...releaseMethods(context.client, key, () => lease.release()) };
}

class HoldLease {
  readonly #lostController = new AbortController();
  readonly signal: AbortSignal = this.#lostController.signal;
  readonly #context: Context;
  readonly #key: string;
  readonly #value: Buffer;
  readonly #ttlSeconds: number;
  readonly #report: (error: unknown) => void;
  /** The cas unique of this holder's last write; null once the item is known to be someone else's. */
  #lastWrittenCas: string | null = null;
  /** The functions that stop the background work; null while it is not running. */
  #cleanups: (() => unknown)[] | null = null;
  /** The renewal in flight. There is at most one, so that `release` can wait for it. */
  #renewalInFlight: Promise<void> | null = null;
  #cancelRetry = () => {};

  constructor(context: Context, key: string, value: Buffer, ttlSeconds: number) {
    this.#context = context;
    this.#key = key;
    this.#value = value;
    this.#ttlSeconds = ttlSeconds;
    this.#report = createErrorReporter(context.client);
  }

  async start(signal: AbortSignal | undefined): Promise<void> {
    await this.#write('set', signal);
    const { clock, closeSignal, heldItems } = this.#context;
    if (closeSignal.aborted) throw new ClientClosed();
    const renew = () => this.#renewOnce();
    const onChanged = (isMissing: boolean) => (isMissing ? renew() : this.#markOverwritten());
    const onClosed = () => this.#markLost('the client was closed');
    this.#cleanups = [
      repeat(clock, renewalIntervalMs(this.#ttlSeconds), renew),
      heldItems.watch({ key: this.#key, value: this.#value, onChanged, onClosed }),
    ];
  }

  isHeld(): boolean {
    return this.#cleanups !== null;
  }

  async release(): Promise<void> {
    this.#stopBackgroundWork();
    // A renewal in flight may be re-creating the item.
    if (this.#renewalInFlight !== null) await this.#renewalInFlight;
    const unique = this.#lastWrittenCas;
    if (unique !== null) await deleteItem(this.#context, this.#key, { unique, ttlSeconds: this.#ttlSeconds });
  }

  async #write(command: 'set' | 'add', signal?: AbortSignal): Promise<void> {
    const item = { command, value: this.#value, ttlSeconds: this.#ttlSeconds, signal, isUpkeep: command === 'add' };
    const creation = await createItem(this.#context, this.#key, item);
    this.#lastWrittenCas = typeof creation === 'string' ? null : creation.unique;
  }

  #renewOnce(): Promise<void> {
    this.#cancelRetry();
    this.#renewalInFlight ??= this.#renew()
      .then(
        () => this.#report(null),
        (error: unknown) => this.#handleRenewalError(error),
      )
      .finally(() => {
        this.#renewalInFlight = null;
      });
    return this.#renewalInFlight;
  }

  async #renew(): Promise<void> {
    const { client } = this.#context;
    if (this.#lastWrittenCas !== null) {
      const own = { value: this.#value, unique: this.#lastWrittenCas, flags: 0 };
      this.#lastWrittenCas = await renewItem(client, this.#key, own, this.#ttlSeconds, this);
    }
    // Repeats if the item changes or expires between the read and the write.
    while (this.#lastWrittenCas === null && this.isHeld()) {
      const item = await upkeepReaderOf(client).getItem(this.#key);
      if (!this.isHeld()) return;
      if (item === null) return this.#write('add');
      if (!item.value.equals(this.#value)) return this.#markOverwritten();
      // Renewing is the owner's job, and its TTL may be longer. Another holder steps in only when expiry is near, which
      // allows one second for rounding.
      if (item.ttlSeconds !== null && item.ttlSeconds > this.#ttlSeconds / 2 + 1) return;
      if ((await renewItem(client, this.#key, item, this.#ttlSeconds, this)) !== null) return;
    }
  }

  #handleRenewalError(error: unknown): void {
    if (error instanceof ClientClosed) this.#markLost('the client was closed');
    if (!this.isHeld()) return;
    this.#cancelRetry = this.#context.clock.after(RETRY_DELAY_MS, () => this.#renewOnce());
    this.#report(error);
  }

  #markOverwritten(): void {
    // The other item may have the same cas unique, for example in a re-created cluster.
    this.#lastWrittenCas = null;
    this.#markLost('it was overwritten with a different value');
  }

  #markLost(reason: string): void {
    if (!this.isHeld()) return;
    this.#stopBackgroundWork();
    const message = `the item ${previewValue(this.#key)} is no longer held: ${reason}`;
    this.#lostController.abort(new RaftkvError('LOCK_LOST', message, 'Hold it again.'));
  }

  #stopBackgroundWork(): void {
    this.#cancelRetry();
    for (const cleanup of this.#cleanups ?? []) cleanup();
    this.#cleanups = null;
  }
}
