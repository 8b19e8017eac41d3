import type { Clock } from './clock.ts';

/** What takes long, such as a listing for a connection: `serve` does the next pieces, as far as `LongWork` allows. */
export interface Job {
  serve(): void;
}

/** So many keys are looked up or listed between two looks at the clock: some 50 µs. */
const KEYS_PER_CLOCK_CHECK = 32;
/** A value from this size on takes noticeable time to write. */
const LARGE_VALUE_BYTES = 16 * 1024;
/**
 * So long does long work rest after a turn if a write is under way or a client has just connected. The node then leaves
 * the processor to the threads that write the log, and accepts the next clients, of which Node.js takes one in a turn
 * (docs/why/speed.md, "Long work has half a millisecond in a turn").
 */
const PAUSE_MS = 1;

/**
 * So many connections go on in one turn, besides those that end. One that was waiting within a long request is then
 * read on, and that takes its time only after its turn has come.
 */
const CONNECTIONS_PER_ITERATION = 4;

/**
 * Who waits for a turn. A job does one piece when its turn comes, and joins the line again if it has more. So each
 * waits for one piece of every other, however much they are.
 */
export class Line {
  #waiting = new Set<Job>();
  /** The job whose turn has just come: it may do one piece, however late it is. */
  #admitted: Job | null = null;

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  has(job: Job): boolean {
    return this.#waiting.size > 0 && this.#waiting.has(job);
  }

  isAdmitted(job: Job): boolean {
    return this.#admitted === job;
  }

  /** Whether the turn of `job` has just come. This takes it. */
  admits(job: Job): boolean {
    const isAdmitted = this.isAdmitted(job);
    this.#admitted = null;
    return isAdmitted;
  }

  join(job: Job): void {
    this.#waiting.add(job);
  }

  /** Serves one after the other, until there is no room for the next, which is asked before each. */
  serve(hasBudget: () => boolean): void {
    if (this.isEmpty) return;
    for (const job of this.#waiting) {
      if (!hasBudget()) return;
      this.#waiting.delete(job);
      this.#admitted = job;
      job.serve();
      this.#admitted = null;
    }
    // V8 would keep the jobs of the old set in memory (docs/why/speed.md, "Closed connections leave no trace").
    if (this.isEmpty) this.#waiting = new Set();
  }
}

/**
 * The time that all long work of a node together may take in one turn of the event loop: multi-gets, listings, large
 * values, long requests, connections that end, snapshots and digests. What is left over waits for the next turns, one
 * job after the other, so that short requests are served in between, however much there is to do. What the node does
 * for itself does a piece in each of these turns: otherwise a snapshot would take the longer, the more clients wait.
 */
export class LongWork {
  readonly #clock: Clock;
  readonly #sliceMsMax: number;
  readonly #isWriting: () => boolean;
  /** When the first long work of this turn began; null if there was none, -Infinity if there is to be none. */
  #sliceStartMs: number | null = null;
  /** Whether a client has connected since the last turn with long work: others may be waiting behind it. */
  #isAccepting = false;
  #isPaused = false;
  #keys = 0;
  /** How many connections have gone on in this turn. */
  #resumedConnections = 0;
  /** The connections that go on in the next turns. */
  readonly #postponed = new Line();
  /** What the node does for itself, which goes on in the next turn. */
  readonly #internalJobs = new Line();

  /** `isWriting` tells whether clients wait for a write. */
  constructor(clock: Clock, sliceMsMax: number, isWriting: () => boolean) {
    this.#clock = clock;
    this.#sliceMsMax = sliceMsMax;
    this.#isWriting = isWriting;
  }

  /** To be called for each accepted connection. */
  accepted(): void {
    this.#isAccepting = true;
  }

  /** Resolves when there is time for the next piece of what the node does for itself. */
  turn(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isSliceUsedUp()) this.#internalJobs.join({ serve: resolve });
      else resolve();
    });
  }

  /** To be called after each key. False if `job` has to go on later: it will be served again. */
  mayDoKey(job: Job): boolean {
    this.#keys++;
    return this.#keys % KEYS_PER_CLOCK_CHECK !== 0 || this.mayGoOn(job);
  }

  /** To be called before a value of so many bytes is written; see `mayDoKey`. */
  mayDoValue(bytes: number, job: Job): boolean {
    return bytes < LARGE_VALUE_BYTES || this.mayGoOn(job);
  }

  /** To be called before or after a larger piece of work; see `mayDoKey`. */
  mayGoOn(job: Job): boolean {
    if (this.#postponed.admits(job)) {
      this.#resumedConnections++;
      return true;
    }
    if (!this.#isSliceUsedUp()) return true;
    this.#postponed.join(job);
    return false;
  }

  /** Whether `job` was put off and its turn has not come. */
  isPostponed(job: Job): boolean {
    return this.#postponed.has(job);
  }

  #isSliceUsedUp(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#sliceStartMs !== null) return nowMs - this.#sliceStartMs >= this.#sliceMsMax;
    this.#sliceStartMs = nowMs;
    this.#clock.endOfTurn(this.#startNextSlice);
    return false;
  }

  readonly #startNextSlice = (): void => {
    const hasQueuedJobs = !this.#internalJobs.isEmpty || !this.#postponed.isEmpty;
    const shouldYield = this.#isAccepting || (hasQueuedJobs && this.#isWriting());
    this.#isAccepting = false;
    this.#isPaused = shouldYield && !this.#isPaused;
    if (this.#isPaused) {
      this.#sliceStartMs = Number.NEGATIVE_INFINITY;
      this.#clock.after(PAUSE_MS, this.#startNextSlice);
      return;
    }
    this.#sliceStartMs = null;
    this.#resumedConnections = 0;
    // The first look at the time begins that of this turn, which ends at the end of the next one. The node's own work
    // is only woken here, and done when the connections have had their time.
    this.#internalJobs.serve(() => !this.#isSliceUsedUp());
    this.#postponed.serve(() => !this.#isSliceUsedUp() && this.#resumedConnections < CONNECTIONS_PER_ITERATION);
  };
}
