import { FIRST_LEVEL } from '../base/versions.ts';
import { Store } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import { ClientSessions, Sessions } from './sessions.ts';

/** The replicated state: all that entries of the log change. Snapshots and digests have all of it. */
export interface MachineState {
  readonly store: Store;
  sessions: Sessions;
  clients: ClientSessions;
  /** By which rules entries are applied (docs/versions.md). */
  level: number;
  /** Cluster time: the latest time of any applied batch. An item in the store with `expiresAtMs <= timeMs` is gone. */
  timeMs: number;
  /** When the pending `flush_all` with a delay is due; `Infinity` for none. Always above `timeMs`. */
  flushAtMs: number;
  /** The last cas unique that was taken from the counter. */
  casCounter: number;
  /** Items ever stored. */
  totalItems: number;
}

export function emptyState(): MachineState {
  return {
    store: new Store(),
    sessions: new Sessions(),
    clients: new ClientSessions(),
    level: FIRST_LEVEL,
    timeMs: 0,
    flushAtMs: Number.POSITIVE_INFINITY,
    casCounter: 0,
    totalItems: 0,
  };
}

/** Takes a cas unique from the counter. */
export function nextCas(state: MachineState): number {
  return ++state.casCounter;
}

/** To be called before each command. No item that was found before may be used afterwards. */
export function maintainStore({ store, timeMs }: MachineState): void {
  // So a batch removes no fewer items than it makes, and those that are gone do not accumulate.
  if (store.earliestExpiryMs <= timeMs) store.removeExpired(timeMs, 1);
  store.compactStep();
}

/** Returns the item that was found in the store for a command, unless it has expired: then it is removed. */
export function removeIfExpired(item: StoredItem | undefined, { store, timeMs }: MachineState): StoredItem | undefined {
  if (item === undefined || item.expiresAtMs > timeMs) return item;
  store.remove(item);
  return undefined;
}
