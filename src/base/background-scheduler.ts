import type { Clock } from './clock.ts';

/** Cooperative time slicing for background work, so that large requests and snapshots do not delay small requests. */

/** A long-running task, such as a listing for a connection. `serve` continues it until its time slice runs out. */
export interface Job {
  serve(): void;
}

/** How many keys are looked up or listed between two reads of the clock. */
const KEYS_PER_CLOCK_CHECK = 32;
/** Values of at least this size take long enough to write that the time slice is checked first. */
const LARGE_VALUE_BYTES = 16 * 1024;
/**
 * How long background work pauses after a slice if a write is in flight or a client has just connected. The pause frees
 * the CPU for the threads that write the log, and lets the node accept waiting clients, which Node.js does one per
 * event loop iteration.
 */
const PAUSE_BETWEEN_SLICES_MS = 1;

/**
 * The maximum number of postponed connections resumed per event loop iteration, not counting those that close. The time
 * check alone is not enough: a connection in the middle of a large request only resumes reading here, and its work
 * happens later.
 */
const RESUMED_CONNECTIONS_PER_ITERATION_MAX = 4;

/**
 * A round-robin queue of jobs. A job does one step when it reaches the front, and enqueues itself again if it has more
 * to do. Each job therefore waits for only one step of every other job, however large they are.
 */
export class JobQueue {
  #waiting = new Set<Job>();
  /** The job that was just dequeued. It may do one step even if the time slice is used up. */
  #justDequeuedJob: Job | null = null;

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  has(job: Job): boolean {
    return this.#waiting.size > 0 && this.#waiting.has(job);
  }

  isAdmitted(job: Job): boolean {
    return this.#justDequeuedJob === job;
  }

  /** Returns whether `job` was just dequeued, and clears the admission so that it is used only once. */
  consumeAdmission(job: Job): boolean {
    const isAdmitted = this.isAdmitted(job);
    this.#justDequeuedJob = null;
    return isAdmitted;
  }

  enqueue(job: Job): void {
    this.#waiting.add(job);
  }

  /** Resumes the queued jobs in order, for as long as `hasBudget` returns true before each one. */
  runJobs(hasBudget: () => boolean): void {
    if (this.isEmpty) return;
    for (const job of this.#waiting) {
      if (!hasBudget()) return;
      this.#waiting.delete(job);
      this.#justDequeuedJob = job;
      job.serve();
      this.#justDequeuedJob = null;
    }
    // V8 would keep deleted jobs reachable from the old set: see server/clients/connection-set.ts.
    if (this.isEmpty) this.#waiting = new Set();
  }
}

/**
 * Limits the total time per event loop iteration that a node spends on background work: multi-gets, listings, large
 * values, large requests, closing connections, snapshots and digests. Remaining jobs are queued for later iterations,
 * so small requests are served in between regardless of the backlog. Internal jobs such as snapshots get a step in
 * every slice; otherwise they would slow down in proportion to the number of waiting clients.
 */
export class BackgroundScheduler {
  readonly #clock: Clock;
  readonly #sliceMsMax: number;
  readonly #hasWritesInFlight: () => boolean;
  /** When the current time slice started; null if none has started, and -Infinity during a pause. */
  #sliceStartMs: number | null = null;
  /** Whether a client has connected since the last time slice, in which case more may be waiting to be accepted. */
  #hasNewConnection = false;
  #isPaused = false;
  #processedKeyCount = 0;
  /** The number of postponed connections resumed in this iteration. */
  #resumedConnections = 0;
  /** The connections waiting for a later time slice. */
  readonly #postponedJobs = new JobQueue();
  /** The node's internal jobs, such as snapshots and digests, that are waiting for the next time slice. */
  readonly #internalJobs = new JobQueue();

  /** @param hasWritesInFlight returns whether any client is waiting for a write to complete */
  constructor(clock: Clock, sliceMsMax: number, hasWritesInFlight: () => boolean) {
    this.#clock = clock;
    this.#sliceMsMax = sliceMsMax;
    this.#hasWritesInFlight = hasWritesInFlight;
  }

  /** Must be called for each accepted connection. */
  noteAcceptedConnection(): void {
    this.#hasNewConnection = true;
  }

  /** Resolves when an internal job, such as a snapshot, may do its next step. */
  waitForSlice(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isSliceUsedUp()) this.#internalJobs.enqueue({ serve: resolve });
      else resolve();
    });
  }

  /** Call after each key. Returns false if `job` must yield, in which case it is queued and resumed later. */
  continueOrYieldAfterKey(job: Job): boolean {
    this.#processedKeyCount++;
    return this.#processedKeyCount % KEYS_PER_CLOCK_CHECK !== 0 || this.continueOrYield(job);
  }

  /** Call before writing a value of this size. Returns false if `job` must yield; see `continueOrYieldAfterKey`. */
  continueOrYieldBeforeValue(bytes: number, job: Job): boolean {
    return bytes < LARGE_VALUE_BYTES || this.continueOrYield(job);
  }

  /** Call before or after a larger step. Returns false if `job` must yield; see `continueOrYieldAfterKey`. */
  continueOrYield(job: Job): boolean {
    if (this.#postponedJobs.consumeAdmission(job)) {
      this.#resumedConnections++;
      return true;
    }
    if (!this.#isSliceUsedUp()) return true;
    this.#postponedJobs.enqueue(job);
    return false;
  }

  /** Whether `job` has yielded and is still waiting to be resumed. */
  isPostponed(job: Job): boolean {
    return this.#postponedJobs.has(job);
  }

  #isSliceUsedUp(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#sliceStartMs !== null) return nowMs - this.#sliceStartMs >= this.#sliceMsMax;
    this.#sliceStartMs = nowMs;
    this.#clock.endOfIteration(this.#startNextSlice);
    return false;
  }

  readonly #startNextSlice = (): void => {
    const hasQueuedJobs = !this.#internalJobs.isEmpty || !this.#postponedJobs.isEmpty;
    const shouldYield = this.#hasNewConnection || (hasQueuedJobs && this.#hasWritesInFlight());
    this.#hasNewConnection = false;
    this.#isPaused = shouldYield && !this.#isPaused;
    if (this.#isPaused) {
      this.#sliceStartMs = Number.NEGATIVE_INFINITY;
      this.#clock.after(PAUSE_BETWEEN_SLICES_MS, this.#startNextSlice);
      return;
    }
    this.#sliceStartMs = null;
    this.#resumedConnections = 0;
    // The first time check starts the new slice, which lasts until the end of the next iteration. Internal jobs only
    // have their promises resolved here, so they run after the connections have used their time.
    this.#internalJobs.runJobs(() => !this.#isSliceUsedUp());
    this.#postponedJobs.runJobs(
      () => !this.#isSliceUsedUp() && this.#resumedConnections < RESUMED_CONNECTIONS_PER_ITERATION_MAX,
    );
  };
}
