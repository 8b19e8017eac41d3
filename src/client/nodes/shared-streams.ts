/**
 * Keeps all subscriptions of a client on one connection, and moves them to the next node after every failure.
 *
 * If the node is at its limit, a subscription falls back to a connection of its own (`subscription-stream.ts`).
 * One that is denied, or over its user's limit, is retried on the shared connection, without disturbing the others.
 */
import type { RaftkvError } from '../../base/errors.ts';
import { notDoneError, unreachableError } from './outcomes.ts';
import type { NodePool } from './pool.ts';
import { NodeSelector } from './selector.ts';
import { SharedConnection, type SharedStream } from './shared-connection.ts';
import { SubscriptionStream } from './subscription-stream.ts';
import { IdleTimer } from './timers.ts';

/**
 * How long the connection outlives its last subscription, since lock waiters come and go. It gets no heartbeats then,
 * so this must be less than their timeout.
 */
const LINGER_MS = 5000;
/** The pause after losing a connection that carried no subscription, while others have connections of their own. */
const RECONNECT_DELAY_MS = 1000;
/**
 * How often refused subscriptions are retried. If the connection has no others, it gets no heartbeats, and only the
 * replies to these retries keep it from timing out.
 */
const RETRY_DELAY_MS = 5000;
/** Bounds how long a lock's waiter misses its turns because its node is frozen. */
const PING_INTERVAL_MS = 1000;

export class SharedStreams {
  readonly pool: NodePool;
  readonly #closing: AbortSignal;
  readonly #streams = new Set<SharedStream>();
  readonly #fallbacks = new Map<SharedStream, SubscriptionStream>();
  /** The subscriptions that are on no connection, because they were denied or their user is at the limit. */
  readonly #awaitingRetry = new Set<SharedStream>();
  readonly #lockWaiters = new Set<SharedStream>();
  readonly #pingTimer: IdleTimer;
  readonly #retryTimer: IdleTimer;
  readonly #lingerTimer: IdleTimer;
  readonly #reconnectTimer: IdleTimer;
  #selector: NodeSelector | null = null;
  #connection: SharedConnection | null = null;

