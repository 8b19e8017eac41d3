import type { ChangeObserver } from '../kv/changes.ts';
import type { Store } from '../kv/items/store.ts';
import type { Item } from '../kv/operations/operations.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { ComponentEvents } from './component.ts';

/** To put a million keys in order takes about a second, and to keep them so costs each new item some microseconds. */
const SORTED_INDEX_TTL_MS = 600_000;

/** All items of this node, as of the last applied command, for clients that list them or keep copies of them. */
export class StoreView implements Pick<ComponentEvents, 'onTimer' | 'entriesApplied'> {
  /**
   * Set while clients follow the store. Called when entries were applied or a snapshot was installed, and must only
   * record that.
   */
  onApplied: (() => void) | null = null;
  readonly #stateMachine: StateMachine;
  #sortedIndexCheckedAtMs = 0;

  constructor(stateMachine: StateMachine) {
    this.#stateMachine = stateMachine;
  }

  /** If so, this node asks the leader to tell it of each commit at once (`CommitNews`). */
  get hasSubscribers(): boolean {
    return this.onApplied !== null;
  }

  /** The last applied entry; null while the next one is applied in part, because then this is the state of no entry. */
  get index(): number | null {
    return this.#stateMachine.isWhole ? this.#stateMachine.appliedIndex : null;
  }

  /** Must not be kept across turns, because an installed snapshot replaces it. */
  get store(): Store {
    return this.#stateMachine.store;
  }

  entriesApplied(): void {
    this.onApplied?.();
  }

  /** Frees the sorted index of the keys if no listing has used it for `ORDER_KEPT_MS`. */
  onTimer(nowMs: number): void {
    if (nowMs - this.#sortedIndexCheckedAtMs < SORTED_INDEX_TTL_MS) return;
    this.#sortedIndexCheckedAtMs = nowMs;
    this.store.dropUnusedOrder();
  }

  /** Cluster time. Items that expire at that time or before are gone, though the store may still have them. */
  get timeMs(): number {
    return this.#stateMachine.timeMs;
  }

  /** In no particular order. It may or may not see items that are written while it runs. */
  entries(): IterableIterator<[string, Item]> {
    return this.#stateMachine.entries();
  }

  /** Sets the observer of every change that this node applies from now on; null for none, which costs nothing. */
  observe(observer: ChangeObserver | null): void {
    this.#stateMachine.observer = observer;
  }
}
