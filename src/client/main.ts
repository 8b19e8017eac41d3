/**
 * The client library's entry point. It has three layers:
 *
 * 1. `nodes/` is the network: connections, sessions and failover. `nodes/failover.ts` has an overview.
 * 2. `client.ts` assembles the `Client` of `api.ts` from `commands.ts`, `transaction.ts`, `listing.ts` and
 *    `subscriptions.ts`. Every call passes through `calls.ts`, and `lifecycle.ts` handles shutdown.
 * 3. `lock.ts`, `lock-waiter.ts`, `election.ts`, `hold.ts` and `counter.ts` are built on the public `Client` methods.
 */
import { systemClock, systemRandom } from '../base/clock.ts';
import { type ErrorCode, previewValue, RaftkvError } from '../base/errors.ts';
import type { Client, ClientOptions, UrlOptions } from './api.ts';
import {
  asRequired,
  checkClient,
  checkFunction,
  checkOptions,
  type OptionRules,
  SECONDS_RULE,
  SIGNAL_RULE,
  TEXT_RULE,
} from './arguments.ts';
import { createClient } from './client.ts';
import { type Counter, createCounter } from './counter.ts';
import { type Leadership, type LeadOptions, runForLeadership } from './election.ts';
import { type Hold, holdItem } from './hold.ts';
import { type Lock, type LockOptions, lockValueOf, takeLock } from './lock.ts';
import { type WaitOptions, waitForLock } from './lock-waiter.ts';
import { parseUrl } from './options.ts';

export type * from './api.ts';
export {
  type Counter,
  type ErrorCode,
  type Hold,
  type Leadership,
  type LeadOptions,
  type Lock,
  type LockOptions,
  RaftkvError,
  type WaitOptions,
};

/** The leader reads its own value several times per second. */
const LEADER_VALUE_BYTES_MAX = 1024;

const HOLD_OPTION_RULES: OptionRules<LockOptions> = { ttlSeconds: asRequired(SECONDS_RULE) };
const WAIT_OPTION_RULES: OptionRules<WaitOptions> = { ...HOLD_OPTION_RULES, signal: SIGNAL_RULE };
const LEAD_OPTION_RULES: OptionRules<LeadOptions> = {
  ...WAIT_OPTION_RULES,
  value: {
    expectation: `text of at most ${LEADER_VALUE_BYTES_MAX} bytes`,
    accepts: (value) => typeof value === 'string' && Buffer.byteLength(value) <= LEADER_VALUE_BYTES_MAX,
  },
};

/**
 * Returns a client, which connects on its first call. The URL has the form
 * `raftkv://user:password@host1:11211,host2:11211`, or `raftkvs://…` for TLS.
 * @throws RaftkvError CONFIG_INVALID
 */
export function connect(url: string, options?: UrlOptions): Client;
/** Returns a client, which connects on its first call. @throws RaftkvError CONFIG_INVALID */
export function connect(options: ClientOptions): Client;
export function connect(target: string | ClientOptions, options?: UrlOptions): Client {
  return createClient(typeof target === 'string' ? parseUrl(target, options) : target, systemClock, systemRandom);
}

/** Takes the lock `key` and keeps it until it is released. Returns null if someone else holds it. */
export async function tryLock(client: Client, key: string, options: LockOptions): Promise<Lock | null> {
  checkClient(client);
  checkOptions(options, WAIT_OPTION_RULES);
  return takeLock(client, key, options, systemClock);
}

/**
 * Waits for the lock `key`, and keeps it until it is released.
 * @throws RaftkvError as `Client` does; the reason of `signal` if it is aborted first
 */
export async function lock(client: Client, key: string, options: WaitOptions): Promise<Lock> {
  checkClient(client);
  checkOptions(options, WAIT_OPTION_RULES);
  return waitForLock(client, key, options, systemClock);
}

/**
 * Calls `work` whenever this candidate wins the election `key`. If it loses the leadership, the signal passed to `work`
 * is aborted, and it becomes a candidate again once `work` has ended. Resolves when `work` returns while still leading,
 * `signal` is aborted, or the client is closed. Keeps retrying while no node is reachable.
 * @throws what `work` throws while it leads; RaftkvError REQUEST_INVALID, ACCESS_REFUSED
 */
export async function lead(
  client: Client,
  key: string,
  options: LeadOptions,
  work: (leadership: Leadership) => Promise<void>,
): Promise<void> {
  checkClient(client);
  checkOptions(options, LEAD_OPTION_RULES);
  checkFunction('work', work);
  return runForLeadership(client, key, options, work, systemClock);
}

/** Returns the `value` that the leader of the election `key` passed to `lead`: '' for none, null if nobody leads. */
export async function currentLeader(client: Client, key: string): Promise<string | null> {
  checkClient(client);
  const text = await client.get(key);
  return text === null ? null : lockValueOf(text);
}

/** Stores an ephemeral item, and renews it until it is released. If the process dies, it expires after `ttlSeconds`. */
export async function hold(client: Client, key: string, value: string, options: LockOptions): Promise<Hold> {
  checkClient(client);
  checkOptions(options, HOLD_OPTION_RULES);
  if (!TEXT_RULE.accepts(value))
    throw new RaftkvError('REQUEST_INVALID', `the value must be text, not ${previewValue(value)}`);
  return holdItem(client, key, value, options, systemClock);
}

/** Returns the counter `key`, which works like `Client.incr` but can go below 0. */
export function counter(client: Client, key: string): Counter {
  checkClient(client);
  return createCounter(client, key);
}
