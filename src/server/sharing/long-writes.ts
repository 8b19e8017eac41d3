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
export class LongWrites {
  readonly #replica: Pick<Replica, 'accepting' | 'onceAccepting'>;
  readonly #bytesMax: number;
  readonly #isTight: () => boolean;
  readonly #line = new Line();
  #underWayBytes = 0;
  /**
   * The last long write has timed out. Until one succeeds, each is accepted
   * at once, so that it times out, too, instead of waiting for its turn.
   */
  #isStuck = false;
  /** The replica will call back when it accepts again. */
  #isAnnounced = false;

  /**
   * `isTight` tells whether the port has little memory left. Then the replica gets all long writes that it takes:
   * otherwise those that wait here could cost clients their connections.
   */
  constructor(replica: Pick<Replica, 'accepting' | 'onceAccepting'>, bytesMax: number, isTight: () => boolean) {
    this.#replica = replica;
    this.#bytesMax = bytesMax;
    this.#isTight = isTight;
  }

  /**
   * Whether the replica may be asked for something for `connection`. If not, it is served again when its turn comes.
   */
  mayAsk(connection: Job, isLong: boolean): boolean {
    if (!isLong && this.#replica.accepting()) return true;
    if (this.#line.admits(connection) || (this.#line.isEmpty && this.#hasRoom())) return true;
    this.#line.join(connection);
    if (this.#isTight()) this.#goOnSoon();
    else this.#announce();
    return false;
  }

  #announce(): void {
    if (this.#isAnnounced || this.#replica.accepting()) return;
    this.#isAnnounced = true;
    this.#replica.onceAccepting(() => {
      this.#isAnnounced = false;
      this.#goOnSoon();
    });
  }

  isWaiting(connection: Job): boolean {
    return this.#line.has(connection);
  }

  /**
   * The turn of `connection` has come, and its long write is complete. If it had to wait for a turn of long work now,
   * it would lose this one, and so again each time while others have long work.
   */
  isAdmitted(connection: Job): boolean {
    return this.#line.isAdmitted(connection);
  }

  /** A long write was proposed. `ended` is to be called when it has its answer. */
  began(bytes: number): void {
    this.#underWayBytes += bytes;
  }

  ended(bytes: number, failure: Failure | null): void {
    this.#underWayBytes -= bytes;
    this.#isStuck = failure === 'timeout';
    if (!this.#line.isEmpty) this.#goOnSoon();
  }

  readonly #hasRoom = (): boolean =>
    this.#replica.accepting() && (this.#isStuck || this.#underWayBytes < this.#bytesMax || this.#isTight());

  /** The replica is not to be asked for more from within its call. */
  readonly #goOnSoon = endOfCallback(() => {
    this.#line.serve(this.#hasRoom);
    if (!this.#line.isEmpty) this.#announce();
  });
}
