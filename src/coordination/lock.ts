/**
 * A distributed lock: an item that is created with `add`, holds a random id of its holder, and expires unless it is
 * renewed. Its cas unique at creation is the fencing token, because cas uniques increase with every write.
 */
import { randomUUID } from 'node:crypto';
import { onAbort } from '../base/abort.ts';
import { repeat } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { lockIdOf } from '../base/lock-id.ts';
import type { Client, Item } from '../client/api.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';
import { renewItem } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { renewalIntervalMs } from './held-items.ts';
import { awaitHandoff, readQueueItem } from './tickets.ts';

/** A lock that this client holds. It is renewed until it is released or lost. */
export interface Lock {
  /**
   * The fencing token, which is larger than that of every earlier holder. Send it with each write to another system,
   * which must reject a token smaller than one it has seen. Otherwise a paused process could write after losing the
   * lock.
   */
  readonly token: bigint;
  /**
   * Aborted when the lock is lost: before it expires if it cannot be renewed, about 200 ms after its key was deleted,
   * overwritten or flushed, or when the client is closed. Stop the work that the lock protects.
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lock. If other clients are waiting, resolves when one has taken it, or after half a second.
   * @throws RaftkvError as `Client` does
   */
  release(): Promise<void>;
  /** Calls `release`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface LockOptions {
  /** How long the lock lasts if its holder dies. */
  readonly ttlSeconds: number;
}

/** What to store in a lock's item. */
export interface LockRequest extends LockOptions {
  /** Follows the holder's id, after a space. */
  readonly value?: string;
}

/** The holder gives up after this fraction of the TTL, to allow for clock drift between it and the nodes. */
const SAFE_TTL_FRACTION = 0.9;

/** Returns null if the lock is held by someone else. */
export async function takeLock(context: Context, key: string, request: LockRequest): Promise<Lock | null> {
  const { client, clock, closeSignal } = context;
  const { ttlSeconds, value } = request;
  const startMs = clock.monotonicMs();
  const id = lockIdOf(randomUUID());
  const item = await addLockItem(client, key, value ? `${id} ${value}` : id, ttlSeconds);
  if (item === null) return null;
  if (clock.monotonicMs() - startMs >= ttlSeconds * 1000 * SAFE_TTL_FRACTION) {
    await deleteLockItem(client, key, item);
    return null;
  }
  if (closeSignal.aborted) throw new ClientClosed();
  const lease = new LockLease(context, key, item, ttlSeconds, startMs);
  const release = () => lease.release();
  return { token: BigInt(item.unique), signal: lease.signal, release, [Symbol.asyncDispose]: release };
}

/** Returns the `value` of the request with which the lock was taken; empty if it had none. */
export function lockValueOf(itemText: string): string {
  const space = itemText.indexOf(' ');
  return space < 0 ? '' : itemText.slice(space + 1);
}

async function addLockItem(client: Client, key: string, text: string, ttlSeconds: number): Promise<Item | null> {
  // The read is pipelined after the write, which saves a round trip.
  const [added, read] = await Promise.allSettled([client.add(key, text, { ttlSeconds }), client.getItem(key)]);
  if (added.status === 'fulfilled' && !added.value) return null;
  if (added.status === 'rejected' && !(added.reason instanceof RaftkvError && added.reason.code === 'OUTCOME_UNKNOWN'))
    throw added.reason;
  // If an `add` with an unknown outcome takes effect only after this read, the lock has no holder until it expires.
  const item = added.status === 'fulfilled' && read.status === 'fulfilled' ? read.value : await client.getItem(key);
  return item?.value.equals(Buffer.from(text)) ? item : null;
}

/** Returns whether the lock still belonged to the holder that created `item`. */
async function deleteLockItem(client: Client, key: string, item: Item): Promise<boolean> {
  if (await client.delete(key, item.unique)) return true;
  // The cas unique changes if a renewal has to rewrite the item.
  for (let current = await client.getItem(key); current?.value.equals(item.value); current = await client.getItem(key))
    if (await client.delete(key, current.unique)) return true;
  return false;
}

/** Renews and watches a lock from when it is taken until it is released or lost. */
class LockLease {
  readonly #lostController = new AbortController();
  readonly signal: AbortSignal = this.#lostController.signal;
  readonly #context: Context;
  readonly #key: string;
  readonly #item: Item;
  readonly #ttlSeconds: number;
  /** The functions that stop the background work; null once it is stopped. */
  #cleanups: (() => unknown)[] | null;
  #cancelDeadline = () => {};
  #renewalError: unknown;

  constructor(context: Context, key: string, item: Item, ttlSeconds: number, takenMs: number) {
    this.#context = context;
    this.#key = key;
    this.#item = item;
    this.#ttlSeconds = ttlSeconds;
    const onChanged = () => this.#handleChanged();
    const onClosed = () => this.#markLost('the client was closed');
    this.#setDeadline(takenMs);
    this.#cleanups = [
      repeat(context.clock, renewalIntervalMs(ttlSeconds), () => this.#renew()),
      context.heldItems.watch({ key, value: item.value.toString(), onChanged, onClosed }),
      onAbort(context.closeSignal, onClosed),
    ];
  }

  /** Need not wait for a renewal in flight, which is conditional and so cannot bring the item back. */
  async release(): Promise<void> {
    this.#stopBackgroundWork();
    const [wasHeld, queueItem] = await Promise.all([
      deleteLockItem(this.#context.client, this.#key, this.#item),
      readQueueItem(this.#context.client, this.#key),
    ]);
    // The lock is free even if the handoff fails.
    if (wasHeld && queueItem !== null) await awaitHandoff(this.#context, this.#key, queueItem).catch(() => {});
  }

  async #renew(): Promise<void> {
    const startMs = this.#context.clock.monotonicMs();
    try {
      const current = await this.#context.client.getItem(this.#key);
      if (!current?.value.equals(this.#item.value)) return this.#handleChanged();
      if (this.#cleanups === null) return;
      const unique = await renewItem(this.#context.client, this.#key, current, this.#ttlSeconds);
      this.#renewalError = undefined;
      if (unique !== null && this.#cleanups !== null) this.#setDeadline(startMs);
    } catch (error) {
      // The next renewal may succeed. If none does, this error is the cause of the loss.
      this.#renewalError = error;
    }
  }

  /** The write was sent after `sentMs`, so the item cannot expire before `sentMs` plus its TTL. */
  #setDeadline(sentMs: number): void {
    this.#cancelDeadline();
    const remainingMs = sentMs + this.#ttlSeconds * 1000 * SAFE_TTL_FRACTION - this.#context.clock.monotonicMs();
    this.#cancelDeadline = this.#context.clock.after(Math.max(0, remainingMs), () =>
      this.#markLost(`it could not be renewed within ${this.#ttlSeconds} s`),
    );
  }

  #handleChanged(): void {
    this.#markLost('its item was deleted, overwritten or has expired');
  }

  #markLost(reason: string): void {
    if (this.#cleanups === null) return;
    this.#stopBackgroundWork();
    const message = `the lock ${previewValue(this.#key)} is lost: ${reason}`;
    this.#lostController.abort(new RaftkvError('LOCK_LOST', message, 'Take it again.', this.#renewalError));
  }

  #stopBackgroundWork(): void {
    this.#cancelDeadline();
    for (const cleanup of this.#cleanups ?? []) cleanup();
    this.#cleanups = null;
  }
}
