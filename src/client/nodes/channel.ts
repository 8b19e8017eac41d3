/** One of a sender's connections, and the state machine that decides when it may carry calls. */
import { RaftkvError } from '../../base/errors.ts';
import type { Connection } from './connection.ts';
import type { Endpoint } from './endpoints.ts';

/** A request that the client sends on its own behalf, to manage its session. */
export type ControlRequest = 'session' | 'session end';

type ChannelState =
  /** Connecting, logging in, or checking the node's cluster id. */
  | 'dialing'
  /** Waiting for the response to `session`, which opens or resumes the session. */
  | 'resuming'
  /** Waiting to retry `session`, because the disks are full. */
  | 'awaiting-space'
  /** Calls may be sent. */
  | 'ready'
  /** Waiting for the response to `session end`. */
  | 'ending'
  /** Sends nothing, but responses to its calls are still accepted. */
  | 'retired';

const NEXT_STATES: Record<ChannelState, readonly ChannelState[]> = {
  dialing: ['resuming', 'ready', 'retired'],
  resuming: ['resuming', 'awaiting-space', 'ready', 'retired'],
  'awaiting-space': ['resuming', 'retired'],
  ready: ['resuming', 'ending', 'retired'],
  ending: ['retired'],
  retired: [],
};

export class Channel<Call> {
  readonly name: 'reads' | 'writes';
  readonly node: Endpoint;
  readonly connection: Connection<Call | ControlRequest>;
  /** When to request a session again, if none was available. */
  sessionRetryAtMs: number = Number.POSITIVE_INFINITY;
  /** The size of the calls that have no response yet, including those that have timed out. */
  bytesInFlight = 0;
  /** The part of that which is urgent or reserved. */
  priorityBytesInFlight = 0;
  priorityRequestsInFlight = 0;
  /** When the last ordinary call sent so far times out. The others do not count, because they can skip the queue. */
  lastDeadlineMs = 0;
  #state: ChannelState = 'dialing';
  #responseCount = 0;
  readonly #waiters: { readonly responseCount: number; resolve(): void }[] = [];

  constructor(name: 'reads' | 'writes', node: Endpoint, connection: Connection<Call | ControlRequest>) {
    this.name = name;
    this.node = node;
    this.connection = connection;
  }

  get state(): ChannelState {
    return this.#state;
  }

  get requestsInFlight(): number {
    return this.connection.pendingCount;
  }

  /** `change` is 1 for an urgent or reserved request, and -1 for its response. */
  countPriorityRequest(bytes: number, change: 1 | -1): void {
    this.priorityBytesInFlight += change * bytes;
    this.priorityRequestsInFlight += change;
  }

  enter(next: ChannelState): void {
    if (!NEXT_STATES[this.#state].includes(next))
      throw new RaftkvError('INVARIANT_BROKEN', `a connection cannot go from ${this.#state} to ${next}`);
    this.#state = next;
    if (next === 'retired') for (const { resolve } of this.#waiters.splice(0)) resolve();
  }

  /** Resolves when the requests that are pending now have their responses, or the channel is retired. */
  whenAnswered(): Promise<void> {
    const { pendingCount } = this.connection;
    if (pendingCount === 0 || this.#state === 'retired') return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push({ responseCount: this.#responseCount + pendingCount, resolve }));
  }

  countResponse(): void {
    this.#responseCount++;
    while (this.#waiters[0]?.responseCount === this.#responseCount) this.#waiters.shift()?.resolve();
  }

  sendControl(request: ControlRequest, ...parameters: readonly (string | number)[]): void {
    this.connection.send(request, Buffer.from(`${[request, ...parameters].join(' ')}\r\n`));
  }
}
