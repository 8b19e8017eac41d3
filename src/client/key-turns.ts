/**
 * Orders the transactions of one client that have conflicted, so that they do not invalidate each other's reads again.
 *
 * A turn waits for the earlier turns that share a key with it, unless both only read that key. Turns only save work:
 * every commit still validates its reads. So when a turn lasts too long, perhaps because its function waits for a
 * transaction that is queued after it, all turns that depend on it can safely start at once.
 */
import type { Clock } from '../base/clock.ts';

/** The keys that a transaction read, each with whether it also wrote the key. */
export type ReadSet = ReadonlyMap<string, boolean>;

type Ending = 'ended' | 'overran';

export class Turn {
  readonly started: Promise<unknown>;
  /** Never resolves before `started`, so that a turn that is abandoned early keeps the others in order. */
  readonly finished: Promise<Ending>;
  #hasSuccessor = false;
  #isOver = false;
  #resolveEnding: (ending: Ending) => void = () => {};

  constructor(predecessors: readonly Turn[], limitMs: number, clock: Clock) {
    for (const turn of predecessors) turn.#hasSuccessor = true;
    const ending = new Promise<Ending>((resolve) => {
      this.#resolveEnding = resolve;
    });
    const started = Promise.all(predecessors.map((turn) => turn.finished));
    this.started = started;
    this.finished = started.then((endings) => {
      if (endings.includes('overran')) this.end('overran');
      return ending.finally(clock.after(limitMs, () => this.end('overran'), { unref: true }));
    });
  }

  get isBlockingOthers(): boolean {
    return this.#hasSuccessor && !this.#isOver;
  }

  /** May be called at any time, and repeatedly. */
  end(ending: Ending = 'ended'): void {
    this.#isOver = true;
    this.#resolveEnding(ending);
  }
}

/** The last unfinished turn that writes a key, and the later ones that only read it. */
interface Tail {
  writer?: Turn | undefined;
  readonly readers: Set<Turn>;
}

export class KeyTurns {
  readonly #clock: Clock;
  readonly #tails = new Map<string, Tail>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a commit would invalidate the reads of a transaction that has a turn or waits for one. */
  wouldOvertake(keys: ReadSet): boolean {
    for (const [key, isWritten] of keys) if (isWritten && this.#tails.has(key)) return true;
    return false;
  }

  /** Queues for all keys in one step, so turns cannot wait for each other in a cycle. */
  take(keys: ReadSet, limitMs: number): Turn {
    const predecessors = [...keys].flatMap(([key, isWritten]) => {
      const { writer, readers = [] } = this.#tails.get(key) ?? {};
      return [...(writer ? [writer] : []), ...(isWritten ? readers : [])];
    });
    const turn = new Turn(predecessors, limitMs, this.#clock);
    for (const [key, isWritten] of keys) {
      const tail = this.#tails.get(key) ?? { readers: new Set() };
      if (!isWritten) tail.readers.add(turn);
      this.#tails.set(key, isWritten ? { writer: turn, readers: new Set() } : tail);
    }
    void turn.finished.then(() => this.#forget(turn, keys));
    return turn;
  }

  #forget(turn: Turn, keys: ReadSet): void {
    for (const key of keys.keys()) {
      const tail = this.#tails.get(key);
      if (tail === undefined) continue;
      if (tail.writer === turn) tail.writer = undefined;
      tail.readers.delete(turn);
      if (tail.writer === undefined && tail.readers.size === 0) this.#tails.delete(key);
    }
  }
}
