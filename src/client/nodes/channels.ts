/** A sender's two connections, one for reads and one for writes. Both go to the same node, and fail over together. */
import type { RaftkvError } from '../../base/errors.ts';
import { Channel, type ControlRequest } from './channel.ts';
import type { CloseInfo } from './connection.ts';
import type { Endpoint } from './endpoints.ts';
import type { Failure } from './outcomes.ts';
import type { NodePool } from './pool.ts';
import type { Reply } from './reply-reader.ts';
import { NodeSelector } from './selector.ts';

interface ChannelEvents<Call> {
  /** The node responds, and belongs to the same cluster as the others. */
  onConnected(channel: Channel<Call>): void;
  onReply(channel: Channel<Call>, request: Call | ControlRequest, reply: Reply): void;
  /** Whether the response continues after this line. `onReply` receives the whole response. */
  hasMoreLines(request: Call | ControlRequest, line: string): boolean;
  mayStillBeSending(channel: Channel<Call>): boolean;
  /** A response has timed out. The connection stays open, because it may still arrive. */
  onTimeout(channel: Channel<Call>, reason: string): void;
  /** The current node has failed a health check. */
  onNodeFailed(channel: Channel<Call>, reason: string): void;
  /** `reasonToLeave` has been set. */
  onNodeSlow(): void;
  onClosed(channel: Channel<Call>, info: CloseInfo): void;
  /** `dial` failed earlier, and may succeed now. */
  onRetry(): void;
  /** Retrying is unlikely to help: the login was refused, or the client is misconfigured. */
  onFatalError(error: RaftkvError): void;
}

export class Channels<Call> {
  /** Each channel is null until it is needed, and after `switchNode`. Only this class assigns them. */
  reads: Channel<Call> | null = null;
  writes: Channel<Call> | null = null;
  /** While this is set, no further calls are sent to the current node, because another is much faster. */
  reasonToLeave: string | null = null;
  readonly selector: NodeSelector;
  readonly #events: ChannelEvents<Call>;
  readonly #drainTimeoutMs: number;
  /** Includes connections to earlier nodes that have not closed yet. */
  readonly #connections = new Set<Channel<Call>['connection']>();
  #onAllClosed = () => {};

  constructor(pool: NodePool, events: ChannelEvents<Call>) {
    this.#events = events;
    this.#drainTimeoutMs = pool.settings.timeoutMs;
    this.selector = new NodeSelector(pool, {
      onRetry: events.onRetry,
      onConnectFailed: (error) => {
        if (error.code === 'ACCESS_REFUSED') events.onFatalError(error);
      },
      onNodeFailed: (node, reason) => {
        const channel = this.current;
        if (channel?.node === node) events.onNodeFailed(channel, reason);
      },
      onNodeSlow: (node, reason) => {
        if (this.current?.node !== node) return;
        this.reasonToLeave = reason;
        events.onNodeSlow();
      },
      onMisconfigured: events.onFatalError,
    });
  }

  /** Either channel to the current node. */
  get current(): Channel<Call> | null {
    return this.writes ?? this.reads;
  }

  /** The channels that are not retired. */
  get active(): Channel<Call>[] {
    return [this.reads, this.writes].filter((channel) => channel !== null);
  }

  /** Opens a channel. Returns false if that has to wait for `onRetry`. */
  dial(name: Channel<Call>['name']): boolean {
    const node = this.current?.node ?? this.selector.select();
    if (node !== null) this.#open(name, node);
    return node !== null;
  }

  /** Stops using an active channel, without closing its connection. */
  retire(channel: Channel<Call>): void {
    channel.enter('retired');
    this[channel.name] = null;
  }

  /**
   * Retires both channels and moves on to the next node. The `busy` connections stay open for up to one call timeout,
   * because responses may still arrive.
   */
  switchNode(failure: Failure, isFailure: boolean, busy: readonly Channel<Call>[]): void {
    const { current } = this;
    this.reasonToLeave = null;
    if (current !== null) this.selector.moveOnFrom(current.node, failure, isFailure);
    for (const channel of this.active) {
      this.retire(channel);
      if (!this.#connections.has(channel.connection)) continue;
      if (busy.includes(channel)) channel.connection.drain(this.#drainTimeoutMs);
      else channel.connection.destroy();
    }
  }

  /** Resolves when all sockets are closed. */
  close(): Promise<void> {
    this.selector.close();
    // Retire both channels, so that late events from their connections have no effect.
    for (const channel of this.active) this.retire(channel);
    for (const connection of this.#connections) connection.destroy();
    return new Promise((resolve) => {
      this.#onAllClosed = resolve;
      if (this.#connections.size === 0) resolve();
    });
  }

  #open(name: Channel<Call>['name'], node: Endpoint): void {
    const events = this.#events;
    /** The lines received so far of a multi-line response. */
    let before: Reply[] = [];
    const connection = this.selector.connect<Call | ControlRequest>(node, {
      waitsForDisk: name === 'writes',
      onReady: () => {
        if (channel.state === 'dialing') events.onConnected(channel);
      },
      hasMoreLines: (request, reply) => {
        const hasMoreLines = events.hasMoreLines(request, reply.line);
        if (hasMoreLines) before.push(reply);
        return hasMoreLines;
      },
      onReply: (request, reply) => {
        const whole = before.length === 0 ? reply : { ...reply, before };
        before = [];
        channel.countResponse();
        events.onReply(channel, request, whole);
      },
      mayStillBeSending: () => events.mayStillBeSending(channel),
      onTimeout: (reason) => events.onTimeout(channel, reason),
      onClosed: (info) => {
        this.#connections.delete(connection);
        events.onClosed(channel, info);
        if (this.#connections.size === 0) this.#onAllClosed();
      },
    });
    const channel: Channel<Call> = new Channel<Call>(name, node, connection);
    this.#connections.add(connection);
    this[name] = channel;
  }
}