  /** @param closing ends all subscriptions. They share one listener, because adding one takes linear time. */
  constructor(pool: NodePool, closing: AbortSignal) {
    this.pool = pool;
    this.#closing = closing;
    this.#lingerTimer = new IdleTimer(pool.settings.clock, LINGER_MS, () => this.#disconnect());
    this.#reconnectTimer = new IdleTimer(pool.settings.clock, RECONNECT_DELAY_MS, () => this.#connect());
    this.#retryTimer = new IdleTimer(pool.settings.clock, RETRY_DELAY_MS, () => this.#retry());
    this.#pingTimer = new IdleTimer(pool.settings.clock, PING_INTERVAL_MS, () => {
      this.#connection?.ping();
      this.#pingTimer.restart();
    });
    closing.addEventListener('abort', () => {
      this.#disconnect();
      for (const stream of this.#streams) stream.onEnded(closing.reason);
    });
  }

  add(stream: SharedStream): void {
    this.#streams.add(stream);
    this.#lingerTimer.pause();
    if (stream.turn && this.#lockWaiters.add(stream).size === 1) this.#pingTimer.restart();
    if (this.#closing.aborted) stream.onEnded(this.#closing.reason);
    else if (this.#connection === null) this.#connect();
    else this.#place(stream, this.#connection);
  }

  remove(stream: SharedStream): void {
    this.#streams.delete(stream);
    if (this.#lockWaiters.delete(stream) && this.#lockWaiters.size === 0) this.#pingTimer.stop();
    this.#awaitingRetry.delete(stream);
    this.#closeFallback(stream);
    this.#connection?.remove(stream);
    if (this.#streams.size > 0) return;
    if (this.#connection === null || this.#connection.state === 'connecting') this.#disconnect();
    else this.#lingerTimer.restart();
  }

  /** See `SubscriptionStream.requestSync`. */
  requestSync(stream: SharedStream): void {
    this.#fallbacks.get(stream)?.requestSync();
    this.#connection?.requestSync(stream);
  }

  /** See `SubscriptionStream.markCaughtUp`. */
  markCaughtUp(stream: SharedStream): void {
    const fallback = this.#fallbacks.get(stream);
    if (fallback === undefined) this.#selector?.recordSuccess();
    else fallback.markCaughtUp();
    this.#connection?.markCaughtUp(stream);
  }

  #connect(): void {
    if (this.#connection !== null || this.#streams.size === 0) return;
    this.#selector ??= this.#createSelector();
    const node = this.#selector.select();
    if (node === null) return;
    const connection: SharedConnection = new SharedConnection(this.#selector, node, {
      onReady: () => {
        for (const stream of this.#streams) this.#place(stream, connection);
      },
      onRefused: (stream, reason) => this.#fallBack(stream, reason),
      onUserAtLimit: (stream, error) => {
        // Falling back would turn a leak of subscriptions into a leak of connections.
        this.#retryLater(stream);
        stream.onDisconnected(error);
      },
      onDenied: (stream, error) => this.#handleDenied(stream, error),
      onClosed: (error) => {
        if (this.#connection === connection) this.#failOver(error);
      },
    });
    this.#connection = connection;
  }

  #createSelector(): NodeSelector {
    return new NodeSelector(this.pool, {
      onRetry: () => this.#connect(),
      onConnectFailed: (error) => this.#reportDisconnected(error),
      onNodeFailed: (node, reason) => {
        if (this.#connection?.node === node) this.#failOver(unreachableError(reason));
      },
      onMisconfigured: (error) => this.#failOver(error),
    });
  }

  #place(stream: SharedStream, connection: SharedConnection): void {
    if (connection.state !== 'sharing') return;
    this.#closeFallback(stream);
    this.#awaitingRetry.delete(stream);
    connection.add(stream);
  }

  #fallBack(stream: SharedStream, reason: string): void {
    if (!stream.mayFallBack) stream.onEnded(notDoneError(reason));
    else if (!this.#fallbacks.has(stream)) this.#openFallback(stream);
  }

  #openFallback(stream: SharedStream): void {
    const onDenied = (error: RaftkvError) => {
      this.#closeFallback(stream);
      // If the shared connection has no subscription, it could time out before the retry.
      this.#connection?.ping();
      this.#handleDenied(stream, error);
    };
    this.#fallbacks.set(stream, new SubscriptionStream(this.pool, { ...stream, onDenied }));
  }

  #handleDenied(stream: SharedStream, error: RaftkvError): void {
    this.#retryLater(stream);
    stream.onDenied(error);
  }

  /** Call this before notifying the subscription, which removes itself if it is optional or still loading. */
  #retryLater(stream: SharedStream): void {
    if (this.#awaitingRetry.size === 0) this.#retryTimer.restart();
    this.#awaitingRetry.add(stream);
  }

  /** A connection that is not ready yet places all subscriptions once it is. */
  #retry(): void {
    const connection = this.#connection;
    if (connection !== null) for (const stream of this.#awaitingRetry) this.#place(stream, connection);
  }

  #closeFallback(stream: SharedStream): void {
    this.#fallbacks.get(stream)?.close();
    this.#fallbacks.delete(stream);
  }

  #failOver(error: RaftkvError): void {
    const connection = this.#connection;
    const wasInUse = this.#streams.size > this.#fallbacks.size;
    this.#connection = null;
    this.#awaitingRetry.clear();
    if (connection !== null) this.#selector?.moveOnFrom(connection.node, error, wasInUse);
    connection?.close();
    this.#reportDisconnected(error);
    if (connection === null) return;
    if (wasInUse) this.#connect();
    else this.#reconnectTimer.restart();
  }

  #reportDisconnected(error: RaftkvError): void {
    for (const stream of this.#streams) if (!this.#fallbacks.has(stream)) stream.onDisconnected(error);
  }

  #disconnect(): void {
    this.#lingerTimer.stop();
    this.#reconnectTimer.stop();
    this.#retryTimer.stop();
    this.#selector?.close();
    this.#selector = null;
    this.#connection?.close();
    this.#connection = null;
  }
}
