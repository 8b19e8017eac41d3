import type { Loop } from './node-loop.ts';

/** A turn in which nothing comes takes some 10 µs. Others may be long, so the time has a limit, too. */
const TURNS_MAX = 3;
const DELAY_MS_MAX = 0.5;

/**
 * Lets a batch wait a few turns of the event loop for requests that are likely to come. Clients that were answered
 * together ask again at about the same time, and each batch costs messages (docs/why/raft.md, "A batch waits for those
 * who ask together"). This only saves CPU time: no promise depends on it.
 */
export class BatchDelay {
  /** How many requests are likely to be under way again. */
  expected = 0;
  readonly #loop: Pick<Loop, 'scheduleTurn'>;
  /** How many were under way when the batch last waited, and for how many turns in a row. */
  #count = 0;
  #turns = 0;

  constructor(loop: Pick<Loop, 'scheduleTurn'>) {
    this.#loop = loop;
  }

  /**
   * To be asked once in each turn: whether the batch that was begun `ageMs` ago waits for the next one, which is then
   * scheduled. @param count the requests that are under way, with those of the batch
   */
  waits(count: number, ageMs: number): boolean {
    this.#turns = count === this.#count ? this.#turns + 1 : 1;
    if (count >= this.expected || this.#turns > TURNS_MAX || ageMs > DELAY_MS_MAX) {
      this.expected = count;
      this.#count = 0;
      return false;
    }
    this.#count = count;
    this.#loop.scheduleTurn();
    return true;
  }
}
