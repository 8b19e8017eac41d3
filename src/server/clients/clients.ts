import type { Clock } from '../../base/clock.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import type { Connection } from './connection.ts';

/** The open connections. */
export class Clients implements Iterable<Connection> {
  #connections = new Set<Connection>();
  #unproven = new Set<Connection>();
  /** How many were closed since the sets were made. */
  #closed = 0;
  /** Clients are to go to other nodes. */
  #isLeaving = false;
  #goneCallbacks: (() => void)[] = [];
  #lastId = 0;

  /** As of now: later there may be another set. */
  get connections(): ReadonlySet<Connection> {
    return this.#connections;
  }

  /** Those that have sent nothing yet or, if clients have to log in, have not logged in. Oldest first. */
  get unproven(): ReadonlySet<Connection> {
    return this.#unproven;
  }

  [Symbol.iterator](): Iterator<Connection> {
    return this.#connections[Symbol.iterator]();
  }

  add(connection: Connection): void {
    connection.id = ++this.#lastId;
    this.#connections.add(connection);
    this.#unproven.add(connection);
    if (this.#isLeaving) connection.refuseRequests();
  }

  proven(connection: Connection): void {
    this.#unproven.delete(connection);
  }

  closed(connection: Connection): void {
    this.#connections.delete(connection);
    this.#unproven.delete(connection);
    this.#closed++;
    if (this.#closed > this.#connections.size) this.#renewSets();
    this.#callBackWhenGone();
  }

  /**
   * V8 gives a set another table from time to time, and the old table keeps its members and the new one. So once one of
   * them outlives a few garbage collections, all closed connections would wait for a full one (docs/why/speed.md,
   * "Closed connections leave no trace").
   */
  #renewSets(): void {
    this.#connections = new Set(this.#connections);
    this.#unproven = new Set(this.#unproven);
    this.#closed = 0;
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
   * within `drainMsMax`, or at once if it never will (`isHopeless`), `giveUp` has to make it.
   */
  async end(clock: Clock, limits: ClientLimits, giveUp: () => void, isHopeless: boolean): Promise<void> {
    let cancel = clock.after(isHopeless ? 0 : limits.drainMsMax, () => {
      giveUp();
      for (const connection of this) connection.refuseRequests();
      cancel = clock.after(limits.refusalMs + limits.lingerMsMax, () => {
        for (const connection of this) connection.destroy();
      });
    });
    this.leave(true);
    await new Promise<void>((resolve) => {
      this.#goneCallbacks.push(resolve);
      this.#callBackWhenGone();
    });
    cancel();
  }

  #callBackWhenGone(): void {
    if (this.#connections.size > 0) return;
    for (const callback of this.#goneCallbacks.splice(0)) callback();
  }
}
