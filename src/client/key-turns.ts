/**
 * Orders the transactions of one client that have conflicted, so that they do not invalidate each other's reads again.
 *
 * A turn waits for the earlier turns that share a key with it, unless both only read that key. Turns only save work:
 * every commit still validates its reads. So when a turn lasts too long, perhaps because its function waits for a
 * transaction that is queued after it, all turns that depend on it can safely start at once.
 */
import type { Clock } from '../base/clock.ts';
import { ConflictBackoff, type RetrySettings } from './backoff.ts';

/** The keys that a transaction read, each with whether it also wrote the key. */
export type ReadSet = ReadonlyMap<string, boolean>;

type Ending = 'ended' | 'overran';

export class Turn {
  readonly started: Promise<unknown>;
  /** Never resolves before `started`, so that a turn that is abandoned early keeps the others in order. */
  readonly finished: Promise<Ending>;
  /** Passed on from turn to turn. */
  readonly backoff: ConflictBackoff;
  readonly #clock: Clock;
  #hasSuccessor = false;
  #isOver = false;
  #deadlineMs = 0;
  #cancelTimer = () => {};
  #resolveEnding: (ending: Ending) => void = () => {};

  constructor(predecessors: readonly Turn[], limitMs: number, settings: RetrySettings) {
    this.backoff = predecessors[0]?.backoff ?? new ConflictBackoff(settings);
    this.#clock = settings.clock;
    for (const turn of predecessors) turn.#hasSuccessor = true;
    const ending = new Promise<Ending>((resolve) => {
      this.#resolveEnding = resolve;
    });
    const started = Promise.all(predecessors.map((turn) => turn.finished));
    this.started = started;
    this.finished = started.then((endings) => {
      if (endings.includes('overran')) this.end('overran');
      this.endAfter(limitMs, 'overran');
      return ending;
    });
  }

  /** Whether others wait for this turn, and would still do so after `ms`. */
  blocksOthersFor(ms: number): boolean {
    return this.#hasSuccessor && !this.#isOver && this.#clock.monotonicMs() + ms < this.#deadlineMs;
  }

  /** Replaces the turn's time limit. */
  endAfter(ms: number, ending: Ending = 'ended'): void {
    if (ms === 0) this.end(ending);
    if (this.#isOver) return;
    this.#cancelTimer();
    this.#deadlineMs = this.#clock.monotonicMs() + ms;
    this.#cancelTimer = this.#clock.after(ms, () => this.end(ending), { unref: true });
  }

  /** May be called at any time, and repeatedly. */
  end(ending: Ending = 'ended'): void {
    this.#isOver = true;
    this.#cancelTimer();
    this.#resolveEnding(ending);
  }
}

/** The last unfinished turn that writes a key, and the later ones that only read it. */
interface Tail {
  writer?: Turn | undefined;
  readonly readers: Set<Turn>;
}

export class KeyTurns {
  readonly #settings: RetrySettings;
  readonly #tails = new Map<string, Tail>();

  constructor(settings: RetrySettings) {
    this.#settings = settings;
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
    const turn = new Turn(predecessors, limitMs, this.#settings);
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
