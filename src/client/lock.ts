import { randomUUID } from 'node:crypto';
import { type Clock, repeat } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Client, Item } from './api.ts';
import { watchHeldItem } from './held-items.ts';
import { pause } from './pause.ts';

/** A lock that this program holds. It is renewed until it is released or lost. */
export interface Lock {
  /**
   * The fencing token: larger than that of every earlier holder of this lock. Send it with each write to another
   * system, which must refuse a token that is smaller than one it has seen. Otherwise a program that was paused could
   * write after it lost the lock.
   */
  readonly token: bigint;
  /**
   * Aborted when the lock is lost: before it expires if it cannot be renewed, or about 200 ms after its key was
   * deleted, overwritten or flushed. Stop the work that the lock protects, because another application may hold it.
   */
  readonly signal: AbortSignal;
  /**
   * Frees the lock. If other programs wait for it, resolves when one has taken it, after half a second at most.
   * @throws RaftkvError as `Client` does
   */
  release(): Promise<void>;
  /** As `release`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface LockOptions {
  /** How long the lock lasts if its holder dies. */
  readonly ttlSeconds: number;
}

/** How often to renew an item that expires after `ttlSeconds`: there is time for several attempts. */
export const renewalIntervalMs = (ttlSeconds: number) => (ttlSeconds * 1000) / 4;
/** So long does it count that a program waits for a lock. */
const WAITING_SECONDS = 60;
/**
 * The pauses after which a program that has released a lock looks whether another one has taken it. The first is about
 * as long as that takes.
 */
const HANDOFF_POLL_MS_MIN = 8;
const HANDOFF_POLL_MS_MAX = 256;
/** The holder gives up before the item expires, because its clock and those of the nodes do not run equally. */
const SAFE_TTL_FRACTION = 0.9;

/**
 * The item that says that programs wait for the lock. They do not write to the lock itself: that would set its expiry,
 * which they can't know, because their node's clock may be wrong.
 *
 * Who takes the lock after waiting removes the item, and the others that wait write it again. So a holder that lets
 * others go first sees that one has had its turn, even if the lock is free again when it looks.
 */
const waitingKey = (key: string) => `${key}.waiting`;

/** Tells the holder of a lock that this program waits for it. */
export async function announceWaiting(client: Client, key: string): Promise<void> {
  if ((await client.get(waitingKey(key))) === null)
    await client.set(waitingKey(key), '', { ttlSeconds: WAITING_SECONDS });
}

/**
 * Returns when a program has taken the lock, or after about half a second.
 * @param waiting the sign of those that wait, as it was when the lock was released
 */
async function awaitHandoff(client: Client, key: string, waiting: Item, clock: Clock): Promise<void> {
  for (let pauseMs = HANDOFF_POLL_MS_MIN; pauseMs <= HANDOFF_POLL_MS_MAX; pauseMs *= 2) {
    await pause(pauseMs, undefined, clock);
    const [taken, sign] = await Promise.all([client.getItem(key), client.getItem(waitingKey(key))]);
    if (taken !== null || sign?.unique !== waiting.unique) return;
  }
  // Those that waited have given up.
  await client.delete(waitingKey(key), waiting.unique);
}

/** Removes the item if it has this value, or with `ttlSeconds` renews it. Returns whether it had. */
export function changeOwn(client: Client, key: string, value: string, ttlSeconds?: number): Promise<boolean> {
  return client.transact(async (transaction) => {
    if ((await transaction.get(key)) !== value) return false;
    if (ttlSeconds === undefined) transaction.delete(key);
    else transaction.set(key, value, { ttlSeconds });
    return true;
  });
}

