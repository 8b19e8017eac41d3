import type { Job } from '../../base/background-scheduler.ts';
import type { RequestWindow, WindowClient } from '../sharing/request-window.ts';
import type { PortServices } from './connection-host.ts';

type Services = Pick<PortServices, 'clock' | 'limits' | 'turnWaits'>;

/** One connection's turns in the node's `RequestWindow`s. */
export class WindowTurns implements WindowClient {
  readonly #connection: Job;
  readonly #services: Services;
  #waitingSinceMs: number | null = null;
  /** The rest of the turn. It outlasts any other wait, such as for a time slice, so that no two waits can alternate. */
  #remainingRequests = 0;

  constructor(connection: Job, services: Services) {
    this.#connection = connection;
    this.#services = services;
  }

  get isWaiting(): boolean {
    return this.#waitingSinceMs !== null;
  }

  /**
   * Decides on a request that has `pendingCount` others before it. After `mustWait`, the connection is served again at
   * its turn.
   */
  admit(window: RequestWindow, pendingCount: number): 'exempt' | 'admitted' | 'mustWait' {
    const { clock, limits } = this.#services;
    if (this.#remainingRequests > 0) return 'admitted';
    // A waiting connection is not exempt, or its backlog would trickle in at one system call per few requests.
    if (this.isWaiting) return 'mustWait';
    if (pendingCount < limits.exemptRequestsMax) return 'exempt';
    if (window.admitOrEnqueue(this)) return 'admitted';
    this.#waitingSinceMs = clock.monotonicMs();
    return 'mustWait';
  }

  onSubmitted(): void {
    if (this.#remainingRequests > 0) this.#remainingRequests--;
  }

  startTurn(requestCount: number): void {
    const { clock, turnWaits } = this.#services;
    if (this.#waitingSinceMs !== null) turnWaits.recordMs(clock.monotonicMs() - this.#waitingSinceMs);
    this.#waitingSinceMs = null;
    this.#remainingRequests = requestCount;
    this.#connection.serve();
  }

  /** Call when no request is left in the input, so that turns cannot be saved up. */
  endTurn(): void {
    this.#remainingRequests = 0;
  }
}
