import type { Clock } from '../../base/clock.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import type { Connection } from './connection.ts';

/** The open connections. */
export class ConnectionSet implements Iterable<Connection> {
  #connections = new Set<Connection>();
  #pending = new Set<Connection>();
  /** How many were closed since the sets were made. */
  #closedCount = 0;
  /** ConnectionSet are to go to other nodes. */
  #isLeaving = false;
  #emptyCallbacks: (() => void)[] = [];
  #lastId = 0;

  /** As of now: later there may be another set. */
  get connections(): ReadonlySet<Connection> {
    return this.#connections;
  }

  /** Those that have sent nothing yet or, if clients have to log in, have not logged in. Oldest first. */
  get pending(): ReadonlySet<Connection> {
    return this.#pending;
  }

  [Symbol.iterator](): Iterator<Connection> {
    return this.#connections[Symbol.iterator]();
  }

  add(connection: Connection): void {
    connection.id = ++this.#lastId;
    this.#connections.add(connection);
    this.#pending.add(connection);
    if (this.#isLeaving) connection.refuseRequests();
  }

  established(connection: Connection): void {
    this.#pending.delete(connection);
  }

  closed(connection: Connection): void {
    this.#connections.delete(connection);
    this.#pending.delete(connection);
    this.#closedCount++;
    if (this.#closedCount > this.#connections.size) this.#renewSets();
    this.#notifyIfEmpty();
  }

  /**
   * V8 gives a set another table from time to time, and the old table keeps its members and the new one. So once one of
   * them outlives a few garbage collections, all closed connections would wait for a full one (docs/why/speed.md,
   * "Closed connections leave no trace").
   */
  #renewSets(): void {
    this.#connections = new Set(this.#connections);
    this.#pending = new Set(this.#pending);
    this.#closedCount = 0;
  }

  /**
   * Has all connections answer what has come, refuse what still comes, and end, as well as those that are accepted
   * while `isLeaving` is true.
   */
  leave(isLeaving: boolean): void {
    this.#isLeaving = isLeaving;
    if (isLeaving) for (const connection of this) connection.drain();
  }

  /**
   * The node stops, and has its clients leave. Resolves when all are gone. If the replica has not answered everything
   * within `drainMsMax`, or at once if it never will (`failsAtOnce`), `giveUp` has to make it.
   */
  async end(clock: Clock, limits: ClientLimits, giveUp: () => void, failsAtOnce: boolean): Promise<void> {
    let cancel = clock.after(failsAtOnce ? 0 : limits.drainMsMax, () => {
      giveUp();
      for (const connection of this) connection.refuseRequests();
      cancel = clock.after(limits.shutdownGraceMs + limits.lingerMsMax, () => {
        for (const connection of this) connection.destroy();
      });
    });
    this.leave(true);
    await new Promise<void>((resolve) => {
      this.#emptyCallbacks.push(resolve);
      this.#notifyIfEmpty();
    });
    cancel();
  }

  #notifyIfEmpty(): void {
    if (this.#connections.size > 0) return;
    for (const callback of this.#emptyCallbacks.splice(0)) callback();
  }
}
