/** The coordination functions, on a clock that the test chooses. */
import type { Clock } from '../../src/base/clock.ts';
import type { Client } from '../../src/client/api.ts';
import { createContext } from '../../src/coordination/context.ts';
import * as elections from '../../src/coordination/election.ts';
import * as holds from '../../src/coordination/hold.ts';
import * as locks from '../../src/coordination/lock.ts';
import * as waiters from '../../src/coordination/lock-waiter.ts';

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
