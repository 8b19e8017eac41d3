// Read access to the whole local store, for key listings and subscriptions.

import type { ChangeObserver } from '../kv/changes.ts';
import type { Store } from '../kv/items/store.ts';
import type { Item } from '../kv/operations/operations.ts';
import type { RequestRecords } from '../kv/request-records.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { ComponentEvents } from './component.ts';

/**
 * How long an unused sorted key index is kept. Building it takes about a second per million keys, and maintaining it
 * costs a few microseconds per new item.
 */
const SORTED_INDEX_TTL_MS = 600_000;

/** A view of all items in the locally applied state, for clients that list or mirror them. */
export class StoreView implements Pick<ComponentEvents, 'onTimer' | 'onEntriesApplied'> {
  /**
   * Set while there are subscribers. Called after entries are applied or a snapshot is installed. It must only note the
   * event and defer any work.
   */
  onApplied: (() => void) | null = null;
  readonly #stateMachine: StateMachine;
  #sortedIndexCheckedAtMs = 0;

  constructor(stateMachine: StateMachine) {
    this.#stateMachine = stateMachine;
  }

  /**
   * Whether any client is subscribed. If so, this node asks the leader for immediate commit notices (`CommitNotifier`).
   */
  get hasSubscribers(): boolean {
    return this.onApplied !== null;
  }

  /**
   * The index of the last applied entry, or null while an entry is partially applied and the state matches no index.
   */
  get index(): number | null {
    return this.#stateMachine.isAtEntryBoundary ? this.#stateMachine.appliedIndex : null;
  }

  /** The cluster level as of the last applied entry. */
  get level(): number {
    return this.#stateMachine.level;
  }

  /** The underlying store. Do not keep it across event loop iterations, because installing a snapshot replaces it. */
  get store(): Store {
    return this.#stateMachine.store;
  }

  /** Like `store`, for the results of writes that had a request ID. */
  get requestRecords(): RequestRecords {
    return this.#stateMachine.requestRecords;
  }

  onEntriesApplied(): void {
    this.onApplied?.();
  }

  /** Frees the sorted key index if no listing has used it for `SORTED_INDEX_TTL_MS`. */
  onTimer(nowMs: number): void {
    if (nowMs - this.#sortedIndexCheckedAtMs < SORTED_INDEX_TTL_MS) return;
    this.#sortedIndexCheckedAtMs = nowMs;
    this.store.dropUnusedKeyOrder();
  }

  /**
   * The current cluster time. Items that expire at or before this time count as deleted, even if the store still holds
   * them.
   */
  get timeMs(): number {
    return this.#stateMachine.timeMs;
  }

  /** Iterates over all items in no particular order. Items written during the iteration may or may not be included. */
  entries(): IterableIterator<[string, Item]> {
    return this.#stateMachine.entries();
  }

  /** Sets the observer for every change that this node applies from now on. Pass null to remove it and its overhead. */
  observe(observer: ChangeObserver | null): void {
    this.#stateMachine.observer = observer;
  }
}
