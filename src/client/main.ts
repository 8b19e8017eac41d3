import { systemClock, systemRandom } from '../base/clock.ts';
import { type ErrorCode, RaftkvError, shown } from '../base/errors.ts';
import type { Client, ClientOptions } from './api.ts';
import { checkClient, checkFunction, checkOptions, type Rules, required, SECONDS, SIGNAL, TEXT } from './arguments.ts';
import { createClient } from './client.ts';
import { type Counter, createCounter } from './counter.ts';
import { elect, type Leadership, type WaitOptions, waitForLock } from './election.ts';
import { type Hold, holdItem } from './hold.ts';
import { type Lock, type LockOptions, takeLock } from './lock.ts';

/**
 * The client of a cluster, and what is built on it. In `nodes/`, read `line-reader.ts`, `reply-reader.ts`,
 * `connection.ts` (one node), `same-cluster.ts`, `lanes.ts` (the node in use), `key-order.ts`, `open-calls.ts`,
 * `failover.ts` (what is sent again), and `follower.ts`. Then read `api.ts` (what programs call), `listing.ts`,
 * `copy.ts`, `follow.ts`, `transaction.ts`, `client.ts` (calls and results), `held-items.ts`, `lock.ts`,
 * `election.ts`, `hold.ts`, `counter.ts`.
 */
export type * from './api.ts';
export {
  type Counter,
  type ErrorCode,
  type Hold,
  type Leadership,
  type Lock,
  type LockOptions,
  RaftkvError,
  type WaitOptions,
};

/** Returns a client of a cluster. It connects with its first call. @throws RaftkvError CONFIG_INVALID */
export function connect(options: ClientOptions): Client {
  return createClient(options, systemClock, systemRandom);
}

const HOLD: Rules<LockOptions> = { ttlSeconds: required(SECONDS) };
const WAIT: Rules<WaitOptions> = { ttlSeconds: required(SECONDS), signal: SIGNAL };

/** Takes the lock `key` and keeps it until it is released. Returns null if another program holds it. */
export async function tryLock(client: Client, key: string, options: LockOptions): Promise<Lock | null> {
  checkClient(client);
  checkOptions(options, WAIT);
  return takeLock(client, key, options, systemClock);
}

/**
 * Waits until it gets the lock `key`, or until `signal` is aborted.
 * Use `tryLock` if another program's work makes this one needless.
 */
export async function lock(client: Client, key: string, options: WaitOptions): Promise<Lock> {
  checkClient(client);
  checkOptions(options, WAIT);
  return waitForLock(client, key, options, systemClock);
}

/**
 * Calls `work` whenever this program is elected among all that lead `key`. Resolves when `work` has returned,
 * `signal` is aborted or the client is closed. If the leadership is lost, the signal that `work` has received is
 * aborted, and this program stands for election again when `work` has ended.
 * @throws what `work` throws while it leads; RaftkvError REQUEST_INVALID, ACCESS_REFUSED
 */
export async function lead(
  client: Client,
  key: string,
  options: WaitOptions,
  work: (leadership: Leadership) => Promise<void>,
): Promise<void> {
  checkClient(client);
  checkOptions(options, WAIT);
  checkFunction('what the leader does', work);
  return elect(client, key, options, work, systemClock);
}

/**
 * Stores an item and keeps it as long as this program lives, so that others can find it. If the program dies, the item
 * expires after `ttlSeconds`.
 */
export async function hold(client: Client, key: string, value: string, options: LockOptions): Promise<Hold> {
  checkClient(client);
  checkOptions(options, HOLD);
  if (!TEXT.holds(value)) throw new RaftkvError('REQUEST_INVALID', `the value must be text, not ${shown(value)}`);
  return holdItem(client, key, value, options, systemClock);
}

/** Returns the counter `key`, which counts as `Client.incr` does, but may fall below 0. */
export function counter(client: Client, key: string): Counter {
  checkClient(client);
  return createCounter(client, key);
}
