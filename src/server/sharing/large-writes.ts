import { endOfCallback } from '../../base/clock.ts';
import { type Job, Line } from '../../base/long-work.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';

/**
 * The share of each connection in the log. Writes take effect one after the other, so each waits for all that were
 * accepted before it. A connection may always have a few bytes of writes under way. What it sends beyond that are long
 * writes, for which it takes turns with others, and only few of which are under way at a time. So TCP slows down a
 * client that sends faster than the log takes it, and the short writes of others pass it.
 */
export class LargeWrites {
  readonly #replica: Pick<Replica, 'accepting' | 'onceAccepting'>;
  readonly #bytesMax: number;
  readonly #isUnderPressure: () => boolean;
  readonly #queue = new Line();
  #inFlightBytes = 0;
  /**
   * The last long write has timed out. Until one succeeds, each is accepted
   * at once, so that it times out, too, instead of waiting for its turn.
   */
  #hasTimedOut = false;
  /** The replica will call back when it accepts again. */
  #awaitsReplica = false;

  /**
   * `isUnderPressure` tells whether the port has little memory left. Then the replica gets all long writes that it takes:
   * otherwise those that wait here could cost clients their connections.
   */
  constructor(replica: Pick<Replica, 'accepting' | 'onceAccepting'>, bytesMax: number, isUnderPressure: () => boolean) {
    this.#replica = replica;
    this.#bytesMax = bytesMax;
    this.#isUnderPressure = isUnderPressure;
  }

  /**
   * Whether the replica may be asked for something for `connection`. If not, it is served again when its turn comes.
   */
  maySubmit(connection: Job, isLarge: boolean): boolean {
    if (!isLarge && this.#replica.accepting()) return true;
    if (this.#queue.admits(connection) || (this.#queue.isEmpty && this.#hasCapacity())) return true;
    this.#queue.join(connection);
    if (this.#isUnderPressure()) this.#resumeSoon();
    else this.#waitForReplica();
    return false;
  }

  #waitForReplica(): void {
    if (this.#awaitsReplica || this.#replica.accepting()) return;
    this.#awaitsReplica = true;
    this.#replica.onceAccepting(() => {
      this.#awaitsReplica = false;
      this.#resumeSoon();
    });
  }

  isWaiting(connection: Job): boolean {
    return this.#queue.has(connection);
  }

  /**
   * The turn of `connection` has come, and its long write is complete. If it had to wait for a turn of long work now,
   * it would lose this one, and so again each time while others have long work.
   */
  isAdmitted(connection: Job): boolean {
    return this.#queue.isAdmitted(connection);
  }

  /** A long write was proposed. `ended` is to be called when it has its answer. */
  began(bytes: number): void {
    this.#inFlightBytes += bytes;
  }

  ended(bytes: number, failure: Failure | null): void {
    this.#inFlightBytes -= bytes;
    this.#hasTimedOut = failure === 'timeout';
    if (!this.#queue.isEmpty) this.#resumeSoon();
  }

  readonly #hasCapacity = (): boolean =>
    this.#replica.accepting() && (this.#hasTimedOut || this.#inFlightBytes < this.#bytesMax || this.#isUnderPressure());

  /** The replica is not to be asked for more from within its call. */
  readonly #resumeSoon = endOfCallback(() => {
    this.#queue.serve(this.#hasCapacity);
    if (!this.#queue.isEmpty) this.#waitForReplica();
  });
}
