/**
 * Keeps an idle client informed. Cluster notices arrive on any open connection, but calls reconnect only when they have
 * something to send, and by then every node that the client knows may have been replaced. So while the client has no
 * other connection, it keeps one that sends nothing. Neither that connection nor its timer keeps the process alive.
 */
import type { ClientSettings, Connection, ConnectionEvents } from './connection.ts';
import { byStanding, type Endpoint, type Endpoints } from './endpoints.ts';

/** Lets the clients that have calls to send reconnect first. */
const DELAY_MS_MIN = 500;
/** Bounds the load of idle clients that cannot log in, and is still far less than replacing machines takes. */
const DELAY_MS_MAX = 30_000;

type Connect = (node: Endpoint, events: ConnectionEvents<never>) => Connection<never>;

export class Standby {
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #connect: Connect;
  /** Cancels the timer or closes the connection. Null while stopped. */
  #cancel: (() => void) | null = null;

  constructor(endpoints: Endpoints, settings: ClientSettings, connect: Connect) {
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#connect = connect;
  }

  start(): void {
    if (this.#cancel === null) this.#scheduleRound(DELAY_MS_MIN);
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  #scheduleRound(delayMs: number): void {
    const { clock, random } = this.#settings;
    const startRound = () =>
      this.#tryNodes(byStanding(this.#endpoints.roundRobinFrom(this.#endpoints.pick())), delayMs);
    this.#cancel = clock.after(delayMs * (1 - random() / 2), startRound, { unref: true });
  }

  #tryNodes([node, ...others]: readonly Endpoint[], delayMs: number): void {
    if (node === undefined) {
      this.#scheduleRound(Math.min(2 * delayMs, DELAY_MS_MAX));
      return;
    }
    let wasReady = false;
    const cancel = () => connection.destroy();
    const connection = this.#connect(node, {
      onReady() {
        wasReady = true;
        connection.unref();
      },
      onClosed: () => {
        if (this.#cancel !== cancel) return;
        if (wasReady) this.#scheduleRound(DELAY_MS_MIN);
        else this.#tryNodes(others, delayMs);
      },
    });
    this.#cancel = cancel;
  }
}
