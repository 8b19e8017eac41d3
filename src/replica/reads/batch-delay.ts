/** A turn in which nothing comes takes some 10 µs. Others may be long, so the time has a limit of its own. */
const TURNS_MAX = 3;
const DELAY_MS_MAX = 0.5;

/**
 * Lets a batch wait a few turns of the event loop for requests that are likely to come. Clients that were answered
 * together ask again at about the same time, and each batch costs messages (docs/why/raft.md, "A batch of reads waits
 * for those who read together"). This only saves CPU time: no promise depends on it.
 */
export class BatchDelay {
  /** How many requests the next batch is likely to have. */
  expected = 0;
  #turns = 0;

  /** To be asked once in each turn: whether a batch of `count` requests, begun `ageMs` ago, waits for the next one. */
  waits(count: number, ageMs: number): boolean {
    const waits = count < this.expected && this.#turns < TURNS_MAX && ageMs <= DELAY_MS_MAX;
    this.#turns = waits ? this.#turns + 1 : 0;
    return waits;
  }
}
