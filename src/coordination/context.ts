/** What the locks, elections and holds of one client share. */
import type { Clock } from '../base/clock.ts';
import type { Client } from '../client/api.ts';
import { closeSignalOf } from '../client/wrappers.ts';
import { HeldItems } from './held-items.ts';
import { QueueStalls } from './queue-stalls.ts';

export interface Context {
  readonly client: Client;
  readonly clock: Clock;
  /** See `closeSignalOf`. */
  readonly closeSignal: AbortSignal;
  readonly heldItems: HeldItems;
  readonly stalls: QueueStalls;
}

export function createContext(client: Client, clock: Clock): Context {
  return {
    client,
    clock,
    closeSignal: closeSignalOf(client),
    heldItems: new HeldItems(client, clock),
    stalls: new QueueStalls(),
  };
}
