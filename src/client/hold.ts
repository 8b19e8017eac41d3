import { type Clock, repeat } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Client } from './api.ts';
import { watchHeldItem } from './held-items.ts';
import { changeOwn, type LockOptions, renewalIntervalMs } from './lock.ts';
import { ClientClosed } from './nodes/outcomes.ts';

/** An item that exists as long as its program. */
export interface Hold {
  /** Aborted when another program has stored another value in the item, or the client is closed. */
  readonly signal: AbortSignal;
  /** Removes the item, unless it belongs to another program. @throws RaftkvError as `Client` does */
  release(): Promise<void>;
  /** As `release`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Watching reads the value several times per second, so a larger value is checked only when it is renewed. */
const WATCHED_VALUE_BYTES_MAX = 4096;

/**
 * Stores an item that expires unless it is renewed, and renews it. If the item is deleted, or expires because the
 * application was paused or partitioned, it is stored again.
 */
export async function holdItem(
  client: Client,
  key: string,
  value: string,
  { ttlSeconds }: LockOptions,
  clock: Clock,
): Promise<Hold> {
  await client.set(key, value, { ttlSeconds });
  const lost = new AbortController();
  /** The renewal in flight. There is at most one, so that `release` can wait for it. */
  let renewal: Promise<void> | null = null;
  const end = async () => {
    stopWatching();
    await Promise.all([endRenewals(), renewal]);
  };
  const lose = (why: string) => {
    void end();
    lost.abort(new RaftkvError('LOCK_LOST', `the item ${key} is no longer held: ${why}`, 'Hold it again.'));
  };
  const storeAgain = async () => {
    try {
      const isOwn = await client.transact(async (transaction) => {
        const text = await transaction.get(key);
        if (text !== null && text !== value) return false;
        transaction.set(key, value, { ttlSeconds });
        return true;
      });
      if (!isOwn) lose('another program has replaced it');
    } catch (error) {
      // Unless the client is closed, the next attempt may succeed.
      if (error instanceof ClientClosed) lose('the client is closed');
    }
  };
  const renew = () => {
    renewal ??= storeAgain().finally(() => {
      renewal = null;
    });
    return renewal;
  };
  const endRenewals = repeat(clock, renewalIntervalMs(ttlSeconds), renew);
  const isWatched = Buffer.byteLength(value) <= WATCHED_VALUE_BYTES_MAX;
  const stopWatching = isWatched ? watchHeldItem(client, { key, value, onChanged: renew }, clock) : () => {};
  const release = async () => {
    await end();
    await changeOwn(client, key, value);
  };
  return { signal: lost.signal, release, [Symbol.asyncDispose]: release };
}