/** Returns the item of the lock if `holder` has taken it. `hasWaited`: see `takeLock`. */
async function take(
  client: Client,
  key: string,
  holder: string,
  { ttlSeconds }: LockOptions,
  hasWaited: boolean,
): Promise<Item | null> {
  // All is sent together, because others may wait for the lock. If it is taken, this program says again that it waits.
  const [added, , read] = await Promise.allSettled([
    client.add(key, holder, { ttlSeconds }),
    hasWaited ? client.delete(waitingKey(key)) : null,
    client.getItem(key),
  ]);
  const failure = added.status === 'rejected' ? added.reason : null;
  const isUnknown = failure instanceof RaftkvError && failure.code === 'OUTCOME_UNKNOWN';
  if (failure !== null && !isUnknown) throw failure;
  if (added.status === 'fulfilled' && !added.value) return null;
  // If the item appears only after this read, the lock has no holder until the item expires.
  const item = isUnknown || read.status === 'rejected' ? await client.getItem(key) : read.value;
  return item?.value.toString() === holder ? item : null;
}

/**
 * Takes a lock: an item with a random value of its holder, which expires unless it is renewed. The cas unique of the
 * item is the fencing token, because it rises with every write. Returns null if another program holds the lock.
 * @param hasWaited this program has announced that it waits for the lock
 */
export async function takeLock(
  client: Client,
  key: string,
  options: LockOptions,
  clock: Clock,
  hasWaited = false,
): Promise<Lock | null> {
  const { ttlSeconds } = options;
  const holder = randomUUID();
  const startMs = clock.monotonicMs();
  const taken = await take(client, key, holder, options, hasWaited);
  if (taken === null) return null;
  const ttlMs = ttlSeconds * 1000;
  if (clock.monotonicMs() - startMs >= ttlMs * SAFE_TTL_FRACTION) {
    await changeOwn(client, key, holder);
    return null;
  }
  const lost = new AbortController();
  let isOver = false;
  let failure: unknown;
  let cancelDeadline = () => {};

  const end = () => {
    isOver = true;
    cancelDeadline();
    stopWatching();
    return endRenewals();
  };
  const lose = (why: string) => {
    if (isOver) return;
    void end();
    lost.abort(new RaftkvError('LOCK_LOST', `the lock ${key} is lost: ${why}`, 'Take it again.', failure));
  };
  const onChanged = () => lose('its item was removed, replaced or has expired');
  /** The item was written after `writtenMs`, so it expires after that moment plus its time to live. */
  const extend = (writtenMs: number) => {
    cancelDeadline();
    const leftMs = Math.max(0, writtenMs + ttlMs * SAFE_TTL_FRACTION - clock.monotonicMs());
    cancelDeadline = clock.after(leftMs, () => lose(`it could not be renewed within ${ttlSeconds} s`));
  };
  const renew = async () => {
    const renewedMs = clock.monotonicMs();
    try {
      if (!(await changeOwn(client, key, holder, ttlSeconds))) onChanged();
      else if (!isOver) extend(renewedMs);
    } catch (error) {
      // The next attempt may succeed. If none does, the deadline ends the lock, with this as the cause.
      failure = error;
    }
  };

  /** Removes the item of the lock, if it still is that, and returns the sign of others that wait for it. */
  const free = async () => {
    const [isFree, waiting] = await Promise.all([
      client.delete(key, taken.unique),
      client.getItem(waitingKey(key)).catch(() => null),
    ]);
    // A renewal has changed the cas unique of the item.
    return isFree || (await changeOwn(client, key, holder)) ? waiting : null;
  };
  const release = async () => {
    await end();
    // A program that takes the lock again at once would always be before those that wait. If this fails, the lock is
    // free all the same.
    const waiting = await free();
    if (waiting !== null) await awaitHandoff(client, key, waiting, clock).catch(() => {});
  };

  extend(startMs);
  const endRenewals = repeat(clock, renewalIntervalMs(ttlSeconds), renew);
  const stopWatching = watchHeldItem(client, { key, value: holder, onChanged }, clock);
  return {
    token: BigInt(taken.unique),
    signal: lost.signal,
    release,
    [Symbol.asyncDispose]: release,
  };
}
