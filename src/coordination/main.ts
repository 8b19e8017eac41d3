/**
 * Locks, elections, ephemeral items, counters, idempotent requests and periodic jobs. They work with any `Client`,
 * including an application's wrapper. What the calls on one client share is in its `Context`, which is looked up here
 * and passed down.
 */
import { systemClock } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { lockValueOf } from '../base/lock-id.ts';
import type { CallOptionsOrIgnored, Client, TransactionContext } from '../client/api.ts';
import {
  asRequired,
  asSecret,
  checkClient,
  checkFunction,
  checkKey,
  checkOptions,
  describeType,
  type OptionRules,
  SECONDS_RULE,
  SIGNAL_RULE,
  TEXT_RULE,
  UINT64_MAX,
} from '../client/arguments.ts';
import { diagnoseAbort, runInScope } from '../client/calls.ts';
import { checkUnused } from '../client/unused-arguments.ts';
import { clientPrefixOf, findOutageOf, getWithOptions } from '../client/wrappers.ts';
import { attributeErrors } from './call-errors.ts';
import { signalOptionOf } from './call-options.ts';
import { chargeOnce } from './charge.ts';
import { createContext } from './context.ts';
import { type Counter, createCounter } from './counter.ts';
import { type Leadership, type LeadOptions, runForLeadership } from './election.ts';
import { type Hold, type HoldOptions, holdItem } from './hold.ts';
import type { AsJson } from './json-type.ts';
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
import { type PeriodOptions, runPeriodically } from './periodic.ts';
import { REQUEST_OPTION_RULES, type RequestOptions } from './request-ids.ts';
import { commitOnce, type RunOnceOptions } from './run-once.ts';

export type {
  AsJson,
  Counter,
  Fenced,
  Hold,
  Leadership,
  LeadOptions,
  Lock,
  LockOptions,
  PeriodOptions,
  RequestOptions,
  RunOnceOptions,
  WaitOptions,
};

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

const RUN_ONCE_OPTION_RULES: OptionRules<RunOnceOptions> = {
  scope: asRequired({
    expectation: 'text, a finite number or a bigint',
    accepts: (value) => typeof value === 'string' || typeof value === 'bigint' || Number.isFinite(value),
  }),
  ...REQUEST_OPTION_RULES,
  fingerprint: asSecret(TEXT_RULE),
};
const PERIOD_OPTION_RULES: OptionRules<PeriodOptions> = {
  periodMs: asRequired({ ...SECONDS_RULE, expectation: 'a whole number of milliseconds from 1' }),
  ttlSeconds: SECONDS_RULE,
  signal: SIGNAL_RULE,
  onError: { expectation: 'a function', accepts: (value) => typeof value === 'function' },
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

/**
 * Commits `work` once for a scope and id, and returns its result to every repetition. The result is stored as JSON, and
 * the first call gets it in that form too. `work` is the function of a transaction, so it may run more than once, and
 * must have no side effects. If it fails, nothing is stored, and the request can be tried again.
 * @throws what `work` throws; RaftkvError as `transact` does, or REQUEST_REFUSED with the reason `ID_REUSED`
 */
export async function runOnce<Result>(
  client: Client,
  options: RunOnceOptions,
  work: (transaction: TransactionContext) => Result | PromiseLike<Result>,
): Promise<AsJson<Result>> {
  checkUnused('runOnce', 3, arguments);
  checkTransactingClient(client);
  checkOptions(options, RUN_ONCE_OPTION_RULES);
  checkFunction('work', work);
  return commitOnce<AsJson<Result>>(client, options, work);
}

/**
 * Takes `amount` from the counter `key` once for each id, and returns the balance. That can include later charges.
 * @throws RaftkvError as `Client` does. REQUEST_REFUSED has the reason `OUT_OF_BOUNDS` if too little is left, and
 * `ID_REUSED` if the id was used for another amount.
 */
export async function charge(
  client: Client,
  key: string,
  amount: number | bigint,
  options: RequestOptions,
): Promise<bigint> {
  checkUnused('charge', 4, arguments);
  checkTransactingClient(client);
  checkKey(key, clientPrefixOf(client));
  // A negative amount would raise the balance, and pass its bound.
  if (!(typeof amount === 'bigint' || Number.isSafeInteger(amount)) || amount < 0 || amount > UINT64_MAX) {
    const message = `amount must be a whole number from 0, or a bigint from 0 to 2^64 - 1, not ${previewValue(amount)}`;
    throw new RaftkvError('REQUEST_INVALID', message, 'Count money in cents. To add to a balance, use runOnce.');
  }
  checkOptions(options, REQUEST_OPTION_RULES);
  return chargeOnce(client, key, BigInt(amount), options);
}

/**
 * Runs `job` once per period, on one of the servers that make this call. `job` is the function of a transaction, and
 * gets the time at which the run was due. Missed and failed runs are made up, in order. Resolves when `signal` is
 * aborted or the client is closed. Keeps retrying while no node is reachable.
 * @throws what `onError` throws; RaftkvError REQUEST_INVALID, ACCESS_REFUSED
 */
export async function runEveryPeriod(
  client: Client,
  name: string | number | bigint,
  options: PeriodOptions,
  job: (transaction: TransactionContext, date: Date) => unknown,
): Promise<void> {
  checkUnused('runEveryPeriod', 4, arguments);
  checkTransactingClient(client);
  checkOptions(options, PERIOD_OPTION_RULES);
  checkFunction('job', job);
  return runPeriodically(contextOf(client), name, options, job);
}

/** A transaction passes `checkClient`, because it has a `getItem` too. */
function checkTransactingClient(client: Client): void {
  checkClient(client);
  if (typeof client.transact === 'function') return;
  const message = 'the first argument must be what connect returned, and this one has no transact';
  throw new RaftkvError('REQUEST_INVALID', message, 'Pass the client instead of a transaction.');
}
