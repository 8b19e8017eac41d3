/**
 * Locks, elections, ephemeral items and counters. They work with any `Client`, including an application's wrapper.
 * What the calls on one client share is in its `Context`, which is looked up here and passed down.
 */
import { systemClock } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { lockValueOf } from '../base/lock-id.ts';
import type { CallOptionsOrIgnored, Client } from '../client/api.ts';
import {
  asRequired,
  checkClient,
  checkFunction,
  checkOptions,
  describeType,
  type OptionRules,
  SECONDS_RULE,
  SIGNAL_RULE,
  TEXT_RULE,
} from '../client/arguments.ts';
import { diagnoseAbort, runInScope } from '../client/calls.ts';
import { checkUnused } from '../client/unused-arguments.ts';
import { clientPrefixOf, findOutageOf, getWithOptions } from '../client/wrappers.ts';
import { attributeErrors } from './call-errors.ts';
import { signalOptionOf } from './call-options.ts';
import { createContext } from './context.ts';
import { type Counter, createCounter } from './counter.ts';
import { type Leadership, type LeadOptions, runForLeadership } from './election.ts';
import { type Hold, type HoldOptions, holdItem } from './hold.ts';
import {
  type Fenced,
  type FencedLock,
  type Lock,
  type LockOptions,
  type LockRequest,
  runThenRelease,
  takeLock,
  type WaitOptions,
} from './lock.ts';
import { type WaitContext, waitForLock } from './lock-waiter.ts';

export type { Counter, Fenced, Hold, Leadership, LeadOptions, Lock, LockOptions, WaitOptions };

/** The value is sent to every candidate, and a leader without a subscription polls it. */
const LEADER_VALUE_BYTES_MAX = 1024;

const HOLD_OPTION_RULES: OptionRules<HoldOptions> = { ttlSeconds: asRequired(SECONDS_RULE), signal: SIGNAL_RULE };
const WAIT_OPTION_RULES: OptionRules<WaitOptions> = {
  ...HOLD_OPTION_RULES,
  value: {
    expectation: `text of at most ${LEADER_VALUE_BYTES_MAX} bytes`,
    accepts: (value) => typeof value === 'string' && Buffer.byteLength(value) <= LEADER_VALUE_BYTES_MAX,
  },
};

/** The application may own the client object, so the context cannot be stored on it. */
const contexts = new WeakMap<Client, WaitContext>();

function contextOf(client: Client): WaitContext {
  const context = contexts.get(client) ?? { ...createContext(client, systemClock), contenders: new Map() };
  contexts.set(client, context);
  return context;
}

type LockedWork<Store extends Client, Result> = (held: Lock & Fenced<Store>) => Result | PromiseLike<Result>;

/** Takes the lock `key` as `lock` does, but returns `null` if the lock is taken. In that case, `work` is not called. */
export function tryLock<Store extends Client, Result>(
  client: Store,
  key: string,
  options: WaitOptions,
  work: LockedWork<Store, Result>,
): Promise<Result | null>;
/**
 * Takes the lock `key` as `lock` does, but returns `null` if the lock is taken. Without `work`, you must release the
 * lock yourself.
 */
export function tryLock<Store extends Client>(
  client: Store,
  key: string,
  options: WaitOptions,
): Promise<(Lock & Fenced<Store>) | null>;
export function tryLock(...args: LockArguments): Promise<unknown> {
  return callLock('tryLock', takeLock, args);
}

/**
 * Waits for the lock `key`, and holds it while `work` runs or until you release it. Settles as `work` does, even if the
 * lock cannot be released, in which case it expires. Losing the lock aborts `held.signal`, but does not interrupt
 * `work`.
 * @throws what `work` throws; RaftkvError LOCK_LOST if it returns after the lock was lost. Before it is called:
 * RaftkvError as `Client` does, or the reason of `signal`
 */
export function lock<Store extends Client, Result>(
  client: Store,
  key: string,
  options: WaitOptions,
  work: LockedWork<Store, Result>,
): Promise<Result>;
/**
 * Waits for the lock `key`, and holds it while `work` runs or until you release it. Without `work`, you must release
 * the lock yourself.
 * @throws RaftkvError as `Client` does; the reason of `signal` if it is aborted first
 */
