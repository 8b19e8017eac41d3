import type { Item } from './api.ts';

type Changes = Map<string, Item | null>;

/** A loop over a copy, and what has changed since it last asked. */
interface Loop {
  changes: Changes | null;
  /** The program has left it. */
  isLeft: boolean;
  /** It waits for changes, or for the end. */
  wake(): void;
}

/**
 * The items of a `Copy`, and the loops over it. What a node sends waits in `news` until the node says that the copy is
 * complete, so nobody sees a part of it.
 */
export class FollowedItems {
  readonly items = new Map<string, Item>();
  /** As of which position of the store's history the items are complete; empty if they never were. */
  position = '';
  #news: Changes = new Map();
  /** The news are all items that there are. */
  #isReplaced = false;
  readonly #loops = new Set<Loop>();
  #hasEnded = false;

  change(key: string, item: Item | null): void {
    this.#news.set(key, item);
  }

  /** What follows is not what has changed, but all that there is. */
  replace(): void {
    this.interrupt();
    this.#isReplaced = true;
  }

  /** The rest of the news will not come. */
  interrupt(): void {
    this.#news = new Map();
    this.#isReplaced = false;
  }

  complete(position: string): void {
    const news = this.#news;
    if (this.#isReplaced) for (const key of this.items.keys()) if (!news.has(key)) news.set(key, null);
    this.interrupt();
    this.position = position;
    for (const [key, item] of news) {
      if (isSame(item, this.items.get(key) ?? null)) news.delete(key);
      else if (item === null) this.items.delete(key);
      else this.items.set(key, item);
    }
    if (news.size === 0) return;
    for (const loop of this.#loops) {
      loop.changes ??= new Map();
      for (const [key, item] of news) loop.changes.set(key, item);
      loop.wake();
    }
  }

  end(): void {
    this.#hasEnded = true;
    for (const loop of this.#loops) loop.wake();
  }

  /** Yields all items, and then what has changed, however long that took: for each key the newest item. */
  loop(): AsyncGenerator<Changes, undefined> {
    const loop: Loop = { changes: null, isLeft: false, wake() {} };
    const steps = this.#stepsOf(loop);
    const leave = steps.return.bind(steps);
    // A generator ends only after the step that it is in, which may wait for a change for ever.
    steps.return = (value) => {
      loop.isLeft = true;
      loop.wake();
      return leave(value);
    };
    return steps;
  }

  async *#stepsOf(loop: Loop): AsyncGenerator<Changes, undefined> {
    // Both happen at the first `next()`. An earlier snapshot would miss the changes in between, and an earlier
    // registration would collect changes forever for an iterator that is never started.
    loop.changes = new Map(this.items);
    this.#loops.add(loop);
    try {
      while (!this.#hasEnded && !loop.isLeft) {
        const { changes } = loop;
        loop.changes = null;
        if (changes !== null) yield changes;
        else
          await new Promise<void>((resolve) => {
            loop.wake = resolve;
          });
      }
    } finally {
      this.#loops.delete(loop);
    }
  }
}

/** Programs can choose the cas unique of what they write, so it does not say all. */
function isSame(a: Item | null, b: Item | null): boolean {
  if (a === null || b === null) return a === b;
  return a.unique === b.unique && a.flags === b.flags && Buffer.compare(a.value, b.value) === 0;
}
