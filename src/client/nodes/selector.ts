/**
 * Chooses the node for one sender or subscription: it stays with a node until that fails, then moves to a random
 * other one, so that clients stay spread out. Each round tries the configured addresses before the learned ones.
 *
 * There are two kinds of backoff. The pool's applies to a node that accepts no connections, and is shared. The one
 * here applies when all nodes in a row have failed this particular user, for example by rejecting its requests,
 * and must not delay the client's other calls.
 */
import type { RaftkvError } from '../../base/errors.ts';
import type { Connection, ConnectionEvents } from './connection.ts';
import { byStanding, type Endpoint } from './endpoints.ts';
import type { Failure } from './outcomes.ts';
import type { NodePool } from './pool.ts';
import { backoffMs } from './timers.ts';

interface SelectorEvents {
  /** `select` returned null earlier, and may succeed now. */
  onRetry(): void;
  /** While this selector was waiting, someone else's attempt to connect has failed. */
  onConnectFailed(error: RaftkvError): void;
  /** `node` has failed a health check. Connections to it should be abandoned. */
  onNodeFailed(node: Endpoint, reason: string): void;
  /** `node` works, but another is much faster. By default, it is abandoned as if it had failed. */
  onNodeSlow?(node: Endpoint, reason: string): void;
  onMisconfigured(error: RaftkvError): void;
}

const NO_FAILURE: Failure = { message: 'no node has answered yet' };

export class NodeSelector {
  /** Explains timeouts. */
  lastFailure = NO_FAILURE;
  readonly #pool: NodePool;
  readonly #events: SelectorEvents;
  readonly #removeListener: () => void;
  #currentNode: Endpoint;
  /** The node that a health check has found to respond. It is tried next, whatever its standing. */
  #healthyNode: Endpoint | null = null;
  /** One element per failure since the last success or backoff. */
  #failedNodes: Endpoint[] = [];
  /** Backoffs since the last success. */
  #consecutiveBackoffs = 0;
  #cancelBackoff: (() => void) | null = null;
  #isWaitingForPool = false;

  constructor(pool: NodePool, events: SelectorEvents) {
    this.#pool = pool;
    this.#events = events;
    this.#currentNode = pool.endpoints.pick();
    this.#removeListener = pool.addListener({
      onNodeAvailable: () => {
        if (!this.#isWaitingForPool) return;
        this.#isWaitingForPool = false;
        events.onRetry();
      },
      onConnectFailed: (error) => {
        if (!this.#isWaitingForPool) return;
        this.lastFailure = error;
        events.onConnectFailed(error);
      },
      onNodeFailed: (node, alternative, reason) => {
        if (node === this.#currentNode) this.#healthyNode = alternative;
        events.onNodeFailed(node, reason);
      },
      onNodeSlow: (node, alternative, reason) => {
        if (node === this.#currentNode) this.#healthyNode = alternative;
        (events.onNodeSlow ?? events.onNodeFailed)(node, reason);
      },
      onMisconfigured: events.onMisconfigured,
    });
  }

  /** Returns the node to connect to now, or null if the caller has to wait for `onRetry`. */
  select(): Endpoint | null {
    const pool = this.#pool;
    if (this.#failedNodes.length >= pool.endpoints.all.length) this.#startBackoff();
    if (this.#cancelBackoff !== null) return null;
    const available = byStanding(pool.endpoints.roundRobinFrom(this.#currentNode)).filter((each) =>
      pool.isAvailable(each),
    );
    const untried = available.find((each) => !this.#failedNodes.includes(each));
    const node = available.find((each) => each === this.#healthyNode) ?? untried ?? available[0] ?? null;
    this.#healthyNode = null;
    this.#isWaitingForPool = node === null;
    this.#currentNode = node ?? this.#currentNode;
    return node;
  }

  connect<Request>(node: Endpoint, events: ConnectionEvents<Request>, responseTimeoutMs?: number): Connection<Request> {
    return this.#pool.connect(node, events, responseTimeoutMs);
  }

  recordSuccess(): void {
    if (this.#failedNodes.length > 0) this.#failedNodes = [];
    this.#consecutiveBackoffs = 0;
    // A limit that the client has got past does not explain a later timeout.
    if (this.lastFailure.reason !== undefined) this.lastFailure = NO_FAILURE;
  }

  /** Moves on from `node`. Only a failure counts toward the backoff; closing an idle connection is not one. */
  moveOnFrom(node: Endpoint, failure: Failure, isFailure: boolean): void {
    this.lastFailure = failure;
    if (isFailure) this.#failedNodes.push(node);
    if (node === this.#currentNode) this.#currentNode = this.#pool.endpoints.pickOther(node);
    this.#pool.reportNodeLost(node, failure, isFailure);
  }

  close(): void {
    this.#cancelBackoff?.();
    this.#removeListener();
  }

  #startBackoff(): void {
    const { clock, random } = this.#pool.settings;
    this.#failedNodes = [];
    this.#cancelBackoff ??= clock.after(backoffMs(this.#consecutiveBackoffs++, random), () => {
      this.#cancelBackoff = null;
      this.#events.onRetry();
    });
  }
}