export function lock<Store extends Client>(
  client: Store,
  key: string,
  options: WaitOptions,
): Promise<Lock & Fenced<Store>>;
export function lock(...args: LockArguments): Promise<unknown> {
  return callLock('lock', waitForLock, args);
}

type LockArguments = [client: Client, key: string, options: WaitOptions, work?: LockedWork<Client, unknown>];

async function callLock(
  operation: 'lock' | 'tryLock',
  take: (context: WaitContext, key: string, request: LockRequest) => Promise<FencedLock | null>,
  args: LockArguments,
): Promise<unknown> {
  const [client, key, options, work] = args;
  checkUnused(operation, 4, args);
  checkClient(client);
  checkOptions(options, WAIT_OPTION_RULES);
  // Even `undefined` may be a misspelled method, whose work would be skipped while the lock stays held.
  if (args.length > 3 && typeof work !== 'function') {
    const remedy = 'Pass a function, or omit the argument and call release() yourself.';
    throw new RaftkvError('REQUEST_INVALID', `work must be a function, not ${describeType(work)}`, remedy);
  }
  const { ttlSeconds, value, signal } = options;
  const held = await runInScope(operation, key, clientPrefixOf(client), (scope) => {
    const taking = take(contextOf(client), key, { ttlSeconds, value, signal, trace: scope?.trace });
    return diagnoseAbort(attributeErrors(operation, key, taking, signal), scope, signal, () => findOutageOf(client));
  });
  return held !== null && typeof work === 'function' ? runThenRelease(held, work, contextOf(client).clock) : held;
}

/**
 * Runs for the election `key`, and calls `work` each time that this process becomes the leader. If it loses the
 * leadership, the signal passed to `work` is aborted, and it becomes a candidate again once `work` has ended. Resolves
 * when `work` returns while still leading, `signal` is aborted, or the client is closed. Keeps retrying while no node
 * is reachable.
 * @throws what `work` throws while it leads; RaftkvError REQUEST_INVALID, ACCESS_REFUSED
 */
export async function lead<Store extends Client>(
  client: Store,
  key: string,
  options: LeadOptions,
  work: (leadership: Leadership & Fenced<Store>) => Promise<void>,
): Promise<void> {
  checkUnused('lead', 4, arguments);
  checkClient(client);
  checkOptions(options, WAIT_OPTION_RULES);
  checkFunction('work', work);
  const { ttlSeconds, value, signal } = options;
  return runForLeadership(contextOf(client), key, { ttlSeconds, value, signal }, work);
}

/**
 * Returns the `value` of the leader or lock holder, or `null` if there is none. A holder without a `value` gives `''`.
 */
export function currentLeader(
  client: Client,
  key: string,
  options?: CallOptionsOrIgnored | number,
): Promise<string | null>;
export async function currentLeader(client: Client, key: string): Promise<string | null> {
  const options = signalOptionOf('currentLeader', 3, arguments);
  checkClient(client);
  const text = await attributeErrors('currentLeader', key, getWithOptions(client, key, options));
  return text === null ? null : lockValueOf(text);
}

/**
 * Stores an ephemeral key, and renews it until it is released or the process exits. If the process dies, the item
 * expires after `ttlSeconds`.
 */
export async function hold(client: Client, key: string, value: string, options: HoldOptions): Promise<Hold> {
  checkUnused('hold', 4, arguments);
  checkClient(client);
  checkOptions(options, HOLD_OPTION_RULES);
  if (!TEXT_RULE.accepts(value))
    throw new RaftkvError('REQUEST_INVALID', `the value must be text, not ${previewValue(value)}`);
  return attributeErrors('hold', key, holdItem(contextOf(client), key, value, options), options.signal);
}

/** Returns a signed counter that is stored under `key`. It works like `Client.incr`, but can go below 0. */
export function counter(client: Client, key: string): Counter {
  checkUnused('counter', 2, arguments);
  checkClient(client);
  return createCounter(client, key);
}
