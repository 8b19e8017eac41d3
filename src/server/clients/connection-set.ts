import type { Clock } from '../../base/clock.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import type { Connection } from './connection.ts';

/** The open client connections, and their shutdown. */
export class ConnectionSet implements Iterable<Connection> {
  /** The number of connections that have found free capacity on arrival. */
  acceptedCount = 0;
  /** The number of connections rejected because admitted ones had filled the node. */
  rejectedWhileFullCount = 0;
  #connections = new Set<Connection>();
  #unestablished = new Set<Connection>();
  /** The number of connections closed since the sets were last rebuilt. */
  #closedSinceReallocation = 0;
  /** Whether clients are being sent to other nodes. */
  #isLeaving = false;
  #emptyCallbacks: (() => void)[] = [];
  #lastId = 0;

  /** Do not keep the set: it is replaced from time to time. */
  get connections(): ReadonlySet<Connection> {
    return this.#connections;
  }

  /**
   * Returns the oldest connection that has not been admitted. It passes over up to `sparedMax` that claim to be an
   * operator's, so that reconnecting clients cannot interrupt every attempt to log in.
   */
  oldestUnestablished(sparedMax: number): Connection | undefined {
    let spared = 0;
    for (const connection of this.#unestablished) {
      if (!connection.claimsOperator) return connection;
      if (++spared > sparedMax) break;
    }
    const [oldest] = this.#unestablished;
    return oldest;
  }

  [Symbol.iterator](): Iterator<Connection> {
    return this.#connections[Symbol.iterator]();
  }

  add(connection: Connection): void {
    connection.id = ++this.#lastId;
    this.#connections.add(connection);
    this.#unestablished.add(connection);
    if (this.#isLeaving) connection.refuseRequests();
  }

  markEstablished(connection: Connection): void {
    this.#unestablished.delete(connection);
  }

  remove(connection: Connection): void {
    this.#connections.delete(connection);
    this.#unestablished.delete(connection);
    this.#closedSinceReallocation++;
    if (this.#closedSinceReallocation > this.#connections.size) this.#reallocateSets();
    this.#notifyIfEmpty();
  }

  /**
   * When V8 rehashes a set, the old table keeps references to its members and to the new table. Once such a table
   * reaches the old generation, every later member stays in memory until a full garbage collection. Recreating the sets
   * lets closed connections be collected young.
   */
  #reallocateSets(): void {
    this.#connections = new Set(this.#connections);
    this.#unestablished = new Set(this.#unestablished);
    this.#closedSinceReallocation = 0;
  }

  /** Drains all open connections. While `isLeaving` is true, new connections have their requests refused. */
  setLeaving(isLeaving: boolean): void {
    this.#isLeaving = isLeaving;
    if (isLeaving) for (const connection of this) connection.drain();
  }

  /** Drains all connections, and resolves when they are closed. See `ClientPort.stop` for the arguments. */
  async drainAndCloseAll(clock: Clock, limits: ClientLimits, giveUp: () => void, failsAtOnce: boolean): Promise<void> {
    let cancel = clock.after(failsAtOnce ? 0 : limits.drainMsMax, () => {
      giveUp();
      for (const connection of this) connection.refuseRequests();
      cancel = clock.after(limits.shutdownGraceMs + limits.lingerMsMax, () => {
        for (const connection of this) connection.destroy();
      });
    });
    this.setLeaving(true);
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
