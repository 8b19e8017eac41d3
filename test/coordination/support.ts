/** The coordination functions, on a clock that the test chooses. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { expect, onTestFinished } from 'vitest';
import type { Clock } from '../../src/base/clock.ts';
import type { CallTrace, Client } from '../../src/client/api.ts';
import { internalsOf } from '../../src/client/wrappers.ts';
import { createContext } from '../../src/coordination/context.ts';
import * as elections from '../../src/coordination/election.ts';
import * as holds from '../../src/coordination/hold.ts';
import * as locks from '../../src/coordination/lock.ts';
import * as waiters from '../../src/coordination/lock-waiter.ts';
import { turn } from '../support/text-client.ts';

const contexts = new WeakMap<Client, Map<Clock, waiters.WaitContext>>();

function contextOf(client: Client, clock: Clock): waiters.WaitContext {
  const byClock = contexts.get(client) ?? new Map<Clock, waiters.WaitContext>();
  const context = byClock.get(clock) ?? { ...createContext(client, clock), contenders: new Map() };
  contexts.set(client, byClock.set(clock, context));
  return context;
}

export const takeLock = (client: Client, key: string, request: locks.LockRequest, clock: Clock) =>
  locks.takeLock(contextOf(client, clock), key, request);

export const waitForLock = (client: Client, key: string, options: locks.WaitOptions, clock: Clock) =>
  waiters.waitForLock(contextOf(client, clock), key, options);

export const holdItem = (client: Client, key: string, value: string, options: locks.LockOptions, clock: Clock) =>
  holds.holdItem(contextOf(client, clock), key, value, options);

export const runForLeadership = (
  client: Client,
  key: string,
  options: elections.LeadOptions,
  work: (leadership: elections.Leadership) => Promise<void>,
  clock: Clock,
) => elections.runForLeadership(contextOf(client, clock), key, options, work);

/** Runs `action`, and resolves when the client calls that it caused have finished, and those that they caused. */
export async function awaitCalls(action: () => unknown): Promise<void> {
  const calls = new Set<unknown>();
  const [onStart, onEnd] = [(call: unknown) => calls.add(call), (call: unknown) => calls.delete(call)];
  subscribe('tracing:raftkv:call:start', onStart);
  subscribe('tracing:raftkv:call:asyncEnd', onEnd);
  action();
  do await turn();
  while (calls.size > 0);
  unsubscribe('tracing:raftkv:call:start', onStart);
  unsubscribe('tracing:raftkv:call:asyncEnd', onEnd);
}

/** Resolves when at least `count` clients wait in the queue of the held lock `key`. */
export async function awaitWaiters(client: Client, key: string, count = 1): Promise<void> {
  const countWaiters = () => internalsOf(client)?.countWaiters(key);
  await expect.poll(countWaiters, { timeout: 60_000, interval: 5 }).toBeGreaterThanOrEqual(count);
}

/** Returns the traces of the finished calls with this name, which grows until the test ends. */
export function recordCalls(operation: string): CallTrace[] {
  const calls: CallTrace[] = [];
  const onEnd = (message: unknown) => {
    const call = message as CallTrace;
    if (call.operation === operation) calls.push(call);
  };
  subscribe('tracing:raftkv:call:asyncEnd', onEnd);
  onTestFinished(() => void unsubscribe('tracing:raftkv:call:asyncEnd', onEnd));
  return calls;
}
