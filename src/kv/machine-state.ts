import { FIRST_LEVEL } from '../base/versions.ts';
import { ClientSessions } from './client-sessions/table.ts';
import { Store } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import { RequestRecords } from './request-records.ts';
import { ProposerSessions } from './sessions.ts';

/** The data of the replicated state machine, and small helpers that all kinds of commands share. */

/** The replicated state: everything that log entries change. Snapshots and digests cover all of it. */
export interface MachineState {
  readonly store: Store;
  sessions: ProposerSessions;
  clientSessions: ClientSessions;
  readonly requestRecords: RequestRecords;
  /** The cluster level (feature version), which selects the rules for applying entries (docs/internals/formats.md). */
  level: number;
  /** Cluster time: the latest timestamp of any applied batch. Items with `expiresAtMs <= timeMs` count as absent. */
  timeMs: number;
  /** When the pending delayed `flush_all` takes effect; `Infinity` if there is none. Always after `timeMs`. */
  flushAtMs: number;
  /** The author of the pending delayed flush, as a byte string; empty if there is no such flush or it has no author. */
  flushAuthor: string;
  /** The most recently generated CAS value. */
  casCounter: number;
  /** The total number of times that an item has been stored. */
  totalItems: number;
}

export function emptyState(): MachineState {
  return {
    store: new Store(),
    sessions: new ProposerSessions(),
    clientSessions: new ClientSessions(),
    requestRecords: new RequestRecords(),
    level: FIRST_LEVEL,
    timeMs: 0,
    flushAtMs: Number.POSITIVE_INFINITY,
    flushAuthor: '',
    casCounter: 0,
    totalItems: 0,
  };
}

/** Generates the next CAS value. */
export function nextCas(state: MachineState): number {
  return ++state.casCounter;
}

/** Runs incremental expiry and compaction before each command. Invalidates all previously returned items. */
export function runExpiryAndCompactionStep({ store, timeMs }: MachineState): void {
  // Removing one expired item per command keeps pace with inserts, so expired items cannot accumulate.
  if (store.earliestExpiryMs <= timeMs) store.removeExpired(timeMs, 1);
  store.compactStep();
}

/** Returns `item` if it is live. If it has expired, removes it from the store and returns undefined. */
export function removeIfExpired(item: StoredItem | undefined, { store, timeMs }: MachineState): StoredItem | undefined {
  if (item === undefined || item.expiresAtMs > timeMs) return item;
  store.remove(item);
  return undefined;
}
