/** What the locks, elections and holds of one client share. */
import { AsyncResource } from 'node:async_hooks';
import type { Clock } from '../base/clock.ts';
import type { Client } from '../client/api.ts';
import { closeSignalOf } from '../client/wrappers.ts';
import { HeldItems } from './held-items.ts';
import { RecentKeys } from './recent-keys.ts';

export interface Context {
  readonly client: Client;
  readonly clock: Clock;
  /** For renewals and polls, which outlive the call that starts them, and must not be traced as a part of it. */
  readonly backgroundClock: Clock;
  /** See `closeSignalOf`. */
  readonly closeSignal: AbortSignal;
  readonly heldItems: HeldItems;
  /** The locks that were just handed over to this client, each with the time that taking it took. */
  readonly handovers: RecentKeys<number>;
  /** The locks that `tryLock` took, and that were just released. */
  readonly releases: RecentKeys<true>;
  /** For each key, the last of the background deletions that clean up after writes with an unknown outcome. */
  readonly discards: Map<string, Promise<unknown>>;
}

/** The asynchronous context in which the package was loaded, which is that of no request. */
const outsideRequests = new AsyncResource('raftkv.background');

export function createContext(client: Client, clock: Clock): Context {
  const backgroundClock: Clock = {
    wallMs: () => clock.wallMs(),
    monotonicMs: () => clock.monotonicMs(),
    after: (...timer) => outsideRequests.runInAsyncScope(() => clock.after(...timer)),
    endOfIteration: (callback) => outsideRequests.runInAsyncScope(() => clock.endOfIteration(callback)),
  };
  return {
    client,
    clock,
    backgroundClock,
    closeSignal: closeSignalOf(client),
    heldItems: new HeldItems(client, backgroundClock),
    handovers: new RecentKeys(clock),
    releases: new RecentKeys(clock),
    discards: new Map(),
  };
}
