import { type Job, JobQueue } from '../../base/background-scheduler.ts';
import { coalesceInMicrotask } from '../../base/clock.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';

/**
 * Shares the log fairly between connections. Writes are applied in order, so each waits for all that were accepted
 * before it. Every connection may have a few KiB of writes in flight. Beyond that, its writes count as large: they are
 * admitted in round-robin order, and only a few at a time. TCP then slows down a client that sends faster than the log
 * can append, and the small writes of other clients overtake it.
 */
export class LargeWrites {
  readonly #replica: Pick<Replica, 'canAcceptWrites' | 'whenAcceptingWrites'>;
  readonly #inFlightBytesMax: number;
  readonly #isUnderPressure: () => boolean;
  readonly #queue = new JobQueue();
  #inFlightBytes = 0;
  /**
   * Whether the last large write timed out. Until one succeeds, large writes are admitted at once, so that they time
   * out in parallel instead of one after another.
   */
  #didLastWriteTimeOut = false;
  /** Whether a callback is registered for when the replica accepts requests again. */
  #isWaitingForReplica = false;

  /**
   * @param isUnderPressure whether the port is short of memory. Large writes are then limited only by the replica,
   * because writes that wait here could cause connections to be evicted.
   */
  constructor(
    replica: Pick<Replica, 'canAcceptWrites' | 'whenAcceptingWrites'>,
    bytesMax: number,
    isUnderPressure: () => boolean,
  ) {
    this.#replica = replica;
    this.#inFlightBytesMax = bytesMax;
    this.#isUnderPressure = isUnderPressure;
  }

  /** Returns true if the connection may submit a request to the replica. Otherwise queues it, to be served later. */
  admitOrEnqueue(connection: Job, isLarge: boolean): boolean {
    if (!isLarge && this.#replica.canAcceptWrites()) return true;
    if (this.#queue.consumeAdmission(connection) || (this.#queue.isEmpty && this.#hasCapacity())) return true;
    this.#queue.enqueue(connection);
    if (this.#isUnderPressure()) this.#resumeSoon();
    else this.#waitForReplica();
    return false;
  }

  #waitForReplica(): void {
    if (this.#isWaitingForReplica || this.#replica.canAcceptWrites()) return;
    this.#isWaitingForReplica = true;
    this.#replica.whenAcceptingWrites(() => {
      this.#isWaitingForReplica = false;
      this.#resumeSoon();
    });
  }

  isWaiting(connection: Job): boolean {
    return this.#queue.has(connection);
  }

  /**
   * Whether the connection has just been admitted. It must then be exempt from time slicing, or it would lose its place
   * again and again while other connections use up each time slice.
   */
  isAdmitted(connection: Job): boolean {
    return this.#queue.isAdmitted(connection);
  }

  /** Records a proposed large write. Call `onWriteCompleted` when its result arrives. */
  onWriteProposed(bytes: number): void {
    this.#inFlightBytes += bytes;
  }

  onWriteCompleted(bytes: number, failure: Failure | null): void {
    this.#inFlightBytes -= bytes;
    this.#didLastWriteTimeOut = failure === 'timeout';
    if (!this.#queue.isEmpty) this.#resumeSoon();
  }

  readonly #hasCapacity = (): boolean =>
    this.#replica.canAcceptWrites() &&
    (this.#didLastWriteTimeOut || this.#inFlightBytes < this.#inFlightBytesMax || this.#isUnderPressure());

  /** Deferred, because the replica must not be called from within its own callback. */
  readonly #resumeSoon = coalesceInMicrotask(() => {
    this.#queue.runJobs(this.#hasCapacity);
    if (!this.#queue.isEmpty) this.#waitForReplica();
  });
}
