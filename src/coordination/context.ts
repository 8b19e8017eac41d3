/** What the locks, elections and holds of one client share. */
import type { Clock } from '../base/clock.ts';
import type { Client } from '../client/api.ts';
import { closeSignalOf } from '../client/wrappers.ts';
import { HeldItems } from './held-items.ts';
import { RecentKeys } from './recent-keys.ts';

export interface Context {
  readonly client: Client;
  readonly clock: Clock;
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

export function createContext(client: Client, clock: Clock): Context {
  return {
    client,
    clock,
    closeSignal: closeSignalOf(client),
    heldItems: new HeldItems(client, clock),
    handovers: new RecentKeys(clock),
    releases: new RecentKeys(clock),
    discards: new Map(),
  };
}
