/**
 * The local items of a subscription, and the iterators over their changes. Incoming changes are staged until the node
 * marks a consistent position, so the application never sees part of a transaction or of a snapshot.
 */
import type { Item } from './api.ts';

/** Null stands for a deleted item. */
type Changes = Map<string, Item | null>;

interface IteratorState {
  /** The changes since the last `next()`; null if there are none. */
  changes: Changes | null;
  /** Whether the application has left its loop. */
  isDone: boolean;
  /** Resumes a `next()` that is waiting for changes. */
  wake(): void;
}

export class Mirror {
  readonly items = new Map<string, Item>();
  /** The position in the store's history that `items` reflects; empty before the first commit. */
  position = '';
  #stagedChanges: Changes = new Map();
  /** Whether the staged items replace all existing ones. */
  #isStagingSnapshot = false;
  readonly #iterators = new Set<IteratorState>();
  #hasEnded = false;

  stage(key: string, item: Item | null): void {
    this.#stagedChanges.set(key, item);
  }

  /** The next commit deletes every item that has not been staged by then. */
  beginSnapshot(): void {
    this.discardStaged();
    this.#isStagingSnapshot = true;
  }

  discardStaged(): void {
    this.#stagedChanges = new Map();
    this.#isStagingSnapshot = false;
  }

  /** Applies the staged changes atomically, and notifies the iterators of those that changed anything. */
  commit(position: string): void {
    const staged = this.#stagedChanges;
    if (this.#isStagingSnapshot) for (const key of this.items.keys()) if (!staged.has(key)) staged.set(key, null);
    this.discardStaged();
    this.position = position;
    for (const [key, item] of staged) {
      if (isSameItem(item, this.items.get(key) ?? null)) staged.delete(key);
      else if (item === null) this.items.delete(key);
      else this.items.set(key, item);
    }
    if (staged.size === 0) return;
    for (const iterator of this.#iterators) {
      iterator.changes ??= new Map();
      for (const [key, item] of staged) iterator.changes.set(key, item);
      iterator.wake();
    }
  }

  end(): void {
    this.#hasEnded = true;
    for (const iterator of this.#iterators) iterator.wake();
  }

  /** Yields all items, and then batches of changes. A slow consumer gets only the latest state of each key. */
  changes(): AsyncGenerator<Changes, undefined> {
    const iterator: IteratorState = { changes: null, isDone: false, wake() {} };
    const generator = this.#generateChanges(iterator);
    const finish = generator.return.bind(generator);
    // A generator's `return` waits for the pending `next()`, which could wait for a change forever.
    generator.return = (value) => {
      iterator.isDone = true;
      iterator.wake();
      return finish(value);
    };
    return generator;
  }

  async *#generateChanges(iterator: IteratorState): AsyncGenerator<Changes, undefined> {
    // Both happen at the first `next()`. An earlier snapshot would miss the changes in between, and an earlier
    // registration would collect changes forever for an iterator that is never started.
    iterator.changes = new Map(this.items);
    this.#iterators.add(iterator);
    try {
      while (!this.#hasEnded && !iterator.isDone) {
        const { changes } = iterator;
        iterator.changes = null;
        if (changes !== null) yield changes;
        else
          await new Promise<void>((resolve) => {
            iterator.wake = resolve;
          });
      }
    } finally {
      this.#iterators.delete(iterator);
    }
  }
}

/** An application can choose the CAS unique of a write, so equal uniques do not prove that the items are equal. */
function isSameItem(a: Item | null, b: Item | null): boolean {
  if (a === null || b === null) return a === b;
  return a.unique === b.unique && a.flags === b.flags && Buffer.compare(a.value, b.value) === 0;
}
